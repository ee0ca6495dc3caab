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

#: The sequence number and SHA-256 of an event, by the name of its log.
Checkpoints = Mapping[str, Sequence[Any]]

# How a chain compares with its checkpoint.
MATCHES, DIFFERS, ENDS_BEFORE, BEGINS_AFTER = "matches", "differs", "ends before", "begins after"
_MOST_LISTED = 100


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
    """

    servers: list[ChainSummary]
    strange: int
    empty: list[str] = field(default_factory=list)


class _Link(NamedTuple):
    """An event's position in a hash chain: its own SHA-256 and that of its predecessor."""

    time: int
    sequence: int
    previous: str
    digest: str


def verify_log_chain(events: Iterable[AuditEvent | None], checkpoints: Checkpoints) -> ChainReport:
    """Verify the hash chain of one log, read in the order in which it was written, in constant
    memory.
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
        for link in sorted(links.values()):
            if link is oldest:
                continue
            if link.previous and link.previous in followed:
                _record_break(summary.forked, link)
            else:
                _check_link_to_predecessor(summary, link, links.get(link.previous))
            followed.add(link.previous)
        tips = (link for link in links.values() if link.digest not in followed)
        newest = max(tips)
        summary.newest = (newest.sequence, newest.digest)
    return ChainReport([summary for summary, _ in logs.values()], invalid_lines)


def _add_to_summary(server: ChainSummary, event: AuditEvent, checkpoints: Checkpoints) -> _Link:
    """Add an event to the totals of its log, and compare it with the checkpoint."""
    fields = event.fields
    digest = hashlib.sha256(event.text).hexdigest()
    link = _Link(
        fields["time"], fields["metadata"]["sequence"], fields["unmapped"]["previous"], digest
    )
    server.name = event_log_name(fields)
    server.first = min(server.first, link.time) if server.count else link.time
    server.last = max(server.last, link.time)
    server.count += 1
    server.is_reformatted |= not event.is_original
    loss = parse_reported_event_loss(fields, 0)
    server.lost += loss.count if loss and loss.is_gap else 0
    # A renamed host's log can have two checkpoints. A match of one says nothing about the other.
    is_another = server.name != server.compared_as
    if server.name in checkpoints and not (is_another and server.compared == DIFFERS):
        server.compared_as = server.name
        server.checkpoint, expected = checkpoints[server.name]
        server.compared = _compare_with_checkpoint(
            "" if is_another else server.compared, link, server.checkpoint, expected
        )
    return link


def _compare_with_checkpoint(so_far: str, link: _Link, sequence: int, expected: str) -> str:
    """Compare one more audit event with a checkpoint (a hash saved earlier), and return the updated
    verdict *so_far*.

    The verdict says whether the log matches the checkpoint, differs from it, ends before it or
    begins after it. Only the checkpoint's own event matches: anyone who knows its hash can write an
    event that names it as the predecessor.
    """
    if so_far == MATCHES or (link.sequence, link.digest) == (sequence, expected):
        return MATCHES
    if link.sequence == sequence or (link.sequence == sequence + 1 and link.previous != expected):
        return DIFFERS
    side = ENDS_BEFORE if link.sequence < sequence else BEGINS_AFTER
    return side if so_far in ("", side) else DIFFERS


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
