"""No batch endangers a partition, whatever the placement, the rack labels and the ISRs."""

import random
from dataclasses import dataclass, replace

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from strongbox.roles.kafka.replica_placement_analysis import (
    explain_unsafe_restart_batch,
    find_restart_batch_conflicts,
)
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.services.restart_batches import ReplicaPlacement
from strongbox.services.restart_order import (
    TurnCandidate,
    plan_restart_batches,
    predict_restart_sequence,
    replan_batches_if_stale,
)
from tests.support.execution.thorough import examples

MIN_ISR = 2


@dataclass(frozen=True)
class Cluster:
    ids: dict[str, int]
    partitions: list[PartitionStatus]
    racks: dict[str, str]
    down: frozenset[str] = frozenset()
    leader: str | None = None
    most: int = 100

    @property
    def servers(self):
        return [TurnCandidate(name, serves=name not in self.down) for name in self.ids]

    @property
    def placement(self):
        return ReplicaPlacement(
            find_restart_batch_conflicts(self.partitions, self.ids, MIN_ISR),
            self.racks,
            self.leader,
        )

    def refusal(self, batch):
        return explain_unsafe_restart_batch(
            self.partitions, {name: self.ids[name] for name in batch}, MIN_ISR
        )


def brokers(count):
    return {f"kafka{number:02}": number for number in range(count)}


@st.composite
def clusters(draw):
    """Rack labels are unrelated to the placement. A reassignment adds replicas that are not in
    sync, and one replica may be on a broker outside the inventory."""
    ids = brokers(draw(st.integers(4, 12)))
    names = st.sampled_from([*ids])
    down = draw(st.frozensets(names, max_size=2))
    partitions = []
    for number in range(draw(st.integers(1, 8))):
        placed = draw(st.permutations([*ids.values(), 99]))
        factor = draw(st.sampled_from([3, 3, 3, 1, 2, 4]))
        adding = draw(st.sampled_from([0, 0, 1, 2]))
        behind = {ids[name] for name in down} | draw(st.sets(st.sampled_from(placed), max_size=1))
        isr = frozenset(placed[:factor]) - behind
        own = draw(st.sampled_from([None, None, 1, 2, 3]))
        replicas = tuple(placed[: factor + adding])
        partitions.append(PartitionStatus("t", number, min(isr, default=None), replicas, isr, own))
    racks = draw(st.dictionaries(names, st.sampled_from("abc")))
    return Cluster(ids, partitions, racks, down, draw(st.none() | names), draw(st.integers(2, 12)))


def planned(cluster):
    return plan_restart_batches(cluster.servers, cluster.placement, cluster.most)


def is_taken_below_minimum(partition, stopped):
    return bool(partition.isr & stopped) and len(partition.isr - stopped) < (
        partition.min_isr or MIN_ISR
    )


def assert_safe(cluster, planner):
    batches = planner(cluster)
    assert sorted(name for batch in batches for name in batch) == sorted(cluster.ids)
    for batch in batches:
        stopped = {cluster.ids[name] for name in batch}
        assert len(batch) <= cluster.most
        for partition in cluster.partitions:
            held = stopped & {*partition.replicas}
            assert len(held) <= 1, "two replicas in a batch"
            if held and len(partition.replicas) <= (partition.min_isr or MIN_ISR):
                assert len(batch) == 1, "a batch with a replica that can never be spared"
            if is_taken_below_minimum(partition, stopped):
                assert cluster.refusal(batch), "the safety check lets an endangered partition pass"


@seed(1)
@given(clusters())
@examples(40)
def test_no_planned_restart_batch_makes_a_partition_unavailable(cluster):
    assert_safe(cluster, planned)


def by_rack_labels(cluster):
    rack = cluster.racks.get
    others = {name: {it for it in cluster.ids if rack(it) != rack(name)} for name in cluster.ids}
    return plan_restart_batches(cluster.servers, ReplicaPlacement(others), cluster.most)


def by_isr_alone(cluster):
    """A faulty planner that ignores replicas outside the ISR, including those being reassigned."""
    seen = [replace(it, replicas=tuple(it.isr)) for it in cluster.partitions]
    return planned(replace(cluster, partitions=seen))


def without_single_replicas(cluster):
    seen = [it for it in cluster.partitions if len(it.replicas) > 1]
    return planned(replace(cluster, partitions=seen))


@pytest.mark.parametrize("planner", [by_rack_labels, by_isr_alone, without_single_replicas])
def test_property_test_fails_for_deliberately_unsafe_batch_planners(planner):
    @seed(1)
    @given(clusters())
    @settings(examples(40), phases=["generate"], report_multiple_bugs=False, database=None)
    def check(cluster):
        assert_safe(cluster, planner)

    with pytest.raises(AssertionError, match=r"two replicas in a batch|can never be spared"):
        check()


@seed(1)
@given(clusters(), st.data())
@examples(40)
def test_the_safety_check_refuses_exactly_the_unsafe_batches(cluster, data):
    """Any batch is tried, because replicas may have moved since the batch was planned."""
    batch = data.draw(
        st.lists(st.sampled_from([*cluster.ids]), min_size=1, max_size=3, unique=True)
    )
    stopped = {cluster.ids[name] for name in batch}
    assert bool(cluster.refusal(batch)) == any(
        len(stopped & {*item.replicas}) > 1 or is_taken_below_minimum(item, stopped)
        for item in cluster.partitions
    )


@seed(1)
@given(clusters())
@examples(40)
def test_stopped_brokers_restart_first_and_the_active_controller_last(cluster):
    batches = planned(cluster)
    order = [name for batch in batches for name in batch]
    assert {*order[: len(cluster.down)]} == cluster.down
    assert all({*batch} <= cluster.down or not cluster.down & {*batch} for batch in batches)
    if cluster.leader and cluster.leader not in cluster.down:
        assert batches[-1] == [cluster.leader]


def rack_aware(count, labels="abc", **more):
    """Return a cluster in which each partition has one replica in each of three racks."""
    ids, chance = brokers(count), random.Random(count)
    placed = [
        tuple(chance.randrange(rack, count, 3) for rack in range(3)) for _ in range(count * 20)
    ]
    partitions = [
        PartitionStatus("t", at, it[0], it, frozenset(it)) for at, it in enumerate(placed)
    ]
    racks = {name: labels[number % len(labels)] for name, number in ids.items() if labels}
    return Cluster(ids, partitions, racks, **more)


@pytest.mark.parametrize("count", [6, 12, 60])
@pytest.mark.parametrize("labels", ["abc", "", "ab", "aabbcc"], ids=lambda it: it or "none")
def test_three_racks_restart_in_three_batches_whatever_their_labels(count, labels):
    cluster = rack_aware(count, labels)
    assert planned(cluster) == [[*cluster.ids][rack::3] for rack in range(3)]
    assert [*map(len, planned(replace(cluster, leader="kafka01")))][3:] == [1]


def test_rack_larger_than_the_batch_limit_is_split():
    assert [*map(len, planned(rack_aware(12, most=2)))] == [2] * 6


def test_batch_size_of_one_gives_the_ordinary_rolling_restart_order():
    cluster = rack_aware(12, most=1, leader="kafka03", down=frozenset({"kafka07"}))
    servers = [replace(it, leads=it.name == cluster.leader) for it in cluster.servers]
    assert planned(cluster) == predict_restart_sequence(servers)


def test_batches_are_replanned_only_if_a_new_leader_or_partition_invalidates_the_next_batch():
    cluster = rack_aware(6)
    batches = planned(cluster)[::-1]
    first, second = batches[0]

    def now(**changes):
        return replan_batches_if_stale(
            batches, cluster.servers, replace(cluster, **changes).placement, 100
        )

    assert now() == batches
    assert now(leader=first)[-1] == [first]
    both = (cluster.ids[first], cluster.ids[second], 99)
    new = PartitionStatus("new", 0, both[0], both, frozenset(both))
    assert not [it for it in now(partitions=[*cluster.partitions, new]) if {first, second} <= {*it}]


def test_replanning_does_not_restart_a_host_twice():
    placement = ReplicaPlacement({"a": set(), "b": {"c"}, "c": {"b"}})
    assert replan_batches_if_stale([["b", "c"]], map(TurnCandidate, "abc"), placement, 3) == [
        ["b"],
        ["c"],
    ]
