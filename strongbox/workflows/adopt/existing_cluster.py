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

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import exchange_frame
from strongbox.protocol.kafka_api import (
    BROKER,
    BY_DEFAULT,
    METADATA,
    OF_TOPIC,
    TOPIC,
    UNREGISTER_MIN_LEVEL,
    ClusterMetadata,
    ConfigEntry,
    Transport,
    describe_log_dirs_request,
    fetch_api_versions,
    fetch_configs,
    fetch_topic_configs,
    metadata_request,
    parse_log_dirs,
    parse_metadata,
)
from strongbox.roles.access.plan import INTERNAL
from strongbox.roles.access.settings import validate_topic_properties
from strongbox.roles.adoption.plan import describe_unlisted_disk_topics
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.moves.admin_client import DURABILITY_SETTINGS, largest_replica_sizes
from strongbox.services import kafka_config_validation
from strongbox.services.host.quorum_admin import upgrade_kraft_version
from strongbox.services.release_lines import DEFAULT_LINE
from strongbox.workflows.adopt.compatibility import ExistingBroker

_PORT = 9092
_MIN_INSYNC_REPLICAS = KafkaSettings.model_fields["min_insync_replicas"].default
_NEW_DEFAULT_APPLIES = "the new brokers' default applies"
_UNITS = {"hours": 3_600_000, "minutes": 60_000}
_TIMEOUT_S = 20
_PARALLEL_BROKERS = 16
_TOPIC_AUTH_FAILED, _CLUSTER_AUTH_FAILED = 29, 31  # Kafka's error codes
_REASSIGNMENT_API = 45  # AlterPartitionReassignments, added in Kafka 2.4


class BrokerQueryError(OperatorError):
    """A broker of the existing cluster is unreachable, or rejected a request."""


@dataclass(frozen=True)
class ExistingCluster:
    """The metadata, topic settings and brokers of a cluster that is to be taken over.

    :param settings: each topic's settings, including those inherited from the brokers.
    :param refused: the reason why its controllers would not accept new voters, if any.
    """

    known: ClusterMetadata
    settings: Mapping[str, Sequence[ConfigEntry]]
    brokers: Mapping[int, ExistingBroker]
    refused: str = ""

    @property
    def unreadable_topics_message(self) -> str:
        """A message about topics that exist but whose settings the brokers do not reveal; empty if
        none.
        """
        on_disk = {topic for broker in self.brokers.values() for topic, _ in broker.sizes}
        listed = {item.topic for item in self.known.partitions}
        return describe_unlisted_disk_topics(
            on_disk | listed, self.settings.keys() | (listed & INTERNAL)
        )

    @property
    def down_broker_warnings(self) -> list[str]:
        """A warning for each broker that has replicas but is not running."""
        replica_holders = {id_ for item in self.known.partitions for id_ in item.replicas}
        return [
            f"broker {id_} has replicas but is not running: start it and run this again, or its "
            "partitions will be copied from other replicas"
            for id_ in sorted(replica_holders - self.known.brokers.keys())
        ]

    @property
    def single_replica_total_bytes(self) -> int:
        """The total size of all partitions in bytes, counting one replica of each."""
        return sum(largest_replica_sizes(broker.sizes for broker in self.brokers.values()).values())

    def render_access_topics_setting(self) -> tuple[str, list[str]]:
        """Return the topics as an ``access_topics`` setting in Python, and notes on settings that
        it omits.
        """
        replicas: dict[str, list[int]] = {}
        for partition in self.known.partitions:
            replicas.setdefault(partition.topic, []).append(len(partition.replicas))
        lines, omitted = [], dict[str, list[str]]()
        for topic, settings in sorted(self.settings.items()):
            declared: dict[str, object] = {"partitions": len(replicas[topic])}
            if (factor := min(replicas[topic])) > _MIN_INSYNC_REPLICAS:
                declared["replicas"] = factor
            else:
                omitted.setdefault(
                    f"replication factor {factor} in the old cluster; {_NEW_DEFAULT_APPLIES}", []
                ).append(topic)
            for setting in filter(_is_explicit_setting, settings):
                value = setting.value or ""
                if problem := _find_topic_setting_problem(setting.name, value):
                    omitted.setdefault(problem, []).append(topic)
                else:
                    declared[setting.name] = int(value) if re.fullmatch(r"-?\d+", value) else value
            lines.append(f"    {json.dumps(topic)}: {json.dumps(declared)},\n")
        notes = [f"{abbreviate(topics)}: {problem}" for problem, topics in omitted.items()]
        return (
            f"access_topics = {{\n{''.join(lines)}}}\n",
            notes + self._find_conflicting_defaults(),
        )

    def _find_conflicting_defaults(self) -> list[str]:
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


def _is_explicit_setting(setting: ConfigEntry) -> bool:
    """Return whether a topic's setting was configured, and is not merely Kafka's default.

    Durability settings (`DURABILITY_SETTINGS`) count only if they are set on the topic itself, not
    on its brokers.
    """
    if setting.value is None or setting.source == BY_DEFAULT:
        return False
    if (setting.name, setting.value) == ("flush.ms", str(2**63 - 1)):
        return setting.source == OF_TOPIC  # on a topic, it switches strongbox's flushing off
    return setting.source == OF_TOPIC or setting.name not in DURABILITY_SETTINGS


def _find_topic_setting_problem(name: str, value: str) -> str:
    """Return the reason why a topic setting cannot go into ``access_topics``, or an empty
    string.
    """
    if name in DURABILITY_SETTINGS:
        return f"{name} = {value} in the old cluster; {_NEW_DEFAULT_APPLIES}"
    try:
        validate_topic_properties({name: value})
    except ValueError as error:
        return str(error)
    return kafka_config_validation.find_config_problem(
        "topic", name, value, release=DEFAULT_LINE.name
    )


def _convert_to_milliseconds(name: str, value: str | None) -> str | None:
    """Convert a broker setting in hours or minutes to the milliseconds of the matching topic
    setting.
    """
    unit = _UNITS.get(name.rpartition(".")[2])
    return str(int(value) * unit) if unit and value and int(value) >= 0 else value


def inspect_existing_cluster(servers: str) -> ExistingCluster:
    """Read the metadata, topic settings and broker settings of an existing cluster.

    :param servers: bootstrap servers, such as ``kafka1:9092,kafka2:9092``.
    :raises BrokerQueryError: if no bootstrap server responds, or any running broker cannot be
        queried.
    """
    problems = []
    for server in servers.split(","):
        try:
            with _connect_to_broker(server) as ask:
                _fetch_max_metadata_version(ask)
                cluster_metadata = parse_metadata(ask(metadata_request()))
                if not cluster_metadata.brokers:  # with ZooKeeper, just after its start
                    raise ProtocolError(
                        "this broker has not received the cluster's metadata yet: run again once "
                        "it has started"
                    )
                topics = sorted({item.topic for item in cluster_metadata.partitions} - INTERNAL)
                settings = _fetch_topic_settings(ask, topics)
                refused = _explain_new_voter_rejection(ask)
            break
        except BrokerQueryError as error:
            problems.append(str(error))
    else:
        raise BrokerQueryError("\n".join(problems))
    with ThreadPoolExecutor(_PARALLEL_BROKERS) as pool:
        # Kafka reports IPv6 addresses without brackets.
        addresses = [
            re.sub(r"^(.*:.*):", r"[\1]:", server) for server in cluster_metadata.brokers.values()
        ]
        brokers = pool.map(
            partial(_inspect_broker, [*settings][:1]), cluster_metadata.brokers, addresses
        )
        return ExistingCluster(
            cluster_metadata,
            settings,
            dict(zip(cluster_metadata.brokers, brokers, strict=True)),
            refused,
        )


def _fetch_topic_settings(ask: Transport, topics: Sequence[str]) -> dict[str, list[ConfigEntry]]:
    # Unauthorized topics are reported as hidden.
    return fetch_topic_configs(ask, topics, skipped_errors=(_TOPIC_AUTH_FAILED,))


def _inspect_broker(any_topic: Sequence[str], id_: int, server: str) -> ExistingBroker:
    with _connect_to_broker(server) as ask:
        log_dirs = parse_log_dirs(ask(describe_log_dirs_request(old=True)), old=True)
        sizes = {name: size for folder in log_dirs for name, size in folder.partitions.items()}
        defaults = {
            item.name: _convert_to_milliseconds(*item.of_broker)
            for topic in any_topic
            for item in fetch_configs(ask, TOPIC, topic, synonyms=True)
            if item.of_broker
        }
        settings = fetch_configs(ask, BROKER, str(id_), synonyms=True)
        by_name = {item.name: item for item in settings}
        return ExistingBroker(server, by_name, _fetch_max_metadata_version(ask), sizes, defaults)


def _fetch_max_metadata_version(ask: Transport) -> int:
    """Return the highest ``metadata.version`` level that a broker supports; 0 with ZooKeeper.

    :raises ProtocolError: if the broker is older than Kafka 2.4.
    """
    api_versions = fetch_api_versions(ask)
    if _REASSIGNMENT_API not in api_versions.apis:
        raise ProtocolError(
            "this broker is older than Kafka 2.4, which added the partition reassignment API: "
            "upgrade it first"
        )
    return api_versions.newest.get(METADATA, 0)


def _explain_new_voter_rejection(ask: Transport) -> str:
    """Return why an existing cluster's KRaft quorum would reject new controllers as voters, or an
    empty string.

    Controllers older than Kafka 4.4 are not tested.
    """
    if _fetch_max_metadata_version(ask) >= UNREGISTER_MIN_LEVEL:
        try:
            upgrade_kraft_version(ask, only_tries=True)
        except ProtocolError as error:
            if error.code == _CLUSTER_AUTH_FAILED:
                raise
            return f"the old controllers would not accept new voters: {error}"
    return ""


@contextmanager
def _connect_to_broker(server: str) -> Iterator[Transport]:
    """Open a plaintext connection to `server`, and yield a function that sends requests over it.

    :raises BrokerQueryError: for connection and protocol errors, also those inside the ``with``
        block.
    """
    match = re.fullmatch(r"(?:\w+://)?(\[[^]]+\]|[^:/\s]+)(?::(\d{1,5}))?", server.strip())
    if not match:
        raise BrokerQueryError(f"{server[:80]!r} is not HOST:PORT, such as kafka1:{_PORT}")
    address = match[1].strip("[]"), int(match[2] or _PORT)
    try:
        with socket.create_connection(address, _TIMEOUT_S) as connection:
            yield partial(exchange_frame, connection)
    except ProtocolError as error:
        acl_hint = ": allow User:ANONYMOUS to Describe, DescribeConfigs and Alter the cluster"
        remedy = acl_hint if error.code == _CLUSTER_AUTH_FAILED else ""
        raise BrokerQueryError(f"{server.strip()}: {error}{remedy}") from None
    except (OSError, OverflowError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or error
        raise BrokerQueryError(
            f"{server.strip()}: {reason}: give a listener without TLS or authentication, and run "
            "this on a machine that reaches every broker at its advertised address"
        ) from None
