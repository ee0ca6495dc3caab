"""Probes whether the audit forwarder is running with its current files."""

from __future__ import annotations

from pathlib import Path

from strongbox.services.host.service_state import is_time_before_file_changes, read_unit_properties


def is_forwarder_current(unit: str, files: list[str]) -> bool:
    """Return whether the forwarder's unit is active, enabled, and was started after its files
    changed.

    :param files: the paths of the forwarder's programs, configuration and units.
    """
    state = read_unit_properties(unit, "ActiveState", "UnitFileState", "ActiveEnterTimestamp")
    return (
        state["ActiveState"] == "active"
        and state["UnitFileState"] == "enabled"
        and not is_time_before_file_changes(state["ActiveEnterTimestamp"], *map(Path, files))
    )
