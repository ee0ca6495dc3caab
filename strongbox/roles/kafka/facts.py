"""What a broker runs, and what the cluster says of its partitions."""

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

from strongbox.roles.common.facts import END, Fact
from strongbox.roles.common.readings import Question, question
from strongbox.roles.kafka.commands import ask_command, largest_command
from strongbox.roles.kafka.host.broker import SeenBroker as SeenBroker
from strongbox.roles.kafka.host.broker import broker, joined_since, runs_kafka_3
from strongbox.roles.kafka.layout import BrokerHost
from strongbox.roles.kafka.plan import Partition


def broker_question(node: BrokerHost) -> Question[SeenBroker]:
    """The unit's state, what lies on disk, and whether the broker answers."""
    store = node.stores.internal
    return question(
        broker,
        node.layout.service,
        [*node.store_files],
        node.properties,
        node.log_dirs,
        (node.common.hostname, node.settings.internal_port, store.keystore, store.password),
        blank=SeenBroker(askable=False),
    )


def runs_kafka_3_question(node: BrokerHost) -> Question[bool]:
    return question(runs_kafka_3, node.layout.service, blank=False)


def joined_question(folder: str) -> Question[str]:
    """
    The day on which a broker came into its cluster, as its data says; empty before that.

    :param folder: with its data.
    """
    return question(joined_since, folder, blank="")


class LargestTopics(Fact[list[tuple[str, int, Mapping[str, str | None]]]]):
    """
    Those that take most of a broker's disks, with their bytes there and what says how long they are
    kept, as far as a broker could be asked.
    """

    @override
    def command(self, node: BrokerHost) -> StringCommand:
        return StringCommand(f"{largest_command(node)} && echo {END}")

    def read(self, lines: list[str]) -> list[tuple[str, int, Mapping[str, str | None]]]:
        return [(name, size, kept) for name, size, kept in json.loads(lines[-1])]


@dataclass(frozen=True)
class Told:
    """What brokers say of their cluster; ``partitions`` is None, with the problem, when none could
    tell. ``controller`` is the active one's broker id, None while there is none."""

    partitions: Sequence[Partition] | None
    controller: int | None = None
    problem: str = ""
    racks: Mapping[int, str] = field(default_factory=dict)

    @cached_property
    def in_sync_on(self) -> Mapping[int, Sequence[Partition]]:
        """The partitions that have a broker in their ISR, by its ID."""
        found: defaultdict[int, list[Partition]] = defaultdict(list)
        for partition in self.partitions or ():
            for member in partition.isr:
                found[member].append(partition)
        return dict(found)


class ClusterState(Fact[Told]):
    """The active controller, and what every partition's state is."""

    @override
    def command(self, node: BrokerHost) -> StringCommand:
        # That it cannot tell is an answer too, which each caller judges.
        return StringCommand(f"{ask_command(node)} 2>&1; echo; echo {END}")

    def read(self, lines: list[str]) -> Told:
        said = next(filter(None, reversed(lines)), '{"problem": "no answer in time"}')
        try:
            answer = json.loads(said)
            if "zlib" in answer:
                answer = json.loads(zlib.decompress(base64.b64decode(answer["zlib"])))
        except (ValueError, zlib.error):
            answer = {"problem": said[:300]}
        if "problem" in answer:
            return Told(None, problem=answer["problem"])
        partitions = [
            Partition(topic, number, leader, tuple(replicas), frozenset(isr), *least)
            for topic, number, leader, replicas, isr, *least in answer["partitions"]
        ]
        return Told(partitions, answer["controller"], racks=dict(answer.get("racks", ())))
