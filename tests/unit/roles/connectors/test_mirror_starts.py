"""Which starts of a mirror are refused."""

from fnmatch import fnmatchcase

import pytest

from strongbox.roles.connectors.mirror_starts import MirrorSource, find_unsafe_mirror_starts
from strongbox.roles.connectors.mirrors import mirror_topics_regex
from strongbox.roles.connectors.plan import (
    DesiredConnectors,
    ObservedConnector,
    TaskStatus,
    find_former_topics,
)

NAME, TOPICS, OFFSETS = "mirror-east", ["orders", "eu.*"], "workers-west-offsets-mirror-east"


def refuse(written, former=None, state="RUNNING", has_offsets=False):
    """:param former: the topics of the connector, if it exists."""
    found = {}
    if former:
        config = {"topics": mirror_topics_regex(former), "changed": "yes"}
        found[NAME] = ObservedConnector(config, [TaskStatus(None, state, "w1")])
    wanted = DesiredConnectors(
        {NAME: {"topics": mirror_topics_regex(TOPICS)}}, {NAME: {}} if has_offsets else {}
    )
    return "".join(
        find_unsafe_mirror_starts(
            {NAME: MirrorSource(TOPICS, OFFSETS)},
            find_former_topics(found, wanted),
            lambda patterns: [it for it in written if any(fnmatchcase(it, p) for p in patterns)],
        )
    )


@pytest.mark.parametrize(
    "case",
    [
        {"written": ["other", "europe"]},
        {"written": ["orders", OFFSETS], "has_offsets": True},
        {"written": ["orders", OFFSETS], "former": TOPICS},
        {"written": ["orders", OFFSETS], "former": ["orders"]},
        {"written": ["eu.a", OFFSETS], "former": ["eu.a"]},
        {"written": ["eu.a"], "former": ["orders"], "state": "STOPPED", "has_offsets": True},
    ],
    ids=["first", "resumed", "reconfigured", "new topic", "widened", "stopped and resumed"],
)
def test_ordinary_start_is_allowed(case):
    assert refuse(**case) == ""


@pytest.mark.parametrize(
    ("case", "cause"),
    [
        ({"written": [OFFSETS]}, "it has offsets from an earlier time: run"),
        ({"written": ["eu.a", "orders"]}, "has messages in eu.a, orders: run"),
        ({"written": ["eu.a", "orders"], "former": ["orders"]}, "in eu.a: stop the mirror"),
        # A connector that runs keeps its own offsets.
        ({"written": ["eu.a"], "former": ["orders"], "has_offsets": True}, "stop the mirror"),
    ],
)
def test_start_that_would_skip_or_repeat_messages_is_refused(case, cause):
    line = refuse(**case)
    assert cause in line and "--resume" in line
