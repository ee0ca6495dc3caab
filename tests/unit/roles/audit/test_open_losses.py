"""`audit.written` reports a loss until a reset accepts it, or retention no longer covers it."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.roles.audit import evidence
from strongbox.roles.audit.host.event_fields import (
    JOURNAL_ENTRY_GONE,
    JOURNAL_OF_REPLACED_HOST,
    EventLoss,
)
from strongbox.roles.audit.settings import AuditSettings
from tests.unit.roles.audit.evidence_support import RIGHT

_RELEASED_CAUSE = "journald deleted an unknown number before they were read"


@pytest.fixture
def verify(monkeypatch):
    monkeypatch.setattr(evidence, "make_forwarder_probe", lambda _: None)
    monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: True)

    def run(losses=(), before=None, is_reset=False, **settings):
        host = SimpleNamespace(
            further=(), service="kafka", replaces="", settings=AuditSettings(**settings)
        )
        status, baseline = replace(RIGHT, losses=[*losses]), before.baseline if before else ()
        return evidence.check_log_written(status, "a", host, baseline or (), is_reset)

    return run


def lost(days_ago):
    end = int((time.time() - days_ago * 86_400) * 1000)
    return EventLoss("a kafka", 3, end - 1000, end, "the disk was full")


def test_loss_stays_a_finding_until_a_reset_accepts_it(verify):
    loss = lost(10)
    result = verify([loss])
    assert len(verify([loss], result).wrong) == 1
    for _ in range(2):
        result = verify(before=result)
        (finding,) = result.wrong
        assert "3 events were lost" in finding and "--audit-reset a " in finding
    for listed_by_host in ([], [loss]):
        reset = verify(listed_by_host, result, is_reset=True)
        assert not reset.wrong and "3 events were lost" in reset.off[0]
        assert not verify(listed_by_host, reset).wrong


@pytest.mark.parametrize("cause", [JOURNAL_ENTRY_GONE, JOURNAL_OF_REPLACED_HOST, _RELEASED_CAUSE])
def test_accepted_gap_is_carried_as_release_58cc0465_writes_and_reads_it(verify, cause):
    reason = f"Lines of the journal are missing: {cause}"
    loss = EventLoss("a host", 1, 1000, 2000, reason)
    period = "between 1970-01-01 00:00:01 and 1970-01-01 00:00:02 UTC"
    stored = [f"a host: 1 events were lost {period} ({reason})"]
    assert verify([loss], is_reset=True).baseline == stored
    upgraded = verify([loss], SimpleNamespace(baseline=stored))
    assert not upgraded.wrong and "an unknown number of events" in upgraded.off[0]


def test_gap_that_journald_has_counted_shows_the_count(verify):
    loss = EventLoss("a host", 7, 1000, 2000, "7 lines of the journal are missing: Suppressed 7")
    assert "7 events were lost" in verify([loss]).wrong[0]


def test_loss_ends_with_the_retention_period(verify):
    assert not verify(before=verify([lost(10)]), keep_days=9).wrong


def test_only_the_newest_losses_are_carried(verify):
    result = verify([lost(days) for days in range(2, 50)])
    assert len(result.baseline) == 20
    assert len(verify(before=result, keep_days=3).wrong) == 1
