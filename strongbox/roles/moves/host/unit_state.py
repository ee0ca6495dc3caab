"""Tests whether a decommissioned host's service is off. Runs on the host."""

from __future__ import annotations

from strongbox.services.host.service_state import read_unit_properties


def is_stopped_and_disabled(unit: str) -> bool:
    state = read_unit_properties(unit, "ActiveState", "UnitFileState")
    is_running = state["ActiveState"] in ("active", "activating", "reloading")
    return not is_running and not state.get("UnitFileState", "").startswith("enabled")
