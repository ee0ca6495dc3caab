"""Parses only those lines of an audit log that a reader needs, as parsing takes the most time."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence

from strongbox.roles.audit.host.event_fields import AuditEvent, event_log_name, parse_event

#: Begins an event as the writers format it, unless it may report a loss (activity 99).
ROUTINE_EVENT = re.compile(rb'\{"activity_id":\d,')


class EventAfterSkip(AuditEvent):
    """An event before which the reader has skipped others. They are not missing from the log."""


def skim_events(
    lines: Sequence[bytes], needed: Iterable[int], sequences: Collection[int] = ()
) -> Iterator[AuditEvent | None]:
    """Parse the first and last of a log's lines, and those whose index is *needed*.

    Lines are skipped only between two events of one log whose sequence numbers account for them.
    Otherwise, bisection finds the irregularity. None stands for a line that is not an event.

    :param sequences: the numbers of further events to parse.
    """
    waiting = sorted(it for it in {0, len(lines) - 1, *needed} if 0 <= it < len(lines))[::-1]
    done, last = -1, None
    while waiting:
        index = waiting[-1]
        event = parse_event(lines[index])
        if index == done + 1:
            if lines[index].strip():
                yield event
        elif last and event and _can_skip(last, event, index - done, sequences):
            yield EventAfterSkip(*event)
        else:
            waiting.append((done + index) // 2)
            continue
        done, last = waiting.pop(), event


def _can_skip(
    first: AuditEvent, last: AuditEvent, distance: int, sequences: Collection[int]
) -> bool:
    start, end = first.fields["metadata"]["sequence"], last.fields["metadata"]["sequence"]
    return (
        end - start == distance
        and event_log_name(first.fields) == event_log_name(last.fields)
        and not any(start < sequence < end for sequence in sequences)
    )
