"""Retired from `strongbox.engine.run_session`."""

from __future__ import annotations

from pyinfra import state

from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.wiring.prechecks.stale_folder import require_current_folder


def begin(exclusive: bool = True) -> None:
    """Begin a copied deploy, which must not change keys from an outdated folder either."""
    connect_and_lock_hosts(exclusive)
    if exclusive:
        require_current_folder(state.strongbox_cluster)  # type: ignore[attr-defined]
