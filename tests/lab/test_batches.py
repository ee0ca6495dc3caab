"""Brokers in three racks restart in batches, under load."""

import os

from lab.dist.__main__ import KAFKA_3
from tests.support.cluster.lab_cluster import SITE
from tests.support.cluster.racked_brokers import batches, racked
from tests.support.cluster.run_results import nothing_lost
from tests.support.cluster.server_restarts import active_controller, restarted_since
from tests.support.execution.thorough import takes_long

pytestmark = takes_long
# Two in each rack are the fewest that restart together.
BROKERS = os.environ.get("STRONGBOX_LAB_BROKERS", "6")


def test_config_change_restarts_brokers_in_three_batches_and_the_active_controller_last(
    ready, tmp_path
):
    size = ("--driver", "nspawn", "--zookeepers", "1", "--brokers", BROKERS)
    heap = ("--data", "kafka_heap=300m")
    with racked("t", ready, tmp_path, *size, release=KAFKA_3) as (cluster, run):
        with cluster.under_load("batches", tmp_path / "done", 20, "--partitions", "24") as report:
            before, leader = cluster.pids(), active_controller(cluster)
            plan = [it for it in run(SITE, "--dry", *heap)["plan"] if "batch" in it["name"]]
            done = batches(run(SITE, "-y", *heap))
        nothing_lost(report)
        assert done == [sorted(it["hosts_with_change"]) for it in plan if it["hosts_with_change"]]
        assert len(done) == 4 and done[-1] == [leader]
        assert restarted_since(cluster, before) == {*cluster.brokers}
        assert batches(run(SITE, "-y", *heap)) == []
