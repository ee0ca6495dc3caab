from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.roles.kafka.host.topic_sizes import measure_topic_sizes
from strongbox.roles.kafka.restart_safety import (
    BlockReason,
    PartitionStatus,
    are_partitions_available,
    find_blocking_partitions,
    find_partitions_with_isr_member,
    format_empty_broker_start_error,
    format_restart_refusal,
    format_topic_size_and_retention,
    select_brokers_to_start_last,
)
from strongbox.services.host.service_state import ServiceState

BROKERS = st.integers(1, 6)


@st.composite
def partitions(draw: st.DrawFn) -> list[PartitionStatus]:
    made = []
    for topic in draw(st.lists(st.sampled_from("abcde"), unique=True, max_size=4)):
        min_isr = draw(st.none() | st.integers(1, 4))
        for number in range(draw(st.integers(1, 4))):
            replicas = tuple(draw(st.lists(BROKERS, min_size=1, max_size=5, unique=True)))
            isr = frozenset(draw(st.lists(st.sampled_from(replicas), unique=True)))
            leader = draw(st.sampled_from(sorted(isr))) if isr and draw(st.booleans()) else None
            made.append(PartitionStatus(topic, number, leader, replicas, isr, min_isr))
    return made


def test_partition_is_available_with_a_leader_and_min_isr() -> None:
    item = PartitionStatus("t", 0, 1, (1, 2, 3), frozenset({1, 2}))
    assert are_partitions_available([item], 2)
    assert not are_partitions_available([item, replace(item, leader=None)], 2)
    assert not are_partitions_available([item], 3)
    assert not are_partitions_available([replace(item, min_isr=3)], 2)


@given(partitions(), BROKERS, st.integers(1, 3))
def test_partition_blocks_a_restart_exactly_if_it_would_drop_below_min_isr(
    items: list[PartitionStatus], broker: int, default: int
) -> None:
    named = {
        (item.partition.topic, item.partition.number)
        for item in find_blocking_partitions(items, broker, default)
    }
    for item in items:
        minimum = default if item.min_isr is None else item.min_isr
        loses = broker in item.isr
        left = len(item.isr - {broker})
        assert ((item.topic, item.number) in named) == (loses and left < minimum)


@given(partitions(), BROKERS, st.integers(1, 3))
def test_block_is_temporary_only_if_a_full_isr_would_lift_it(
    items: list[PartitionStatus], broker: int, default: int
) -> None:
    for item in find_blocking_partitions(items, broker, default):
        partition = item.partition
        healed = PartitionStatus(
            partition.topic, partition.number, partition.replicas[0], partition.replicas,
            frozenset(partition.replicas), partition.min_isr,
        )  # fmt: skip
        assert item.is_temporary == (not find_blocking_partitions([healed], broker, default))


@pytest.mark.parametrize(
    ("replicas", "isr", "leader", "reason"),
    [
        ((1, 2, 3), {1, 2}, 2, BlockReason.AT_LIMIT),
        ((1, 2, 3), {1}, 1, BlockReason.BELOW_LIMIT),
        ((1, 2, 3), {1}, None, BlockReason.OFFLINE),
        ((1, 2), {1, 2}, 1, BlockReason.NEVER_SAFE),
        ((1,), {1}, 1, BlockReason.NEVER_SAFE),
    ],
)
def test_block_reason_reflects_isr_leader_and_replica_count(
    replicas: tuple[int, ...], isr: set[int], leader: int | None, reason: BlockReason
) -> None:
    (item,) = find_blocking_partitions(
        [PartitionStatus("t", 0, leader, replicas, frozenset(isr))], 1, 2
    )
    assert (item.reason, item.min_isr) == (reason, 2)


def test_broker_outside_the_isr_is_not_blocked() -> None:
    assert (
        find_blocking_partitions(
            [PartitionStatus("t", 0, 2, (1, 2, 3), frozenset({2, 3}), 2)], 1, 2
        )
        == []
    )
    assert (
        find_blocking_partitions(
            [PartitionStatus("t", 0, 2, (1, 2, 3), frozenset({1, 2, 3}), 2)], 4, 2
        )
        == []
    )


def test_stricter_of_the_running_and_declared_min_isr_applies() -> None:
    """When lowered from 2 to 1, it stays 2 until all have restarted; when raised, it applies at
    once.
    """
    partition = PartitionStatus("t", 0, 2, (1, 2, 3), frozenset({1, 2}), brokers_min_isr=2)
    assert [item.min_isr for item in find_blocking_partitions([partition], 1, 1)] == [2]
    assert [
        item.min_isr
        for item in find_blocking_partitions([replace(partition, brokers_min_isr=1)], 1, 2)
    ] == [2]
    assert find_blocking_partitions([replace(partition, min_isr=1)], 1, 2) == []


def test_single_replica_blocks_a_restart_even_with_min_isr_1() -> None:
    (item,) = find_blocking_partitions(
        [PartitionStatus("single", 7, 1, (1,), frozenset({1}), 1)], 1, 2
    )
    assert str(item) == (
        "single-7 has too few replicas for a safe restart: 1 of 1 replicas in sync, "
        "min.insync.replicas 1"
    )


def test_refusal_lists_ten_partitions_and_counts_the_rest() -> None:
    items = [PartitionStatus("t", n, 1, (1, 2, 3), frozenset({1, 2}), 2) for n in range(14)]
    items.append(PartitionStatus("single", 0, 1, (1,), frozenset({1}), 1))
    lines = format_restart_refusal(find_blocking_partitions(items, 1, 2), "kafka1").splitlines()
    assert (
        lines[0]
        == "kafka1: not restarted, as 15 partitions would be below min.insync.replicas without it:"
    )
    assert lines[1].startswith("    single-0 has too few replicas for a safe")
    assert sum(line.startswith("    t-") for line in lines) == 9
    assert "    and 5 more" in lines
    assert "strongbox run move-partitions" in lines[-3]
    assert "run again when they have caught up" in lines[-2]
    assert "--data kafka_allow_unsafe_restart=True" in lines[-1]


def test_refusal_gives_only_the_advice_that_fits_its_reason() -> None:
    single = find_blocking_partitions(
        [PartitionStatus("single", 0, 1, (1,), frozenset({1}), 1)], 1, 2
    )
    text = format_restart_refusal(single, "kafka1")
    assert text.startswith(
        "kafka1: not restarted, as 1 partition would be below min.insync.replicas without it:"
    )
    assert "out of sync" not in text
    lagging = find_blocking_partitions(
        [PartitionStatus("t", 0, 1, (1, 2, 3), frozenset({1, 2}), 2)], 1, 2
    )
    assert "move_partitions" not in format_restart_refusal(lagging, "kafka1")


@pytest.mark.parametrize(
    ("has", "complete", "after"),
    [
        (("new", "new", "new"), True, set()),
        (("data", "data", "data"), True, set()),
        (("new", "data", "data"), True, {1}),
        # Brokers outside the run may have data.
        (("new",), False, {1}),
        (("new", "data"), False, {1}),
        # A running broker is never held back, whatever its data folder holds.
        (("runs", "new"), True, {2}),
    ],
)
def test_empty_brokers_start_last_unless_the_whole_cluster_is_new(
    has: Sequence[str], complete: bool, after: set[int]
) -> None:
    seen = {
        f"kafka{number}": ServiceState(
            running=what == "runs", enabled=True, started_with={}, stores="",
            has_data=what == "data",
        )
        for number, what in enumerate(has, 1)
    }  # fmt: skip
    assert select_brokers_to_start_last(seen, complete) == {f"kafka{number}" for number in after}


def test_partitions_that_list_an_empty_broker_in_their_isr_are_found() -> None:
    alone = PartitionStatus("b", 0, None, (1,), frozenset({1}))
    shared = PartitionStatus("a", 0, 2, (1, 2), frozenset({1, 2}))
    dropped = PartitionStatus("a", 1, 2, (1, 2), frozenset({2}))
    assert find_partitions_with_isr_member([shared, dropped, alone], 1) == [alone, shared]
    assert find_partitions_with_isr_member([shared, dropped, alone], 3) == []
    emptied = PartitionStatus("c", 0, None, (1, 2), frozenset())
    assert find_partitions_with_isr_member([shared, emptied], 1) == [emptied, shared]
    assert find_partitions_with_isr_member([shared, emptied], 3) == []


def test_empty_broker_error_names_the_partitions_and_the_fix() -> None:
    partitions = [PartitionStatus("t", n, None, (1,), frozenset({1})) for n in range(12)]
    assert "kafka1: not started" in format_empty_broker_start_error(partitions, "kafka1")
    assert "t-9 and 2 more" in format_empty_broker_start_error(partitions, "kafka1")
    assert "t-0:" in format_empty_broker_start_error(partitions[:1], "kafka1")
    assert "systemctl start" in format_empty_broker_start_error(partitions, "kafka1")
    assert "systemctl start" not in format_empty_broker_start_error(
        partitions, "kafka1", has_quorum=True
    )
    assert "start all other brokers first" in format_empty_broker_start_error(
        partitions, "kafka1", has_quorum=True
    )


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({}, ""),
        ({"cleanup.policy": "compact", "retention.ms": "1"}, " (compacted)"),
        ({"cleanup.policy": "delete", "retention.ms": "-1"}, " (no time-based retention)"),
        ({"cleanup.policy": "compact,delete", "retention.ms": "43200000",
          "retention.bytes": "1073741824"},
         " (retention 0.5 days and at most 1 GiB per partition)"),
    ],
)  # fmt: skip
def test_topic_size_is_formatted_with_its_retention(settings: dict[str, str], message: str) -> None:
    assert (
        format_topic_size_and_retention("orders", 5 << 29, settings)
        == f"2.5 GiB of orders{message}"
    )


def test_topic_sizes_sum_their_partition_folders(tmp_path: Path) -> None:
    for name, size in (("a-b-0", 5), ("a-b-1", 5), ("c-0", 8), ("c-1.0f-delete", 9), ("x", 99)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "0.log").write_bytes(b"." * (size << 12))
    assert measure_topic_sizes([str(tmp_path)]) == {"a-b": 10 << 12, "c": 17 << 12}
