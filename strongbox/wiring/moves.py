"""Builds the desired replica placement for `strongbox.roles.moves` from the declared cluster."""

from __future__ import annotations

from dataclasses import replace

from pyinfra.api.exceptions import OperationError

from strongbox.inventory.cluster import Cluster
from strongbox.roles.migration.plan import Phase
from strongbox.roles.moves.move_assessment import MIB, Wanted


def everywhere(cluster: Cluster) -> Wanted:
    """Return a placement on all declared brokers, with the declared replication factors."""
    topics = cluster.access.topics
    return Wanted(
        names=cluster.broker_names,
        copies={name: item.replicas for name, item in topics.items() if item.replicas},
        rate=cluster.shared.move.throughput_mib * MIB,
        complete=topics if "topics" in cluster.access.complete else (),
    )


def wanted(cluster: Cluster) -> Wanted:
    """Return the desired placement for a partition reassignment, vacating the brokers in move_off.

    :raises OperationError: during a takeover, or if move_off is set during a migration to KRaft.
    """
    settings = cluster.shared.move
    if cluster.joins:
        raise OperationError(
            "partitions cannot be reassigned during a takeover (kafka_joins is set): finish it "
            "with deploys/adopt.py. Nothing was changed"
        )
    if settings.off and Phase.ZOOKEEPER < cluster.phase < Phase.FINAL:
        raise OperationError(
            "move_off: a broker cannot be removed during the migration from ZooKeeper to KRaft: "
            "first finish it or roll it back (strongbox help migration). Nothing was changed"
        )
    off = frozenset(id_ for id_, name in cluster.broker_names.items() if name in settings.off)
    return replace(everywhere(cluster), off=off, registers=cluster.phase is Phase.FINAL)
