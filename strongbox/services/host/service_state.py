"""Probes a systemd service: its state, disk usage, and loaded configuration and keystores."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from time import localtime, mktime, strptime
from typing import Any

from strongbox.engine.host.path_probes import open_nofollow, sha256_of_file
from strongbox.engine.host.probe_helpers import command_stdout
from strongbox.services.host.disk_failures import DiskFailure, read_disk_failures

STORES = "stores"
"""The name of the digest of the keystores and truststores that a unit records at its start."""
RENEWED = "renewed"
"""The name of that digest as a process records it, each time that it reloads them."""

_RUNNING = ("active", "reloading")
_STARTING_OR_STOPPING = ("activating", "deactivating")
NEARLY_FULL = 85  # percent
#: How long a server may take to load changed keystores or revocations before that is reported.
RELOAD_S = 30
_MAX_READ_BYTES = 1 << 16


@dataclass(frozen=True)
class ServiceState:
    """The observed state of a systemd service on a host.

    :param started_with: digests of the configuration and keystores that it has loaded, by name, as
        recorded by its ExecStartPre and later by the process.
    :param stores: the digest of the keystores and truststores on disk.
    :param silent: it is running, but does not respond.
    :param is_queryable: the host has the keystore and truststore that are needed to query it.
    :param full: the percentage used of each nearly full mount point of its data.
    :param under_way: systemd is starting or stopping it right now, as in a crash loop.
    :param disk_failures: its hung disks, and the I/O errors that no operator has dealt with yet.
    """

    running: bool = False
    enabled: bool = False
    started_with: Mapping[str, str] = field(default_factory=dict)
    stores: str = ""
    has_data: bool = False
    silent: bool = False
    is_queryable: bool = True
    full: Mapping[str, int] = field(default_factory=dict)
    under_way: bool = False
    disk_failures: tuple[DiskFailure, ...] = ()

    @property
    def configuration(self) -> dict[str, str]:
        """The digests of the configuration that the process started with. Keystores and truststores
        are left out, as it may have reloaded them.
        """
        return {
            key: value for key, value in self.started_with.items() if key not in (STORES, RENEWED)
        }

    @property
    def has_current_keystores(self) -> bool:
        """Whether the process uses the keystores and truststores on disk, or will once it starts.

        This is known even for an unresponsive process, which may resume at any moment.
        """
        used = self.started_with.get(RENEWED) or self.started_with.get(STORES)
        return not self.running or used == self.stores


def read_common_service_state(unit: str, data: list[str], stores: list[str]) -> dict[str, Any]:
    """Return the fields of `ServiceState` that are read the same way for every service.

    :param data: the service's data folders.
    :param stores: its keystore and truststore files, sorted by name.
    """
    unit_properties = read_unit_properties(unit, "ActiveState", "UnitFileState")
    return {
        "running": unit_properties["ActiveState"] in _RUNNING,
        "under_way": unit_properties["ActiveState"] in _STARTING_OR_STOPPING,
        "enabled": unit_properties["UnitFileState"] == "enabled",
        "started_with": read_startup_digests(unit),
        "stores": compute_keystores_digest(stores),
        "is_queryable": all(Path(file).exists() and Path(file).stat().st_size for file in stores),
        "full": dict(filter(None, map(find_nearly_full_mount, data))),
        "disk_failures": read_disk_failures((unit,)),
    }


def read_unit_properties(unit: str, *names: str) -> dict[str, str]:
    output = command_stdout("systemctl", "show", "-p", ",".join(names), f"{unit}.service")
    return dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)


def is_time_before_file_changes(time: str, *files: Path) -> bool:
    """Return whether a time is before the last modification of any of the files.

    :param time: a timestamp as systemd shows it.
    """
    written = [int(file.stat().st_mtime) for file in files if file.exists()]
    return bool(written) and _parse_systemd_time(time) < max(written)


def _parse_systemd_time(shown: str) -> float:
    """Convert a local time such as ``Sun 2026-10-25 02:30:00 CEST`` to seconds since the epoch."""
    if shown.startswith("@"):
        return float(shown[1:])
    _, day, hour, zone = shown.split()
    fields = strptime(f"{day} {hour}", "%Y-%m-%d %H:%M:%S")
    # The zone's name decides in the hour that occurs twice.
    moments = [mktime((*fields[:8], is_summer)) for is_summer in (-1, 0, 1)]
    return next((item for item in moments if localtime(item).tm_zone == zone), moments[0])


def read_startup_digests(unit: str) -> dict[str, str]:
    """Return the digests of the configuration and keystores that the service has loaded, by name.

    The unit records them at its start, and the process adds to them later.
    """
    texts = (read_runtime_file(unit, name) for name in ("started-with", "stores"))
    return dict(re.findall(r"^([a-z]+) ([0-9a-f]{64})$", "\n".join(texts), re.MULTILINE))


def read_runtime_file(unit: str, name: str) -> str:
    """Return the start of a file in the service's runtime directory, or an empty string if there is
    none.

    The content is untrusted, as the service can write anything there.
    """
    try:
        with open_nofollow(f"/run/strongbox-{unit}/{name}") as file:
            return (file.read(_MAX_READ_BYTES) or b"").decode(errors="replace")
    except OSError:
        return ""


def compute_keystores_digest(stores: list[str]) -> str:
    """Return one SHA-256 over the keystore and truststore files, as the unit's shell computes it
    (`services.java_service`).

    If a file is missing or is a link, the digest matches none that a unit has started with.
    """
    existing = (file for file in stores if Path(file).is_file() and not Path(file).is_symlink())
    text = "".join(f"{sha256_of_file(file)}  {file}\n" for file in existing)
    return hashlib.sha256(text.encode()).hexdigest()


def measure_disk_usage(folders: list[str]) -> dict[str, int]:
    """Return the percentage used of each mount point that holds one of the existing folders."""
    percent = {}
    for path in (Path(folder).resolve() for folder in folders if Path(folder).exists()):
        usage = os.statvfs(path)
        used = usage.f_blocks - usage.f_bfree
        mount = next(parent for parent in (path, *path.parents) if os.path.ismount(parent))
        percent[str(mount)] = -(-100 * used // ((used + usage.f_bavail) or 1))  # rounded up, as df
    return percent


def find_nearly_full_mount(folder: str) -> tuple[str, int] | None:
    """Return a folder's mount point and the percentage used, or None if that is below 85%."""
    return next(
        (item for item in measure_disk_usage([folder]).items() if item[1] >= NEARLY_FULL), None
    )
