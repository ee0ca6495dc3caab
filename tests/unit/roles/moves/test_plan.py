"""Where partitions go: rules that hold for any cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol.kafka_api import Folder
from strongbox.roles.moves import plan as moves
from strongbox.roles.moves.plan import (
    LITTLE,
    TOLERATED,
    Broker,
    Copies,
    Name,
    copying,
    next_moves,
    on_disks,
    plan,
)
from tests.examples import examples

GIB = 1 << 30
Clusters = tuple[dict[Name, Copies], dict[int, Broker], dict[Name, int]]


@st.composite
def clusters(draw: st.DrawFn) -> Clusters:
    """Partitions, the brokers that stay, and declared copies; some partitions lie elsewhere too."""
    count = draw(st.integers(3, 9))
    racks = draw(st.sampled_from([[None], ["a", "b"], ["a", "b", "c"]]))
    brokers = {
        number: Broker(draw(st.sampled_from([GIB, 2 * GIB])), racks[number % len(racks)])
        for number in range(1, count + 1)
    }
    everywhere = [*brokers, 90, 91]
    partitions = {}
    for topic in range(draw(st.integers(1, 4))):
        copies = draw(st.integers(1, 3))
        for number in range(draw(st.integers(1, 12))):
            there = draw(st.permutations(everywhere))[:copies]
            size = draw(st.sampled_from([0, 1000, LITTLE, GIB // 10, GIB]))
            partitions[Name(f"t{topic}", number)] = Copies(there, size)
    count = draw(st.sampled_from([None, 1, 2, 3]))
    copies = {name: count for name in partitions if count and name.topic == "t0"}
    return partitions, brokers, copies


def after(
    partitions: Mapping[Name, Copies], goal: Mapping[Name, Sequence[int]]
) -> dict[Name, Copies]:
    return {
        name: Copies(goal.get(name, item.replicas), item.size) for name, item in partitions.items()
    }


@examples(200)
@given(clusters())
def test_each_partition_has_its_copies_where_they_may_be(cluster: Clusters) -> None:
    partitions, brokers, copies = cluster
    racks = len({item.rack for item in brokers.values()})
    for name, item in after(partitions, plan(partitions, brokers, copies)).items():
        wanted = copies.get(name, len(partitions[name].replicas))
        assert len({*item.replicas}) == len(item.replicas) == wanted
        assert {*item.replicas} <= brokers.keys()
        assert len({brokers[id_].rack for id_ in item.replicas}) == min(wanted, racks)


@examples(200)
@given(clusters(), st.sampled_from([(), ("t0",), ("t0", "t1")]))
def test_a_second_run_moves_nothing(cluster: Clusters, stay: Sequence[str]) -> None:
    partitions, brokers, copies = cluster
    goal = plan(partitions, brokers, copies, stay=stay)
    assert plan(after(partitions, goal), brokers, copies, stay=stay) == {}


def test_what_has_a_copy_in_each_rack_is_not_tried_in_another(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With thousands of partitions that takes too long."""
    tried = Counter[bool]()
    may_go = moves._Placing._may_go

    def counted(*words: Any) -> bool:
        found = may_go(*words)
        tried[found] += 1
        return found

    monkeypatch.setattr(moves._Placing, "_may_go", counted)
    brokers = {id_: Broker(GIB, "abc"[id_ % 3]) for id_ in range(15)}
    there = {
        Name("t", at): Copies([at % 4 * 3 + rack for rack in range(3)], at % 97 * LITTLE)
        for at in range(400)
    }
    assert plan(there, brokers)
    assert tried[False] < len(there)


def test_leaders_that_stay() -> None:
    there = {Name(topic, at): Copies((1, 2)) for topic in ("a", "b") for at in range(4)}
    goal = plan(there, {1: Broker(), 2: Broker()}, stay=("a",))
    assert goal == {Name("b", at): (2, 1) for at in range(3)}  # one more is not worth it


@given(st.integers(3, 12), st.integers(1, 3), st.integers(2, 9))
def test_a_new_broker_gets_its_share_and_the_others_keep_theirs(
    count: int, copies: int, of_each: int
) -> None:
    old = count - 1
    partitions = {
        Name("t", at): Copies([(at + more) % old + 1 for more in range(min(copies, old))], GIB)
        for at in range(old * of_each)
    }
    brokers = {id_: Broker(100 * GIB) for id_ in range(1, count + 1)}
    goal = plan(partitions, brokers)
    moved = copying(goal, partitions)
    assert {id_ for new in moved.values() for id_ in new} <= {count}, "only the new one gets any"
    held = Counter(id_ for item in after(partitions, goal).values() for id_ in item.replicas)
    share = sum(held.values()) / count
    assert all(abs(held[id_] - share) <= max(1, TOLERATED * share) + 0.01 for id_ in brokers)
    assert len(moved) <= share + 1


def test_larger_brokers_get_more() -> None:
    partitions = {Name("t", at): Copies([1], GIB) for at in range(40)}
    goal = plan(partitions, {1: Broker(3 * GIB), 2: Broker(GIB)})
    assert 9 <= len(goal) <= 11


def test_leaders_are_spread_without_a_copy() -> None:
    partitions = {Name("t", at): Copies([1, 2, 3], GIB) for at in range(30)}
    goal = plan(partitions, {id_: Broker() for id_ in (1, 2, 3)})
    assert copying(goal, partitions) == {}
    leads = Counter(item.replicas[0] for item in after(partitions, goal).values())
    assert sorted(leads.values()) == [9, 10, 11] or set(leads.values()) == {10}


def test_few_partitions_move_at_a_time() -> None:
    """With a rate of 10 a broker gets 600 in a minute."""
    names = [Name("t", at) for at in range(5)]
    partitions = {
        name: Copies([1], size) for name, size in zip(names, [900, 300, 300, 300, 0], strict=True)
    }
    left = {name: (2,) for name in names}
    assert next_moves(left, partitions, {}, 10) == names[:1], "one that is too large goes alone"
    del left[names[0]]
    assert next_moves(left, partitions, {names[0]: [2]}, 10) == []
    assert next_moves(left, partitions, {}, 10) == [names[1], names[2], names[4]]
    busy = {names[1]: 4.0, names[2]: 4.0}
    assert next_moves(left, partitions, {}, 10, busy) == [names[1], names[4]]
    # The broker that was getting it is lost, and another takes its place.
    assert next_moves({names[0]: (2,)}, partitions, {names[0]: [3]}, 10) == [names[0]]


@pytest.mark.parametrize(
    ("sizes", "new", "moved"),
    [
        ([[100, 100], []], [], 1),
        ([[100], [100]], [], 0),
        ([[100], []], [100], 1),  # what comes goes to the empty disk, and nothing else moves
        ([[1], []], [], 0),  # not worth it
    ],
)
def test_disks_of_a_broker_fill_alike(sizes: Any, new: list[int], moved: int) -> None:
    disks = [
        Folder(
            f"/{at}", GIB, 0, {(f"d{at}", number): size << 20 for number, size in enumerate(some)}
        )
        for at, some in enumerate(sizes)
    ]
    coming = {Name("new", at): size << 20 for at, size in enumerate(new)}
    found = on_disks(disks, coming)
    assert len(found) == moved
    assert set(found.values()) <= {"/1"}
