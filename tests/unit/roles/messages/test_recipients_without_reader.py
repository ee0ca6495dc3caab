"""The check messages.recipients."""

import random
from itertools import count

import pytest

from strongbox.roles.messages.recipient_history import locate_history
from strongbox.roles.messages.recipients_without_reader import evaluate_recipients, find_leftovers
from tests.support.roles.messages.readers import Readers, recipient

BOTH, ONE = {"billing": "b", "audit": "a"}, {"billing": "b"}


@pytest.fixture
def folder(tmp_path):
    return Readers(tmp_path)


def find(folder, *declarations):
    """Issue all declarations but the last, and return the readers that are reported."""
    for declared in declarations[:-1]:
        folder.issue(*declared)
    folder.declare(*declarations[-1])
    return [name for it in find_leftovers(folder.known).get("orders", ()) for name in it.readers]


HONEST = {
    "offboarded": [("billing audit", "b a"), ("billing", "b")],
    "offboarded in two steps": [("billing audit", "b a"), ("billing", "b a"), ("billing", "b")],
    "recipient first": [("billing audit", "b a"), ("billing audit", "b"), ("billing", "b")],
    "reader first": [
        ("billing", "b"),
        ("billing audit", "b"),
        ("billing audit", "b a"),
        ("billing", "b"),
    ],
    "two keys for a time": [("billing", "b"), ("billing", "b b2")],
    "shared identity": [("billing audit", "s")],
    "shared identity replaced": [("billing audit risk", "s safe"), ("billing", "b safe")],
    "escrow": [("billing audit", "b a safe"), ("billing", "b safe")],
    "escrow alone": [("", "safe")],
    "rotated": [("billing audit", "b a"), ("billing audit", "b2 a")],
    "two topics with one key": [("billing", "b a", "orders", {"cards": "audit"})],
    "reader is back": [("billing audit", "b a"), ("billing", "b a"), ("billing audit", "b a")],
    "named, offboarded": [("billing audit", BOTH), ("billing", ONE)],
    "named, two keys": [("billing", ONE), ("billing", ONE | {"billing (new)": "b2"})],
    "named escrow and operator": [("billing", ONE | {"safe": "safe", "Anna Berg": "anna"})],
    "named, shared": [("billing audit", {"billing": "s", "audit": "s"})],
    "named after people": [("billing audit", {"Ben": "b", "Al": "a"}), ("billing", {"Ben": "b"})],
    "names explain the rest": [("billing audit", "b safe"), ("billing", ONE | {"safe": "safe"})],
    "reader of another topic": [("billing", BOTH, "orders", {"cards": "audit"})],
}
NEED_NAMES = {"two keys for a time", "shared identity replaced", "escrow", "escrow alone"}
UNEXPLAINED = {
    "left before the history began": [("billing", "b a")],
    "hidden by a rotation": [("billing audit", "b a"), ("billing", "b a"), ("billing", "b2 a")],
    "never a reader's": [("billing", "b"), ("billing", "b a")],
    "its topic is gone": [("billing", "b a", "orders", {"cards": "audit"}), ("billing", "b a")],
}
LEFT_BEHIND = {
    "plain": [("billing audit", "b a"), ("billing", "b a")],
    "writers updated": [("billing audit", "b a"), ("billing", "b a"), ("billing", "b a")],
    "shared identity": [("billing audit", "s"), ("billing", "s")],
    "replaced by another reader": [("billing audit", "b a"), ("billing risk", "b a r")],
    "after a rotation": [
        ("billing audit", "b a"),
        ("billing audit", "b b2 a"),
        ("billing audit", "b2 a"),
        ("billing", "b2 a"),
    ],
    "after another has left": [
        ("billing audit risk", "b a r"),
        ("billing audit", "b a"),
        ("billing", "b a"),
    ],
    "key renamed": [("billing audit", "b a"), ("billing", "b a", "orders-2")],
    "last reader": [("audit", "a safe"), ("", "a safe")],
    "named": [("billing audit", BOTH), ("billing", BOTH)],
    "named only now": [("billing audit", "b a"), ("billing", BOTH)],
    "names dropped": [("billing audit", BOTH), ("billing", "b a")],
    "holder renamed": [("billing audit", BOTH), ("billing", ONE | {"safe": "a"})],
    "second key": [
        ("billing audit", BOTH | {"audit-2027": "a2"}),
        ("billing", ONE | {"audit-2027": "a2"}),
    ],
    "named, shared": [
        ("billing audit", {"billing": "s", "audit": "s"}),
        ("billing", {"billing": "s"}),
    ],
    "shared, one named": [("billing audit", {"billing": "s"}), ("billing", {"billing": "s"})],
    "named after people": [
        ("billing audit", {"Ben": "b", "Al": "a"}),
        ("billing", {"Ben": "b", "Al": "a"}),
    ],
    "wrong one removed": [("billing audit", BOTH), ("billing", {"audit": "a"})],
}


@pytest.mark.parametrize("case", HONEST)
def test_folder_without_a_former_readers_recipient_passes(folder, case):
    assert find(folder, *HONEST[case]) == []
    result = evaluate_recipients(folder.known)
    assert not result.findings and result.evidence
    assert bool(result.unknown) == (case in NEED_NAMES)


@pytest.mark.parametrize("case", LEFT_BEHIND)
def test_recipient_of_a_former_reader_is_a_finding(folder, case):
    assert find(folder, *LEFT_BEHIND[case]) == ["audit"]
    result = evaluate_recipients(folder.known)
    (line,) = result.findings
    assert line.startswith("audit is no reader, but new records of orders are still encrypted")
    assert not result.unknown


@pytest.mark.parametrize("case", UNEXPLAINED)
def test_plain_list_with_more_recipients_than_readers_does_not_pass(folder, case):
    assert find(folder, *UNEXPLAINED[case]) == []
    (line,) = evaluate_recipients(folder.known).unknown
    assert line.startswith(
        "messages_age_recipients['orders'] has 2 unnamed recipients for 1 reader"
    )


def test_unnamed_recipient_without_any_reader_does_not_pass(folder):
    assert find(folder, ("", "a")) == []
    (line,) = evaluate_recipients(folder.known).unknown
    assert "has 1 unnamed recipient for 0 readers" in line


def test_reader_that_never_had_a_recipient_is_cleared_as_the_finding_says(folder):
    assert find(folder, ("billing audit", ONE), ("billing", ONE)) == ["audit"]
    assert "remove its name from age.list" in evaluate_recipients(folder.known).findings[0]
    file = locate_history(folder.anchor)
    file.write_text(file.read_text().replace('"audit",', ""))
    assert not evaluate_recipients(folder.known).findings


def test_two_readers_that_leave_with_one_recipient_are_both_reported(folder):
    found = find(folder, ("billing audit risk", "b a r"), ("billing", "b a"))
    assert found == ["audit", "risk"]


@pytest.mark.parametrize("recipients", ["b a", BOTH], ids=["plain", "named"])
def test_revoked_reader_is_a_finding_without_a_history(folder, recipients):
    folder.revoked = {"audit"}
    assert find(folder, ("billing audit", recipients)) == ["audit"]
    result = evaluate_recipients(folder.known)
    assert result.findings[0].startswith("audit is revoked, but")
    assert (recipient("a") in result.findings[0]) == (recipients == BOTH)
    assert result.evidence.endswith("no earlier readers of orders are on record")


def test_renaming_in_the_history_is_not_suggested_for_a_revoked_reader(folder):
    assert find(folder, ("billing audit", BOTH), ("billing", BOTH)) == ["audit"]
    assert evaluate_recipients(folder.known).findings[0].endswith("rename it in age.list too")
    folder.revoked = {"audit"}
    assert evaluate_recipients(folder.known).findings[0].endswith("and update the writers")


def test_recipient_named_after_an_application_that_is_no_reader_is_a_finding(folder):
    folder.others = {"audit"}
    assert find(folder, ("billing", BOTH)) == ["audit"]


@pytest.mark.parametrize("recipients", ["b a", BOTH], ids=["plain", "named"])
def test_reader_that_keeps_the_key_for_another_topic_needs_a_new_key(folder, recipients):
    folder.issue("billing audit", recipients, others={"cards": "audit"})
    folder.declare("billing", recipients, others={"cards": "audit"})
    (line,) = evaluate_recipients(folder.known).findings
    assert "records of orders are" in line and "Move a topic to another key" in line


@pytest.mark.parametrize("is_named", [False, True])
@pytest.mark.parametrize("seed", range(20))
def test_only_a_forgotten_recipient_is_reported_in_any_sequence(folder, seed, is_named):
    """Readers come, rotate and go. Each change reaches the writers, and each finding is fixed."""
    draw, numbers = random.Random(seed), count()
    owners = {"safe": "safe"} if draw.random() < 0.5 else {}  # by identity
    owners["first"] = "app"
    readers = {"app"}

    def apply():
        named = {f"{owner} ({identity})": identity for identity, owner in owners.items()}
        declared = (" ".join(readers), named if is_named else " ".join(owners))
        found = find(folder, declared)
        folder.issue(*declared)
        assert find(folder, declared) == found
        return found

    assert apply() == []
    for _ in range(15):
        reader, step = draw.choice(sorted(readers)), draw.choice(["join", "rotate", "leave"])
        (identity,) = (it for it in owners if owners[it] == reader)
        if step == "join":
            readers.add(reader := f"app{next(numbers)}")
            owners[f"id{next(numbers)}"] = reader
        elif step == "rotate":
            owners[f"id{next(numbers)}"] = reader
            assert draw.random() < 0.5 or apply() == []
            del owners[identity]
        elif len(readers) > 1:
            readers.remove(reader)
            assert draw.random() < 0.5 or apply() == [reader]
            del owners[identity]
        assert apply() == []
