"""Reads the topics and broker settings of an existing cluster over its plaintext listener."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from strongbox.cli.adopt_compatibility import Member
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import few
from strongbox.protocol.connection import ask_over
from strongbox.protocol.kafka_api import (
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
from strongbox.roles.access.host.reconcile import batches
from strongbox.roles.access.plan import INTERNAL
from strongbox.roles.access.settings import settings_of_topic
from strongbox.roles.adoption.plan import hidden
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.moves.admin_client import SAFETY, largest
from strongbox.services import kafka_configs
from strongbox.services.host.quorum_admin import open_

_PORT = 9092
_LEAST = KafkaSettings.model_fields["min_insync_replicas"].default
_OURS = "the new brokers' default applies"
_UNITS = {"hours": 3_600_000, "minutes": 60_000}
_PATIENCE_S = 20
_AT_ONCE = 16
_NOT_THIS_TOPIC, _NOT_THE_CLUSTER = 29, 31  # Kafka's error codes
_MOVES = 45  # AlterPartitionReassignments, added in Kafka 2.4


class NotAnswered(OperatorError):
    """A broker of the existing cluster is unreachable, or rejected a request."""


@dataclass(frozen=True)
class Found:
    """The metadata, topic settings and brokers of a cluster that is to be taken over.

    :param settings: each topic's settings, including those inherited from the brokers.
    :param refused: the reason why its controllers would not accept new voters, if any.
    """

    known: Metadata
    settings: Mapping[str, Sequence[Setting]]
    brokers: Mapping[int, Member]
    refused: str = ""

    @property
    def hidden(self) -> str:
        """A message about topics that exist but whose settings the brokers do not reveal; empty if
        none.
        """
        on_disk = {topic for broker in self.brokers.values() for topic, _ in broker.sizes}
        listed = {item.topic for item in self.known.partitions}
        return hidden(on_disk | listed, self.settings.keys() | (listed & INTERNAL))

    @property
    def down(self) -> list[str]:
        """A warning for each broker that has replicas but is not running."""
        replica_holders = {id_ for item in self.known.partitions for id_ in item.replicas}
        return [
            f"broker {id_} has replicas but is not running: start it and run this again, or its "
            "partitions will be copied from other replicas"
            for id_ in sorted(replica_holders - self.known.brokers.keys())
        ]

    @property
    def size(self) -> int:
        """The total size of all partitions in bytes, counting one replica of each."""
        return sum(largest(broker.sizes for broker in self.brokers.values()).values())

    def declaration(self) -> tuple[str, list[str]]:
        """Return the topics as an ``access_topics`` setting in Python, and notes on settings that
        it omits.
        """
        replicas: dict[str, list[int]] = {}
        for partition in self.known.partitions:
            replicas.setdefault(partition.topic, []).append(len(partition.replicas))
        lines, omitted = [], dict[str, list[str]]()
        for topic, settings in sorted(self.settings.items()):
            declared: dict[str, object] = {"partitions": len(replicas[topic])}
            if (factor := min(replicas[topic])) > _LEAST:
                declared["replicas"] = factor
            else:
                omitted.setdefault(
                    f"replication factor {factor} in the old cluster; {_OURS}", []
                ).append(topic)
            for setting in filter(_is_made, settings):
                value = setting.value or ""
                if problem := _problem(setting.name, value):
                    omitted.setdefault(problem, []).append(topic)
                else:
                    declared[setting.name] = int(value) if re.fullmatch(r"-?\d+", value) else value
            lines.append(f"    {json.dumps(topic)}: {json.dumps(declared)},\n")
        notes = [f"{few(topics)}: {problem}" for problem, topics in omitted.items()]
        return f"access_topics = {{\n{''.join(lines)}}}\n", notes + self._differing()

    def _differing(self) -> list[str]:
        """Return a note for each setting that topics inherit from the brokers, but on which brokers
        disagree.
        """
        lines = []
        for name in sorted({name for broker in self.brokers.values() for name in broker.defaults}):
            values = [(broker.defaults.get(name), id_) for id_, broker in self.brokers.items()]
            overridden = [
                any((item.name, item.source) == (name, OF_TOPIC) for item in settings)
                for settings in self.settings.values()
            ]
            if len({value for value, _ in values}) > 1 and not all(overridden):
                listing = ", ".join(f"{value} on broker {id_}" for value, id_ in values)
                lines.append(
                    f"{name} is {listing}: declare the correct value for topics that do not set it"
                )
        return lines


def _is_made(setting: Setting) -> bool:
    """Return whether a topic's setting was configured, and is not merely Kafka's default.

    Safety settings count only if they are set on the topic itself, not on its brokers.
    """
    if setting.value is None or setting.source == BY_DEFAULT:
        return False
    return setting.source == OF_TOPIC or setting.name not in SAFETY


def _problem(name: str, value: str) -> str:
    """Return the reason why a topic setting cannot go into ``access_topics``, or an empty
    string.
    """
    if name in SAFETY:
        return f"{name} = {value} in the old cluster; {_OURS}"
    try:
        settings_of_topic({name: value})
    except ValueError as error:
        return str(error)
    return kafka_configs.problem("topic", name, value, release=kafka_configs.RELEASES[-1])


def _as_topics_have_it(name: str, value: str | None) -> str | None:
    """Convert a broker setting in hours or minutes to the milliseconds of the matching topic
    setting.
    """
    unit = _UNITS.get(name.rpartition(".")[2])
    return str(int(value) * unit) if unit and value and int(value) >= 0 else value


def look(servers: str) -> Found:
    """Read the metadata, topic settings and broker settings of an existing cluster.

    :param servers: bootstrap servers, such as ``kafka1:9092,kafka2:9092``.
    :raises NotAnswered: if no bootstrap server responds, or any running broker cannot be queried.
    """
    problems = []
    for server in servers.split(","):
        try:
            with _asking(server) as ask:
                _level(ask)
                cluster_metadata = metadata(ask(describe_cluster()))
                topics = sorted({item.topic for item in cluster_metadata.partitions} - INTERNAL)
                settings = dict(_settings(ask, topics))
                refused = _refused(ask)
            break
        except NotAnswered as error:
            problems.append(str(error))
    else:
        raise NotAnswered("\n".join(problems))
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        # Kafka reports IPv6 addresses without brackets.
        addresses = [
            re.sub(r"^(.*:.*):", r"[\1]:", server) for server in cluster_metadata.brokers.values()
        ]
        brokers = pool.map(partial(_broker, [*settings][:1]), cluster_metadata.brokers, addresses)
        return Found(
            cluster_metadata,
            settings,
            dict(zip(cluster_metadata.brokers, brokers, strict=True)),
            refused,
        )


def _settings(ask: Ask, topics: Sequence[str]) -> Iterator[tuple[str, list[Setting]]]:
    for batch in batches(topics):
        for topic, settings in configs_of(ask(describe_configs(TOPIC, *batch))).items():
            if not isinstance(settings, FrameError):
                yield topic, settings
            elif settings.code != _NOT_THIS_TOPIC:  # unauthorized topics are reported as hidden
                raise settings


def _broker(any_topic: Sequence[str], id_: int, server: str) -> Member:
    with _asking(server) as ask:
        log_dirs = folders(ask(describe_log_dirs(old=True)), old=True)
        sizes = {name: size for folder in log_dirs for name, size in folder.partitions.items()}
        defaults = {
            item.name: _as_topics_have_it(*item.of_broker)
            for topic in any_topic
            for item in configs(ask(describe_configs(TOPIC, topic, synonyms=True)))
            if item.of_broker
        }
        settings = configs(ask(describe_configs(BROKER, str(id_), synonyms=True)))
        by_name = {item.name: item for item in settings}
        return Member(server, by_name, _level(ask), sizes, defaults)


def _level(ask: Ask) -> int:
    """Return the highest ``metadata.version`` level that a broker supports; 0 with ZooKeeper.

    :raises FrameError: if the broker is older than Kafka 2.4.
    """
    api_versions = versions(ask)
    if _MOVES not in api_versions.apis:
        raise FrameError(
            "this broker is older than Kafka 2.4, which added the partition reassignment API: "
            "upgrade it first"
        )
    return api_versions.newest.get(METADATA, 0)


def _refused(ask: Ask) -> str:
    """Return the reason why the old controllers would reject new voters, or an empty string.

    Controllers older than Kafka 4.4 are not tested.
    """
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
    """Open a plaintext connection to `server`, and yield a function that sends requests over it.

    :raises NotAnswered: for connection and protocol errors, also those inside the ``with`` block.
    """
    match = re.fullmatch(r"(?:\w+://)?(\[[^]]+\]|[^:/\s]+)(?::(\d{1,5}))?", server.strip())
    if not match:
        raise NotAnswered(f"{server[:80]!r} is not HOST:PORT, such as kafka1:{_PORT}")
    address = match[1].strip("[]"), int(match[2] or _PORT)
    try:
        with socket.create_connection(address, _PATIENCE_S) as connection:
            yield partial(ask_over, connection)
    except FrameError as error:
        acl_hint = ": allow User:ANONYMOUS to Describe, DescribeConfigs and Alter the cluster"
        remedy = acl_hint if error.code == _NOT_THE_CLUSTER else ""
        raise NotAnswered(f"{server.strip()}: {error}{remedy}") from None
    except (OSError, OverflowError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or error
        raise NotAnswered(
            f"{server.strip()}: {reason}: give a listener without TLS or authentication, and run "
            "this on a machine that reaches every broker at its advertised address"
        ) from None
