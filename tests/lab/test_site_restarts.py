"""Rolling restarts under load, and interrupted ones.

These tests leave the cluster with other heaps, so conftest.py runs them last.
"""

from __future__ import annotations

import json
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.cluster.lab_cluster import SITE, Cluster
from tests.support.cluster.run_results import changed, failure_output, nothing_lost
from tests.support.cluster.server_restarts import active_controller, restarted, restarted_since
from tests.support.cluster.topologies import KRAFT, ZOOKEEPER, on
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.state_snapshots import snapshot


def other_heaps(cluster: Cluster, more_mib: int) -> list[str]:
    """Return options that restart every server, as its heap is part of its unit."""
    quorum, mib = ("zookeeper", 128) if cluster.zookeepers else ("controller", 192)
    return ["--data", f"{quorum}_heap={mib + more_mib}m", "--data", f"kafka_heap={384 + more_mib}m"]


def leader(cluster: Cluster) -> str:
    listening = cluster.everywhere("ss -Hltn", cluster.zookeepers)
    return next(host for host, ports in listening.items() if ":2888 " in ports)


def settled(cluster: Cluster) -> dict[str, str]:
    """Return a snapshot of the hosts' files, once the brokers have reacted to changes."""
    before = snapshot(cluster)
    while (now := snapshot(cluster)) != before:
        before = now
    return now


@on(ZOOKEEPER, long=[KRAFT])
def test_rolling_restart_follows_the_dry_run_plan_and_loses_no_message(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Other runs are refused meanwhile."""
    tls, broken = "/srv/strongbox/kafka/tls", cluster.brokers[-1]
    settings = other_heaps(cluster, 6)
    cluster.ssh("kafka1", "chmod 600 /etc/strongbox/kafka/server.properties")
    cluster.ssh(broken, f"cat {tls}/internal-trust.pem >>{tls}/client-trust.pem")
    files, before = settled(cluster), cluster.pids()
    dry = cluster.pyinfra("--dry", "--json", *settings)
    assert dry.returncode == 0, dry.stderr[-3000:]
    now = snapshot(cluster)
    assert [
        line for host in now for line in {*now[host].split("\n")} ^ {*files[host].split("\n")}
    ] == []
    assert cluster.pids() == before
    changed_hosts = {
        item["name"]: sorted(item["hosts_with_change"])
        for item in json.loads(dry.stdout)["plan"]
        if item["hosts_with_change"]
    }
    leaders = [leader(cluster), active_controller(cluster)] if cluster.zookeepers else []
    with (
        cluster.under_load("rolling", tmp_path / "done", 300) as report,
        ThreadPoolExecutor(1) as pool,
    ):
        running = pool.submit(cluster.site, *settings)
        until(lambda: restarted_since(cluster, before) or running.done(), "a restart", every_s=2)
        assert "another run holds the lock on this host" in failure_output(cluster.pyinfra("-y"))
        done = changed(running.result())
    nothing_lost(report)
    assert restarted_since(cluster, before) == set(cluster.hosts)
    assert changed_hosts == done
    assert done["TLS: keys, certificates and truststores"] == [broken]
    order = restarted(done)
    assert sorted(order) == sorted(cluster.hosts)
    servers, brokers = order[: len(cluster.quorum)], order[len(cluster.quorum) :]
    assert sorted(servers) == cluster.quorum
    if cluster.zookeepers:
        assert [servers[-1], brokers[-1]] == leaders


@takes_long
def test_change_is_finished_although_each_run_but_the_last_is_interrupted(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Each run gets further than the one before. The fourth is killed between two restarts."""
    settings, before = other_heaps(cluster, 4), cluster.pids()
    cluster.ssh("controller1", "rm /srv/strongbox/kafka-controller/tls/controller.pem")

    def interrupt(operation: str, number: signal.Signals) -> None:
        run = cluster.start(SITE, "-v", *settings)  # -v prints each operation's start
        until(lambda: f"Starting operation: {operation}" in run.output() or run.ended(), operation)
        assert not run.ended(), run.output()[-4000:]
        run.end(number)

    def count_restarts() -> int:
        return len(restarted_since(cluster, before, *cluster.brokers))

    with cluster.under_load("interrupted", tmp_path / "done", 300) as report:
        interrupt("TLS: keys", signal.SIGINT)
        interrupt("Kafka: configuration", signal.SIGKILL)
        interrupt("Kafka: restart 1", signal.SIGINT)
        run = cluster.start(SITE, *settings)
        until(lambda: count_restarts() >= 2 or run.ended(), "the second broker's restart", 1)
        assert not run.ended(), run.output()[-4000:]
        run.end(signal.SIGKILL)
        left = set(cluster.hosts) - restarted_since(cluster, before)
        assert left
        assert left <= set(restarted(changed(cluster.site(*settings))))
    nothing_lost(report)
    assert restarted_since(cluster, before) == set(cluster.hosts)
    dry = cluster.pyinfra("--dry", "--json", *settings)
    assert not [item for item in json.loads(dry.stdout)["plan"] if item["hosts_with_change"]]
