"""Probes for the state of a broker, and the report on the cluster's partitions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.kafka.host.broker_probe import (
    ObservedBroker,
    is_running_kafka_3,
    probe_broker,
    read_cluster_join_date,
)
from strongbox.roles.kafka.host.partition_state import ReportedCluster
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.restart_safety import PartitionStatus


def make_broker_probe(node: BrokerHost) -> HostQuery[ObservedBroker]:
    """Return the probe for a broker's unit state, files on disk and responsiveness."""
    store = node.stores.internal
    return make_probe_query(
        probe_broker,
        node.layout.service,
        [*node.keystore_and_truststore_files],
        node.properties,
        node.log_dirs,
        (node.common.hostname, node.settings.internal_port, store.keystore, store.password),
        on_new_host=ObservedBroker(is_queryable=False),
    )


def make_is_running_kafka_3_probe(node: BrokerHost) -> HostQuery[bool]:
    """Return the probe for whether the running broker process is Kafka 3."""
    return make_probe_query(is_running_kafka_3, node.layout.service, on_new_host=False)


def make_join_date_probe(folder: str) -> HostQuery[str]:
    """Return the probe for the date on which a broker joined its cluster; empty if it has not.

    :param folder: the broker's log directory.
    """
    return make_probe_query(read_cluster_join_date, folder, on_new_host="")


@dataclass(frozen=True)
class ClusterReport:
    """The partitions, controller and racks that the brokers report.

    If no broker answered, ``partitions`` is None and ``problem`` says why. ``controller`` is the
    broker ID of the active controller, or None while there is none.
    """

    partitions: Sequence[PartitionStatus] | None
    controller: int | None = None
    problem: str = ""
    racks: Mapping[int, str] = field(default_factory=dict)

    @cached_property
    def partitions_by_isr_member(self) -> Mapping[int, Sequence[PartitionStatus]]:
        """For each broker ID, the partitions that have this broker in their ISR."""
        by_broker: defaultdict[int, list[PartitionStatus]] = defaultdict(list)
        for partition in self.partitions or ():
            for member in partition.isr:
                by_broker[member].append(partition)
        return dict(by_broker)


def build_cluster_report(reported: ReportedCluster) -> ClusterReport:
    partitions = [
        PartitionStatus(name, number, leader, tuple(replicas), frozenset(isr), own_min_isr, min_isr)
        for name, own_min_isr, min_isr, of_topic in reported.topics
        for number, leader, replicas, isr in of_topic
    ]
    return ClusterReport(partitions, reported.controller, racks=reported.racks)
