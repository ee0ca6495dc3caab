"""Finds out whether a host's root file system is on dm-crypt, from /proc and /sys."""

from __future__ import annotations

import os
import stat
from pathlib import Path


def is_root_encrypted() -> bool | None:
    """Return whether all devices below ``/`` are encrypted; None if it is on no block device."""
    mounts = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    root = [fields for fields in mounts if fields[4] == "/"][-1]
    kind, source = root[root.index("-") + 1 :][:2]
    devices = [Path("/sys/dev/block", root[2])]
    # Btrfs has a device number of its own, and may span several devices.
    if kind == "btrfs" and Path(source).exists() and stat.S_ISBLK(Path(source).stat().st_mode):
        number = Path(source).stat().st_rdev
        name = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve().name
        members = Path("/sys/fs/btrfs").glob(f"*/devices/{name}")
        devices = [device for member in members for device in member.parent.iterdir()] or devices
    if not all(device.exists() for device in devices):
        return None
    return all(map(is_device_encrypted, devices))


def is_device_encrypted(device: Path) -> bool:
    """Return whether a block device is a dm-crypt mapping, or lies wholly on such mappings.

    :param device: its folder in /sys.
    """
    device = device.resolve()
    uuid = device / "dm/uuid"
    # cryptsetup also names mappings that do not encrypt, such as CRYPT-VERITY.
    if uuid.exists() and uuid.read_text().startswith(("CRYPT-LUKS", "CRYPT-PLAIN")):
        return True
    if (device / "partition").exists():
        return is_device_encrypted(device.parent)
    below = [*device.glob("slaves/*")]
    return bool(below) and all(map(is_device_encrypted, below))
