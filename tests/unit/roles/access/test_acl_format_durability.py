"""A change that weakens a topic's durability is repeated above the prompt."""

import pytest

from strongbox.roles.access.acl_format import _list_value_changes

MIN_ISR, UNCLEAN = "min.insync.replicas", "unclean.leader.election.enable"


@pytest.mark.parametrize(
    ("name", "old", "new", "is_notable"),
    [
        (MIN_ISR, "2", "1", True),
        (MIN_ISR, "3", None, True),
        (MIN_ISR, None, "1", True),
        (MIN_ISR, "2", "3", False),
        (UNCLEAN, None, "true", True),
        (UNCLEAN, "true", None, False),
        ("segment.ms", "9", "5", False),
    ],
)
def test_only_a_weaker_durability_is_notable(name, old, new, is_notable):
    (change,) = _list_value_changes("topic orders", {name: new}, {name: old} if old else {}, {})
    assert (change.is_notable, change.is_destructive) == (is_notable, False)
