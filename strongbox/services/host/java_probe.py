"""Probes whether a running service could be restarted with the declared Java."""

from __future__ import annotations

import shutil

from strongbox.services.host.key_exchange import process


def is_missing_for_restart(unit: str, java: str, runtime: str = "/run") -> bool:
    """Return whether the service is running while the declared Java launcher does not exist."""
    return process(unit, runtime).running and not shutil.which(java)
