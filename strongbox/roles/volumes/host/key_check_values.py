"""Tells whether an open mapping has the pinned volume key, without any secret.

The kernel does not reveal a mapping's key, and the header may have changed since it was opened. But
16 bytes at the start of a volume never change: the UUID of XFS, and padding in ext4. Their
plaintext and ciphertext together identify the key, and the SHA-256 of both is its *key check
value*. `volume_key_test` records it beside the pin. The start guard has the same test in shell.

Runs on hosts, as root.
"""

from __future__ import annotations

import hashlib
import mmap
import os
from collections.abc import Mapping
from pathlib import Path

from strongbox.engine.host.probe_helpers import command_stdout, read_file_lines
from strongbox.roles.volumes.header_digest_check import CIPHER, PIN_DIR, Pin
from strongbox.roles.volumes.host.trusted_header_digests import (
    read_header_pins,
    sync_path,
    write_file_atomically,
)

_BLOCK_BYTES = 4096
_CHECKED_BYTES = slice(32, 48)


def compute_check_value(plaintext: bytes, ciphertext: bytes) -> str:
    """Return the key check value for both forms of a volume's first block."""
    pair = plaintext[_CHECKED_BYTES] + ciphertext[_CHECKED_BYTES]
    return hashlib.sha256(pair.hex().encode()).hexdigest()


def read_uncached_block(device: str, offset: int) -> bytes:
    """Read 4096 bytes from the disk itself: writes through a mapping leave its page cache stale."""
    descriptor = os.open(device, os.O_RDONLY | os.O_DIRECT)
    try:
        with mmap.mmap(-1, _BLOCK_BYTES) as aligned:
            if os.preadv(descriptor, [aligned], offset) != _BLOCK_BYTES:
                raise OSError(f"{device} cannot be read: unexpected end of device")
            return bytes(aligned)
    finally:
        os.close(descriptor)


def measure_check_value(kernel_name: str) -> str:
    """Return the key check value of an open mapping; empty unless it begins with AES-XTS."""
    name = kernel_name
    # During a re-encryption, linear mappings lead to the crypt target.
    while name.startswith("dm-"):
        major, minor = Path("/sys/class/block", name, "dev").read_text().strip().split(":")
        target = command_stdout("dmsetup", "table", "-j", major, "-m", minor).split()[2:]
        if target[:2] == ["crypt", CIPHER]:
            disk = Path("/sys/dev/block", target[4]).resolve().name.replace("!", "/")
            return compute_check_value(
                read_uncached_block(f"/dev/{kernel_name}", 0),
                read_uncached_block(f"/dev/{disk}", int(target[5]) * 512),
            )
        if target[:3:2] != ["linear", "0"]:
            break
        name = Path("/sys/dev/block", target[1]).resolve().name
    return ""


def read_pinned_check_values() -> dict[str, list[str]]:
    """Return the check values of the pinned volume keys, by the UUID of each volume that has any.

    The value of a key that the pin no longer lists does not count.
    """
    values: dict[str, list[str]] = {}
    for uuid, text in read_header_pins().items():
        pin = Pin.from_json(text)
        for line in read_file_lines(Path(PIN_DIR, f"{uuid}.check")):
            value, _, key_digest = line.partition(" ")
            if key_digest and key_digest in (pin.volume_key, pin.next_volume_key):
                values.setdefault(uuid, []).append(value)
    return values


def write_check_values(uuid: str, key_digests: Mapping[str, str]) -> None:
    """Record a volume's key check values, given with the pinned digest of each one's key."""
    path, lines = Path(PIN_DIR, f"{uuid}.check"), [*map(" ".join, key_digests.items())]
    if read_file_lines(path) != lines:  # unlocking must work with a full root disk
        write_file_atomically(path, "\n".join(lines))
        sync_path(path.parent)


def compare_with_pinned_keys(kernel_name: str) -> dict[str, bool]:
    """Return whether an open mapping has a volume's key, for each UUID with a check value."""
    pinned = read_pinned_check_values()
    measured = measure_check_value(kernel_name) if pinned else ""
    return {uuid: measured in values for uuid, values in pinned.items()}
