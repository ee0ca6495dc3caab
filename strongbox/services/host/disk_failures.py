"""Reads what DiskFailures.java and HungDisks.java have recorded about disks. Runs on hosts."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.path_probes import open_nofollow

#: The services that keep data on their disks.
UNITS_WITH_DATA = ("kafka", "kafka-controller", "zookeeper")
_SAMPLE = re.compile(r'\{folder="([^"]*)",device="([^"]*)",error="([^"]*)"\} (\d{1,10})\n')
_HUNG_SAMPLE = re.compile(r'\{folder="([^"]*)",device="([^"]*)"\} 1\n')
_HUNG_FILE = "hung.prom"
_MAX_RECORD_BYTES = 1 << 16


@dataclass(frozen=True)
class DiskFailure:
    """The first I/O error of a data folder, or a flush that hangs there right now.

    A damaged record has only a unit and a file name.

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
    is_hung: bool = False


def locate_records(unit: str) -> str:
    """Return the folder with a service's records, which is its unit's StateDirectory."""
    return f"/var/lib/strongbox-{unit}"


def locate_record(unit: str, data_folder: str) -> str:
    return f"{locate_records(unit)}/{data_folder[1:].replace('/', '-')}.prom"


def locate_hung_disks(unit: str) -> str:
    """Return the report of hung disks in the unit's RuntimeDirectory, which ends with the unit."""
    return f"/run/strongbox-{unit}/{_HUNG_FILE}"


def read_disk_failures(units: tuple[str, ...] = UNITS_WITH_DATA) -> tuple[DiskFailure, ...]:
    """Return the services' recorded failures, without touching the disks that they are about."""
    failures = []
    for unit in units:
        for folder, device in _HUNG_SAMPLE.findall(_read_text(locate_hung_disks(unit))):
            failures.append(DiskFailure(unit, _HUNG_FILE, folder, device, is_hung=True))
        records = sorted(Path(locate_records(unit)).glob("*.prom"))
        # node_exporter's copy of that report can outlast a power cut.
        failures += [_read_record(unit, path) for path in records if path.name != _HUNG_FILE]
    return tuple(failures)


def _read_text(path: str) -> str:
    try:
        with open_nofollow(path) as file:
            return (file.read(_MAX_RECORD_BYTES) or b"").decode(errors="replace")
    except OSError:
        return ""


def _read_record(unit: str, path: Path) -> DiskFailure:
    sample = _SAMPLE.search(_read_text(str(path)))
    if not sample:
        return DiskFailure(unit, path.name)
    folder, device, error, time = sample.groups()
    return DiskFailure(unit, path.name, folder, device, error, int(time))
