"""Starts each deploy: locks the host, loads the declared cluster, and detects how far any KRaft
migration or takeover has got.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import cast

from pyinfra import inventory, logger, state

from strongbox.engine import connect_and_lock
from strongbox.engine.operations import once_per_run
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import find_overridden_property_dicts
from strongbox.wiring.migration_status import refuse_zookeeper_removal, with_migration_phase
from strongbox.wiring.takeover_status import with_adoption_phase


def begin_deploy() -> Cluster:
    """Lock the current host for this run, and return the cluster that the inventory declares."""
    connect_and_lock.connect_and_lock_hosts()
    once_per_run("dropped properties", _warn_of_overridden_config_dicts)
    declared = get_cluster_in_current_phase()
    if declared.controllers and not declared.has_zookeeper:
        once_per_run("still needs ZooKeeper", lambda: refuse_zookeeper_removal(declared))
    return declared


def _warn_of_overridden_config_dicts() -> None:
    for line in find_overridden_property_dicts(inventory):
        logger.warning(line)


def get_cluster_in_current_phase(without: Collection[str] = ()) -> Cluster:
    """Return the declared cluster, with the phase of any KRaft migration or takeover read from the
    hosts.

    :param without: hosts that cannot be inspected.
    """
    declared = cast(Cluster, state.strongbox_cluster)  # type: ignore[attr-defined]
    if declared.joins:
        declared = once_per_run("cluster as joined", lambda: with_adoption_phase(declared, without))
    if not declared.is_migrating_to_kraft:
        return declared
    return once_per_run("cluster as found", lambda: with_migration_phase(declared, without))
