"""Describes the dynamic settings that override declared ones, or are not declared. Pure."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal, InvalidOperation
from types import MappingProxyType

from strongbox.operator_io.secret_definition import may_name_secret
from strongbox.services.kafka_config_validation import load_config_definitions
from strongbox.services.record_retention import RETENTION_DEFAULTS, list_broker_losses

#: Is in every line about an undeclared setting, so that `strongbox drift` can find the warnings.
UNDECLARED = "and is not declared"
#: Is in the line about a server that did not report its settings, for the same purpose.
UNREAD = "the dynamic settings of"
# strongbox enforces these, whether or not server.properties has them.
_SECURITY = re.compile(
    r"(.*\.)?(ssl|sasl|security)\..*|.*listener.*|authorizer\..*|super\.users|principal\..*"
    r"|password\..*|.*\.acl\..*|zookeeper\..*|config\.providers.*|metric\.reporters"
)
_STORE_PASSWORD = re.compile(r"(.*\.)?ssl\.(key|keystore|truststore)\.password")
# Only numbers and Kafka's own keywords are printed: any other text may be a secret.
_PRINTABLE = re.compile(
    r"[+-]?[\d.]{1,20}|true|false|(compact|delete)(,(compact|delete))?|(Create|LogAppend)Time"
    r"|gzip|snappy|lz4|zstd|producer|uncompressed"
)
#: Properties that Kafka falls back on, in this order, each with its size in the first one's unit.
_FALLBACKS = {
    "log.retention.ms": {"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000},
    "log.roll.ms": {"log.roll.hours": 3_600_000},
    "log.roll.jitter.ms": {"log.roll.jitter.hours": 3_600_000},
}
# A partition reassignment sets these for single brokers, and removes them when it ends.
_OF_REASSIGNMENTS = (
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "cordoned.log.dirs",
)
# Kafka accepts these at run time, but kafka_config refuses them.
_NOT_DECLARABLE = re.compile(r"remote\.log\..*")
_NONE: Mapping[str, str | None] = MappingProxyType({})


def describe_override(
    name: str,
    value: str | None,
    broker: int | None,
    declared: Mapping[str, str],
    defaults: Mapping[str, str | None] = _NONE,
) -> str:
    """Return how a dynamic setting contradicts the declaration and how to resolve that; empty if it
    does not.

    :param value: None if Kafka withholds it.
    :param broker: the ID of the broker that it is set for; None for the default of all brokers.
    :param declared: the broker's server.properties.
    :param defaults: the dynamic settings of all brokers, on which a broker's own falls back.
    """
    is_enforced = bool(_SECURITY.fullmatch(name))
    overridden = _find_overridden(name, declared)
    if not (overridden or is_enforced) or _repeats_declaration(name, value, declared):
        return ""
    scope = _format_scope(broker)
    remove = _format_broker_removal(name, value, broker, declared, defaults)
    if is_enforced:
        return f"{name} was changed at run time for {scope}, but strongbox manages it; {remove}"
    return (
        f"{_format_property(name, value)} was set at run time for {scope}, and overrides the "
        f"declared {_format_property(overridden, declared[overridden])}; declare that value if "
        f"strongbox allows it, or {remove}"
    )


def describe_undeclared(
    name: str,
    value: str | None,
    broker: int | None,
    declared: Mapping[str, str],
    defaults: Mapping[str, str | None] = _NONE,
) -> str:
    """Return a line, with how to declare or remove it, for a broker's dynamic setting on which the
    declaration is silent; else empty. The parameters are those of `describe_override`.
    """
    if _SECURITY.fullmatch(name) or _find_overridden(name, declared):
        return ""
    if broker is not None and name in _OF_REASSIGNMENTS:
        return ""
    declare = ""
    if name in load_config_definitions("broker") and not _NOT_DECLARABLE.fullmatch(name):
        owner = "kafka_config" if broker is None else "that broker's kafka_config"
        declare = f"add {_format_entry(name, value)} to {owner}, or "
    return (
        f"{_format_property(name, value)} was set at run time for {_format_scope(broker)}, "
        f"{UNDECLARED}; {declare}{_format_broker_removal(name, value, broker, declared, defaults)}"
    )


def describe_controller_setting(
    name: str, value: str | None, node: int, server: str, declared: Mapping[str, str]
) -> str:
    """Return a line for a property that was set for a controller's ID, and how to remove it; empty
    if it only repeats the declared value.

    :param server: the controller's ``host:port``.
    :param declared: its controller.properties.
    """
    if _repeats_declaration(name, value, declared):
        return ""
    entity = f"--entity-type brokers --entity-name {node} --bootstrap-controller {server}"
    return (
        f"{_format_property(name, value)} was set at run time for controller {node}, {UNDECLARED}; "
        f"{_format_removal(entity, name)}"
    )


def describe_topic_setting(topic: str, name: str, value: str) -> str:
    """Return a line for a declared topic's undeclared property, and how to declare or remove it."""
    risk = "if the brokers' default may delete its records" if name in RETENTION_DEFAULTS else ""
    entity = f"--entity-type topics --entity-name {shlex.quote(topic)}"
    declare = f"add {_format_entry(name, value)} to that topic in access_topics, or "
    return (
        f"{_format_property(name, value)} was set at run time for topic {topic}, {UNDECLARED}; "
        f"{'' if name.startswith(('remote.', 'local.')) else declare}"
        f"{_format_removal(entity, name, risk)}"
    )


def describe_unread(host: str, problem: str) -> str:
    """Return the line for a host whose server responds, but did not report its dynamic settings."""
    return f"{UNREAD} {host} could not be read ({problem}); run again when it serves"


def find_overridden_fallbacks(declared: Mapping[str, str]) -> list[str]:
    """Return a line for each declared property that Kafka ignores for another with another value.

    :param declared: validated broker properties.
    """
    lines = []
    for first, fallbacks in _FALLBACKS.items():
        # Any negative retention means no limit.
        in_ms = {
            name: max(int(declared[name]) * factor, -1)
            for name, factor in {first: 1, **fallbacks}.items()
            if name in declared
        }
        winner = next(iter(in_ms), "")
        lines += [
            f"{name}={declared[name]} is ignored, as {winner}={declared[winner]} overrides it: "
            "remove one"
            for name in in_ms
            if in_ms[name] != in_ms[winner]
        ]
    return lines


def _format_scope(broker: int | None) -> str:
    return "all brokers" if broker is None else f"broker {broker}"


def _format_broker_removal(
    name: str,
    value: str | None,
    broker: int | None,
    declared: Mapping[str, str],
    defaults: Mapping[str, str | None],
) -> str:
    lost = ""
    if broker is not None:
        declared = {**declared, **{key: it for key, it in defaults.items() if it}}
    with suppress(ValueError):  # a broker may report any text
        before = {**declared, name: value} if value else declared
        lost = ", and ".join(list_broker_losses(before, declared))
    entity = "--entity-default" if broker is None else f"--entity-name {broker}"
    risk = f"if Kafka may delete {lost}" if lost else ""
    return _format_removal(f"--entity-type brokers {entity}", name, risk)


def _format_removal(entity: str, name: str, condition: str = "") -> str:
    return (
        f"{f'{condition}, ' if condition else ''}on a broker, run sudo kafka-cli configs --alter "
        f"{entity} --delete-config {shlex.quote(name)}"
    )


def _find_overridden(name: str, declared: Mapping[str, str]) -> str:
    """Return the declared property that a dynamic one takes precedence over; empty if none."""
    if name == "log.flush.interval.ms" and declared.get(name) == str(2**63 - 1):
        return ""  # the file's value stands for no interval
    return next((key for key in (name, *_FALLBACKS.get(name, ())) if key in declared), "")


def _repeats_declaration(name: str, value: str | None, declared: Mapping[str, str]) -> bool:
    key = _find_overridden(name, declared)
    unit = _FALLBACKS.get(name, {}).get(key, 1)
    return bool(key) and _is_as_declared(name, value, declared[key], unit)


def _is_as_declared(name: str, value: str | None, declared: str, unit: int) -> bool:
    """Return whether a dynamic setting only repeats its declared value.

    Such a setting is how a broker is made to reload its stores. Kafka hides secret values, so of
    those only a store password passes: with another value the store would not open.
    """
    if value is None:
        return bool(_STORE_PASSWORD.fullmatch(name))
    with suppress(InvalidOperation):
        dynamic, static = Decimal(value), Decimal(declared)
        return dynamic == (static if static < 0 else static * unit)
    if value in ("true", "false"):
        return value == declared.strip().lower()
    return [*map(str.strip, value.split(","))] == [*map(str.strip, declared.split(","))]


def _is_printable(name: str, value: str | None) -> bool:
    return value is not None and bool(_PRINTABLE.fullmatch(value)) and not may_name_secret(name)


def _format_property(name: str, value: str | None) -> str:
    return f"{name}={value}" if _is_printable(name, value) else name


def _format_entry(name: str, value: str | None) -> str:
    """Return a property as an entry of a Python dictionary, or ``it`` if its value is withheld."""
    if not _is_printable(name, value):
        return "it"
    is_number = re.fullmatch(r"-?(0|[1-9]\d*)", value or "")
    return f"{json.dumps(name)}: {value if is_number else json.dumps(value)}"
