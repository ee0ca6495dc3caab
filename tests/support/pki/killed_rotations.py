"""Kills a rotation at one step after another, and lets the next run finish it."""

from __future__ import annotations

import signal
from pathlib import Path

from tests.support.clients import handshakes
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.run_results import serves
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE, rotate


def kill_and_finish(cluster: Cluster, tmp_path: Path, *asked: str, every: int = 1) -> None:
    """Kill each run *every* changes later than the last, until a run finishes first.

    The number of changes varies between runs: a broker that has already loaded its new
    certificates is not waited for.
    """
    data = [word for item in asked for word in ("--data", item)]
    count = tmp_path / "count"

    def run(moment: int) -> int:
        return cluster.python(
            "-m", "tests.support.execution.killed_run", str(moment), str(count),
            INVENTORY, ROTATE, "-y", *data, *AT_ONCE,
        ).returncode  # fmt: skip

    moment, pids, restarted = 1, cluster.pids(), {}
    while (status := run(moment)) == -signal.SIGKILL:
        rotate(cluster, *data)
        before, pids = pids, cluster.pids()
        if others := [host for host in pids if pids[host] != before[host]]:
            restarted[moment] = others
        print(f"killed after change {moment}, finished by the next run", flush=True)
        moment += every
    assert status == 0, moment
    assert restarted == {}, "services reload their certificates without a restart"
    assert rotate(cluster) == {}
    cluster.assert_in_step()
    with handshakes.going_on(cluster) as hands:
        serves(cluster, "rotation")
    assert hands.refused == [] and hands.good > 0
    assert 2 * len(cluster.hosts) < int(count.read_text()) < moment
