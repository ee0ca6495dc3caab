"""Lets a LUKS volume open on a disk that was enlarged to a size with a partial last sector.

dm-crypt maps only whole sectors, and cryptsetup cannot open less than the whole disk. Such a volume
is therefore opened on an *aligned device*: a linear mapping of the disk without its last few bytes,
which disappears when the volume is closed. A partition that ends with its disk often needs one.

Runs on hosts, as root.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

#: Begins the device-mapper UUID of an aligned device.
ALIGNED_UUID = "STRONGBOX-ALIGNED-"
_SECTOR = 4096


def _run(*command: str) -> bytes:
    return subprocess.run(command, capture_output=True, check=True).stdout


def _read_size(device: str) -> int:
    with Path(device).open("rb") as file:
        return file.seek(0, os.SEEK_END)


def _format_table(device: str) -> str:
    number, size = Path(device).stat().st_rdev, _read_size(device) // _SECTOR * _SECTOR
    return f"0 {size // 512} linear {os.major(number)}:{os.minor(number)} 0"


def has_partial_last_sector(device: str) -> bool:
    """Return whether the disk's size is no multiple of its LUKS volume's sector size."""
    size = _read_size(device)
    if size % _SECTOR == 0:
        return False
    metadata = json.loads(_run("cryptsetup", "luksDump", "--dump-json-metadata", "--", device))
    return any(size % item.get("sector_size", 512) for item in metadata["segments"].values())


@contextmanager
def aligned_device(device: str, mapping: str) -> Iterator[str]:
    """Yield the device on which to open a closed volume: its disk, or an aligned device."""
    name = f"{mapping}-aligned"
    if Path("/dev/mapper", name).exists():  # left by a process that was killed
        _run("dmsetup", "remove", "--retry", name)
    if not has_partial_last_sector(device):
        yield device
        return
    table = _format_table(device)
    _run("dmsetup", "create", name, "--uuid", f"{ALIGNED_UUID}{mapping}", "--table", table)
    try:
        yield f"/dev/mapper/{name}"
    finally:
        _run("dmsetup", "remove", "--deferred", name)


def extend_aligned_device(device: str, mapping: str) -> None:
    """Make the aligned device of an open volume cover all whole sectors of its disk."""
    _run("dmsetup", "reload", f"{mapping}-aligned", "--table", _format_table(device))
    _run("dmsetup", "resume", f"{mapping}-aligned")
