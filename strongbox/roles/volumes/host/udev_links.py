"""Finds the links in /dev/disk that several devices claim, and that may move between them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines

_BLOCK_CLASS, _DATABASE = Path("/sys/class/block"), Path("/run/udev/data")


def read_udev_records() -> dict[str, list[str]]:
    """Return the lines of udev's database for each block device, by its kernel name."""
    records = {}
    for file in _BLOCK_CLASS.glob("*/dev"):
        try:
            records[file.parent.name] = read_file_lines(_DATABASE / f"b{file.read_text().strip()}")
        except OSError:
            if file.exists():  # otherwise, the device was removed meanwhile
                raise
    return records


def list_rival_devices(
    link: str, kernel: str, records: Mapping[str, Sequence[str]]
) -> tuple[str, ...]:
    """Return the devices other than `kernel` at which udev may point a link.

    A device with a lower link priority, such as one path of a multipath device, never gets it.
    """
    claim, own = f"S:{link.removeprefix('/dev/')}", _parse_priority(records.get(kernel, ()))
    return tuple(
        name
        for name, lines in sorted(records.items())
        if name != kernel and claim in lines and _parse_priority(lines) >= own
    )


def _parse_priority(lines: Sequence[str]) -> int:
    return next((int(line[2:]) for line in lines if re.fullmatch("L:-?[0-9]{1,10}", line)), 0)
