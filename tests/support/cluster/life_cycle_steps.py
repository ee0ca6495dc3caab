"""Steps that the tests of shared hosts and of the migration to KRaft have in common."""

from __future__ import annotations

import json
import os
import signal
from pathlib import Path

from lab.state import NSPAWN
from strongbox.roles.migration.plan import MigrationPhase
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.run_results import changed, nothing_lost
from tests.support.execution.approval import approve_plan
from tests.support.execution.speed import until

# STRONGBOX_LAB_DRIVER=uml gives the hosts kernels and LUKS volumes.
DRIVER = ("--driver", os.environ.get("STRONGBOX_LAB_DRIVER", NSPAWN))
RATE = 20
MIGRATE = "deploys/migrate_to_kraft.py"


def assert_second_run_changes_nothing(cluster: Cluster) -> None:
    before = cluster.pids()
    assert changed(cluster.site()) == {}
    cluster.assert_in_step()
    assert cluster.pids() == before


def read_service_states(cluster: Cluster) -> dict[tuple[str, str], str]:
    """Return each service's state by host and unit, from a status that has no finding."""
    result = cluster.python("-m", "strongbox", "status", INVENTORY, "--json")
    assert result.returncode == 0, result.stdout + result.stderr
    assert json.loads(result.stdout)["findings"] == []
    return {(it["name"], it["unit"]): it["service"] for it in json.loads(result.stdout)["hosts"]}


def move_phase_with_killed_run(
    cluster: Cluster, folder: Path, phase: MigrationPhase, *options: str
) -> None:
    """Move a migration one phase forward or back, under load. The first run is killed once it has
    started, restarted or stopped a server."""
    with cluster.under_load(phase.name, folder / phase.name, RATE) as report:
        before = cluster.pids()
        approval = approve_plan(cluster.pyinfra("--dry", *options, deploy=MIGRATE))
        running = cluster.start(MIGRATE, *options, *approval)
        until(lambda: running.ended() or cluster.pids() != before, "a node that changes")
        print(running.output())
        running.end(signal.SIGKILL)
        move_phase(cluster, phase, *options)
    nothing_lost(report)


def move_phase(cluster: Cluster, phase: MigrationPhase, *options: str) -> None:
    result = cluster.pyinfra("-y", *options, deploy=MIGRATE)
    print(result.stderr)
    assert result.returncode == 0, result.stderr[-3000:]
    output = (result.stdout + result.stderr).replace(f" -i {INVENTORY}", "")
    assert f"after this run: {phase.meaning}" in output
