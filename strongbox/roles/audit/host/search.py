"""Searches the audit logs on a host."""

from __future__ import annotations

import gzip
import heapq
import json
import math
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from io import BufferedIOBase, BytesIO
from pathlib import Path
from typing import Any

from strongbox.roles.audit.host.event_fields import (
    CHANGE_REQUESTS,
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
from strongbox.roles.audit.host.log_files import find_earliest_ms, last_log_line, read_earliest_ms
from strongbox.roles.audit.host.skimming import ROUTINE_EVENT, EventAfterSkip, skim_events

#: In a service's audit folder: the losses that it has not been able to log yet.
_PENDING = "lost"
#: The most that the events of a result may take. Encoded, they must fit into a reply's 32 MiB.
RESULT_BYTES = 16 << 20
_SEARCH_BLOCK_BYTES = 8 << 20
_MOST_CAUSES = 10
#: Given lines and the indexes of those that may match, returns the indexes to parse.
_Narrow = Callable[[Sequence[bytes], Sequence[int]], Iterable[int]]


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
        matches_principal = is_anyones or _matches_any_name(self.who, [loss.principal])
        return self.since <= loss.end and loss.start <= self.until and matches_principal


def _matches_any_name(pattern: str, found: Iterable[str]) -> bool:
    """Return whether a glob matches any name. A prefixed ACL matches every name that has its
    prefix.
    """
    return not pattern or any(
        fnmatchcase(name, pattern) or (name.endswith("*") and pattern.startswith(name[:-1]))
        for name in found
    )


def _find_possible_matches(lines: Sequence[bytes], wanted: EventFilter) -> Sequence[int]:
    """Return the indexes of the routine events that may match, judging by their bytes."""
    found: Sequence[int] = range(len(lines))
    if wanted.refused:
        found = [it for it in found if b'"status_id":2' in lines[it]]
    for glob in (wanted.who, wanted.what):
        # JSON never escapes these characters. A name that ends in * matches by its prefix.
        if words := re.findall(r"[A-Za-z0-9._@-]+", glob.partition("[")[0]):
            word = max(words, key=len).encode()
            found = [it for it in found if word in lines[it] or b"*" in lines[it]]
    if wanted.changes:
        request = re.compile(f'"operation":"(?:{"|".join(CHANGE_REQUESTS)})'.encode())
        found = [it for it in found if b'"change"' in lines[it] or request.search(lines[it])]
    return found


def _skim_log(
    folder: str, wanted: EventFilter, narrow: _Narrow | None
) -> Iterator[AuditEvent | None]:
    """Yield a log's events that may match or report a loss, and those around each gap.

    No file ends the search: the clock may have been set back, and a loss is reported afterwards.
    """
    is_skipping = False
    for path in list_log_files_since(folder, wanted.since):
        if read_earliest_ms(path) > wanted.until:
            if not is_skipping and (first := first_event([path])):  # it may end a gap
                yield first
                is_skipping = True
            continue
        for event in _skim_file(path, wanted, narrow):
            yield EventAfterSkip(*event) if event and is_skipping else event
            is_skipping = is_skipping and not event


def _skim_file(
    path: Path, wanted: EventFilter, narrow: _Narrow | None
) -> Iterator[AuditEvent | None]:
    with _open_log_file(path) as file:
        is_whole = True
        while is_whole and (block := file.read(_SEARCH_BLOCK_BYTES) + file.readline()):
            lines = BytesIO(block).readlines()
            if not (is_whole := block.endswith(b"\n")):
                lines.pop()  # it is still being written, or was left by a crash
            is_later = wanted.until < EventFilter.until and find_earliest_ms(block) > wanted.until
            possible = () if is_later else _find_possible_matches(lines, wanted)
            needed = [*(narrow(lines, possible) if narrow else possible)]
            for index, line in enumerate(lines):
                if not (ROUTINE_EVENT.match(line) and line.endswith(b"}\n")):
                    needed += (index - 1, index)  # a loss may begin at the event before it
            yield from skim_events(lines, needed)


def _open_log_file(path: Path) -> BufferedIOBase:
    if path.suffix == ".gz":
        return gzip.open(path)
    try:
        return path.open("rb")
    except FileNotFoundError:  # it was compressed meanwhile
        return gzip.open(f"{path}.gz")


def read_log_lines(paths: Iterable[Path]) -> Iterator[bytes]:
    for path in paths:
        with _open_log_file(path) as file:
            yield from file


def list_log_files(folder: str) -> list[Path]:
    """List a log's files, the oldest first, and each once even while it is being compressed."""
    found = {path.name: path for path in Path(folder).glob("audit-*.jsonl*")}
    return [
        found[name]
        for name in sorted(found)
        if name.endswith(".jsonl") or (name.endswith(".gz") and name[:-3] not in found)
    ]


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
    narrow: _Narrow | None = None,
) -> AuditSearchResult:
    """Return the *most* newest events in a host's audit logs that match a `EventFilter`, given as a
    dict.

    :param read: given a log's events, returns those to search.
    :param select: see `filter_events`.
    :param narrow: leaves out lines that *select* would drop, before they are parsed.
    """
    filter_, deleted = EventFilter(**wanted), list[EventLoss]()
    logs = (
        _track_sequence_gaps(read(_skim_log(folder, filter_, narrow)), deleted)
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
            count = fields["metadata"]["sequence"] - sequence - 1
            if count > 0 and not isinstance(event, EventAfterSkip):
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
                # A merged loss is judged by its last reason, and a replaced host's exempts it.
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
        lines=[text for text, _ in matching],
        left_out=count - len(matching),
        losses=[*losses.values()],
        strange=invalid_lines,
        is_too_large=len(matching) < min(count, most),
    )


def _merge_losses(earlier: EventLoss, later: EventLoss) -> EventLoss:
    start, end = min(earlier.start, later.start), max(earlier.end, later.end)
    causes: dict[str, tuple[str, int]] = {}
    for loss in (earlier, later):
        for reason, count in loss.causes or [(loss.reason, loss.count)]:
            cause = re.sub(r"\d+", "", reason)
            is_listed = cause in causes or len(causes) < _MOST_CAUSES
            cause, text = (cause, reason) if is_listed else ("other causes", "other causes")
            causes[cause] = (text, count + causes.get(cause, ("", 0))[1])
    listed = tuple(causes.values()) if len(causes) > 1 else ()
    return replace(later, count=earlier.count + later.count, start=start, end=end, causes=listed)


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
