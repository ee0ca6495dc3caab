"""What sends a host's audit records."""

from __future__ import annotations

from pathlib import Path

from strongbox.roles.common.host.service import is_older, unit_state


def sends(unit: str, files: list[str]) -> bool:
    """Whether it runs as these say, and starts with the service.

    :param files: that it was started with.
    """
    shown = unit_state(unit, "ActiveState", "UnitFileState", "ActiveEnterTimestamp")
    return (
        shown["ActiveState"] == "active"
        and shown["UnitFileState"] == "enabled"
        and not is_older(shown["ActiveEnterTimestamp"], *map(Path, files))
    )
