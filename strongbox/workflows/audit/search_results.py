"""Combines the results of a search of the audit log, and finds what they may lack."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from strongbox.operator_io.text import count_with_noun
from strongbox.roles.audit import event_format
from strongbox.roles.audit.host.event_fields import parse_event
from strongbox.roles.audit.host.last_activity import select_last_events
from strongbox.roles.audit.host.search import (
    RESULT_BYTES,
    AuditSearchResult,
)


def collect_events(results: Mapping[str, AuditSearchResult], *, last_activity: bool) -> list[str]:
    """Return the events of all hosts; with `last_activity`, only each principal's last ones."""
    lines = [line for result in results.values() for line in result.lines]
    if not last_activity:
        return lines
    events = filter(None, (parse_event(line.encode()) for line in lines))
    return [event.text.decode() for event in select_last_events(events)]


def describe_unsearched_events(name: str, result: AuditSearchResult) -> Iterator[str]:
    """Yield each reason why the result from the host or files `name` may lack events."""
    if result.is_too_large:
        yield (
            f"{name}: {result.left_out:,} older events omitted, as a host sends at most "
            f"{RESULT_BYTES >> 20} MiB of events: search for them with --until, or narrow "
            "the search"
        )
    elif result.left_out:
        yield (f"{name}: {result.left_out:,} older events omitted: raise --most")
    if result.strange:
        yield (f"{name}: {result.strange:,} lines are not audit events, and were not searched")
    for folder in result.empty:
        yield format_no_events_warning(name, folder)
    for loss in (*result.losses, *result.deleted):
        yield (f"the result may be incomplete: {event_format.describe_event_loss(loss)}")


def has_unread_log(results: Mapping[str, AuditSearchResult], *, last_activity: bool) -> bool:
    """Return whether a log is empty or, for `last_activity`, was not searched in full."""
    if any(result.empty for result in results.values()):
        return True
    if last_activity:
        return any(result.left_out or not result.begins for result in results.values())
    return False


def describe_covered_period(
    results: Mapping[str, AuditSearchResult], since: int, *, is_partial: bool
) -> str:
    """Return from when on a principal that is not listed was not active."""
    begins = {log: time for result in results.values() for log, time in result.begins.items()}
    if is_partial:
        return (
            "INCOMPLETE: not every server's log was read, so a principal may be missing, or have "
            "been active later"
        )
    newest = max(begins, key=begins.__getitem__)
    reason = f", when the log of {newest} begins" if begins[newest] > since else ""
    return (
        f"{count_with_noun(len(begins), 'log')} searched, covering the time since "
        f"{event_format.format_utc_ms(max(begins[newest], since))} UTC{reason}. A client's latest "
        "requests are logged up to audit_period_s later"
    )


def format_no_events_warning(host: str, folder: str) -> str:
    return (
        f"{host}: {folder} has no audit events: check that the host's volumes are open, and that "
        "`strongbox run site` has run"
    )
