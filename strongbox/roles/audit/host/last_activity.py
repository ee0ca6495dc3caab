"""Finds each Kafka principal's last activity in audit logs, however many events they have."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from strongbox.roles.audit.host.event_fields import (
    AuditEvent,
    Fields,
    event_log_name,
    event_principal,
    parse_event,
)
from strongbox.roles.audit.host.search import (
    RESULT_BYTES,
    AuditSearchResult,
    EventFilter,
    filter_events,
    search_audit_logs,
)

_ACTOR = re.compile(rb'\{"activity_id":\d,"actor":\{"user":\{"name":"([^"\\]+)"\}\}')
_END_TIME = re.compile(rb'"end_time":([1-9]\d{0,17})')
_STATUS_AND_TIME = re.compile(rb'"status_id":(\d),"time":(\d{1,18})')


def get_activity_time(fields: Fields) -> int:
    """Return when an event last happened. One that counts several is logged later."""
    return int(fields.get("end_time") or fields["time"])


def select_last_events(events: Iterable[AuditEvent]) -> list[AuditEvent]:
    """Return each principal's last allowed event and last denied one, the oldest first."""
    last: dict[tuple[str, bool], AuditEvent] = {}
    for event in events:
        fields = event.fields
        is_denied = fields["status_id"] == 2 and fields["class_uid"] != 6002
        # Of the lifecycle events, only those that count a principal's requests have its name.
        if (name := event_principal(fields)) or is_denied:
            known = last.setdefault((name, is_denied), event)
            if get_activity_time(fields) >= get_activity_time(known.fields):
                last[name, is_denied] = event
    return sorted(last.values(), key=lambda event: get_activity_time(event.fields))


def _find_last_lines(
    lines: Sequence[bytes], possible: Sequence[int], wanted: EventFilter
) -> Iterator[int]:
    """Yield the indexes among *possible* that `select_last_events` may choose."""
    groups: dict[tuple[bytes, bytes], list[tuple[int, int]]] = {}
    for index in possible:
        line = lines[index]
        actor = _ACTOR.match(line)
        logged = _STATUS_AND_TIME.match(line, line.rfind(b'"status_id"'))
        if actor and logged:
            ended = _END_TIME.match(line, line.find(b'"end_time"'))
            time = int(ended[1] if ended else logged[2])
            groups.setdefault((actor[1], logged[1]), []).append((time, index))
        else:
            yield index
    for group in groups.values():
        for _, index in sorted(group, reverse=True):
            event = parse_event(lines[index])
            if not event:
                yield index
            elif wanted.matches(event.fields):
                yield index
                break


def _is_host_log(name: str) -> bool:
    return name.endswith(" host")


def _keep_service_events(
    events: Iterable[AuditEvent | None], begins: dict[str, int]
) -> Iterator[AuditEvent | None]:
    """Yield all but the hosts' own events, and note in *begins* when each log begins."""
    for event in events:
        if event:
            if _is_host_log(log := event_log_name(event.fields)):
                continue
            time: int = event.fields["time"]
            begins[log] = min(time, begins.get(log, time))
        yield event


def find_last_activity(
    events: Iterable[AuditEvent | None], wanted: EventFilter
) -> AuditSearchResult:
    """Return the last matching activity of each principal among events."""
    begins: dict[str, int] = {}
    of_services = _keep_service_events(events, begins)
    found = filter_events(of_services, vars(wanted), RESULT_BYTES, select=select_last_events)
    return replace(found, begins=begins)


def search_last_activity(
    folders: list[str], wanted: EventFilter
) -> tuple[bytes, AuditSearchResult]:
    """Like `find_last_activity`, for a host's logs. The lines are returned as bytes, as
    `search_exact_events` does.
    """
    begins: dict[str, int] = {}
    found = search_audit_logs(
        folders,
        vars(wanted),
        most=RESULT_BYTES,
        read=lambda events: _keep_service_events(events, begins),
        select=select_last_events,
        narrow=lambda lines, possible: _find_last_lines(lines, possible, wanted),
    )
    lines = "".join(f"{line}\n" for line in found.lines).encode()
    return lines, replace(found, lines=[], begins=begins)
