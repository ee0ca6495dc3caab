"""Searches the audit logs on a host."""

from __future__ import annotations

import gzip
import heapq
import json
import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from strongbox.roles.audit.host.event_fields import (
    AuditEvent,
    EventLoss,
    Fields,
    event_actor_names,
    event_log_name,
    event_resources_and_operations,
    is_change_event,
    parse_event,
    parse_reported_event_loss,
)
from strongbox.roles.audit.host.log_files import last_log_line

#: In a service's audit folder: the losses that it has not been able to log yet.
_PENDING = "lost"
#: The most that the events of a result may take. Encoded, they must fit into a reply's 32 MiB.
RESULT_BYTES = 16 << 20


@dataclass(frozen=True)
class EventFilter:
    """The criteria of a search in the audit log.

    :param who: name of a user, application or operator; may contain ``*``.
    :param what: name of a topic, group, other resource, or Kafka request; may contain ``*``.
    :param since: in milliseconds since 1970, like ``until``.
    """

    who: str = ""
    what: str = ""
    since: int = 0
    until: int = 1 << 62
    refused: bool = False
    changes: bool = False

    def matches(self, record: Fields) -> bool:
        return (
            self.since <= record.get("time", 0)
            and (record.get("start_time") or record.get("time", 0)) <= self.until
            and not (self.refused and record.get("status_id") != 2)
            and not (self.changes and not is_change_event(record))
            and _matches_any_name(self.who, event_actor_names(record))
            and _matches_any_name(self.what, event_resources_and_operations(record))
        )

    def could_match_lost_events(self, loss: EventLoss) -> bool:
        """Return whether events that are missing from the audit log could have matched this search,
        judging by their time span and principal.
        """
        # Operators work under the cluster's principals, so their losses concern every name.
        is_anyones = loss.is_gap or not loss.principal or loss.principal.endswith("@cluster")
        is_whose = is_anyones or _matches_any_name(self.who, [loss.principal])
        return self.since <= loss.end and loss.start <= self.until and is_whose


def _matches_any_name(pattern: str, found: Iterable[str]) -> bool:
    """Return whether a glob matches any name. A prefixed ACL matches every name that has its
    prefix.
    """
    return not pattern or any(
        fnmatchcase(name, pattern) or (name.endswith("*") and pattern.startswith(name[:-1]))
        for name in found
    )


def read_log_lines(paths: Iterable[Path]) -> Iterator[bytes]:
    for path in paths:
        is_gzip = path.suffix == ".gz"
        if not is_gzip and not path.exists():  # it was compressed meanwhile
            path, is_gzip = Path(f"{path}.gz"), True
        with gzip.open(path) if is_gzip else path.open("rb") as file:
            yield from file


def list_log_files(folder: str) -> list[Path]:
    """List a log's files, the oldest first, and each once even while it is being compressed."""
    found = sorted(Path(folder).glob("audit-*.jsonl*"), reverse=True)
    whole = (path for path in found if path.suffix in (".jsonl", ".gz"))
    return sorted({path.name.removesuffix(".gz"): path for path in whole}.values())


def read_log_events(folder: str, since: int = 0) -> Iterator[AuditEvent | None]:
    """Read a log's events from the time *since* on. None stands for a line that is not an event."""
    return _read_events(list_log_files_since(folder, since))


def list_log_files_since(folder: str, since: int) -> list[Path]:
    """List the files with a log's events from the time *since* on.

    They begin with an earlier event if there is one, so that a gap before *since* is detected.
    """
    paths = list_log_files(folder)
    recent = next((at for at, path in enumerate(paths) if _modified_ms(path) >= since), len(paths))
    start = max(recent - 1, 0)
    # The hashes cover the times of events, but not those of files.
    while start and not _is_first_event_before(paths[start], since):
        start -= 1
    return paths[start:]


def _read_events(paths: Iterable[Path]) -> Iterator[AuditEvent | None]:
    # A line without a newline is still being written, or was left by a crash.
    return (
        parse_event(line) for line in read_log_lines(paths) if line.endswith(b"\n") and line.strip()
    )


def first_event(paths: Iterable[Path]) -> AuditEvent | None:
    return next(filter(None, _read_events(paths)), None)


def _is_first_event_before(path: Path, since: int) -> bool:
    first = first_event([path])
    return bool(first and first.fields["time"] < since)


def _modified_ms(path: Path) -> float:
    try:
        return path.stat().st_mtime * 1000
    except FileNotFoundError:  # it was compressed meanwhile
        return math.inf


@dataclass
class AuditSearchResult:
    """The audit events that match a search, and the gaps in the logs that could hide further
    matches.

    :param left_out: how many older events match too, but exceed the limit on results.
    :param losses: the events that were lost in the searched period, added up for each log and
        principal.
    :param strange: how many lines could not be parsed as events.
    :param deleted: the events of that period that a host logged, but no longer has.
    :param empty: the log folders without any event.
    :param is_too_large: the events were limited by `RESULT_BYTES`, and not by their number.
    :param begins: for a search of the last activity, the time of each log's oldest event that was
        read.
    """

    lines: list[str]
    left_out: int
    losses: list[EventLoss] = field(default_factory=list)
    strange: int = 0
    deleted: list[EventLoss] = field(default_factory=list)
    empty: list[str] = field(default_factory=list)
    is_too_large: bool = False
    begins: dict[str, int] = field(default_factory=dict)


def search_audit_logs(
    folders: list[str],
    wanted: dict[str, Any],
    most: int,
    read: Callable[[Iterable[AuditEvent | None]], Iterable[AuditEvent | None]] = iter,
    select: Callable[[Iterable[AuditEvent]], Iterable[AuditEvent]] = iter,
) -> AuditSearchResult:
    """Return the *most* newest events in a host's audit logs that match a `EventFilter`, given as a
    dict.

    :param read: given a log's events, returns those to search.
    :param select: see `filter_events`.
    """
    filter_, deleted = EventFilter(**wanted), list[EventLoss]()
    logs = (
        _track_sequence_gaps(read(read_log_events(folder, filter_.since)), deleted)
        for folder in folders
    )
    by_time = heapq.merge(*logs, key=lambda event: event.fields["time"] if event else 0)
    result = filter_events(by_time, wanted, most, RESULT_BYTES, select)
    result.losses += filter(
        filter_.could_match_lost_events, filter(None, map(read_unlogged_event_loss, folders))
    )
    result.deleted = [*filter(filter_.could_match_lost_events, deleted)]
    result.empty = [folder for folder in folders if not first_event(list_log_files(folder))]
    return result


def search_exact_events(
    folders: list[str], wanted: EventFilter, most: int
) -> tuple[bytes, AuditSearchResult]:
    """Return the lines that `search_audit_logs` finds, and the rest of its result.

    Hashes cover the lines, so they are bytes: a call escapes control characters in strings.
    """
    result = search_audit_logs(folders, vars(wanted), most)
    return "".join(f"{line}\n" for line in result.lines).encode(), replace(result, lines=[])


def _track_sequence_gaps(
    events: Iterable[AuditEvent | None], gaps: list[EventLoss]
) -> Iterator[AuditEvent | None]:
    """Yield an audit log's events unchanged, and append an `EventLoss` to *gaps* wherever sequence
    numbers are missing.
    """
    sequence = previous_time = 0
    for event in events:
        if event:
            fields = event.fields
            if (count := fields["metadata"]["sequence"] - sequence - 1) > 0:
                cause = "they have been deleted from the host"
                gaps.append(
                    EventLoss(event_log_name(fields), count, previous_time, fields["time"], cause)
                )
            sequence, previous_time = fields["metadata"]["sequence"], fields["time"]
        yield event


def filter_events(
    events: Iterable[AuditEvent | None],
    wanted: dict[str, Any],
    most: int,
    most_bytes: float = math.inf,
    select: Callable[[Iterable[AuditEvent]], Iterable[AuditEvent]] = iter,
) -> AuditSearchResult:
    """Return the last *most* audit events that match an `EventFilter`, given as a dict, and the
    log's notices of lost events.

    :param most_bytes: the most that those events may take as lines.
    :param select: given all matching events, returns those that count.
    """
    filter_, matching, count, invalid_lines = EventFilter(**wanted), deque[tuple[str, int]](), 0, 0
    size = 0
    times: dict[str, int] = {}
    losses: dict[tuple[str, str, bool, bool], EventLoss] = {}

    def find_matches() -> Iterator[AuditEvent]:
        nonlocal invalid_lines
        for event in events:
            if not event:
                invalid_lines += 1
                continue
            log = event_log_name(event.fields)
            loss = parse_reported_event_loss(event.fields, times.get(log, 0))
            times[log] = event.fields["time"]
            if loss and filter_.could_match_lost_events(loss):
                # A merged loss has only the last reason, and that of a replaced host exempts it.
                key = (log, loss.principal, loss.is_gap, loss.is_on_old_host)
                losses[key] = _merge_losses(losses[key], loss) if key in losses else loss
            if filter_.matches(event.fields):
                yield event

    for match in select(find_matches()):
        text = match.text.decode(errors="replace")
        matching.append((text, len(text.encode()) + 1))
        count, size = count + 1, size + matching[-1][1]
        while len(matching) > most or size > most_bytes:
            size -= matching.popleft()[1]
    return AuditSearchResult(
        [text for text, _ in matching], count - len(matching), [*losses.values()], invalid_lines,
        is_too_large=len(matching) < min(count, most),
    )  # fmt: skip


def _merge_losses(earlier: EventLoss, later: EventLoss) -> EventLoss:
    start, end = min(earlier.start, later.start), max(earlier.end, later.end)
    return replace(later, count=earlier.count + later.count, start=start, end=end)


def read_unlogged_event_loss(folder: str) -> EventLoss | None:
    """Return the count and time span of the audit events that a service is dropping because its log
    is full or unwritable.

    They are read from a counter file beside the log. Returns None if there are none.
    """
    try:
        content = Path(folder, _PENDING).read_bytes()
    except FileNotFoundError:
        return None
    # It is empty if the disk was full before the service could allocate it.
    counter = json.loads(content.strip(b"\0 \n") or b"{}")
    if not counter.get("count"):
        return None
    last = parse_event(last_log_line(folder))
    return EventLoss(
        event_log_name(last.fields) if last else folder,
        counter["count"],
        counter["start_time"],
        counter["end_time"],
        "the log is still full, or cannot be written",
    )
