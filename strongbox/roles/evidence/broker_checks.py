"""What is judged from what a running broker says of itself, and ZooKeeper of its nodes. Pure."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any, TypeVar

from strongbox.roles.common import frames
from strongbox.roles.common.claims import Observed, counted
from strongbox.roles.common.frames import FrameError
from strongbox.roles.common.zookeeper_frames import READ
from strongbox.roles.evidence.checking import Seen, check
from strongbox.roles.evidence.model import CouldNotLook, Expected, ExpectedBroker, Judgement

T = TypeVar("T")
# All that Kafka keeps there and protects, but for /consumers, which it leaves open for clients of
# old, and what its sessions come and go with.
_NODES = ("", "/admin", "/brokers", "/brokers/ids", "/brokers/topics", "/cluster", "/config",
          "/controller_epoch", "/kafka-acl-changes")  # fmt: skip
# With all that is below them, as far as it is not too much: what decides who may do what, first.
_TREES = ("/kafka-acl", "/kafka-acl-extended", "/config/users", "/config/brokers", "/config/topics")
_MOST_NODES = 1000
_SECURITY = re.compile(
    r"(.*\.)?(ssl|sasl|security)\..*|.*listener.*|authorizer\..*|super\.users|principal\..*"
    r"|password\..*|.*\.acl\..*|zookeeper\..*|config\.providers.*|metric\.reporters"
)
_STORE_PASSWORD = re.compile(r"(.*\.)?ssl\.(key|keystore|truststore)\.password")
_AUDIT = "kafka.authorizer.logger"  # tells of refusals at INFO
_LEVELS = ("OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE", "ALL")


def talks(declared: Expected) -> dict[str, Any] | None:
    """What `probes/look.py` asks the broker; None on other hosts."""
    broker = declared.broker
    if broker is None:
        return None
    asked = (
        frames.describe_configs(frames.BROKER, str(broker.id)),
        frames.describe_configs(frames.BROKER_LOGGER, str(broker.id)),
        frames.describe_acls(),
    )
    return {
        "name": broker.hostname,
        "port": broker.port,
        **asdict(declared.identities["cluster"]),
        "frames": [base64.b64encode(frame).decode() for frame in asked],
    }


def zookeeper(declared: Expected) -> dict[str, Any] | None:
    """What it asks a ZooKeeper server on the broker's behalf; None for most hosts."""
    broker = declared.broker
    if broker is None or broker.zookeeper is None:
        return None
    name, port = broker.zookeeper
    return {
        "name": name,
        "port": port,
        **asdict(declared.identities["zookeeper"]),
        "nodes": [f"{broker.chroot}{node}" for node in _NODES],
        "trees": [f"{broker.chroot}{node}" for node in _TREES],
        "most": _MOST_NODES,
    }


def _said(seen: Seen, who: str, server: tuple[str, int]) -> Any:
    found = seen[who]
    if "error" in found:
        raise CouldNotLook(
            f"{who} at {server[0]}:{server[1]} did not answer: {found['error']}; check that it is "
            "running and reachable from the broker's host"
        )
    return found


def _told(declared: Expected, seen: Seen, question: int, read: Callable[[bytes], T]) -> T:
    """What the broker says to one of the questions of `talks`."""
    broker = _broker(declared)
    answers = _said(seen, "kafka", (broker.hostname, broker.port))
    try:
        return read(base64.b64decode(answers[question]))
    except FrameError as error:
        raise CouldNotLook(str(error)) from None


def _broker(declared: Expected) -> ExpectedBroker:
    assert declared.broker is not None
    return declared.broker


def level(logger: str, levels: Mapping[str, str]) -> str:
    """The level that a logger inherits: its own, or that of the nearest above it."""
    name = logger
    while name and name not in levels:
        name = name.rpartition(".")[0]
    return levels.get(name, levels.get("root", "INFO"))


@check(
    "kafka.loggers", "No logger of the running broker is more verbose than declared",
    "PCI 8.3.2", "SI-11", where=lambda declared: declared.broker,
)  # fmt: skip
def loggers(declared: Expected, seen: Seen) -> Judgement:
    levels = _broker(declared).levels
    wrong, found = [], _told(declared, seen, 1, frames.configs)
    for item in found:
        wanted = level(item.name, levels)
        if _LEVELS.index(item.value or "OFF") > _LEVELS.index(wanted):
            wrong.append(
                f"logger {item.name} is at level {item.value}, more verbose than {wanted}: reset "
                "it with kafka-configs --entity-type broker-loggers"
            )
    return Judgement(sorted(wrong), Observed(len(found), f"{len(found)} loggers of the broker"))


@check(
    "kafka.audit", "The authorizer's logger is at a level that includes denied requests",
    "PCI 10.2.1.4", "164.312(b)", "AU-12", where=lambda declared: declared.broker,
)  # fmt: skip
def audit(declared: Expected, seen: Seen) -> Judgement:
    levels = {item.name: item.value for item in _told(declared, seen, 1, frames.configs)}
    found = levels.get(_AUDIT)
    if found is None:
        raise CouldNotLook(
            f"the broker reports no level for {_AUDIT}: check that its authorizer is enabled and "
            "its logging configuration is as declared (deploys/site.py restores both)"
        )
    quiet = _LEVELS.index(found) < _LEVELS.index("INFO")
    return Judgement(
        [
            f"{_AUDIT} is at level {found}, which omits denied requests: set it to INFO with "
            "kafka-configs --entity-type broker-loggers"
        ]
        if quiet
        else [],
        f"{_AUDIT} is at level {found}",
    )


@check(
    "kafka.settings",
    "No TLS, SASL, listener or authorizer setting of the broker was changed at run time",
    "PCI 2.2.6", "CM-6", where=lambda declared: declared.broker,
)  # fmt: skip
def settings(declared: Expected, seen: Seen) -> Judgement:
    properties = _broker(declared).properties
    found = _told(declared, seen, 0, frames.configs)

    def is_as_in_file(name: str, value: str | None) -> bool:
        """That is how a broker is told to read its stores again. Kafka hides secret values: only a
        store's password must be the same, or the store would not open."""
        if value is None:
            return name in properties and bool(_STORE_PASSWORD.fullmatch(name))
        return value == properties.get(name)

    wrong = [
        f"{item.name} was changed at run time: remove the override with kafka-configs "
        "--delete-config"
        for item in found
        if item.source in frames.DYNAMIC
        and _SECURITY.fullmatch(item.name)
        and not is_as_in_file(item.name, item.value)
    ]
    return Judgement(sorted(wrong), Observed(len(found), f"{len(found)} settings of the broker"))


@check(
    "kafka.acls", "No ACL allows access to all principals (User:*)",
    "PCI 7.3.3", "164.312(a)(1)", "AC-3", "AC-6", where=lambda declared: declared.broker,
)  # fmt: skip
def acls(declared: Expected, seen: Seen) -> Judgement:
    found = _told(declared, seen, 2, frames.acls)
    wrong = {
        f"an ACL on {item.name} allows all principals (User:*)"
        for item in found
        if item.principal == "User:*" and item.allows
    }
    # The broker's list is the observation, even when it is empty.
    return Judgement(sorted(wrong), Observed(1, f"the broker lists {counted(len(found), 'ACL')}"))


@check(
    "zookeeper.acls",
    "Only brokers can modify Kafka's main, ACL and configuration znodes, of which 1,000 are read "
    "at most",
    "PCI 7.3.3", "164.312(a)(1)", "AC-3",
    where=lambda declared: declared.broker and declared.broker.zookeeper,
)  # fmt: skip
def nodes(declared: Expected, seen: Seen) -> Judgement:
    broker = _broker(declared)
    assert broker.zookeeper is not None
    found = _said(seen, "zookeeper", broker.zookeeper)
    if not found["acls"]:
        raise CouldNotLook(
            f"ZooKeeper has no Kafka znodes under {broker.chroot}: check the chroot in the "
            "broker's zookeeper.connect, and that a broker has started"
        )
    wrong = []
    for path, granted in found["acls"].items():
        for permissions, scheme, who in granted:
            is_read = (scheme, who, permissions) == ("world", "anyone", READ)
            if not is_read and (scheme, who) != ("x509", broker.owner):
                wrong.append(f"{path} can be changed by {scheme}:{who}")
    count = f"{len(found['acls'])} znodes owned by {broker.owner}"
    return Judgement(wrong, f"{count}{'; more were not checked' if found['more'] else ''}")
