"""Probes the state of node_exporter and its port on a host."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import is_port_listening, read_file_lines
from strongbox.services.host.service_state import is_time_before_file_changes, read_unit_properties


@dataclass(frozen=True)
class ExporterState:
    """The observed state of node_exporter on a host.

    :param enabled: its unit is enabled, so it starts with the service.
    :param current: it is running, listening, and was started after its unit file last changed.
    :param taken: another process listens on its port.
    """

    enabled: bool
    current: bool
    taken: bool


def probe_exporter(unit: str, file: str, port: int) -> ExporterState:
    """Return whether node_exporter is enabled and up to date, and whether its port is taken.

    :param file: the path of its unit file.
    """
    properties = read_unit_properties(
        unit, "ActiveState", "UnitFileState", "MainPID", "ActiveEnterTimestamp"
    )
    is_active = properties["ActiveState"] == "active"
    is_open = is_port_listening(port)
    return ExporterState(
        enabled=properties["UnitFileState"] == "enabled",
        current=is_active
        and is_open
        and not is_time_before_file_changes(properties["ActiveEnterTimestamp"], Path(file)),
        taken=is_open and not (is_active and has_listen_port_option(port, properties["MainPID"])),
    )


def has_listen_port_option(port: int, pid: str) -> bool:
    """Return whether a process's command line tells it to listen on the port."""
    arguments = "".join(read_file_lines(f"/proc/{pid}/cmdline")).split("\0")
    return any(argument.endswith(f"address=:{port}") for argument in arguments)
