"""The format of audit events, and their wording for `strongbox audit`.

Each service writes ``audit/audit-TIME.jsonl`` on its volume, and the host writes the same in
``host-audit/``. TIME is UTC, as in ``20261222T101500Z``, so names sort by time. Files are never
renamed. A line is a JSON object of OCSF 1.1 with sorted keys, 8,000 bytes at most:

==================================  ============================================================
``class_uid``                       6003 a request, 3002 a login, 1007 sudo commands, 0 another
                                    journal line, 6002 a start (``activity_id`` 3), a stop (4), or
                                    a heartbeat or lost events (99; the latter with a ``count``)
``activity_id`` of 6003             1 create, 2 read, 3 update, 4 delete
``status_id``                       1 allowed, 2 denied, with ``status_detail`` if a reason is known
``time``                            of the event, in milliseconds since 1970
``count, start_time, end_time``     only where one event stands for several
``actor.user``                      ``name``, unless Kafka does not supply it
``src_endpoint``                    ``ip`` and, as ``name``, the client ID
``dst_endpoint``                    of 6003 and 3002: ``hostname``, ``svc_name`` (the unit) and
                                    ``interface_name`` (the listener). Others have ``device``
``api.operation``, ``resources``    Kafka's names: ``DeleteTopics``; each ``type`` and ``name``, and
                                    ``data.count`` for several requests
``metadata.log_name``               ``host`` in the host's own log
``metadata.uid``                    unique, so that a receiver can drop duplicates
``metadata.sequence``               one more than in the line before
``unmapped.previous``               SHA-256 of the line before, without its newline; empty in the
                                    first line of a log
==================================  ============================================================

docs/audit.md lists the other fields of ``unmapped``. Earlier releases wrote ``dst_endpoint`` in all
classes, and sudo commands as ``resources``; one chain can hold both forms. The chain continues from
file to file, so the newest file must stay as it is.
"""

from __future__ import annotations

import datetime
import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Any, NamedTuple

from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.roles.audit.host.event_fields import (
    EventLoss,
    event_hostname,
    event_operator,
    event_principal,
)
from strongbox.roles.audit.host.hash_chain import DIFFERS, ENDS_BEFORE, MATCHES, ChainSummary
from strongbox.roles.audit.host.last_activity import get_activity_time

# Other requests are shown under Kafka's names.
_REQUEST_VERBS = {
    "Produce": "wrote",
    "Fetch": "read",
    "ShareFetch": "read",
    "OffsetCommit": "committed",
}
_LIFECYCLE_VERBS = {3: "started", 4: "ended"}
_LOSS_LINE_MIDDLE = re.compile(
    r"(?P<count>\d[\d,]{0,25}) (?P<what>.*) (?:between .{19} and|before)", re.DOTALL
)


class EventRow(NamedTuple):
    when: str
    who: str
    what: str
    origin: str
    server: str


def format_event_rows(lines: Iterable[str], by_activity: bool = False) -> list[EventRow]:
    """Return events as the rows of a table, in the order of their time.

    :param by_activity: use the time of the last request that an event counts, not its own.
    """
    get_time = get_activity_time if by_activity else itemgetter("time")
    records = sorted(map(json.loads, lines), key=get_time)
    return [
        EventRow(
            format_utc_ms(get_time(item)),
            _format_actor(item),
            _format_action(item),
            _format_source(item),
            event_hostname(item),
        )
        for item in records
    ]


def format_chain_summary(server: ChainSummary) -> list[str]:
    """Format the result of verifying one hash chain as lines of text."""
    period = f"{format_utc_ms(server.first)} to {format_utc_ms(server.last)}"
    heading = f"{server.name}: {server.count:,} events, {period}"
    lost = [f"{server.lost:,} lost"] if server.lost else []
    if server.has_uncounted_loss:
        lost = ["an unknown number lost"]
    rollbacks = [
        f"  rolled back to event {item.sequence - 1} at {format_utc_ms(item.time)}: the host's log "
        f"no longer has the {count_with_noun(item.dropped, 'event')} that followed it"
        for item in server.rollbacks
    ]
    if server.is_intact:
        end = "end not proven"
        if server.compared == MATCHES:
            end = f"proven up to event {server.checkpoint} of {server.newest[0]}"
            end += f", starting at event {server.oldest[1]}" if server.oldest[1] > 1 else ""
        return [", ".join([heading, "hash chain intact", end, *lost]), *rollbacks]
    if server.is_reformatted:
        return [", ".join([f"{heading}: could not be checked", *lost])]
    details = (f"  {line}" for line in describe_chain_breaks(server))
    return [", ".join([f"{heading}: CHANGED OR MISSING", *lost]), *details, *rollbacks]


def describe_chain_breaks(server: ChainSummary) -> list[str]:
    """Return a line for each break in a hash chain, and for a mismatch with its checkpoint."""
    descriptions = [
        f"{where} event {sequence} at {format_utc_ms(at)}: {what}"
        for events, where, what in (
            (server.broken, "before", "an event was changed or removed"),
            (server.restarted, "from", "a second chain begins"),
            (server.forked, "beside", "another event has the same predecessor"),
        )
        for at, sequence in events
    ]
    if server.compared == DIFFERS:
        descriptions.append(f"event {server.checkpoint} differs from the checkpoint")
    if server.compared == ENDS_BEFORE:
        descriptions.append(
            f"the chain ends with event {server.newest[0]}, before the checkpoint at event "
            f"{server.checkpoint}"
        )
    return descriptions


def describe_event_loss(loss: EventLoss) -> str:
    if loss.causes:
        parts = (replace(loss, reason=it, count=count, causes=()) for it, count in loss.causes)
        return "; ".join(map(describe_event_loss, parts))
    if loss.is_count_unknown:
        return _format_event_loss(loss, "an unknown number of")
    return identify_event_loss(loss)


def identify_event_loss(loss: EventLoss) -> str:
    """Return the line by which reports carry an accepted loss. It is the same in every release."""
    return _format_event_loss(loss, f"{loss.count:,}")


def is_loss_accepted(loss: EventLoss, accepted: Iterable[str]) -> bool:
    """Return whether one of the lines from `identify_event_loss` covers *loss*.

    A line sums up several notices. Its count and start change as the oldest leave the searched
    period; its end and reason do not. Like that period, this relies on the host's clock.
    """
    prefix, suffix = f"{loss.log}: ", f" {format_utc_ms(loss.end)} UTC ({loss.reason})"
    for line in accepted:
        if not (line.startswith(prefix) and line.endswith(suffix)):
            continue
        middle = _LOSS_LINE_MIDDLE.fullmatch(line[len(prefix) : -len(suffix)])
        if not middle or middle["what"] != _describe_lost_events(loss):
            continue
        if loss.count <= int(middle["count"].replace(",", "")):
            return True
    return False


def _describe_lost_events(loss: EventLoss) -> str:
    of_principal = f" of {loss.principal}" if loss.principal else ""
    return (
        f"events{of_principal} were lost"
        if loss.is_gap
        else f"events{of_principal} were counted, not listed,"
    )


def _format_event_loss(loss: EventLoss, count: str) -> str:
    period = f"between {format_utc_ms(loss.start)} and" if loss.start else "before"
    what = _describe_lost_events(loss)
    return f"{loss.log}: {count} {what} {period} {format_utc_ms(loss.end)} UTC ({loss.reason})"


def format_utc_ms(time: int) -> str:
    """Format milliseconds since 1970 as a UTC date and time."""
    return f"{datetime.datetime.fromtimestamp(time / 1000, datetime.UTC):%Y-%m-%d %H:%M:%S}"


def _format_actor(record: dict[str, Any]) -> str:
    user, operator = event_principal(record), event_operator(record)
    return f"{operator} as {user}" if operator and user and operator != user else operator or user


def _format_action(record: dict[str, Any]) -> str:
    kind, activity = record["class_uid"], record["activity_id"]
    refused = "refused: " if record["status_id"] == 2 else ""
    if kind == 6002:
        message = str(record.get("message", ""))
        return (
            message
            if activity not in _LIFECYCLE_VERBS
            else f"{_LIFECYCLE_VERBS[activity]}{f': {message}' if message else ''}"
        )
    if kind == 3002:
        detail = f": {record['status_detail']}" if "status_detail" in record else ""
        action = f"{refused}login{detail}" if refused else "logged in"
    elif kind == 6003 and "api" in record:
        operation = str(record["api"].get("operation", ""))
        action = f"{refused}{operation if refused else _REQUEST_VERBS.get(operation, operation)} "
        action += _format_resources(record.get("resources", []))
        if deploy := record["unmapped"].get("deploy"):
            action += f" (by {deploy})"
    else:
        action = f"{refused}{record.get('message', kind)}"
    count = record.get("count", 1)
    return f"{action.strip()} ({count:,} times)" if count > 1 and kind != 1007 else action.strip()


def _format_resources(resources: Sequence[dict[str, Any]]) -> str:
    """Format an event's resources by type, such as ``topic a, b; group c``."""
    kinds: dict[str, list[str]] = {}
    for item in resources:
        kinds.setdefault(str(item.get("type", "")), []).append(str(item.get("name", "")))
    return "; ".join(
        abbreviate(names) if kind in ("ACL", "CLUSTER") else f"{kind.lower()} {abbreviate(names)}"
        for kind, names in kinds.items()
    )


def _format_source(record: dict[str, Any]) -> str:
    source = record.get("src_endpoint", {})
    return " ".join(str(source[key]) for key in ("ip", "name") if key in source)
