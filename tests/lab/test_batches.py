"""Brokers in three racks restart and reboot in batches, under load."""

import json
import os
from contextlib import contextmanager

from bench.batches import in_racks
from tests.examples import takes_long
from tests.lab.conftest import SITE, changed, lab_beside, nothing_lost, provisioned
from tests.lab.test_patches import BOOT, PATCH
from tests.lab.test_site_restarts import active_controller, restarted_since

pytestmark = takes_long
BROKERS = os.environ.get("STRONGBOX_LAB_BROKERS", "12")
IN_BATCHES = ("--data", "kafka_restart_batch=100")


@contextmanager
def racked(ready, folder, *options):
    """A lab whose replicas are spread over three racks, and a function that runs deploys on it."""
    inventory, labs = in_racks(folder), provisioned(lab_beside("t"), ready, *options)
    cluster = next(labs)

    def run(deploy, *more):
        result = cluster.python("-m", "pyinfra", inventory, deploy, "--json", *IN_BATCHES, *more)
        assert result.returncode == 0, result.stderr[-4000:]
        return json.loads(result.stdout)

    try:
        run(SITE, "-y")
        run("deploys/move_partitions.py", "-y")
        yield cluster, run
    finally:
        next(labs, None)


def batches(results):
    return [hosts for name, hosts in changed(results).items() if "batch" in name]


def test_a_change_takes_three_rounds_and_one_for_the_leader(ready, tmp_path):
    size = ("--driver", "nspawn", "--zookeepers", "1", "--brokers", BROKERS)
    heap = ("--data", "kafka_heap=300m")
    with racked(ready, tmp_path, *size) as (cluster, run):
        with cluster.under_load("batches", tmp_path / "done", 100, "--partitions", "48") as report:
            before, leader = cluster.pids(), active_controller(cluster)
            plan = [it for it in run(SITE, "--dry", *heap)["plan"] if "batch" in it["name"]]
            done = batches(run(SITE, "-y", *heap))
        nothing_lost(report)
        assert done == [sorted(it["hosts_with_change"]) for it in plan if it["hosts_with_change"]]
        assert len(done) == 4 and done[-1] == [leader]
        assert restarted_since(cluster, before) == {*cluster.brokers}
        assert batches(run(SITE, "-y", *heap)) == []


def test_hosts_with_encrypted_volumes_reboot_in_three_rounds(ready, tmp_path):
    size = ("--driver", "uml", "--controllers", "1", "--brokers", "6")
    with racked(ready, tmp_path, *size) as (cluster, run):
        before = cluster.everywhere(BOOT)
        with cluster.under_load("batches", tmp_path / "done", 50, "--partitions", "24") as report:
            done = batches(run(PATCH, "-y", "--data", "patch_reboot=True"))
        nothing_lost(report)
        assert [*map(len, done)] == [2, 2, 2]
        cluster.hang_up()
        after = cluster.everywhere(BOOT)
        assert not [name for name in before if before[name] == after[name]]
