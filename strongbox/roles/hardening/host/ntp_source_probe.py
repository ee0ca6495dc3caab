"""Probe that asks chronyd or systemd-timesyncd which NTP server the host's clock follows."""

from __future__ import annotations

import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import command_stdout

_SYNCHRONIZED = "/run/systemd/timesync/synchronized"
_LATE_S = 2 * 2048  # systemd-timesyncd polls at least every 2048 seconds


@dataclass
class TimeSource:
    """A host's time synchronization service and the NTP server that it follows.

    :param keeper: the service that sets the clock; empty if none responds.
    :param names: the server's configured name and its address; empty while the clock is not
        synchronized.
    """

    keeper: str
    names: list[str]


def probe_time_source() -> TimeSource:
    for service, query_server in (
        ("chronyd", _query_chrony_server),
        ("systemd-timesyncd", _query_timesyncd_server),
    ):
        try:
            return TimeSource(service, query_server())
        except (OSError, subprocess.SubprocessError):
            continue  # this service is not installed or not running
    return TimeSource("", [])


def _query_chrony_server() -> list[str]:
    reports = [
        command_stdout("chronyc", "-c", flag, "tracking").strip().split(",")
        for flag in ("-n", "-N")
    ]
    is_synchronized = all(fields[-1] != "Not synchronised" for fields in reports)
    return list(dict.fromkeys(fields[1] for fields in reports)) if is_synchronized else []


def _query_timesyncd_server() -> list[str]:
    command_stdout("systemctl", "is-active", "systemd-timesyncd")
    names = ("ServerName", "ServerAddress")
    output = command_stdout(
        "timedatectl", "show-timesync", *(f"--property={name}" for name in names)
    )
    properties = dict(line.partition("=")[::2] for line in output.splitlines())
    last = Path(_SYNCHRONIZED)
    is_synchronized = last.exists() and time.time() - last.stat().st_mtime < _LATE_S
    # A server that is configured by address has that address as its name too.
    server_names = dict.fromkeys(properties[name] for name in names if properties.get(name))
    return list(server_names) if is_synchronized else []
