"""What a Kafka cluster that somebody else installed has, as whoever may use its port sees it."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from strongbox.roles.access.change import batches
from strongbox.roles.access.plan import INTERNAL
from strongbox.roles.access.settings import settings_of_topic
from strongbox.roles.adoption.plan import hidden
from strongbox.roles.common import kafka_configs
from strongbox.roles.common.ask_quorum import open_
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.frames import (
    BROKER,
    BY_DEFAULT,
    FORGETS,
    METADATA,
    OF_TOPIC,
    TOPIC,
    Ask,
    FrameError,
    Metadata,
    Setting,
    configs,
    configs_of,
    describe_cluster,
    describe_configs,
    describe_log_dirs,
    folders,
    metadata,
    versions,
)
from strongbox.roles.common.peer import ask_over
from strongbox.roles.common.text import few
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.moves.brokers import SAFETY, largest
from strongbox.running.joining import Member

_PORT = 9092
_LEAST = KafkaSettings.model_fields["min_insync_replicas"].default
_OURS = "the new brokers' default applies"
_UNITS = {"hours": 3_600_000, "minutes": 60_000}
_PATIENCE_S = 20
_AT_ONCE = 16  # brokers
_NOT_THIS_TOPIC, _NOT_THE_CLUSTER = 29, 31  # errors about rights
_MOVES = 45  # the number of the request that moves partitions, which came with Kafka 2.4


class NotAnswered(OperatorError):
    """A broker that does not tell."""


@dataclass(frozen=True)
class Found:
    """
    :param settings: of each topic, those too that it has from its brokers.
    :param refused: why its controllers would not let others vote.
    """

    known: Metadata
    settings: Mapping[str, Sequence[Setting]]
    brokers: Mapping[int, Member]
    refused: str = ""

    @property
    def hidden(self) -> str:
        """Why there are more topics than brokers show with their settings."""
        there = {topic for broker in self.brokers.values() for topic, _ in broker.sizes}
        known = {item.topic for item in self.known.partitions}
        return hidden(there | known, self.settings.keys() | (known & INTERNAL))

    @property
    def down(self) -> list[str]:
        """Brokers that have copies, and do not run."""
        have = {id_ for item in self.known.partitions for id_ in item.replicas}
        return [
            f"broker {id_} has replicas but is not running: start it and run this again, or its "
            "partitions will be copied from other replicas"
            for id_ in sorted(have - self.known.brokers.keys())
        ]

    @property
    def size(self) -> int:
        """Bytes of one copy of each partition."""
        return sum(largest(broker.sizes for broker in self.brokers.values()).values())

    def declaration(self) -> tuple[str, list[str]]:
        """``access_topics`` as Python has it, and what that leaves out."""
        replicas: dict[str, list[int]] = {}
        for partition in self.known.partitions:
            replicas.setdefault(partition.topic, []).append(len(partition.replicas))
        lines, left = [], dict[str, list[str]]()
        for topic, settings in sorted(self.settings.items()):
            declared: dict[str, object] = {"partitions": len(replicas[topic])}
            if (copies := min(replicas[topic])) > _LEAST:
                declared["replicas"] = copies
            else:
                left.setdefault(
                    f"replication factor {copies} in the old cluster; {_OURS}", []
                ).append(topic)
            for item in filter(_is_made, settings):
                value = item.value or ""
                if problem := _problem(item.name, value):
                    left.setdefault(problem, []).append(topic)
                else:
                    declared[item.name] = int(value) if re.fullmatch(r"-?\d+", value) else value
            lines.append(f"    {json.dumps(topic)}: {json.dumps(declared)},\n")
        told = [f"{few(topics)}: {problem}" for problem, topics in left.items()]
        return f"access_topics = {{\n{''.join(lines)}}}\n", told + self._differing()

    def _differing(self) -> list[str]:
        """Settings that a topic takes from its brokers, which differ in them."""
        lines = []
        for name in sorted({name for broker in self.brokers.values() for name in broker.defaults}):
            values = [(broker.defaults.get(name), id_) for id_, broker in self.brokers.items()]
            own = [
                any((item.name, item.source) == (name, OF_TOPIC) for item in settings)
                for settings in self.settings.values()
            ]
            if len({value for value, _ in values}) > 1 and not all(own):
                said = ", ".join(f"{value} on broker {id_}" for value, id_ in values)
                lines.append(
                    f"{name} is {said}: declare the correct value for topics that do not set it"
                )
        return lines


def _is_made(setting: Setting) -> bool:
    if setting.value is None or setting.source == BY_DEFAULT:
        return False
    return setting.source == OF_TOPIC or setting.name not in SAFETY


def _problem(name: str, value: str) -> str:
    """Why a topic is not declared with that."""
    if name in SAFETY:
        return f"{name} = {value} in the old cluster; {_OURS}"
    try:
        settings_of_topic({name: value})
    except ValueError as error:
        return str(error)
    return kafka_configs.problem("topic", name, value, release=kafka_configs.RELEASES[-1])


def _as_topics_have_it(name: str, value: str | None) -> str | None:
    """Brokers have some settings in another unit."""
    unit = _UNITS.get(name.rpartition(".")[2])
    return str(int(value) * unit) if unit and value and int(value) >= 0 else value


def look(servers: str) -> Found:
    """
    :param servers: as applications name them, such as ``kafka1:9092,kafka2:9092``.
    :raises NotAnswered: when one of its brokers cannot tell.
    """
    problems = []
    for server in servers.split(","):
        try:
            with _asking(server) as ask:
                _level(ask)
                known = metadata(ask(describe_cluster()))
                topics = sorted({item.topic for item in known.partitions} - INTERNAL)
                settings = dict(_settings(ask, topics))
                refused = _refused(ask)
            break
        except NotAnswered as error:
            problems.append(str(error))
    else:
        raise NotAnswered("\n".join(problems))
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        # Kafka tells IPv6 addresses without brackets.
        addresses = [re.sub(r"^(.*:.*):", r"[\1]:", server) for server in known.brokers.values()]
        brokers = pool.map(partial(_broker, [*settings][:1]), known.brokers, addresses)
        return Found(known, settings, dict(zip(known.brokers, brokers, strict=True)), refused)


def _settings(ask: Ask, topics: Sequence[str]) -> Iterator[tuple[str, list[Setting]]]:
    for some in batches(topics):
        for topic, settings in configs_of(ask(describe_configs(TOPIC, *some))).items():
            if not isinstance(settings, FrameError):
                yield topic, settings
            elif settings.code != _NOT_THIS_TOPIC:  # others are told as hidden
                raise settings


def _broker(any_topic: Sequence[str], id_: int, server: str) -> Member:
    with _asking(server) as ask:
        there = folders(ask(describe_log_dirs(old=True)), old=True)
        sizes = {name: size for folder in there for name, size in folder.partitions.items()}
        defaults = {
            item.name: _as_topics_have_it(*item.of_broker)
            for topic in any_topic
            for item in configs(ask(describe_configs(TOPIC, topic, synonyms=True)))
            if item.of_broker
        }
        settings = configs(ask(describe_configs(BROKER, str(id_), synonyms=True)))
        own = {item.name: item for item in settings}
        return Member(server, own, _level(ask), sizes, defaults)


def _level(ask: Ask) -> int:
    """The newest metadata that a broker can read; 0 in a cluster with ZooKeeper."""
    found = versions(ask)
    if _MOVES not in found.apis:
        raise FrameError(
            "this broker is older than Kafka 2.4, which added the partition reassignment API: "
            "upgrade it first"
        )
    return found.newest.get(METADATA, 0)


def _refused(ask: Ask) -> str:
    """Why controllers would not let others vote, where they could."""
    if _level(ask) >= FORGETS:
        try:
            open_(ask, only_tries=True)
        except FrameError as error:
            if error.code == _NOT_THE_CLUSTER:
                raise
            return f"the old controllers would not accept new voters: {error}"
    return ""


@contextmanager
def _asking(server: str) -> Iterator[Ask]:
    """:raises NotAnswered: also for what goes wrong inside"""
    found = re.fullmatch(r"(?:\w+://)?(\[[^]]+\]|[^:/\s]+)(?::(\d{1,5}))?", server.strip())
    if not found:
        raise NotAnswered(f"{server[:80]!r} is not HOST:PORT, such as kafka1:{_PORT}")
    address = found[1].strip("[]"), int(found[2] or _PORT)
    try:
        with socket.create_connection(address, _PATIENCE_S) as connection:
            yield partial(ask_over, connection)
    except FrameError as error:
        rights = ": allow User:ANONYMOUS to Describe, DescribeConfigs and Alter the cluster"
        remedy = rights if error.code == _NOT_THE_CLUSTER else ""
        raise NotAnswered(f"{server.strip()}: {error}{remedy}") from None
    except (OSError, OverflowError, UnicodeError) as error:
        why = getattr(error, "strerror", None) or error
        raise NotAnswered(
            f"{server.strip()}: {why}: give a listener without TLS or authentication, and run "
            "this on a machine that reaches every broker at its advertised address"
        ) from None
