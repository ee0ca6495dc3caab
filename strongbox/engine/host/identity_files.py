"""Creates a host's identity, a key with a self-signed certificate, and names the files for it."""

from __future__ import annotations

import hashlib
import os
import ssl
import tempfile
from pathlib import Path

from strongbox.engine.host.tpm_state import run_tool

#: Where a key is kept. Each is also the common name of its certificate, so a pin records it.
IN_TPM = "strongbox host identity"
ON_VOLUME = "strongbox host identity on its volume"
ON_ROOT_DISK = "strongbox host identity on its encrypted root disk"
#: Has the identities that this boot has used. Only root can read them.
MEMORY_FOLDER = "/run/strongbox-identity"
#: Exists once the host has a pin. So a folder without one is out of date, and the host is not new.
PINNED_MARKER = "/etc/strongbox/host-identity.pinned"
#: Prints an identity. It lacks only the subject.
GENERATE_IDENTITY = (
    "openssl", "req", "-config", os.devnull, "-x509", "-newkey", "ec", "-pkeyopt",
    "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-", "-days", "36500",
    "-addext", "basicConstraints=critical,CA:FALSE", "-subj",
)  # fmt: skip
_BEGIN_CERTIFICATE = b"-----BEGIN CERTIFICATE-----"


def generate_identity(common_name: str) -> bytes:
    return run_tool(*GENERATE_IDENTITY, f"/CN={common_name}")


def extract_certificate(identity: bytes) -> bytes:
    return identity[identity.index(_BEGIN_CERTIFICATE) :]


def compute_fingerprint(identity: bytes) -> str:
    """Return the SHA-256 of the certificate in PEM, which may follow its key."""
    encoded = ssl.PEM_cert_to_DER_cert(extract_certificate(identity).decode())
    return hashlib.sha256(encoded).hexdigest()


def write_for_root(path: Path, content: bytes, mode: int = 0o600) -> None:
    """Replace a file atomically, so that it survives a power cut."""
    descriptor, temporary = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fchmod(descriptor, mode)
            os.fsync(descriptor)
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
    folder = os.open(path.parent, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


def write_with_folders(path: Path, content: bytes, mode: int = 0o600) -> None:
    os.umask(0o022)
    path.parent.mkdir(parents=True, exist_ok=True)
    write_for_root(path, content, mode)


def locate_in_memory(digest: str) -> Path:
    return Path(MEMORY_FOLDER, f"{digest}.pem")


def keep_in_memory(identity: bytes, digest: str = "") -> Path:
    """Keep an identity until the next boot, under its fingerprint or another digest."""
    Path(MEMORY_FOLDER).mkdir(mode=0o700, exist_ok=True)
    path = locate_in_memory(digest or compute_fingerprint(identity))
    write_for_root(path, identity)
    return path
