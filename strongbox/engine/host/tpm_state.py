"""Finds out why systemd-creds cannot use a TPM, and whether two TPMs are copies of one."""

from __future__ import annotations

import hashlib
import os
import re
import subprocess
from contextlib import suppress

from strongbox.engine.host.probe_helpers import CallError

_TOOL_LIMIT_S = 120
# systemd-creds' key lacks the attribute noDA, so a power cut after its use counts as a wrong PIN.
_LOCKOUT = "its TPM is in lockout, as after repeated power cuts"
_OWNER_PASSWORD = "its TPM has an owner password, which systemd-creds cannot use"  # noqa: S105
_PCR_16 = "a program has extended PCR 16 of its TPM"
#: The fix for each fault. None of them invalidates a sealed key.
TPM_FIXES = {
    _LOCKOUT: "run `sudo tpm2_dictionarylockout --clear-lockout`",
    _OWNER_PASSWORD: "remove it with `sudo tpm2_changeauth -c owner -p PASSWORD`",
    _PCR_16: "stop that program, and run `sudo tpm2_pcrreset 16`",
}


def run_tool(*command: str, stdin: bytes = b"") -> bytes:
    """Return a command's output, or raise CallError with the last line of its errors."""
    try:
        done = subprocess.run(
            command, input=stdin, capture_output=True, check=False, timeout=_TOOL_LIMIT_S
        )
    except FileNotFoundError:
        raise CallError(f"{command[0]} is not installed") from None
    except subprocess.TimeoutExpired:
        raise CallError(f"{command[0]} did not finish within {_TOOL_LIMIT_S} s") from None
    if done.returncode:
        reason = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise CallError(f"{command[0]} {command[1]}: {reason}")
    return done.stdout


def _ask_tpm(*command: str) -> str:
    """Run one of tpm2-tools on the TPM that systemd uses."""
    device = os.environ.get("SYSTEMD_TPM2_DEVICE") or "device:/dev/tpmrm0"
    return run_tool(*command, f"--tcti={device}").decode(errors="replace")


def read_tpm_fault(uses_pcr_16: bool) -> str:
    """Return the first key of `TPM_FIXES` that applies, or an empty string."""
    properties = _ask_tpm("tpm2_getcap", "properties-variable")
    for flag, fault in (("inLockout", _LOCKOUT), ("ownerAuthSet", _OWNER_PASSWORD)):
        if re.search(f"{flag}: +1", properties):
            return fault
    # In any bank, as systemd prefers one in which the PCR is not zero.
    if uses_pcr_16 and re.search(" 16 ?: 0x0*[1-9A-Fa-f]", _ask_tpm("tpm2_pcrread")):
        return _PCR_16
    return ""


def find_tpm_fault(uses_pcr_16: bool = True) -> str:
    """As `read_tpm_fault`, but a TPM that does not answer is left for systemd-creds to report."""
    with suppress(CallError):
        return read_tpm_fault(uses_pcr_16)
    return ""


def describe_tpm_fault(fault: str) -> str:
    return f"{fault}: on the host, {TPM_FIXES[fault]}"


def require_usable_tpm(uses_pcr_16: bool = True) -> None:
    """Raise CallError with the fix if sealing would fail, or unsealing after the next boot."""
    if fault := find_tpm_fault(uses_pcr_16):
        raise CallError(describe_tpm_fault(fault))


def read_storage_key_digest() -> str:
    """Return the digest of a public key that the TPM derives from its storage seed.

    TPMs with the same one unseal each other's keys. Nothing is stored in the TPM.
    """
    try:
        public = _ask_tpm("tpm2_createprimary", "--hierarchy=o", "--key-algorithm=ecc256")
    except CallError:
        require_usable_tpm(uses_pcr_16=False)  # which names the cause, such as an owner password
        raise
    if not (found := re.search("(?m)^x: ([0-9a-f]+)$", public)):
        raise CallError("tpm2_createprimary printed no public key")
    return hashlib.sha256(found[1].encode()).hexdigest()
