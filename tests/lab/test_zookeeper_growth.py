"""A ZooKeeper ensemble grows under load, and never gets a second leader."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.lab_cluster import WAYS, Cluster
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.verification.verify_runs import serve

pytestmark = takes_long
BROKER = ("--brokers", "1")


@pytest.fixture(scope="module")
def growing(ready: subprocess.Popen[str]) -> Iterator[Cluster]:
    """Three running servers, and two new hosts in the inventory."""
    size = ("--driver", "nspawn", "--zookeepers", "3", *BROKER)
    for made in provisioned(lab_beside("t"), ready, *size):
        made.resize("--zookeepers", "5", *BROKER)
        yield made


def assert_refused_without_change(cluster: Cluster) -> None:
    configuration = "cat /etc/strongbox/zookeeper/zoo.cfg 2>&1 || :"
    before = cluster.pids(), cluster.everywhere(configuration)
    for how in WAYS:
        assert "not started, as they could elect a second leader" in failure_output(
            cluster.pyinfra(how)
        )
    assert (cluster.pids(), cluster.everywhere(configuration)) == before


def test_growth_is_refused_while_a_server_is_stopped_or_none_responds(growing: Cluster) -> None:
    """The new servers would form a majority with the stopped one."""
    frozen = "zk2", "zk3"
    growing.ssh("zk1", "systemctl stop zookeeper")
    try:
        assert_refused_without_change(growing)
        growing.everywhere("systemctl kill --signal=STOP zookeeper", frozen)
        assert_refused_without_change(growing)
    finally:
        growing.everywhere("systemctl kill --signal=CONT zookeeper", frozen)
        growing.ssh("zk1", "systemctl start zookeeper")
        serve(growing, ("zk1", *frozen))
    # The broker's ZooKeeper sessions may have expired meanwhile.
    load = growing.load("--topic", "reconnected", "--messages", "1")
    until(lambda: growing.run(*load).returncode == 0, "the broker to reconnect")


def test_two_servers_join_and_no_message_is_lost(growing: Cluster, tmp_path: Path) -> None:
    with growing.under_load("grown", tmp_path / "done", rate=50) as report:
        growing.site()
    nothing_lost(report)
    growing.assert_in_step()
    has_topic = "grep -rlsa /brokers/topics/grown /srv/strongbox/zookeeper/data/version-2"
    assert all(growing.everywhere(has_topic, ("zk4", "zk5")).values())
