"""The summary and the refusals of a partition reassignment before it starts."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from strongbox.protocol.kafka_api import LogDir
from strongbox.roles.moves.admin_client import LeftoverThrottles, ObservedAssignment
from strongbox.roles.moves.plan import ReplicaSet, TopicPartition
from strongbox.roles.moves.reassignment_assessment import (
    GIB,
    MIB,
    DesiredPlacement,
    MoveAssessment,
    find_reassignment_problems,
    format_reassignment_plan,
    list_lower_replication_factors,
)

NAMES = {1: "kafka1", 2: "kafka2", 3: "kafka3", 4: "kafka4"}
ORDERS = TopicPartition("orders", 0)
BILLS = TopicPartition("bills", 0)
SWAPPED = {ORDERS: ReplicaSet((1, 2, 3), 30 * GIB), BILLS: ReplicaSet((1, 2, 4), 30 * GIB)}
THREE = {1: "a", 2: "b", 3: "c"}
NOTHING = LeftoverThrottles((), (), ())


def folder(free: int = 90 * GIB, **sizes: int) -> LogDir:
    return LogDir("/data", 100 * GIB, free, {(name, 0): size for name, size in sizes.items()})


SEEN = ObservedAssignment(
    {id_: f"{name}:9093" for id_, name in NAMES.items()},
    "kafka1:9093",
    folders={id_: [folder()] for id_ in NAMES},
    partitions={ORDERS: ReplicaSet((1, 2, 3), 30 * GIB)},
    leaders={ORDERS: 1},
)
FOUND = MoveAssessment(
    DesiredPlacement(NAMES), SEEN, {ORDERS: (1, 2, 4)}, NOTHING, {ORDERS: 2 * MIB}
)


def seen(**other: Any) -> MoveAssessment:
    return replace(FOUND, seen=replace(SEEN, **other))


@pytest.mark.parametrize(
    ("found", "wanted", "message"),
    [
        (FOUND, DesiredPlacement(NAMES), None),
        (seen(addresses=THREE), DesiredPlacement(NAMES), "kafka4: Kafka is not running"),
        (seen(addresses=THREE), DesiredPlacement(NAMES, draining=[4]), None),
        (
            replace(FOUND, left=LeftoverThrottles((), (), [4])),
            DesiredPlacement(NAMES),
            "kafka4: is cordoned",
        ),
        (
            replace(FOUND, left=LeftoverThrottles((), (), [4])),
            DesiredPlacement(NAMES, draining=[4]),
            None,
        ),
        (
            FOUND,
            DesiredPlacement(NAMES, draining=[3, 4]),
            "orders: 2 brokers would be left for 3 replicas: keep more brokers, or declare fewer",
        ),
        (FOUND, DesiredPlacement(NAMES, draining=[2, 3, 4]), "to one broker is not supported"),
        (
            seen(partitions={TopicPartition("__consumer_offsets", 0): ReplicaSet((1, 2, 3), 0)}),
            DesiredPlacement(NAMES, draining=[3, 4]),
            "internal topics keep their replication factor",
        ),
        (
            FOUND,
            DesiredPlacement(NAMES, replication_factors={"orders": 5}),
            "4 brokers would be left for 5 replicas",
        ),
        (FOUND, DesiredPlacement(NAMES, replication_factors={"not-made-yet": 5}), None),
        (
            seen(leaders={}),
            DesiredPlacement(NAMES),
            "orders-0: all brokers with an in-sync replica are down",
        ),
        (FOUND, DesiredPlacement(NAMES, rate=2 * MIB), "--data move_throughput_mib=5"),
        (
            seen(folders=SEEN.folders | {4: [folder(free=35 * GIB)]}),
            DesiredPlacement(NAMES),
            "kafka4: too little disk space: it would receive 30.0 GiB, and 35.0 GiB "
            "of 100.0 GiB are free",
        ),
        # Replicas that move away free their space only later.
        (
            replace(
                seen(folders={id_: [folder(free=16 * GIB)] for id_ in NAMES}, partitions=SWAPPED),
                goal={ORDERS: (1, 2, 4), BILLS: (1, 2, 3)},
            ),
            DesiredPlacement(NAMES),
            "kafka3: too little disk space: it would receive 30.0 GiB, and 16.0 GiB",
        ),
        # An earlier run was killed when most of the data had been copied.
        (
            replace(
                seen(
                    folders=SEEN.folders | {4: [folder(free=35 * GIB, orders=25 * GIB)]},
                    moving={ORDERS: [4]},
                ),
                goal={},
                written={},
            ),
            DesiredPlacement(NAMES),
            None,
        ),
        (replace(FOUND, settings={"orders": {"retention.ms": "7"}}), DesiredPlacement(NAMES), None),
        (
            replace(FOUND, settings={"orders": {"retention.ms": "7"}}),
            DesiredPlacement(NAMES, complete=["orders"]),
            "declare {'retention.ms': '7'}",
        ),
    ],
)
def test_reassignment_problems_such_as_a_stopped_broker_are_reported(
    found: MoveAssessment, wanted: DesiredPlacement, message: str | None
) -> None:
    lines = find_reassignment_problems(replace(found, wanted=wanted))
    assert lines == [] if message is None else message in "\n".join(lines)


def test_plan_summary_lists_partition_count_and_size() -> None:
    assert format_reassignment_plan(
        replace(FOUND, wanted=DesiredPlacement(NAMES, rate=10 * MIB))
    ) == [
        "to other brokers: 1 partition, 30.0 GiB to copy in about 64 min (move_throughput_mib 10)",
        "kafka3: 1 partition with 30.0 GiB, then 0 with 0 MiB",
        "kafka4: 0 partitions with 0 MiB, then 1 with 30.0 GiB",
    ]


@pytest.mark.parametrize(
    ("found", "due"),
    [
        (replace(FOUND, goal={}), False),
        (FOUND, True),
        (replace(seen(moving={ORDERS: [4]}), goal={}), True),
    ],
)
def test_running_reassignment_counts_as_pending_moves(found: MoveAssessment, due: bool) -> None:
    assert found.has_pending_moves is due


def test_failed_log_dir_receives_no_partitions() -> None:
    broken = LogDir("/broken", 0, 0, {})
    disks = [folder(), broken, replace(folder(), path="/second")]
    assert seen(folders={4: [folder(), broken]}).target_log_dirs == {}
    assert seen(folders={4: disks}).target_log_dirs[4][ORDERS] != "/broken"


def test_log_dirs_of_adopted_old_brokers_are_not_rebalanced() -> None:
    full = LogDir("/data", 100 * GIB, 0, {("bills", at): 20 * GIB for at in range(4)})
    uneven = replace(FOUND, seen=replace(SEEN, folders={1: [full, replace(folder(), path="/b")]}))
    assert uneven.target_log_dirs
    assert not replace(uneven, wanted=DesiredPlacement(NAMES, old=[1])).target_log_dirs


@pytest.mark.parametrize(
    ("factor", "lines"),
    [(2, ["topic orders gets fewer replicas: 2 (so far: 3)"]), (3, []), (4, [])],
)
def test_only_a_lower_replication_factor_is_pointed_out(factor, lines):
    wanted = DesiredPlacement(NAMES, replication_factors={"orders": factor})
    assert list_lower_replication_factors(replace(FOUND, wanted=wanted)) == lines
