"""Replica placement: properties that hold for any cluster."""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol.kafka_api import LogDir
from strongbox.roles.moves import plan as moves
from strongbox.roles.moves.plan import (
    LITTLE,
    TOLERATED,
    BrokerCapacity,
    ReplicaSet,
    TopicPartition,
    find_added_replicas,
    plan_log_dirs,
    plan_replica_placement,
    select_next_reassignments,
)
from tests.support.execution.thorough import examples

GIB = 1 << 30
Clusters = tuple[
    dict[TopicPartition, ReplicaSet], dict[int, BrokerCapacity], dict[TopicPartition, int]
]


@st.composite
def clusters(draw: st.DrawFn) -> Clusters:
    """Generate partitions, the remaining brokers and the declared replication factors. Some
    replicas are on other brokers.
    """
    count = draw(st.integers(3, 9))
    racks = draw(st.sampled_from([[None], ["a", "b"], ["a", "b", "c"]]))
    brokers = {
        number: BrokerCapacity(draw(st.sampled_from([GIB, 2 * GIB])), racks[number % len(racks)])
        for number in range(1, count + 1)
    }
    everywhere = [*brokers, 90, 91]
    partitions = {}
    for topic in range(draw(st.integers(1, 4))):
        copies = draw(st.integers(1, 3))
        for number in range(draw(st.integers(1, 12))):
            there = draw(st.permutations(everywhere))[:copies]
            size = draw(st.sampled_from([0, 1000, LITTLE, GIB // 10, GIB]))
            partitions[TopicPartition(f"t{topic}", number)] = ReplicaSet(there, size)
    count = draw(st.sampled_from([None, 1, 2, 3]))
    copies = {name: count for name in partitions if count and name.topic == "t0"}
    return partitions, brokers, copies


def after(
    partitions: Mapping[TopicPartition, ReplicaSet], goal: Mapping[TopicPartition, Sequence[int]]
) -> dict[TopicPartition, ReplicaSet]:
    return {
        name: ReplicaSet(goal.get(name, item.replicas), item.size)
        for name, item in partitions.items()
    }


@examples(200)
@given(clusters())
def test_replicas_are_distinct_on_allowed_brokers_and_spread_over_racks(cluster: Clusters) -> None:
    partitions, brokers, copies = cluster
    racks = len({item.rack for item in brokers.values()})
    for name, item in after(
        partitions, plan_replica_placement(partitions, brokers, copies)
    ).items():
        wanted = copies.get(name, len(partitions[name].replicas))
        assert len({*item.replicas}) == len(item.replicas) == wanted
        assert {*item.replicas} <= brokers.keys()
        assert len({brokers[id_].rack for id_ in item.replicas}) == min(wanted, racks)


@examples(200)
@given(clusters(), st.sampled_from([(), ("t0",), ("t0", "t1")]))
def test_replanning_an_applied_placement_moves_no_replica(
    cluster: Clusters, stay: Sequence[str]
) -> None:
    partitions, brokers, copies = cluster
    goal = plan_replica_placement(partitions, brokers, copies, stay=stay)
    assert plan_replica_placement(after(partitions, goal), brokers, copies, stay=stay) == {}


def test_planner_skips_rack_moves_for_partitions_with_a_replica_in_each_rack(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With thousands of partitions, trying them would take too long."""
    tried = Counter[bool]()
    may_go = moves._PlacementPlanner._can_move_replica

    def counted(*words: Any) -> bool:
        found = may_go(*words)
        tried[found] += 1
        return found

    monkeypatch.setattr(moves._PlacementPlanner, "_can_move_replica", counted)
    brokers = {id_: BrokerCapacity(GIB, "abc"[id_ % 3]) for id_ in range(15)}
    there = {
        TopicPartition("t", at): ReplicaSet(
            [at % 4 * 3 + rack for rack in range(3)], at % 97 * LITTLE
        )
        for at in range(400)
    }
    assert plan_replica_placement(there, brokers)
    assert tried[False] < len(there)


def test_leaders_of_excluded_topics_are_not_rebalanced() -> None:
    there = {
        TopicPartition(topic, at): ReplicaSet((1, 2)) for topic in ("a", "b") for at in range(4)
    }
    goal = plan_replica_placement(there, {1: BrokerCapacity(), 2: BrokerCapacity()}, stay=("a",))
    assert goal == {TopicPartition("b", at): (2, 1) for at in range(3)}  # one more is not worth it


@given(st.integers(3, 12), st.integers(1, 3), st.integers(2, 9))
def test_adding_a_broker_moves_only_its_share_and_only_to_it(
    count: int, copies: int, of_each: int
) -> None:
    old = count - 1
    partitions = {
        TopicPartition("t", at): ReplicaSet(
            [(at + more) % old + 1 for more in range(min(copies, old))], GIB
        )
        for at in range(old * of_each)
    }
    brokers = {id_: BrokerCapacity(100 * GIB) for id_ in range(1, count + 1)}
    goal = plan_replica_placement(partitions, brokers)
    moved = find_added_replicas(goal, partitions)
    assert {id_ for new in moved.values() for id_ in new} <= {count}, "only the new one gets any"
    held = Counter(id_ for item in after(partitions, goal).values() for id_ in item.replicas)
    share = sum(held.values()) / count
    assert all(abs(held[id_] - share) <= max(1, TOLERATED * share) + 0.01 for id_ in brokers)
    assert len(moved) <= share + 1


def plan_resize(seed, count, racks, sigma=1, topics=30, lengths=(12, 24, 48)):
    """Plan for *count* brokers instead of 12, over which topics of unequal size are spread."""
    chance, partitions = random.Random(seed), {}
    for topic in range(topics):
        size, first = round(GIB * chance.lognormvariate(0, sigma)), chance.randrange(12)
        for at in range(chance.choice(lengths)):
            gap = 3 * (topic + at // 12)
            replicas = [(first + at + step) % 12 for step in (0, gap + 1, gap + 2)]
            partitions[TopicPartition(f"t{topic}", at)] = ReplicaSet(replicas, size)
    brokers = {id_: BrokerCapacity(GIB, str(id_ % racks)) for id_ in range(count)}
    return partitions, brokers, plan_replica_placement(partitions, brokers)


@examples(10, most=100)
@given(st.integers(), st.integers(9, 18), st.sampled_from([1, 3]))
def test_each_topic_and_its_leaders_stay_spread(seed, count, racks):
    partitions, brokers, goal = plan_resize(seed, count, racks)
    placed = after(partitions, goal)
    in_rack = Counter(it.rack for it in brokers.values())
    of_topic = Counter(name.topic for name in placed)
    held = Counter((name.topic, id_) for name, it in placed.items() for id_ in it.replicas)
    led = Counter((name.topic, it.replicas[0]) for name, it in placed.items())
    for (topic, id_), replicas in held.items():
        share = 3 * of_topic[topic] / racks / in_rack[brokers[id_].rack]
        assert replicas <= max(math.ceil(share), 3 * of_topic[topic] / 12) + 1
        assert led[topic, id_] <= math.ceil(of_topic[topic] / min(count, 12)) + 1
    assert plan_replica_placement(placed, brokers) == {}


@examples(10, most=100)
@given(st.integers(), st.integers(13, 18), st.sampled_from([1, 3]))
def test_only_new_brokers_receive_data_and_each_its_share_of_its_rack(seed, count, racks):
    partitions, brokers, goal = plan_resize(seed, count, racks)
    received, in_rack = Counter(), Counter(it.rack for it in brokers.values())
    for name, added in find_added_replicas(goal, partitions).items():
        received.update(dict.fromkeys(added, partitions[name].size))
    of_rack = 3 * sum(it.size for it in partitions.values()) / racks
    shares = {id_: of_rack / in_rack[brokers[id_].rack] for id_ in range(12, count)}
    assert received == pytest.approx(shares, rel=TOLERATED)


@examples(10, most=100)
@given(st.integers(), st.integers(9, 11), st.sampled_from([1, 3]))
def test_removing_brokers_copies_only_their_replicas(seed, count, racks):
    partitions, brokers, goal = plan_resize(seed, count, racks)
    lost = sum(id_ not in brokers for it in partitions.values() for id_ in it.replicas)
    assert sum(map(len, find_added_replicas(goal, partitions).values())) == lost


@pytest.mark.parametrize("seed", range(3))
def test_unequal_racks_cause_no_further_copying(seed):
    partitions, _, goal = plan_resize(seed, 11, 3, sigma=2, topics=250, lengths=(1, 3, 6, 12, 48))
    lost = sum(11 in it.replicas for it in partitions.values())
    assert sum(map(len, find_added_replicas(goal, partitions).values())) <= 1.1 * lost


def test_bytes_are_balanced_even_if_that_concentrates_a_topic():
    there = {TopicPartition("t", at): ReplicaSet([at % 2], at % 2 * GIB) for at in range(40)}
    placed = after(there, plan_replica_placement(there, dict.fromkeys((0, 1), BrokerCapacity())))
    assert 9 * GIB <= sum(it.size for it in placed.values() if 0 in it.replicas) <= 11 * GIB


def test_replicas_are_distributed_by_broker_capacity() -> None:
    partitions = {TopicPartition("t", at): ReplicaSet([1], GIB) for at in range(40)}
    goal = plan_replica_placement(partitions, {1: BrokerCapacity(3 * GIB), 2: BrokerCapacity(GIB)})
    assert 9 <= len(goal) <= 11


def test_leaders_are_balanced_without_moving_data() -> None:
    partitions = {TopicPartition("t", at): ReplicaSet([1, 2, 3], GIB) for at in range(30)}
    goal = plan_replica_placement(partitions, {id_: BrokerCapacity() for id_ in (1, 2, 3)})
    assert find_added_replicas(goal, partitions) == {}
    leads = Counter(item.replicas[0] for item in after(partitions, goal).values())
    assert sorted(leads.values()) == [9, 10, 11] or set(leads.values()) == {10}


def test_reassignment_batches_are_limited_by_size() -> None:
    """At a rate of 10 bytes per second, a broker receives 600 in a minute."""
    names = [TopicPartition("t", at) for at in range(5)]
    partitions = {
        name: ReplicaSet([1], size)
        for name, size in zip(names, [900, 300, 300, 300, 0], strict=True)
    }
    left = {name: (2,) for name in names}
    assert select_next_reassignments(left, partitions, {}, 10) == names[:1], (
        "one that is too large goes alone"
    )
    del left[names[0]]
    assert select_next_reassignments(left, partitions, {names[0]: [2]}, 10) == []
    assert select_next_reassignments(left, partitions, {}, 10) == [names[1], names[2], names[4]]
    busy = {names[1]: 4.0, names[2]: 4.0}
    assert select_next_reassignments(left, partitions, {}, 10, busy) == [names[1], names[4]]
    # The target broker is lost, and another replaces it.
    assert select_next_reassignments({names[0]: (2,)}, partitions, {names[0]: [3]}, 10) == [
        names[0]
    ]


@pytest.mark.parametrize(
    ("sizes", "new", "moved"),
    [
        ([[100, 100], []], [], 1),
        ([[100], [100]], [], 0),
        ([[100], []], [100], 1),  # the new replica goes to the empty disk; nothing else moves
        ([[1], []], [], 0),  # not worth it
    ],
)
def test_log_dirs_of_a_broker_are_balanced(sizes: Any, new: list[int], moved: int) -> None:
    disks = [
        LogDir(
            f"/{at}", GIB, 0, {(f"d{at}", number): size << 20 for number, size in enumerate(some)}
        )
        for at, some in enumerate(sizes)
    ]
    coming = {TopicPartition("new", at): size << 20 for at, size in enumerate(new)}
    found = plan_log_dirs(disks, coming)
    assert len(found) == moved
    assert set(found.values()) <= {"/1"}
