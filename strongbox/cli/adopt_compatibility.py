"""Checks whether new brokers can join an existing cluster, and derives their settings. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from strongbox.protocol.kafka_api import BY_DEFAULT, FORGETS, Setting
from strongbox.roles.kafka.settings import checked
from strongbox.services import kafka_configs
from strongbox.services.kafka_node import CONTROLLER

Settings = Mapping[str, Setting]
_PLAINTEXT = "PLAINTEXT"
_KAFKA_4 = 22  # the first metadata.version level of Kafka 4
# These differ between brokers, or belong in `kafka_joins`.
_NOT_ALIKE = {"broker.rack", "host.name", "port", "inter.broker.protocol.version"}
_CLASSES = re.compile(r".*(class|reporters|interceptors).*")
_RIGHTS = "authorizer.class.name"
_HERE = re.compile(r"(\d+@)?(localhost(?=[:/]|$)|127\.|\[::1\])")
_OURS = {"INTERNAL", "CLIENT"}
# The new controllers' listener name, if the old controllers use the default one.
_BESIDE = "SECURED"


@dataclass(frozen=True)
class Member:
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

    def value(self, name: str) -> str:
        found = self.settings.get(name)
        return (found.value if found else None) or ""

    @property
    def controllers(self) -> list[str]:
        """The listener names in ``controller.listener.names``, in upper case."""
        return re.findall(r"[\w-]+", self.value("controller.listener.names").upper())

    def protocol(self, name: str) -> str:
        pairs = re.sub(r"\s", "", self.value("listener.security.protocol.map").upper()).split(",")
        # Kafka maps controller listeners to PLAINTEXT by default, without reporting that.
        default = _PLAINTEXT if name in self.controllers else name
        return dict(pair.rsplit(":", 1) for pair in pairs if ":" in pair).get(name, default)

    @property
    def listeners(self) -> dict[str, tuple[str, int]]:
        """The advertised address and bound port of each listener, by name, except the controller
        listeners.
        """
        # Old releases fall back to `port` if `listeners` is not set.
        port = self.value("port") or "9092"
        bound = _endpoints(
            self.value("listeners") or f"PLAINTEXT://{self.value('host.name')}:{port}"
        )
        # Before Kafka 3, separate settings advertised the host and port of the default listener.
        name = self.value("advertised.host.name") or self.value("host.name")
        old = f"PLAINTEXT://{name}:{self.value('advertised.port') or port}"
        has_old = self.value("advertised.host.name") or self.value("advertised.port")
        advertised = bound | _endpoints(
            self.value("advertised.listeners") or (old if has_old else "")
        )
        # Kafka advertises its own host name if none is set
        fallback_host = self.address.rpartition(":")[0]
        return {
            name: (f"{advertised[name][0] or fallback_host}:{advertised[name][1]}", int(port))
            for name, (_, port) in bound.items()
            if name not in self.controllers
        }

    @property
    def between(self) -> str:
        """The name of the inter-broker listener."""
        if name := self.value("inter.broker.listener.name"):
            return name.upper()
        protocol = self.value("security.inter.broker.protocol") or _PLAINTEXT
        return next((it for it in self.listeners if self.protocol(it) == protocol), protocol)


def _endpoints(told: str) -> dict[str, tuple[str, str]]:
    """Parse a ``listeners`` value into host and port by name, in upper case since Kafka ignores
    case.
    """
    found = re.findall(r"([\w-]+)://(.*?):(\d+)\s*(?:,|$)", told)
    return {name.upper(): (host, port) for name, host, port in found}


def in_the_way(members: Mapping[int, Member]) -> list[str]:
    """Return the problems that prevent new brokers from joining the existing cluster, each with its
    fix.
    """
    ids_by_problem: dict[str, list[int]] = {}
    for id_, member in sorted(members.items()):
        for problem in _problems(member):
            ids_by_problem.setdefault(problem, []).append(id_)
    lines = [
        f"broker {', '.join(map(str, ids))}: {problem}" for problem, ids in ids_by_problem.items()
    ]
    if len({frozenset(member.listeners) for member in members.values()}) > 1:
        lines.append("the brokers have different listeners: configure the same ones on all")
    return lines


def _problems(member: Member) -> list[str]:
    lines, listeners, between = [], member.listeners, member.between
    if any(
        name.startswith("confluent.") and item.source == BY_DEFAULT
        for name, item in member.settings.items()
    ):
        lines.append(
            "is Confluent Server, whose metadata Apache Kafka cannot read: first replace it with "
            "Apache Kafka or Confluent's community packages"
        )
    if (used := member.protocol(between)) != _PLAINTEXT:
        lines.append(
            f"inter-broker traffic uses {used} (listener {between}), for which the new brokers "
            "have no credentials: add a PLAINTEXT listener to all brokers, and set "
            "inter.broker.listener.name to it"
        )
    lines += [
        f"listener {name} uses {member.protocol(name)}, so its clients could not reach partitions "
        "on the new brokers: move them to a PLAINTEXT listener, and remove this one. They are "
        "then unauthenticated until they switch to the new listeners, so User:ANONYMOUS needs "
        "their ACLs"
        for name in listeners
        if member.protocol(name) != _PLAINTEXT and name != between
    ]
    if member.value("delete.topic.enable") == "false":
        lines.append(
            "has topic deletion disabled, but the takeover tests connectivity with a temporary "
            "topic: set delete.topic.enable=true, and restart the broker"
        )
    if member.value("remote.log.storage.system.enable") == "true":
        lines.append(
            "has tiered storage, which new brokers cannot read: bring its data back (set "
            "remote.storage.enable=false for each topic), and turn it off"
        )
    lines += [
        f"is advertised as {address.rpartition(':')[0]}, a loopback address that other hosts "
        "cannot reach: put its host name in advertised.listeners"
        for address, _ in listeners.values()
        if _HERE.match(address)
    ]
    lines += [
        f"{name} has a loopback address ({value}), which the new hosts cannot reach: use the host "
        "name"
        for name in (
            "zookeeper.connect",
            "controller.quorum.voters",
            "controller.quorum.bootstrap.servers",
        )
        for value in member.value(name).split(",")
        if _HERE.match(value.strip())
    ]
    lines += [
        f"listener {name} has a name that the new brokers use for their own listener: rename it"
        for name in sorted(_OURS & listeners.keys())
    ]
    if not member.value("process.roles"):
        return lines
    if member.level < FORGETS:
        warning = (
            ". Kafka 4 drops support for client libraries older than 2.1: `strongbox help adopt` "
            "shows how to find them"
        )
        lines.append(
            "has controllers older than Kafka 4.4, which cannot be permanently replaced by new "
            f"ones: upgrade all nodes to 4.4 first{warning if member.level < _KAFKA_4 else ''}"
        )
    lines += [
        f"the controllers use {member.protocol(name)} (listener {name}), for which the new "
        "brokers have no credentials: give them a PLAINTEXT listener"
        for name in member.controllers
        if member.protocol(name) != _PLAINTEXT
    ]
    return lines


def declared(members: Mapping[int, Member]) -> dict[str, Any]:
    """Return the settings with which new brokers join the existing cluster.

    They are ``kafka_joins`` and, where needed, ``controller_listener`` and a ``kafka_config`` with
    the values that all old brokers share.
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
    if first.value("process.roles"):
        voters = first.value("controller.quorum.voters")
        joins["controllers"] = voters or first.value("controller.quorum.bootstrap.servers")
        if (name := first.controllers[0]) != CONTROLLER:
            joins["controllers_listener"] = name
    else:
        joins["zookeeper"] = _ensemble(first.value("zookeeper.connect"))
        joins["protocol"] = first.value("inter.broker.protocol.version").partition("-")[0]
    if first.value("auto.create.topics.enable") == "true":
        joins["creates_topics"] = True
    if (min_isr := int(first.value("min.insync.replicas") or 1)) > 1:
        joins["min_insync_replicas"] = min_isr
    config = _config([item.settings for item in members.values()], "zookeeper" in joins)
    settings = {"kafka_joins": joins} | ({"kafka_config": config} if config else {})
    # The new controllers need a listener name that differs from the old one.
    is_taken = "controllers" in joins and "controllers_listener" not in joins
    return settings | ({"controller_listener": _BESIDE} if is_taken else {})


def _ensemble(connect: str) -> str:
    """Return a ``zookeeper.connect`` value with the default port 2181 added to servers that have
    none.
    """
    servers, slash, folder = re.sub(r"\s", "", connect).partition("/")
    with_ports = (it if re.search(r":\d+$", it) else f"{it}:2181" for it in servers.split(","))
    return ",".join(with_ports) + (slash + folder).rstrip("/")


def exposed(members: Mapping[int, Member]) -> list[str]:
    """Return warnings about vulnerabilities that the old brokers' Kafka release may have."""
    if all(member.level >= FORGETS for member in members.values()):
        return []
    return [
        "old brokers with Kafka 3.2 or later (except 4.2.2, 4.3.2 and 4.4) may disclose files on "
        "their hosts to any client until they are shut down: CVE-2026-112375"
    ]


def classes(members: Mapping[int, Member]) -> list[str]:
    """Return a warning for each old broker setting that names a Java class, which new
    brokers lack.
    """
    warnings = {
        f"{name} = {item.value} in the old cluster: the new brokers "
        + ("enforce no ACLs until run 5" if name == _RIGHTS else "do not use it")
        for member in members.values()
        for name, item in member.settings.items()
        if item.value and item.value != item.by_default and _CLASSES.fullmatch(name)
    }
    return sorted(warnings)


def _config(settings: Sequence[Settings], zookeeper: bool) -> dict[str, str]:
    """Return the non-default settings that all old brokers share and that
    ``kafka_config`` accepts.
    """
    release = kafka_configs.RELEASES[0 if zookeeper else 1]
    shared = {}
    for name, setting in settings[0].items():
        value = setting.value
        if value is None or value == setting.by_default:
            continue
        if name in _NOT_ALIKE or _CLASSES.fullmatch(name):
            continue
        if any(other.get(name, setting).value != value for other in settings):
            continue
        try:
            checked({name: value})
        except ValueError:  # managed by strongbox, or known only to the old release
            continue
        if not kafka_configs.problem("broker", name, value, release=release):
            shared[name] = value
    return shared
