"""Starts each deploy: locks the host and loads the declared cluster in its current phase."""

from __future__ import annotations

from collections.abc import Collection
from typing import cast

from pyinfra import inventory, logger, state

from strongbox.engine import session
from strongbox.engine.operations import once
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import dropped_properties
from strongbox.wiring.adoption import as_found as as_joined
from strongbox.wiring.migration import as_found, refuse_without_zookeeper


def begin() -> Cluster:
    """Lock the current host for this run, and return the cluster that the inventory declares."""
    session.begin()
    once("dropped properties", _warn_of_dropped_properties)
    declared = cluster()
    if declared.controllers and not declared.has_zookeeper:
        once("still needs ZooKeeper", lambda: refuse_without_zookeeper(declared))
    return declared


def _warn_of_dropped_properties() -> None:
    for line in dropped_properties(inventory):
        logger.warning(line)


def cluster(without: Collection[str] = ()) -> Cluster:
    """Return the declared cluster, with the phase of any KRaft migration or takeover read from the
    hosts.

    :param without: hosts that cannot be inspected.
    """
    declared = cast(Cluster, state.strongbox_cluster)  # type: ignore[attr-defined]
    if declared.joins:
        declared = once("cluster as joined", lambda: as_joined(declared, without))
    if not declared.leaves_zookeeper:
        return declared
    return once("cluster as found", lambda: as_found(declared, without))
