"""Probes whether a running service could be restarted with the declared Java."""

from __future__ import annotations

import shutil

from strongbox.services.host.hybrid_support_probe import probe_process_key_exchange


def is_running_but_java_missing(unit: str, java: str, runtime: str = "/run") -> bool:
    """Return whether the service is running while the declared Java launcher does not exist."""
    return probe_process_key_exchange(unit, runtime).running and not shutil.which(java)
