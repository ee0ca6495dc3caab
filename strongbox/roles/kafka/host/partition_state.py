"""Reports the leader and ISR of every partition, or tests whether a broker is in sync.

Runs on hosts. It takes a few hundredths of a second, where Kafka's own tools start a JVM.
"""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    fetch_quorum,
    query_any_server,
)
from strongbox.protocol.kafka_api import (
    MIN_ISR,
    OF_TOPIC,
    ClusterMetadata,
    Transport,
    describe_log_dirs_request,
    fetch_topic_configs,
    parse_log_dirs,
)
from strongbox.protocol.polling import poll

_TOPICS_PER_REQUEST = 500
_PAUSE_S = 0.5
_CATCH_UP_ATTEMPTS = 10  # all brokers lag briefly after the active controller changes


@dataclass(frozen=True)
class BrokerAccess:
    """How a broker's host queries the cluster.

    :param broker: that broker's ID.
    :param connection: to the brokers, its own first.
    :param controllers: ``host:port`` of each; empty unless the broker runs in KRaft mode.
    """

    broker: int
    connection: ServerConnection
    controllers: tuple[str, ...] = ()


# Named tuples travel without their field names, so that a large cluster fits in one reply.
class ReportedPartition(NamedTuple):
    """A partition of a topic. ``leader`` is None while it is offline."""

    number: int
    leader: int | None
    replicas: list[int]
    isr: list[int]


class ReportedTopic(NamedTuple):
    """A topic with its own min.insync.replicas (None if unset) and the effective value."""

    name: str
    own_min_isr: int | None
    min_isr: int
    partitions: list[ReportedPartition]


@dataclass(frozen=True)
class ReportedCluster:
    """The active controller (None while there is none), the topics and each live broker's rack."""

    controller: int | None
    topics: list[ReportedTopic]
    racks: dict[int, str]


def select_caught_up_brokers(
    connection: ServerConnection, controllers: tuple[str, ...]
) -> ServerConnection:
    """Return the connection to those of its brokers that have caught up with the metadata log.

    A broker that has lost the controllers keeps serving, and answers with stale metadata
    (KAFKA-20025). So the controllers are asked directly: brokers in ZooKeeper mode do not forward
    that request.

    :raises OSError: if no reachable broker has caught up.
    """
    if not controllers:
        return connection
    for _ in range(_CATCH_UP_ATTEMPTS):
        cluster_metadata = query_any_server(connection, fetch_cluster_metadata)
        quorum = query_any_server(connection.to(*controllers), fetch_quorum)
        caught_up = [
            server
            for node, server in cluster_metadata.brokers.items()
            # In an adopted cluster, a broker may also be a controller.
            if quorum.is_node_caught_up(node, False) or quorum.is_node_caught_up(node, True)
        ]
        if servers := [server for server in connection.servers if server in caught_up]:
            return connection.to(*servers)
        time.sleep(_PAUSE_S)
    raise OSError(
        "no reachable broker has caught up with the metadata log (the brokers may still be "
        "starting, or cannot reach the controllers)"
    )


def read_partition_state(access: BrokerAccess) -> ReportedCluster:
    """Return the state of all partitions, from the first broker that can report it.

    :raises CallError: if none can.
    """
    try:
        brokers = select_caught_up_brokers(access.connection, access.controllers)
        return query_any_server(brokers, fetch_reported_cluster)
    except OSError as error:
        raise CallError(error) from None


@dataclass(frozen=True)
class BrokerMembers:
    """The ``host:port`` of each live broker, and all brokers that replicas are assigned to."""

    addresses: dict[int, str]
    with_replicas: list[int]


def read_broker_members(access: BrokerAccess) -> BrokerMembers:
    """Return the cluster's brokers, from the first broker that can report them.

    :raises CallError: if none can.
    """
    try:
        brokers = select_caught_up_brokers(access.connection, access.controllers)
        meta = query_any_server(brokers, fetch_cluster_metadata)
    except OSError as error:
        raise CallError(error) from None
    with_replicas = {broker for item in meta.partitions for broker in item.replicas}
    return BrokerMembers(dict(meta.brokers), sorted(with_replicas))


def fetch_reported_cluster(ask: Transport) -> ReportedCluster:
    meta = fetch_cluster_metadata(ask)
    min_isr_of = fetch_min_isr(ask, sorted({item.topic for item in meta.partitions}))
    topics = {name: ReportedTopic(name, *min_isr, []) for name, min_isr in min_isr_of.items()}
    for item in meta.partitions:
        if item.topic in topics:
            leader = item.leader if item.leader >= 0 else None
            topics[item.topic].partitions.append(
                ReportedPartition(item.number, leader, item.replicas, item.isr)
            )
    return ReportedCluster(
        meta.controller if meta.controller >= 0 else None,
        [*topics.values()],
        {broker: meta.racks.get(broker, "") for broker in meta.brokers},
    )


def fetch_min_isr(ask: Transport, topics: list[str]) -> dict[str, tuple[int | None, int]]:
    """Return each topic's own min.insync.replicas (None if unset) and the effective value.

    Topics that were deleted meanwhile are omitted.
    """
    by_topic = {}
    # A broker reads each topic's settings from ZooKeeper before it answers.
    configs = fetch_topic_configs(ask, topics, setting=MIN_ISR, per_request=_TOPICS_PER_REQUEST)
    for topic, (setting,) in configs.items():
        effective = int(setting.value or 0)
        by_topic[topic] = effective if setting.source == OF_TOPIC else None, effective
    return by_topic


def is_broker_in_sync(known: ClusterMetadata, broker: int) -> bool:
    """Return whether the broker is live and in the ISR of all its partitions."""
    return broker in known.brokers and all(
        broker in item.isr for item in known.partitions if broker in item.replicas
    )


def is_out_of_all_isrs(known: ClusterMetadata, broker: int) -> bool:
    """Return whether no partition counts the broker as in sync; see `plan.find_isr_memberships`."""
    return not any(broker in (item.isr or item.replicas) for item in known.partitions)


def has_joined_all_isrs(access: BrokerAccess) -> bool:
    """Return whether this host's broker itself reports that it is in all its ISRs.

    The others may not have noticed yet that it was down.
    """
    known = _try_fetch_metadata(access.connection.to(access.connection.servers[0]), access)
    return known is not None and is_broker_in_sync(known, access.broker)


def count_isrs_to_join(access: BrokerAccess) -> int | None:
    """Return how many of its partitions this host's broker does not report as in sync; None if it
    does not report itself as live.
    """
    known = _try_fetch_metadata(access.connection.to(access.connection.servers[0]), access)
    if known is None or access.broker not in known.brokers:
        return None
    own = [item for item in known.partitions if access.broker in item.replicas]
    return sum(access.broker not in item.isr for item in own)


def measure_lagging_replicas(access: BrokerAccess) -> int:
    """Return the bytes in those replicas of this host's broker that are not in sync."""

    def measure(ask: Transport) -> int:
        partitions = fetch_cluster_metadata(ask).partitions
        lagging = {
            (item.topic, item.number) for item in partitions if access.broker not in item.isr
        }
        folders = parse_log_dirs(ask(describe_log_dirs_request()))
        return sum(folder.partitions.get(name, 0) for folder in folders for name in lagging)

    return query_any_server(access.connection.to(access.connection.servers[0]), measure)


def wait_until_out_of_isrs(access: BrokerAccess, timeout_s: int) -> bool:
    """Wait until a broker reports that this host's broker is in no ISR; False if none does."""
    for _ in poll(timeout_s, 2 * _PAUSE_S):
        known = _try_fetch_metadata(access.connection, access)
        if known is not None and is_out_of_all_isrs(known, access.broker):
            return True
    return False


def _try_fetch_metadata(asked: ServerConnection, access: BrokerAccess) -> ClusterMetadata | None:
    with suppress(OSError):
        brokers = select_caught_up_brokers(asked, access.controllers)
        return query_any_server(brokers, fetch_cluster_metadata)
    return None
