"""The verification check of pending package updates."""

import datetime

import pytest

from strongbox.compliance.check_types import InspectionError
from strongbox.roles.patches import checks, evidence, pending_update_age
from strongbox.roles.patches.evidence import OverdueUpdatesCheck
from strongbox.roles.patches.host.pending_updates import PendingUpdates

TODAY = datetime.date(2026, 3, 1)


@pytest.fixture(autouse=True)
def fixed_date(monkeypatch):
    monkeypatch.setattr(evidence, "today_utc", lambda: TODAY)


def day(ago):
    return TODAY - datetime.timedelta(days=ago)


def test_pending_update_is_dated_by_the_first_report_that_lists_it():
    first = pending_update_age.group_updates_by_date(["openssl", "curl"], (), day(9))
    second = pending_update_age.group_updates_by_date(
        ["curl", "vim", "openssl"], [pending_update_age.format_pending_updates(first)], day(5)
    )
    assert second == {day(9): ["curl", "openssl"], day(5): ["vim"]}
    late = f"not installed within 3 days: {pending_update_age.format_pending_updates(second)}"
    # A new update of a package that was updated meanwhile gets a new date.
    third = pending_update_age.group_updates_by_date(["vim", "libssl3:i386"], [late], day(1))
    assert third == {day(5): ["vim"], day(1): ["libssl3:i386"]}
    assert pending_update_age.group_updates_by_date(
        ["openssl"], [pending_update_age.format_pending_updates(third)], TODAY
    ) == {TODAY: ["openssl"]}


@pytest.mark.parametrize(
    ("found", "pending", "wrong"),
    [
        (PendingUpdates(), (), False),
        (PendingUpdates(["vim"]), (f"missing since {day(30)}: vim",), False),
        (PendingUpdates(["vim"]), (f"missing since {day(31)}: vim",), True),
        (PendingUpdates(["vim"], security=[]), (f"missing since {day(31)}: vim",), False),
        (
            PendingUpdates(["vim"], problem="Failed to fetch"),
            (f"missing since {day(31)}: vim",),
            True,
        ),
    ],
)
def test_update_pending_longer_than_allowed_is_a_finding(monkeypatch, found, pending, wrong):
    monkeypatch.setattr(OverdueUpdatesCheck, "get_pending_updates", lambda _: found)
    of = OverdueUpdatesCheck("kafka1", "/usr/bin/java", "kafka", 30, lambda: pending)
    assert bool(of.find_overdue_updates()) is wrong


def test_update_check_fails_if_the_package_mirror_is_unreachable(monkeypatch):
    monkeypatch.setattr(
        OverdueUpdatesCheck,
        "get_pending_updates",
        lambda _: PendingUpdates(problem="Failed to fetch x"),
    )
    with pytest.raises(InspectionError, match="Failed to fetch x"):
        OverdueUpdatesCheck("kafka1", "/usr/bin/java", "kafka", 30, tuple).find_overdue_updates()


@pytest.mark.parametrize("listed", [[], ["curl"]])
def test_update_keeps_its_date_while_an_incomplete_list_omits_it(monkeypatch, listed):
    def check(found, before):
        monkeypatch.setattr(OverdueUpdatesCheck, "get_pending_updates", lambda _: found)
        return checks.check_updates.judge(OverdueUpdatesCheck("a", "", "kafka", 30, lambda: before))

    old = f"missing since {day(40)}: curl, vim"
    partial = check(PendingUpdates([*listed, "zip"], problem="Failed to fetch"), [old])
    assert partial.findings or partial.unknown
    assert partial.baseline == [f"{old}; missing since {TODAY}: zip"]
    assert check(PendingUpdates(["vim"]), partial.baseline).findings
    assert check(PendingUpdates(), partial.baseline).baseline == []
