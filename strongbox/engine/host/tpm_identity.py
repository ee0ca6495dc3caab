"""A host's identity: a key and a self-signed certificate that only its TPM can unseal.

Run as a program, this is `tls_tunnel` for a host that must present that certificate.
"""

from __future__ import annotations

import hashlib
import os
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host.tls_tunnel import answer_through_tunnel
from strongbox.engine.host.tpm_state import find_tpm_fault, require_usable_tpm, run_tool

SEALED_IDENTITY = "/etc/strongbox/host-identity.tpm2"
# A TPM can take seconds, so the identity is unsealed once after each boot.
_UNSEALED_FOLDER = "/run/strongbox-identity"
_CREDENTIAL_NAME = "--name=host-identity"
# PCR 16 does not depend on what was booted, so no update changes it. systemd 252 needs some PCR.
_SEAL = ("systemd-creds", "encrypt", "--with-key=tpm2", "--tpm2-pcrs=16", _CREDENTIAL_NAME)
_GENERATE = (
    "openssl", "req", "-config", os.devnull, "-x509", "-newkey", "ec", "-pkeyopt",
    "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-", "-days", "36500",
    "-subj", "/CN=strongbox host identity", "-addext", "basicConstraints=critical,CA:FALSE",
)  # fmt: skip
_BEGIN_CERTIFICATE = b"-----BEGIN CERTIFICATE-----"


def _write_for_root(path: Path, content: bytes) -> None:
    descriptor, temporary = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
    folder = os.open(path.parent, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


def _extract_certificate(identity: bytes) -> bytes:
    return identity[identity.index(_BEGIN_CERTIFICATE) :]


def provide_identity() -> bytes:
    """Return the certificate of the identity that the TPM releases, or else seal a new one.

    So a second enrollment, as from another clone, invalidates no pin.
    """
    path = Path(SEALED_IDENTITY)
    with suppress(FileNotFoundError, CallError):  # there is none, or another TPM has sealed it
        return _extract_certificate(_unseal_into_memory(path.read_bytes()))
    require_usable_tpm()
    sealed = run_tool(*_SEAL, "-", "-", stdin=run_tool(*_GENERATE))
    certificate = _extract_certificate(_unseal_into_memory(sealed))
    os.umask(0o022)
    path.parent.mkdir(exist_ok=True)
    _write_for_root(path, sealed)
    return certificate


def _locate_unsealed(sealed: bytes) -> Path:
    return Path(_UNSEALED_FOLDER, f"{hashlib.sha256(sealed).hexdigest()}.pem")


def _unseal_into_memory(sealed: bytes) -> bytes:
    """Ask the TPM for an identity, and return it. Root can read it until the next boot."""
    identity = run_tool("systemd-creds", "decrypt", _CREDENTIAL_NAME, "-", "-", stdin=sealed)
    Path(_UNSEALED_FOLDER).mkdir(mode=0o700, exist_ok=True)
    _write_for_root(_locate_unsealed(sealed), identity)
    return identity


def _answer_with_identity() -> None:
    try:
        sealed = Path(SEALED_IDENTITY).read_bytes()
        if not _locate_unsealed(sealed).exists():
            _unseal_into_memory(sealed)
    except CallError as error:
        sys.exit(find_tpm_fault() or str(error))
    except OSError as error:
        sys.exit(f"{error.filename or _UNSEALED_FOLDER}: {error.strerror}")
    answer_through_tunnel(str(_locate_unsealed(sealed)))


if __name__ == "__main__":
    _answer_with_identity()
