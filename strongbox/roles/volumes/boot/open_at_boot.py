"""Opens a volume at boot with the key from the boot unlock service, or fails.

systemd-cryptsetup takes an empty reply from the key socket as an empty passphrase, and also tries
the header's tokens, so it would open a substituted disk. This program therefore runs before it, in
the same unit, and opens the volume with nothing but a whole machine key. systemd-cryptsetup accepts
that the volume is open, and does not run at all after a failure.

Runs on hosts, as root.
"""

from __future__ import annotations

import os
import select
import socket
import subprocess
import sys
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.engine.host.tpm_state import describe_tpm_fault, find_tpm_fault
from strongbox.roles.volumes.host.aligned_device import aligned_device
from strongbox.roles.volumes.host.block_device import CRYPTTAB
from strongbox.roles.volumes.host.volume_setup import OPEN, OPEN_OPTIONS

_MACHINE_KEY_BYTES = 64
_TPM_CREDENTIAL = Path("/etc/strongbox/key-service.tpm2")


def _is_open(mapping: str) -> bool:
    return Path("/dev/mapper", mapping).exists()


def _request_key(path: str, mapping: str) -> bytes:
    """Ask for the key as crypttab(5) describes. Stop waiting if an operator opens the volume."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.bind(f"\0{os.urandom(8).hex()}/cryptsetup/{mapping}")
        connection.connect(path)
        while not select.select([connection], [], [], 1)[0]:
            if _is_open(mapping):
                return b""
        return connection.recv(_MACHINE_KEY_BYTES + 1, socket.MSG_WAITALL)


def _open_volume(mapping: str) -> None:
    rows = map(str.split, read_file_lines(CRYPTTAB))
    row = next((row for row in rows if row[:1] == [mapping]), None)
    if row is None:
        raise ValueError(f"{CRYPTTAB} does not have it")
    if not "".join(row[2:3]).endswith("/strongbox/key.sock"):
        return  # the administrator's own volume, with a name like ours
    _, device, key_socket, options = row
    key = _request_key(key_socket, mapping)
    if len(key) != _MACHINE_KEY_BYTES:
        raise ValueError("no key was delivered (see journalctl -b -u 'strongbox-key@*')")
    flags = [OPEN_OPTIONS[option] for option in options.split(",") if option in OPEN_OPTIONS]
    with aligned_device(device, mapping) as source:
        subprocess.run([*OPEN, *flags, "--", source, mapping], input=key, check=True)


def _explain_tpm_fault() -> str:
    """Return why the TPM withholds the credential, as the service cannot start to say so."""
    if not _TPM_CREDENTIAL.exists():
        return ""
    pcrs = _TPM_CREDENTIAL.with_suffix(".pcrs")
    fault = find_tpm_fault(not pcrs.exists() or "16" in pcrs.read_text())
    return f"{describe_tpm_fault(fault)}, then " if fault else ""


def open_at_boot(mapping: str) -> None:
    """Open one of strongbox's volumes in crypttab, or exit with an error.

    One that is open already is left to the start guard, which authenticates the mapping.
    """
    try:
        if mapping.startswith("strongbox-") and not _is_open(mapping):
            _open_volume(mapping)
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        if not _is_open(mapping):
            sys.exit(
                f"{mapping} stays closed: {error}; {_explain_tpm_fault()}run `strongbox run "
                "unlock`, which opens it or prints the fix"
            )


if __name__ == "__main__":
    open_at_boot(sys.argv[1])
