"""Decides for each property of an existing cluster's brokers whether new brokers get it. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.protocol.kafka_api import BY_DEFAULT, ConfigEntry
from strongbox.roles.kafka.settings import validate_kafka_config
from strongbox.services import kafka_config_validation
from strongbox.services.broker_defaults import load_broker_defaults

#: Matches the properties that name Java classes.
CLASSES = re.compile(r".*(class|reporters|interceptors).*")
_JOINS = "replaced by kafka_joins and the new hosts' own settings"
_DECLARE_FOR_TOPICS = (
    "a topic without its own value gets a different one from each old broker: after run 1, "
    "declare the topic's value in access_topics and run `strongbox run access`, or run 2 refuses "
    "to move it"
)
_REPLACED = (
    (r"(advertised\.)?(listeners|port|host\.name)|listener\.security\.protocol\.map"
     r"|(security\.)?inter\.broker\.(listener\.name|protocol(\.version)?)|zookeeper\.connect"
     r"|controller\.(listener\.names|quorum\.(voters|bootstrap\.servers))|process\.roles"
     r"|(broker|node)\.id|(metadata\.)?log\.dirs?", _JOINS),
    (r"auto\.create\.topics\.enable",
     "replaced by creates_topics in kafka_joins, which is set if any old broker creates topics"),
    (r"min\.insync\.replicas",
     "replaced by min_insync_replicas in kafka_joins, which has the old brokers' lowest value"),
    (r"broker\.rack", "not copied: set kafka_rack for each new broker"),
    (r"listener\.name\..*", "not copied: the new brokers have other listeners"),
)  # fmt: skip
# The largest value of these deletes and refuses nothing that an old broker kept or accepted.
_LARGEST_IS_SAFE = re.compile(
    r"offsets\.retention\.minutes|log\.retention\.bytes|(producer|transactional)\.id\.expiration\.ms"
    r"|log\.cleaner\.(delete\.retention|min\.compaction\.lag)\.ms|transaction\.max\.timeout\.ms"
    r"|(message|socket\.request|replica\.fetch(\.response)?|offset\.metadata)\.max\.bytes"
    r"|group\.max\.(session\.timeout\.ms|size)|log\.message\.timestamp\.\w+\.max\.ms"
)
# A topic inherits these from its leader, so a reassignment needs a declared value to keep.
_TOPIC_DEFAULTS = re.compile(
    r"log\.(retention\.bytes|cleanup\.policy|preallocate|(segment|roll|index)\..*)"
    r"|log\.message\.(timestamp|downconversion)\..*|log\.flush\.interval\..*"
    r"|log\.cleaner\.(delete\.retention\.ms|m(in|ax)\.compaction\.lag\.ms|min\.cleanable\.ratio)"
    r"|message\.max\.bytes|compression\..*"
)
# In Kafka's order of precedence, each with its unit in milliseconds.
_RETENTION = {"log.retention.ms": 1, "log.retention.minutes": 60_000,
              "log.retention.hours": 3_600_000}  # fmt: skip
_DEFAULT_RETENTION_MS = 168 * 3_600_000


@dataclass(frozen=True)
class Decision:
    """What becomes of one property.

    :param value: its value in kafka_config; None if it is not copied.
    :param note: what the operator must know; empty only if all old brokers have that value.
    :param is_ambiguous_for_topics: topics inherit it, and the old brokers differ in it.
    """

    value: str | None = None
    note: str = ""
    is_ambiguous_for_topics: bool = False


def decide_properties(
    brokers: Mapping[int, Mapping[str, ConfigEntry]], line: str
) -> dict[str, Decision]:
    """Return a decision for each property that an old broker sets, or whose default changes.

    :param line: the release line of the new brokers.
    """
    defaults = load_broker_defaults(line)
    decisions = {}
    for name in dict.fromkeys(name for settings in brokers.values() for name in settings):
        entries = {id_: settings.get(name) for id_, settings in brokers.items()}
        if decision := _decide_property(name, entries, line, defaults.get(name)):
            decisions[name] = decision
    return decisions | _decide_differing_retention(brokers, decisions)


def describe_decisions(decisions: Mapping[str, Decision]) -> list[str]:
    """Return a line for each note, with all the properties that it concerns."""
    names_by_note: dict[str, list[str]] = {}
    for name, decision in sorted(decisions.items()):
        if decision.note:
            names_by_note.setdefault(decision.note, []).append(name)
        if decision.is_ambiguous_for_topics:
            names_by_note.setdefault(_DECLARE_FOR_TOPICS, []).append(name)
    return [
        escape_unprintable(f"{', '.join(names)}: {note}") for note, names in names_by_note.items()
    ]


def _is_set(entry: ConfigEntry) -> bool:
    """Return whether a broker's file or dynamic configuration has the property itself."""
    if entry.source == BY_DEFAULT:
        return False
    # log.retention.ms has the source of log.retention.hours, and the reverse.
    is_own_source = entry.of_broker is None or entry.of_broker[0] == entry.name
    return is_own_source or entry.value not in (None, entry.by_default)


def _decide_property(
    name: str, entries: Mapping[int, ConfigEntry | None], line: str, new_default: str | None
) -> Decision | None:
    """Return None for a property that no broker sets, and whose default stays the same."""
    values = {id_: entry.value if entry else None for id_, entry in entries.items()}
    known = sorted({value for value in values.values() if value is not None})
    set_entries = [entry for entry in entries.values() if entry and _is_set(entry)]
    reason = _explain_not_copied(name, known, line)
    if not set_entries:
        if reason or new_default is None or known in ([], [new_default]):
            return None
        return Decision(note=f"Kafka's default changes from {' or '.join(known)} to {new_default}")
    if reason:
        return Decision(note=reason)
    if any(entry.value is None for entry in set_entries):
        return Decision(note="not copied: the old brokers do not reveal the value")
    if len({*values.values()}) > 1:
        return _decide_differing(name, values)
    if known[0] == set_entries[0].by_default and new_default in (None, known[0]):
        return Decision(note="not copied: the value is Kafka's default")
    return Decision(known[0])


def _explain_not_copied(name: str, values: list[str], line: str) -> str:
    """Return why kafka_config cannot or should not have a property, or an empty string."""
    for pattern, reason in _REPLACED:
        if re.fullmatch(pattern, name):
            return reason
    if CLASSES.fullmatch(name):
        return "not copied: the new brokers load no classes of the old ones"
    if not values and name in kafka_config_validation.load_config_definitions("broker", line):
        return ""
    for value in values or [""]:
        try:
            validate_kafka_config({name: value})
            problem = kafka_config_validation.find_config_problem(
                "broker", name, value, release=line
            )
        except ValueError as error:
            problem = str(error)
        if problem:
            without_name = re.sub(rf"^'?{re.escape(name)}'? (is refused: |is )?", "", problem)
            return f"not copied: {without_name}"
    return ""


def _decide_differing(name: str, values: Mapping[int, str | None]) -> Decision:
    listing = _list_values(values)
    is_topic_default = bool(_TOPIC_DEFAULTS.fullmatch(name))
    if not _LARGEST_IS_SAFE.fullmatch(name):
        return Decision(
            note=f"not copied, as it is {listing}: set the right value in kafka_config, or the new "
            "brokers use their default",
            is_ambiguous_for_topics=is_topic_default,
        )
    largest = max((int(value) for value in values.values() if value), key=_rank_limit)
    note = f"is {listing}: the largest is copied"
    return Decision(str(largest), note, is_ambiguous_for_topics=is_topic_default)


def _decide_differing_retention(
    brokers: Mapping[int, Mapping[str, ConfigEntry]], decisions: Mapping[str, Decision]
) -> dict[str, Decision]:
    """Replace the retention properties by the longest retention, if the brokers differ in them.

    They are decided together, as each broker may use another unit.
    """
    given = {
        id_: {name: settings[name].value for name in _RETENTION if name in settings}
        for id_, settings in brokers.items()
    }
    first = next(iter(given.values()))
    if all(values == first for values in given.values()):
        return {}
    retention = {id_: _find_retention_ms(values) for id_, values in given.items()}
    listing = _list_values({id_: f"{ms} ms" for id_, ms in retention.items()})
    note = f"the retention is {listing}: the longest is copied as log.retention.ms"
    longest = str(max(retention.values(), key=_rank_limit))
    replaced = {name: Decision(note=note) for name in _RETENTION if name in decisions}
    is_ambiguous = len({*retention.values()}) > 1
    copied = Decision(longest, note, is_ambiguous_for_topics=is_ambiguous)
    return replaced | {"log.retention.ms": copied}


def _find_retention_ms(values: Mapping[str, str | None]) -> int:
    for name, unit_ms in _RETENTION.items():
        if re.fullmatch(r"-?\d+", value := values.get(name) or ""):
            return max(int(value) * unit_ms, -1)
    return _DEFAULT_RETENTION_MS


def _rank_limit(limit: int) -> float:
    return float("inf") if limit < 0 else limit  # a negative value means no limit


def _list_values(values: Mapping[int, str | None]) -> str:
    ids_by_value: dict[str | None, list[str]] = {}
    for id_, value in sorted(values.items()):
        ids_by_value.setdefault(value, []).append(str(id_))
    return " and ".join(
        f"{'unset' if value is None else value or 'empty'} on broker {abbreviate(ids)}"
        for value, ids in ids_by_value.items()
    )
