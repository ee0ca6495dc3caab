"""Builds the desired replica placement for `strongbox.roles.moves` from the declared cluster."""

from __future__ import annotations

from dataclasses import replace

from pyinfra.api.exceptions import OperationError

from strongbox.inventory.cluster import Cluster
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.moves.reassignment_assessment import MIB, DesiredPlacement


def declared_replica_placement(cluster: Cluster) -> DesiredPlacement:
    """Return a placement on all declared brokers, with the declared replication factors."""
    topics = cluster.access_settings.topics
    return DesiredPlacement(
        names=cluster.broker_hosts_by_id,
        replication_factors={name: item.replicas for name, item in topics.items() if item.replicas},
        rate=cluster.any_host.move.throughput_mib * MIB,
        complete=topics if "topics" in cluster.access_settings.complete else (),
    )


def reassignment_placement(cluster: Cluster) -> DesiredPlacement:
    """Return the desired placement for a partition reassignment, vacating the brokers in move_off.

    :raises OperationError: during a takeover, or if move_off is set during a migration to KRaft.
    """
    settings = cluster.any_host.move
    if cluster.joins:
        raise OperationError(
            "partitions cannot be reassigned during a takeover (kafka_joins is set): finish it "
            "with `strongbox run adopt`. Nothing was changed"
        )
    if settings.off and MigrationPhase.ZOOKEEPER < cluster.migration_phase < MigrationPhase.FINAL:
        raise OperationError(
            "move_off: a broker cannot be removed during the migration from ZooKeeper to KRaft: "
            "first finish it or roll it back (strongbox help kraft-migration). Nothing was changed"
        )
    if settings.min_replicas > (left := len(cluster.brokers.keys() - {*settings.off})) > 0:
        raise OperationError(
            f"move_min_replicas is {settings.min_replicas}, but there are only {left} brokers to "
            "hold replicas: add brokers, or lower it. Nothing was changed"
        )
    draining = frozenset(
        id_ for id_, name in cluster.broker_hosts_by_id.items() if name in settings.off
    )
    return replace(
        declared_replica_placement(cluster),
        draining=draining,
        draining_hostnames=[cluster.nodes[name].common.hostname for name in settings.off],
        min_replicas=settings.min_replicas,
        registers=cluster.migration_phase is MigrationPhase.FINAL,
    )
