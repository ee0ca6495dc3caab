"""Partitions are reassigned under load, to new brokers and away from those that are removed."""

from __future__ import annotations

import json
import re
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long

pytestmark = takes_long
MOVE = "deploys/move_partitions.py"
SLOWLY = ("--data", "move_throughput_mib=1")
BULK = "bulk"


@pytest.fixture(scope="module")
def growing(ready: object) -> Iterator[Cluster]:
    options = ("--driver", "nspawn", "--controllers", "1", "--brokers", "3")
    for made in provisioned(lab_beside("o"), ready, *options):
        made.kafka("topics", "--create", "--topic", BULK, "--partitions", "12")
        # Two minutes of copying at SLOWLY. A run starts one minute's worth at a time, so a run that
        # is killed leaves partitions for the next.
        made.kafka(
            "producer-perf-test", "--topic", BULK, "--num-records", "150000", "--record-size",
            "1000", "--throughput", "-1", "--command-config", "/etc/strongbox/kafka/cli.properties",
        )  # fmt: skip
        yield made


def replicas(cluster: Cluster, topic: str = "") -> list[set[int]]:
    """Return each partition's replicas, and assert that all are in sync."""
    output = cluster.kafka("topics", "--describe", *(("--topic", topic) if topic else ()))
    found = re.findall(r"Replicas: ([\d,]+)\s+Isr: ([\d,]+)", output)
    assert found
    for there, in_sync in found:
        assert {*there.split(",")} == {*in_sync.split(",")}, output
    return [{*map(int, there.split(","))} for there, _ in found]


def nothing_is_left(cluster: Cluster) -> None:
    """Assert that none of the temporary settings of a reassignment is left."""
    for kind in ("topics", "brokers"):
        assert "throttled" not in cluster.kafka("configs", "--describe", "--entity-type", kind)
    dry = cluster.pyinfra("--dry", "--json", deploy=MOVE)
    assert not [item for item in json.loads(dry.stdout)["plan"] if item["hosts_with_change"]]


def begun(cluster: Cluster, *options: str) -> None:
    """Start a run, and kill it during the reassignment."""
    run = cluster.start(MOVE, *SLOWLY, *options)
    until(
        lambda: "Adding Replicas: 4" in cluster.kafka("topics", "--describe") or run.ended(),
        "a partition on its way",
    )
    run.end(signal.SIGKILL)


def test_new_broker_receives_replicas_despite_cancelled_and_killed_runs(
    growing: Cluster, tmp_path: Path
) -> None:
    """One run is cancelled, one is killed, and the third finishes."""
    growing.resize("--controllers", "1", "--brokers", "4")
    with growing.under_load("moves", tmp_path / "done", 50, "--partitions", "6") as report:
        growing.site()
        assert not [there for there in replicas(growing) if 4 in there]
        begun(growing)
        stopped = growing.pyinfra("-y", "--data", "move_cancel=True", deploy=MOVE)
        assert stopped.returncode == 0, stopped.stderr
        assert "Adding" not in growing.kafka("topics", "--describe")
        begun(growing)
        result = growing.pyinfra("-y", deploy=MOVE)
        assert result.returncode == 0, result.stderr
    nothing_lost(report)
    of_bulk = replicas(growing, BULK)
    assert sum(4 in there for there in of_bulk) >= len(of_bulk) / 2
    nothing_is_left(growing)


def test_decommissioned_broker_is_drained_under_load(growing: Cluster, tmp_path: Path) -> None:
    with growing.under_load("leaves", tmp_path / "done", 50, "--partitions", "6") as report:
        run = growing.start(MOVE, *SLOWLY, "--data", "move_off=kafka4")
        until(
            lambda: "Removing Replicas: 4" in growing.kafka("topics", "--describe") or run.ended(),
            "a partition on its way",
        )
        growing.kafka("topics", "--create", "--topic", "late", "--partitions", "9")
        assert "kafka4 has left the cluster: remove it from the inventory" in run.finish()
    nothing_lost(report)
    assert not [there for there in replicas(growing) if 4 in there]
    assert growing.active("kafka4") == "inactive"
    known = growing.kafka("cluster", "list-endpoints", "--include-fenced-brokers")
    assert "kafka3" in known and "kafka4" not in known


def test_replicas_of_a_lost_broker_are_reassigned_to_the_others(
    growing: Cluster, tmp_path: Path
) -> None:
    growing.kafka("topics", "--delete", "--topic", BULK)
    growing.site()  # kafka4 comes back, and may have partitions again
    assert growing.pyinfra("-y", deploy=MOVE).returncode == 0
    assert [there for there in replicas(growing) if 4 in there]
    with growing.under_load("lost", tmp_path / "done", 50, "--partitions", "6") as report:
        growing.tool("cut", "kafka4")
        assert "kafka4" in failure_output(growing.pyinfra("-y", deploy=MOVE))
        result = growing.pyinfra("-y", "--data", "move_off=kafka4", deploy=MOVE)
        assert result.returncode == 0, result.stderr
    nothing_lost(report)
    assert not [there for there in replicas(growing) if 4 in there]
