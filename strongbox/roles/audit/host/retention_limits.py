"""Probes the retention limits with which a host's audit log is configured."""

from __future__ import annotations

import json
from pathlib import Path


def probe_audit_limits(config: str) -> dict[str, float]:
    """Return the ``days`` and ``gib`` of a configuration file; empty if it is missing or damaged.

    The retention job deletes nothing with such a file, and a run must be able to repair it.
    """
    try:
        limits = json.loads(Path(config).read_bytes())["keep"]
        return {name: float(limits[name]) for name in ("days", "gib")}
    except (FileNotFoundError, KeyError, TypeError, ValueError):
        return {}
