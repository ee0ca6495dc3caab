"""Probes the state of node_exporter and its port on a host."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.commands import lines, listens
from strongbox.services.host.service_state import is_older, unit_state


@dataclass(frozen=True)
class Exporter:
    """The observed state of node_exporter on a host.

    :param enabled: its unit is enabled, so it starts with the service.
    :param current: it is running, listening, and was started after its unit file last changed.
    :param taken: another process listens on its port.
    """

    enabled: bool
    current: bool
    taken: bool


def exporter(unit: str, file: str, port: int) -> Exporter:
    """Return whether node_exporter is enabled and up to date, and whether its port is taken.

    :param file: the path of its unit file.
    """
    properties = unit_state(unit, "ActiveState", "UnitFileState", "MainPID", "ActiveEnterTimestamp")
    is_active = properties["ActiveState"] == "active"
    is_open = listens(port)
    return Exporter(
        enabled=properties["UnitFileState"] == "enabled",
        current=is_active
        and is_open
        and not is_older(properties["ActiveEnterTimestamp"], Path(file)),
        taken=is_open and not (is_active and is_asked_for(port, properties["MainPID"])),
    )


def is_asked_for(port: int, pid: str) -> bool:
    """Return whether a process's command line tells it to listen on the port."""
    arguments = "".join(lines(f"/proc/{pid}/cmdline")).split("\0")
    return any(argument.endswith(f"address=:{port}") for argument in arguments)
