"""What a verification says of updates that are missing."""

import datetime

import pytest

from strongbox.compliance.checks import CouldNotLook
from strongbox.roles.patches import plan
from strongbox.roles.patches.evidence import Missing
from strongbox.roles.patches.facts import Updates

TODAY = datetime.datetime.now(datetime.UTC).date()


def day(ago):
    return TODAY - datetime.timedelta(days=ago)


def test_a_package_is_missing_since_the_first_report_that_names_it():
    first = plan.missing(["openssl", "curl"], (), day(9))
    second = plan.missing(["curl", "vim", "openssl"], [plan.told(first)], day(5))
    assert second == {day(9): ["curl", "openssl"], day(5): ["vim"]}
    late = f"not installed within 3 days: {plan.told(second)}"
    # An update that was installed, and is followed by another, begins anew.
    third = plan.missing(["vim", "libssl3:i386"], [late], day(1))
    assert third == {day(5): ["vim"], day(1): ["libssl3:i386"]}
    assert plan.missing(["openssl"], [plan.told(third)], TODAY) == {TODAY: ["openssl"]}


@pytest.mark.parametrize(
    ("found", "said", "wrong"),
    [
        (Updates(), (), False),
        (Updates(["vim"]), (f"missing since {day(30)}: vim",), False),
        (Updates(["vim"]), (f"missing since {day(31)}: vim",), True),
        (Updates(["vim"], security=[]), (f"missing since {day(31)}: vim",), False),
        (Updates(["vim"], problem="Failed to fetch"), (f"missing since {day(31)}: vim",), True),
    ],
)
def test_what_is_missing_for_longer_than_declared_is_found(monkeypatch, found, said, wrong):
    monkeypatch.setattr(Missing, "updates", lambda _: found)
    of = Missing("kafka1", "/usr/bin/java", "kafka", 30, lambda: said)
    assert bool(of.wrong()) is wrong


def test_nothing_is_well_while_a_mirror_cannot_be_asked(monkeypatch):
    monkeypatch.setattr(Missing, "updates", lambda _: Updates(problem="Failed to fetch x"))
    with pytest.raises(CouldNotLook, match="Failed to fetch x"):
        Missing("kafka1", "/usr/bin/java", "kafka", 30, tuple).wrong()
