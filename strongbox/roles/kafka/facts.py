"""Probes and pyinfra facts for the state of a broker and of the cluster's partitions."""

from __future__ import annotations

import base64
import json
import zlib
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from pyinfra.api.command import StringCommand
from typing_extensions import override

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.engine.facts import END, SentinelFact
from strongbox.roles.kafka.host.broker_probe import ObservedBroker as ObservedBroker
from strongbox.roles.kafka.host.broker_probe import (
    is_running_kafka_3,
    probe_broker,
    read_cluster_join_date,
)
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.kafka.shell_commands import largest_topics_command, partition_state_command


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
        blank=ObservedBroker(askable=False),
    )


def make_is_running_kafka_3_probe(node: BrokerHost) -> HostQuery[bool]:
    """Return the probe for whether the running broker process is Kafka 3."""
    return make_probe_query(is_running_kafka_3, node.layout.service, blank=False)


def make_join_date_probe(folder: str) -> HostQuery[str]:
    """Return the probe for the date on which a broker joined its cluster; empty if it has not.

    :param folder: the broker's log directory.
    """
    return make_probe_query(read_cluster_join_date, folder, blank="")


class LargestTopics(SentinelFact[list[tuple[str, int, Mapping[str, str | None]]]]):
    """The largest topics on a broker's disks, each with its bytes and retention settings.

    The settings are empty if no broker could be queried.
    """

    @override
    def command(self, node: BrokerHost) -> StringCommand:
        return StringCommand(f"{largest_topics_command(node)} && echo {END}")

    def read(self, lines: list[str]) -> list[tuple[str, int, Mapping[str, str | None]]]:
        return [(name, size, retention) for name, size, retention in json.loads(lines[-1])]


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


class ClusterState(SentinelFact[ClusterReport]):
    """The pyinfra fact that reports the active controller and the state of every partition."""

    @override
    def command(self, node: BrokerHost) -> StringCommand:
        # A failed query is a result too: each caller decides what it means.
        return StringCommand(f"{partition_state_command(node)} 2>&1; echo; echo {END}")

    def read(self, lines: list[str]) -> ClusterReport:
        last_line = next(filter(None, reversed(lines)), '{"problem": "no answer in time"}')
        try:
            answer = json.loads(last_line)
            if "zlib" in answer:
                answer = json.loads(zlib.decompress(base64.b64decode(answer["zlib"])))
        except (ValueError, zlib.error):
            answer = {"problem": last_line[:300]}
        if "problem" in answer:
            return ClusterReport(None, problem=answer["problem"])
        partitions = [
            PartitionStatus(topic, number, leader, tuple(replicas), frozenset(isr), *min_isr)
            for topic, number, leader, replicas, isr, *min_isr in answer["partitions"]
        ]
        return ClusterReport(partitions, answer["controller"], racks=dict(answer.get("racks", ())))
