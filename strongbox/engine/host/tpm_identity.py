"""A host's identity that only its TPM can unseal."""

from __future__ import annotations

import hashlib
import os
import shutil
from contextlib import suppress
from pathlib import Path

from strongbox.engine.host.identity_files import (
    IN_TPM,
    extract_certificate,
    generate_identity,
    keep_in_memory,
    locate_in_memory,
    write_with_folders,
)
from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host.tpm_state import require_usable_tpm, run_tool

SEALED_IDENTITY = "/etc/strongbox/host-identity.tpm2"
_CREDENTIAL_NAME = "--name=host-identity"
# PCR 16 does not depend on what was booted, so no update changes it. systemd 252 needs some PCR.
_SEAL = ("systemd-creds", "encrypt", "--with-key=tpm2", "--tpm2-pcrs=16", _CREDENTIAL_NAME)


def has_tpm() -> bool:
    """Return whether the host has a TPM 2.0 of its own, and a systemd that can seal with it."""
    is_container = Path("/run/systemd/container").exists()
    has_device = Path("/dev/tpmrm0").exists() and not is_container
    is_named = "SYSTEMD_TPM2_DEVICE" in os.environ
    return (has_device or is_named) and bool(shutil.which("systemd-creds"))


def provide_tpm_identity() -> bytes:
    """Return the certificate of the identity that the TPM releases, or else seal a new one.

    So a second enrollment, as from another clone, invalidates no pin.
    """
    path = Path(SEALED_IDENTITY)
    with suppress(FileNotFoundError, CallError):  # there is none, or another TPM has sealed it
        return extract_certificate(_unseal_into_memory(path.read_bytes()).read_bytes())
    require_usable_tpm()
    sealed = run_tool(*_SEAL, "-", "-", stdin=generate_identity(IN_TPM))
    certificate = extract_certificate(_unseal_into_memory(sealed).read_bytes())
    write_with_folders(path, sealed)
    return certificate


def _unseal_into_memory(sealed: bytes) -> Path:
    identity = run_tool("systemd-creds", "decrypt", _CREDENTIAL_NAME, "-", "-", stdin=sealed)
    return keep_in_memory(identity, hashlib.sha256(sealed).hexdigest())


def locate_tpm_identity() -> Path:
    """Return the unsealed identity's file. A TPM can take seconds, so it is asked once a boot."""
    sealed = Path(SEALED_IDENTITY).read_bytes()
    path = locate_in_memory(hashlib.sha256(sealed).hexdigest())
    return path if path.exists() else _unseal_into_memory(sealed)
