"""An outage of all hosts at once, which acknowledged records must survive."""

from __future__ import annotations

import json
from collections.abc import Callable

from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import nothing_lost
from tests.support.execution.speed import until

_MESSAGES = 1000


def all_at_once(cluster: Cluster, how: str, unlock: Callable[[], None]) -> None:
    """Send messages, take all hosts down, bring them back, and count the messages.

    :param how: "reboot" or "power cut".
    :param unlock: called once all hosts are up.
    """
    topic = f"before-the-{how.replace(' ', '-')}"
    result = cluster.run(*cluster.load("--topic", topic, "--messages", str(_MESSAGES)))
    nothing_lost(json.loads(result.stdout))
    before = {host: _boot_id(cluster, host) for host in cluster.hosts}
    if how == "reboot":
        cluster.everywhere("systemctl --no-block reboot")
        cluster.hang_up()
    else:
        cluster.everywhere("sync")  # for the audit log and the journal
        for host in cluster.hosts:
            cluster.tool("cut", host)
        sizes = (str(len(hosts)) for hosts in (cluster.zookeepers, cluster.brokers))
        cluster.tool("up", "--zookeepers", next(sizes), "--brokers", next(sizes))
    for host, former in before.items():
        _until_rebooted(cluster, host, former)
    unlock()
    for host in cluster.hosts:
        until_active(cluster, host)
    until(lambda: _count(cluster, topic) == _MESSAGES, f"{_MESSAGES} messages are there")
    # One broker can serve them all. Another may have exited because its former ZooKeeper session
    # had not expired, and must be restarted by systemd.
    until(lambda: fully_replicated(cluster), "every replica is in sync")
    after = cluster.run(*cluster.load("--topic", f"after-{topic}", "--messages", "300"))
    assert after.stdout, after.stderr
    nothing_lost(json.loads(after.stdout))


def until_active(cluster: Cluster, host: str) -> None:
    until(lambda: cluster.active(host) == "active", f"the service of {host} runs")


def fully_replicated(cluster: Cluster) -> bool:
    script = "kafka-cli topics --describe --under-replicated-partitions && echo asked"
    return cluster.ssh("kafka1", script, check=False).strip() == "asked"


def _until_rebooted(cluster: Cluster, host: str, former: str) -> None:
    until(lambda: _boot_id(cluster, host) not in ("", former), f"{host} is up again")


def _boot_id(cluster: Cluster, host: str) -> str:
    """Return the host's boot ID; empty while the host is unreachable."""
    return cluster.ssh(host, "cat /proc/sys/kernel/random/boot_id", check=False).strip()


def _count(cluster: Cluster, topic: str) -> int:
    """Return the number of messages in a topic; 0 while the brokers are unreachable."""
    output = cluster.ssh("kafka1", f"kafka-cli get-offsets --topic {topic}", check=False)
    lines = [line for line in output.splitlines() if line.startswith(f"{topic}:")]
    return sum(int(line.rpartition(":")[2] or 0) for line in lines)
