"""Checks whether new brokers can join an existing cluster, and derives their settings. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from strongbox.protocol.kafka_api import BY_DEFAULT, UNREGISTER_MIN_LEVEL, ConfigEntry
from strongbox.roles.kafka.harmful_properties import describe_harmful_properties
from strongbox.services.node_names import CONTROLLER
from strongbox.services.release_lines import DEFAULT_LINE, ZOOKEEPER_LINE
from strongbox.workflows.adopt.broker_properties import (
    CLASSES,
    Decision,
    decide_properties,
    describe_decisions,
)

Settings = Mapping[str, ConfigEntry]
_PLAINTEXT = "PLAINTEXT"
_KAFKA_4 = 22  # the first metadata.version level of Kafka 4
_AUTHORIZER = "authorizer.class.name"
_LOOPBACK = re.compile(r"(\d+@)?(localhost(?=[:/]|$)|127\.|\[::1\])")
_RESERVED_LISTENERS = {"INTERNAL", "CLIENT"}
_METADATA_ADDRESS_SETTINGS = (
    "zookeeper.connect",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
)
# The new controllers' listener name, if the old controllers use the default one.
_ALTERNATE_LISTENER = "SECURED"
# Each is an obstacle if it is true on a broker that uses ZooKeeper.
_ZOOKEEPER_OBSTACLES = {
    "zookeeper.ssl.client.enable": "connects to ZooKeeper with TLS, for which the new brokers have "
    "no credentials: open a plaintext client port on ZooKeeper, put it in zookeeper.connect, and "
    "set zookeeper.ssl.client.enable=false",
    "zookeeper.set.acl": "protects its data in ZooKeeper with ACLs, so the new brokers could not "
    "register: set zookeeper.set.acl=false, restart the brokers, and remove the ACLs with "
    "Kafka's tool zookeeper-security-migration.sh",
    "zookeeper.metadata.migration.enable": "is being migrated from ZooKeeper to KRaft: finish or "
    "revert that migration first",
}


@dataclass(frozen=True)
class ExistingBroker:
    """A broker of the cluster that is to be taken over.

    :param address: the HOST:PORT at which it responded.
    :param level: the highest ``metadata.version`` level that it supports; 0 with ZooKeeper.
    :param sizes: the bytes of each of its replicas, by topic and partition.
    :param defaults: the values that topics inherit for settings that they do not override.
    """

    address: str
    settings: Settings
    level: int = 0
    sizes: Mapping[tuple[str, int], int] = field(default_factory=dict)
    defaults: Mapping[str, str | None] = field(default_factory=dict)

    def get_setting(self, name: str) -> str:
        found = self.settings.get(name)
        return (found.value if found else None) or ""

    @property
    def controller_listeners(self) -> list[str]:
        """The listener names in ``controller.listener.names``, in upper case."""
        return re.findall(r"[\w-]+", self.get_setting("controller.listener.names").upper())

    def get_security_protocol(self, name: str) -> str:
        pairs = re.sub(r"\s", "", self.get_setting("listener.security.protocol.map").upper()).split(
            ","
        )
        # Kafka maps controller listeners to PLAINTEXT by default, without reporting that.
        default = _PLAINTEXT if name in self.controller_listeners else name
        return dict(pair.rsplit(":", 1) for pair in pairs if ":" in pair).get(name, default)

    @property
    def listeners(self) -> dict[str, tuple[str, int]]:
        """The advertised address and bound port of each listener, by name, except the controller
        listeners.
        """
        # Old releases fall back to `port` if `listeners` is not set.
        port = self.get_setting("port") or "9092"
        bound = _parse_listeners(
            self.get_setting("listeners") or f"PLAINTEXT://{self.get_setting('host.name')}:{port}"
        )
        # Before Kafka 3, separate settings advertised the host and port of the default listener.
        name = self.get_setting("advertised.host.name") or self.get_setting("host.name")
        legacy_listener = f"PLAINTEXT://{name}:{self.get_setting('advertised.port') or port}"
        has_legacy_address = self.get_setting("advertised.host.name") or self.get_setting(
            "advertised.port"
        )
        advertised = bound | _parse_listeners(
            self.get_setting("advertised.listeners")
            or (legacy_listener if has_legacy_address else "")
        )
        # Kafka advertises its own host name if none is set
        fallback_host = self.address.rpartition(":")[0]
        return {
            name: (f"{advertised[name][0] or fallback_host}:{advertised[name][1]}", int(port))
            for name, (_, port) in bound.items()
            if name not in self.controller_listeners
        }

    @property
    def between(self) -> str:
        """The name of the inter-broker listener."""
        if name := self.get_setting("inter.broker.listener.name"):
            return name.upper()
        protocol = self.get_setting("security.inter.broker.protocol") or _PLAINTEXT
        return next(
            (
                listener
                for listener in self.listeners
                if self.get_security_protocol(listener) == protocol
            ),
            protocol,
        )


def _parse_listeners(value: str) -> dict[str, tuple[str, str]]:
    """Parse a ``listeners`` value into host and port by name, in upper case since Kafka ignores
    case.
    """
    found = re.findall(r"([\w-]+)://(.*?):(\d+)\s*(?:,|$)", value)
    return {name.upper(): (host, port) for name, host, port in found}


def find_cluster_join_problems(members: Mapping[int, ExistingBroker]) -> list[str]:
    """Return the problems that prevent new brokers from joining the existing cluster, each with its
    fix.
    """
    ids_by_problem: dict[str, list[int]] = {}
    for id_, member in sorted(members.items()):
        for problem in _find_broker_join_problems(member):
            ids_by_problem.setdefault(problem, []).append(id_)
    lines = [
        f"broker {', '.join(map(str, ids))}: {problem}" for problem, ids in ids_by_problem.items()
    ]
    if len({frozenset(member.listeners) for member in members.values()}) > 1:
        lines.append("the brokers have different listeners: configure the same ones on all")
    return lines


def _find_broker_join_problems(member: ExistingBroker) -> Iterator[str]:
    if _is_confluent_server(member):
        yield (
            "is Confluent Server, whose metadata Apache Kafka cannot read: first replace it with "
            "Apache Kafka or Confluent's community packages"
        )
    yield from _find_secured_listeners(member)
    if member.get_setting("delete.topic.enable") == "false":
        yield (
            "has topic deletion disabled, but the takeover tests connectivity with a temporary "
            "topic: set delete.topic.enable=true, and restart the broker"
        )
    if member.get_setting("remote.log.storage.system.enable") == "true":
        yield (
            "has tiered storage, which new brokers cannot read: bring its data back (set "
            "remote.storage.enable=false for each topic), and turn it off"
        )
    yield from _find_loopback_addresses(member)
    for name in sorted(_RESERVED_LISTENERS & member.listeners.keys()):
        yield (
            f"listener {name} has a name that the new brokers use for their own listener: rename it"
        )
    if member.get_setting("process.roles"):
        yield from _find_controller_problems(member)
    else:
        yield from _find_zookeeper_problems(member)


def _is_confluent_server(member: ExistingBroker) -> bool:
    return any(
        name.startswith("confluent.") and entry.source == BY_DEFAULT
        for name, entry in member.settings.items()
    )


def _find_secured_listeners(member: ExistingBroker) -> Iterator[str]:
    """Yield a problem for each listener that is not PLAINTEXT, the inter-broker one first."""
    inter_broker = member.between
    protocol = member.get_security_protocol(inter_broker)
    if protocol != _PLAINTEXT:
        yield (
            f"inter-broker traffic uses {protocol} (listener {inter_broker}), for which the new "
            "brokers have no credentials: add a PLAINTEXT listener to all brokers, and set "
            "inter.broker.listener.name to it"
        )
    for name in member.listeners:
        protocol = member.get_security_protocol(name)
        if protocol != _PLAINTEXT and name != inter_broker:
            yield (
                f"listener {name} uses {protocol}, so its clients could not reach partitions on "
                "the new brokers: move them to a PLAINTEXT listener, and remove this one. They are "
                "then unauthenticated until they switch to the new listeners, so User:ANONYMOUS "
                "needs their ACLs"
            )


def _find_loopback_addresses(member: ExistingBroker) -> Iterator[str]:
    for address, _ in member.listeners.values():
        if _LOOPBACK.match(address):
            yield (
                f"is advertised as {address.rpartition(':')[0]}, a loopback address that other "
                "hosts cannot reach: put its host name in advertised.listeners"
            )
    for name in _METADATA_ADDRESS_SETTINGS:
        for value in member.get_setting(name).split(","):
            if _LOOPBACK.match(value.strip()):
                yield (
                    f"{name} has a loopback address ({value}), which the new hosts cannot reach: "
                    "use the host name"
                )


def _find_zookeeper_problems(member: ExistingBroker) -> Iterator[str]:
    for name, obstacle in _ZOOKEEPER_OBSTACLES.items():
        if member.get_setting(name) == "true":
            yield obstacle


def _find_controller_problems(member: ExistingBroker) -> Iterator[str]:
    if member.level < UNREGISTER_MIN_LEVEL:
        warning = (
            ". Kafka 4 drops support for client libraries older than 2.1: `strongbox help adopt` "
            "shows how to find them"
        )
        yield (
            "has controllers older than Kafka 4.4, which cannot be permanently replaced by new "
            f"ones: upgrade all nodes to 4.4 first{warning if member.level < _KAFKA_4 else ''}"
        )
    for name in member.controller_listeners:
        protocol = member.get_security_protocol(name)
        if protocol != _PLAINTEXT:
            yield (
                f"the controllers use {protocol} (listener {name}), for which the new brokers have "
                "no credentials: give them a PLAINTEXT listener"
            )


def derive_new_broker_settings(members: Mapping[int, ExistingBroker]) -> dict[str, Any]:
    """Return the settings with which new brokers join the existing cluster.

    They are ``kafka_joins`` and, where needed, ``controller_listener`` and a ``kafka_config`` with
    the old brokers' properties.
    """
    members = dict(sorted(members.items()))
    first = next(iter(members.values()))
    listeners = first.listeners
    inter_broker = first.between
    names = [inter_broker, *(name for name in listeners if name != inter_broker)]
    joins: dict[str, Any] = {
        "brokers": {id_: item.listeners[inter_broker][0] for id_, item in members.items()},
        "listeners": {
            name: min(item.listeners[name][1] for item in members.values()) for name in names
        },
    }
    if first.get_setting("process.roles"):
        voters = first.get_setting("controller.quorum.voters")
        joins["controllers"] = voters or first.get_setting("controller.quorum.bootstrap.servers")
        if (name := first.controller_listeners[0]) != CONTROLLER:
            joins["controllers_listener"] = name
    else:
        joins["zookeeper"] = _normalize_zookeeper_connect(first.get_setting("zookeeper.connect"))
        joins["protocol"] = _find_oldest_protocol(members)
    if any(
        member.get_setting("auto.create.topics.enable") == "true" for member in members.values()
    ):
        joins["creates_topics"] = True
    min_isr = min(
        int(member.get_setting("min.insync.replicas") or 1) for member in members.values()
    )
    if min_isr > 1:
        joins["min_insync_replicas"] = min_isr
    config = _select_copied(_decide_properties(members))
    settings = {"kafka_joins": joins} | ({"kafka_config": config} if config else {})
    # The new controllers need a listener name that differs from the old one.
    is_default_name_taken = "controllers" in joins and "controllers_listener" not in joins
    return settings | (
        {"controller_listener": _ALTERNATE_LISTENER} if is_default_name_taken else {}
    )


def _find_oldest_protocol(members: Mapping[int, ExistingBroker]) -> str:
    """Return the lowest inter.broker.protocol.version, which all old brokers understand."""
    versions = (
        member.get_setting("inter.broker.protocol.version").partition("-")[0]
        for member in members.values()
    )
    return min(versions, key=lambda version: [*map(int, re.findall(r"\d+", version))])


def _normalize_zookeeper_connect(connect: str) -> str:
    """Return a ``zookeeper.connect`` value with the default port 2181 added to servers that have
    none.
    """
    servers, slash, folder = re.sub(r"\s", "", connect).partition("/")
    with_ports = (
        server if re.search(r":\d+$", server) else f"{server}:2181" for server in servers.split(",")
    )
    return ",".join(with_ports) + (slash + folder).rstrip("/")


def find_old_broker_cves(members: Mapping[int, ExistingBroker]) -> list[str]:
    """Return warnings about vulnerabilities that the old brokers' Kafka release may have."""
    if all(member.level >= UNREGISTER_MIN_LEVEL for member in members.values()):
        return []
    return [
        "old brokers with Kafka 3.2 or later (except 4.2.2, 4.3.2 and 4.4) may disclose files on "
        "their hosts to any client until they are shut down: CVE-2026-112375"
    ]


def find_plugin_warnings(members: Mapping[int, ExistingBroker]) -> list[str]:
    """Return a warning for each old broker setting that names a Java class, which new
    brokers lack.
    """
    warnings = {
        f"{name} = {item.value} in the old cluster: the new brokers "
        + ("enforce no ACLs until run 5" if name == _AUTHORIZER else "do not use it")
        for member in members.values()
        for name, item in member.settings.items()
        if item.value and item.value != item.by_default and CLASSES.fullmatch(name)
    }
    return sorted(warnings)


def _decide_properties(members: Mapping[int, ExistingBroker]) -> dict[str, Decision]:
    is_kraft = any(member.get_setting("process.roles") for member in members.values())
    settings = {id_: member.settings for id_, member in members.items()}
    return decide_properties(settings, (DEFAULT_LINE if is_kraft else ZOOKEEPER_LINE).name)


def _select_copied(decisions: Mapping[str, Decision]) -> dict[str, str]:
    return {
        name: decision.value for name, decision in decisions.items() if decision.value is not None
    }


def _describe_old_properties(members: Mapping[int, ExistingBroker]) -> list[str]:
    """Return notes on each property that is not copied as it is, or that does harm."""
    decisions = _decide_properties(members)
    warnings = describe_harmful_properties(_select_copied(decisions))
    return [*describe_decisions(decisions), *(f"warning: {line}" for line in warnings)]
