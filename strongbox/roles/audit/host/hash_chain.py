"""Verifies hash chains of audit events, and compares them with checkpoints kept elsewhere.

This runs on the operator's machine, on events that a host or a SIEM has sent.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from strongbox.roles.audit.host.event_fields import (
    AuditEvent,
    event_log_name,
    parse_reported_event_loss,
)
from strongbox.roles.audit.host.skimming import EventAfterSkip

#: The sequence number and SHA-256 of an event, by the name of its log.
Checkpoints = Mapping[str, Sequence[Any]]

# How a chain compares with its checkpoint.
MATCHES, DIFFERS, ENDS_BEFORE, BEGINS_AFTER = "matches", "differs", "ends before", "begins after"
_MOST_LISTED = 100


class Rollback(NamedTuple):
    """A log that was continued from an earlier event, as after a restore or a power cut.

    :param time: when it was continued, at the earliest.
    :param sequence: the number of the first dropped event, and of the one in its place.
    :param dropped: how many events only the export still has.
    """

    time: int
    sequence: int
    dropped: int


@dataclass
class ChainSummary:
    """The result of verifying one audit log's hash chain. Breaks are listed as (time, sequence
    number).

    :param first: time of the oldest event, in milliseconds since 1970; ``last`` of the newest.
    :param lost: how many events the log reports as lost.
    :param broken: events whose predecessor is missing or was changed.
    :param restarted: events that begin a second chain.
    :param forked: events that share their predecessor with another.
    :param oldest: time and sequence number of the event with which the chain begins.
    :param newest: sequence number and SHA-256 of the last event: the next checkpoint.
    :param compared: `MATCHES` or another result; empty without a checkpoint.
    :param compared_as: the name of that checkpoint's log, which differs after a host is renamed.
    :param is_reformatted: a receiver has rewritten events, so a break proves nothing.
    :param rollbacks: the forks in an export that a restore can explain. They are not in *forked*.
    :param has_uncounted_loss: more events than *lost* may be missing.
    """

    name: str
    count: int = 0
    first: int = 0
    last: int = 0
    lost: int = 0
    broken: list[tuple[int, int]] = field(default_factory=list)
    restarted: list[tuple[int, int]] = field(default_factory=list)
    forked: list[tuple[int, int]] = field(default_factory=list)
    newest: tuple[int, str] = (0, "")
    checkpoint: int = 0
    compared: str = ""
    compared_as: str = ""
    is_reformatted: bool = False
    oldest: tuple[int, int] = (0, 0)
    rollbacks: list[Rollback] = field(default_factory=list)
    has_uncounted_loss: bool = False

    @property
    def is_intact(self) -> bool:
        has_break = self.broken or self.restarted or self.forked
        return not has_break and self.compared not in (DIFFERS, ENDS_BEFORE)

    @property
    def may_have_unlisted_breaks(self) -> bool:
        return max(map(len, (self.broken, self.restarted, self.forked))) >= _MOST_LISTED


@dataclass
class ChainReport:
    """The results of verifying the hash chains of several audit logs.

    :param strange: how many lines are not events.
    :param empty: the folders of a host without any event.
    :param unread: why logs were not read to their end. The results cover what was read.
    """

    servers: list[ChainSummary]
    strange: int
    empty: list[str] = field(default_factory=list)
    unread: list[str] = field(default_factory=list)


class _Link(NamedTuple):
    """An event's position in a hash chain: its own SHA-256 and that of its predecessor.

    :param writer: identifies the process that wrote the event.
    """

    time: int
    sequence: int
    previous: str
    digest: str
    writer: str


def verify_log_chain(events: Iterable[AuditEvent | None], checkpoints: Checkpoints) -> ChainReport:
    """Verify the hash chain of one log, read in the order in which it was written, in constant
    memory.

    The caller must have verified the hashes that lead to an `EventAfterSkip`.
    """
    summary, invalid_lines = ChainSummary(""), 0
    last: _Link | None = None
    for event in events:
        if not event:
            invalid_lines += 1
            continue
        link = _add_to_summary(summary, event, checkpoints)
        if not last:
            summary.oldest = (link.time, link.sequence)
        elif isinstance(event, EventAfterSkip):
            summary.count += link.sequence - last.sequence - 1
        elif link.previous and link.previous == last.previous:
            _record_break(summary.forked, link)
        else:
            _check_link_to_predecessor(
                summary, link, last if link.previous == last.digest else None
            )
        summary.newest, last = (link.sequence, link.digest), link
    return ChainReport([summary] if last else [], invalid_lines)


def verify_export_chains(
    events: Iterable[AuditEvent | None], checkpoints: Checkpoints
) -> ChainReport:
    """Verify the hash chains in a SIEM export: any number of logs, in any order and with
    duplicates.
    """
    logs: dict[str, tuple[ChainSummary, dict[str, _Link]]] = {}
    invalid_lines = 0
    for event in events:
        if not event:
            invalid_lines += 1
            continue
        summary, links = logs.setdefault(event_log_name(event.fields), (ChainSummary(""), {}))
        if hashlib.sha256(event.text).hexdigest() not in links:
            link = _add_to_summary(summary, event, checkpoints)
            links[link.digest] = link
    for summary, links in logs.values():
        # The oldest event of an export may follow anything.
        oldest = min(link for link in links.values() if link.previous not in links)
        summary.oldest, followed = (oldest.time, oldest.sequence), {oldest.previous}
        rollbacks = _find_rollbacks(links, is_host_log=summary.name.endswith(" host"))
        summary.rollbacks = sorted(item for found in rollbacks.values() for item in found)
        for link in sorted(links.values()):
            if link is oldest:
                continue
            if link.previous and link.previous in followed and link.previous not in rollbacks:
                _record_break(summary.forked, link)
            else:
                _check_link_to_predecessor(summary, link, links.get(link.previous))
            followed.add(link.previous)
        tips = (link for link in links.values() if link.digest not in followed)
        newest = max(tips)
        summary.newest = (newest.sequence, newest.digest)
    return ChainReport([summary for summary, _ in logs.values()], invalid_lines)


def _find_rollbacks(links: Mapping[str, _Link], is_host_log: bool) -> dict[str, list[Rollback]]:
    """Return the rollbacks to each event, by its SHA-256, if they explain all its successors.

    After a rollback, a new process continues the log, and the dropped branch never grows again.
    """
    successors: dict[str, list[_Link]] = {}
    for link in links.values():
        successors.setdefault(link.previous, []).append(link)
    rollbacks = {}
    for digest, firsts in successors.items():
        if len(firsts) == 1 or digest not in links:
            continue
        branches = sorted((*_measure_branch(first, successors), first) for first in firsts)
        writers, found = {links[digest].writer, branches[0][2].writer}, []
        for index, (_, _, first) in enumerate(branches[1:]):
            ended, dropped, _ = branches[index]
            # A host's log repeats what the journal still has, with the original times.
            if first.writer not in writers and (is_host_log or ended <= first.time):
                found.append(Rollback(max(first.time, ended), first.sequence, dropped))
            writers.add(first.writer)
        if len(found) == len(firsts) - 1:
            rollbacks[digest] = found
    return rollbacks


def _measure_branch(first: _Link, successors: Mapping[str, Sequence[_Link]]) -> tuple[int, int]:
    """Return the latest time and the number of an event and all that descend from it."""
    latest, count, waiting = first.time, 0, [first]
    while waiting:
        link = waiting.pop()
        latest, count = max(latest, link.time), count + 1
        waiting += successors.get(link.digest, ())
    return latest, count


def _add_to_summary(server: ChainSummary, event: AuditEvent, checkpoints: Checkpoints) -> _Link:
    """Add an event to the totals of its log, and compare it with the checkpoint."""
    fields = event.fields
    digest = hashlib.sha256(event.text).hexdigest()
    link = _Link(
        time=fields["time"],
        sequence=fields["metadata"]["sequence"],
        previous=fields["unmapped"]["previous"],
        digest=digest,
        writer=str(fields["metadata"].get("uid", "")).rpartition("-")[0],
    )
    server.name = event_log_name(fields)
    server.first = min(server.first, link.time) if server.count else link.time
    server.last = max(server.last, link.time)
    server.count += 1
    server.is_reformatted |= not event.is_original
    loss = parse_reported_event_loss(fields, 0)
    server.lost += loss.count if loss and loss.is_gap else 0
    server.has_uncounted_loss |= bool(loss and loss.is_count_unknown)
    # A renamed host's log can have two checkpoints. A match of one says nothing about the other.
    is_another = server.name != server.compared_as
    if server.name in checkpoints and not (is_another and server.compared == DIFFERS):
        server.compared_as = server.name
        server.checkpoint, expected = checkpoints[server.name]
        server.compared = _compare_with_checkpoint(
            "" if is_another else server.compared, link, server.checkpoint, expected
        )
    return link


def _compare_with_checkpoint(
    previous_result: str, link: _Link, sequence: int, expected: str
) -> str:
    """Compare one more audit event with a checkpoint (a hash saved earlier), and return the updated
    verdict, or else *previous_result*.

    The verdict says whether the log matches the checkpoint, differs from it, ends before it or
    begins after it. Only the checkpoint's own event matches: anyone who knows its hash can write an
    event that names it as the predecessor.
    """
    if previous_result == MATCHES or (link.sequence, link.digest) == (sequence, expected):
        return MATCHES
    if link.sequence == sequence or (link.sequence == sequence + 1 and link.previous != expected):
        return DIFFERS
    side = ENDS_BEFORE if link.sequence < sequence else BEGINS_AFTER
    return side if previous_result in ("", side) else DIFFERS


def _check_link_to_predecessor(
    server: ChainSummary, link: _Link, predecessor: _Link | None
) -> None:
    if not link.previous:
        _record_break(server.restarted, link)
    elif not predecessor or link.sequence != predecessor.sequence + 1:
        _record_break(server.broken, link)


def _record_break(found: list[tuple[int, int]], link: _Link) -> None:
    if len(found) < _MOST_LISTED:
        found.append((link.time, link.sequence))
