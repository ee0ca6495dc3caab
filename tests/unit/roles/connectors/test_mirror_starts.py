"""Which starts of a mirror are refused."""

from fnmatch import fnmatchcase

import pytest

from strongbox.roles.connectors.host.reconcile import diff_connectors
from strongbox.roles.connectors.mirror_starts import MirrorSource, find_unsafe_mirror_starts
from strongbox.roles.connectors.mirrors import mirror_topics_regex
from strongbox.roles.connectors.plan import DesiredConnectors

NAME, TOPICS, OFFSETS = "mirror-east", ["orders", "eu.*"], "workers-west-offsets-mirror-east"
CLASS = {"connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector"}
#: The target's end offsets when `--resume` ran.
SEEN = {"orders": 5, "eu.a": 0, "unmirrored": 3}


class Worker:
    """Answers the requests of `diff_connectors`."""

    def __init__(self, former, state, stored):
        config = CLASS | {"topics": mirror_topics_regex(former)}
        status = {"connector": {"state": state, "worker_id": "w1"}}
        found = {NAME: {"info": {"config": config}, "status": status}} if former else {}
        self.answers = {"/connectors?expand=info&expand=status": found}
        if former:
            offsets = [{"partition": {"topic": it}, "offset": {"offset": 4}} for it in stored]
            self.answers[f"/connectors/{NAME}/offsets"] = {"offsets": offsets}

    def __call__(self, method, path):
        return self.answers[path]

    def reachable_workers(self):
        return {"w1"}


def refuse(ends, former=(), state="RUNNING", file=None, stored=()):
    """:param former: the topics of the connector, if it exists.
    :param file: the end offsets in the offsets file, if one is given.
    """
    places = {} if file is None else {NAME: {"offsets": [], "target_ends": file}}
    wanted = DesiredConnectors({NAME: CLASS | {"topics": mirror_topics_regex(TOPICS)}}, places)
    diff = diff_connectors(Worker(former, state, stored), wanted, {}, [NAME])

    def list_written(patterns):
        return {it: end for it, end in ends.items() if any(fnmatchcase(it, p) for p in patterns)}

    mirrors = {NAME: MirrorSource(TOPICS, OFFSETS)}
    return "".join(find_unsafe_mirror_starts(mirrors, places, diff, list_written))


USED = {"orders": 5, OFFSETS: 1}
ALLOWED = {
    "first": {"ends": {"other": 1, "europe": 1}},
    "resumed": {"ends": USED, "file": SEEN},
    "unchanged": {"ends": USED, "former": TOPICS, "stored": ["orders"]},
    "new topic": {"ends": USED, "former": ["orders"], "stored": ["orders", "removed"]},
    "widened": {"ends": {"eu.a": 1, OFFSETS: 1}, "former": ["eu.a"], "stored": ["eu.a"]},
    "killed before the start": {"ends": USED, "former": TOPICS, "state": "STOPPED", "file": SEEN},
    "killed after the start": {"ends": USED | {"orders": 9}, "former": TOPICS, "file": SEEN},
}
REFUSED = {
    "ran before": ({"ends": {OFFSETS: 1}}, "offsets from an earlier time for orders, eu.*: run"),
    "has messages": ({"ends": {"eu.a": 1, "orders": 1}}, "has messages in eu.a, orders: run"),
    "added topic has messages": (
        {"ends": {"eu.a": 1, "orders": 1}, "former": ["orders"]},
        "in eu.a: stop the mirror",
    ),
    "running connector ignores the file": (
        {"ends": {"eu.a": 1}, "former": ["orders"], "file": {"eu.a": 1}},
        "stop the mirror",
    ),
    "used file": ({"ends": USED | {"orders": 9}, "file": SEEN}, "last change to orders: run"),
    "used file, stopped": (
        {"ends": USED | {"eu.a": 1}, "former": TOPICS, "state": "STOPPED", "file": SEEN},
        "last change to eu.a: run",
    ),
    "topic emptied since the file": ({"ends": {}, "file": SEEN}, "last change to orders: run"),
    "file without end offsets": ({"ends": USED, "file": {}}, "has messages in orders: run"),
    "file lacks a written topic": (
        {"ends": USED | {"eu.b": 1}, "file": SEEN},
        "in eu.b: declare each in the source's access_topics",
    ),
    "file lacks an empty topic": ({"ends": USED, "file": {"orders": 5}}, "for eu.*: declare"),
    "topic added again": (
        {"ends": USED, "former": ["orders"], "stored": ["eu.a", "orders"]},
        "offsets from an earlier time for eu.a: stop the mirror",
    ),
}


@pytest.mark.parametrize("case", ALLOWED.values(), ids=ALLOWED)
def test_ordinary_start_is_allowed(case):
    assert refuse(**case) == ""


@pytest.mark.parametrize(("case", "cause"), REFUSED.values(), ids=REFUSED)
def test_start_that_would_skip_or_repeat_messages_is_refused(case, cause):
    line = refuse(**case)
    assert cause in line and "--resume" in line
