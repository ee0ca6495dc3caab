"""Queries a host for its pending operating system updates."""

from __future__ import annotations

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.patches.host.pending_updates import PendingUpdates, find_pending_updates

UPDATES_LIMIT_S = 1800


def make_updates_probe(
    unit: str, manager: str, java: str, *other_units: str
) -> HostQuery[PendingUpdates | None]:
    """Return the query for `find_pending_updates`. A host without Python has no result."""
    return make_probe_query(
        find_pending_updates,
        unit,
        manager,
        java,
        *other_units,
        on_new_host=None,
        limit_s=UPDATES_LIMIT_S,
    )
