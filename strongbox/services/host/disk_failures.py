"""Reads the I/O errors that DiskFailures.java has recorded on the root disk. Runs on hosts."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.path_probes import open_nofollow

#: The services that keep data on their disks.
UNITS_WITH_DATA = ("kafka", "kafka-controller", "zookeeper")
_SAMPLE = re.compile(r'\{folder="([^"]*)",device="([^"]*)",error="([^"]*)"\} (\d{1,10})\n')
_MAX_RECORD_BYTES = 4096


@dataclass(frozen=True)
class DiskFailure:
    """The first I/O error of a data folder. A damaged record has only a unit and a file name.

    :param file_name: of the record, in the unit's folder of records.
    :param folder: empty if the service has several, and did not name one.
    :param time: in seconds since 1970.
    """

    unit: str
    file_name: str
    folder: str = ""
    device: str = ""
    error: str = ""
    time: int = 0


def locate_records(unit: str) -> str:
    """Return the folder with a service's records, which is its unit's StateDirectory."""
    return f"/var/lib/strongbox-{unit}"


def locate_record(unit: str, data_folder: str) -> str:
    return f"{locate_records(unit)}/{data_folder[1:].replace('/', '-')}.prom"


def read_disk_failures(units: tuple[str, ...] = UNITS_WITH_DATA) -> tuple[DiskFailure, ...]:
    """Return the services' recorded failures, without touching the disks that they are about."""
    return tuple(
        _read_record(unit, path)
        for unit in units
        for path in sorted(Path(locate_records(unit)).glob("*.prom"))
    )


def _read_record(unit: str, path: Path) -> DiskFailure:
    try:
        with open_nofollow(str(path)) as file:
            text = (file.read(_MAX_RECORD_BYTES) or b"").decode(errors="replace")
    except OSError:
        text = ""
    sample = _SAMPLE.search(text)
    if not sample:
        return DiskFailure(unit, path.name)
    folder, device, error, time = sample.groups()
    return DiskFailure(unit, path.name, folder, device, error, int(time))
