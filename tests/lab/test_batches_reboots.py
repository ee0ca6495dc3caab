"""A controller, and four brokers in three racks, all with LUKS, are patched under load."""

import pytest

from lab.dist.__main__ import KAFKA_4
from tests.support.cluster.racked_brokers import batches, racked
from tests.support.cluster.run_results import nothing_lost
from tests.support.disks import at_rest
from tests.support.execution.thorough import takes_long
from tests.support.hosts.patching import BOOT, INSTALLED, PATCH
from tests.support.verification.deviations import UPDATE

pytestmark = [pytest.mark.own_kernel, takes_long]
# A batch leaves as many brokers running as the default replication factor.
TWO_REPLICAS = (
    "kafka_default_replication_factor=2",
    "kafka_min_insync_replicas=1",
    "kafka_allow_acks_from_one_replica=True",
)


def test_hosts_of_one_rack_reboot_together_and_are_unlocked(ready, tmp_path):
    size = ("--driver", "uml", "--controllers", "1", "--brokers", "4")
    lab = racked("x", ready, tmp_path, *size, release=KAFKA_4, settings=TWO_REPLICAS)
    with lab as (cluster, run):
        at_rest.assert_service_folders_are_on_luks(cluster)
        cluster.everywhere(UPDATE)
        before = cluster.everywhere(BOOT)
        with cluster.under_load("batches", tmp_path / "done", 20, "--partitions", "12") as report:
            done = batches(run(PATCH, "-y", "--data", "patch_reboot=True"))
        nothing_lost(report)
        assert sorted(done) == [["kafka1", "kafka4"], ["kafka2"], ["kafka3"]]
        cluster.hang_up()
        after = cluster.everywhere(BOOT)
        assert not [name for name in before if before[name] == after[name]]
        assert {*cluster.everywhere(INSTALLED).values()} == {"2"}
