"""Finds the files with the external CAs that listeners trust."""

from __future__ import annotations

from pathlib import Path

from strongbox.inventory.cluster import Cluster


def list_issuers_files(cluster: Cluster) -> list[str]:
    """Return the files that listeners name in ``issuers``. A deploy reports a missing one."""
    listeners = cluster.kafka.client_listeners if cluster.kafka else ()
    files = {listener.issuers for listener in listeners if listener.issuers}
    return sorted(file for file in files if Path(file).expanduser().exists())
