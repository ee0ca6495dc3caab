"""`audit.written` reports a loss until a reset accepts it, or retention no longer covers it."""

import time
import tracemalloc
from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.roles.audit import evidence
from strongbox.roles.audit.event_format import format_utc_ms
from strongbox.roles.audit.host.event_fields import (
    JOURNAL_ENTRY_GONE,
    JOURNAL_OF_REPLACED_HOST,
    AuditEvent,
    EventLoss,
)
from strongbox.roles.audit.host.journal_to_events import build_events_lost_event
from strongbox.roles.audit.host.search import filter_events
from strongbox.roles.audit.settings import AuditSettings
from tests.support.roles.audit.evidence import RIGHT

_RELEASED_CAUSE = "journald deleted an unknown number before they were read"
_HOUR_AGO_S = int(time.time()) - 3600


@pytest.fixture
def verify(monkeypatch):
    monkeypatch.setattr(evidence, "make_forwarder_probe", lambda _: None)
    monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: True)

    def run(losses=(), before=None, is_reset=False, replaces="", **settings):
        host = SimpleNamespace(
            other_services=(),
            service="kafka",
            replaces=replaces,
            settings=AuditSettings(**settings),
        )
        status, baseline = replace(RIGHT, losses=[*losses]), before.baseline if before else ()
        return evidence.check_log_written(status, "a", host, baseline or (), is_reset)

    return run


def lost(days_ago):
    end = int((time.time() - days_ago * 86_400) * 1000)
    return EventLoss("a kafka", 3, end - 1000, end, "the disk was full")


def notice(second, count=0, cause=JOURNAL_ENTRY_GONE):
    """Return the event for *count* suppressed lines, or else for a gap that has no count."""
    amount, cause = (f"{count} lines", "Suppressed") if count else ("Lines", cause)
    entry = {"__REALTIME_TIMESTAMP": str((_HOUR_AGO_S + second) * 1_000_000)}
    event = build_events_lost_event(
        entry, count or 1, f"{amount} of the journal are missing: {cause}"
    )
    return AuditEvent(b"", event | {"metadata": {"log_name": "host"}, "device": {"hostname": "a"}})


def merged(*notices):
    return filter_events(notices, {}, 0).losses


def test_loss_stays_a_finding_until_a_reset_accepts_it(verify):
    loss = lost(10)
    result = verify([loss])
    assert len(verify([loss], result).findings) == 1
    for _ in range(2):
        result = verify(before=result)
        (finding,) = result.findings
        assert "3 events were lost" in finding and "--audit-reset a " in finding
    for listed_by_host in ([], [loss]):
        reset = verify(listed_by_host, result, is_reset=True)
        assert not reset.findings and "3 events were lost" in reset.exemptions[0]
        assert not verify(listed_by_host, reset).findings


@pytest.mark.parametrize("cause", [JOURNAL_ENTRY_GONE, JOURNAL_OF_REPLACED_HOST, _RELEASED_CAUSE])
def test_accepted_gap_is_carried_as_release_58cc0465_writes_and_reads_it(verify, cause):
    reason = f"Lines of the journal are missing: {cause}"
    loss = EventLoss("a host", 1, 1000, 2000, reason)
    period = "between 1970-01-01 00:00:01 and 1970-01-01 00:00:02 UTC"
    stored = [f"a host: 1 events were lost {period} ({reason})"]
    assert verify([loss], is_reset=True).baseline == stored
    upgraded = verify([loss], SimpleNamespace(baseline=stored))
    assert not upgraded.findings and "an unknown number of events" in upgraded.exemptions[0]


def test_gap_that_journald_has_counted_shows_the_count(verify):
    loss = EventLoss("a host", 7, 1000, 2000, "7 lines of the journal are missing: Suppressed 7")
    assert "7 events were lost" in verify([loss]).findings[0]


@pytest.mark.parametrize(
    ("other", "text"), [(notice(1, 5000), "5,000 events"), (notice(1), JOURNAL_ENTRY_GONE)]
)
def test_exemption_of_a_replaced_host_covers_no_other_gap(verify, other, text):
    result = verify(merged(other, notice(2, cause=JOURNAL_OF_REPLACED_HOST)), replaces="old")
    (finding,), (exemption,) = result.findings, result.exemptions
    assert text in finding and JOURNAL_OF_REPLACED_HOST in exemption


def test_line_of_release_58cc0465_covers_gaps_with_and_without_a_count(verify):
    end = format_utc_ms((_HOUR_AGO_S + 2) * 1000)
    reason = f"Lines of the journal are missing: {_RELEASED_CAUSE}"
    stored = [f"a host: 5,001 events were lost before {end} UTC ({reason})"]
    losses = merged(notice(1, 5000), notice(2, cause=_RELEASED_CAUSE))
    result = verify(losses, SimpleNamespace(baseline=stored))
    assert (result.findings, result.baseline) == ([], stored)


def test_accepted_loss_stays_accepted_while_its_oldest_notices_leave_the_searched_period(verify):
    first, last = notice(1, 2000), notice(2, 3000)
    reset = verify(merged(first, last), is_reset=True)
    later = verify(merged(last), reset)
    assert not later.findings and "accepted: a host: 3,000 events" in later.exemptions[0]
    assert not verify(merged(last), later).findings


@pytest.mark.parametrize(
    "change",
    [{"count": 4}, {"log": "a host"}, {"principal": "bob"}, {"reason": "other"}, {"end": 9000}],
    ids=lambda change: next(iter(change)),
)
def test_accepted_loss_covers_no_other(verify, change):
    loss = EventLoss("a kafka", 3, 1000, 2000, "the disk was full")
    assert verify([replace(loss, **change)], verify([loss], is_reset=True)).findings


@pytest.mark.parametrize("field", ["log", "principal", "reason"])
def test_long_text_from_a_host_needs_memory_in_proportion(verify, field):
    text = "(.*\n before " * 20_000
    loss = replace(lost(10), **{field: text})
    tracemalloc.start()
    try:
        result = verify([loss], verify([loss], is_reset=True))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert not result.findings and peak < 20 * len(text)


def test_loss_ends_with_the_retention_period(verify):
    assert not verify(before=verify([lost(10)]), keep_days=9).findings


def test_only_the_newest_losses_are_carried(verify):
    result = verify([lost(days) for days in range(2, 50)])
    assert len(result.baseline) == 20
    assert len(verify(before=result, keep_days=3).findings) == 1


@pytest.mark.parametrize("counts", [(2000, 3000, 0), (0, 2000, 3000)])
def test_finding_and_reset_show_every_cause_of_a_loss(verify, counts):
    losses = merged(*(notice(*it) for it in enumerate(counts)))
    for (line,) in (verify(losses).findings, verify(losses, is_reset=True).exemptions):
        assert "5,000 events were lost" in line and JOURNAL_ENTRY_GONE in line
