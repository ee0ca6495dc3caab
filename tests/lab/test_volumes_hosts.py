"""Three ZooKeeper servers and a broker with LUKS volumes, which the operator unlocks.

The tests run in this order, and each leaves a healthy cluster to the next.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cluster import outage
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import changed, nothing_lost
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.disks import at_rest
from tests.support.disks.volume_declarations import unlock
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.monitoring.prometheus import programs as programs
from tests.support.monitoring.prometheus import watching

pytestmark = [pytest.mark.own_kernel, takes_long]


@pytest.fixture(scope="module")
def encrypted(ready):
    """The hosts are configured like a company's (lab/corporate.py)."""
    size = ("--zookeepers", "3", "--brokers", "1", "--data-disks", "1")
    yield from provisioned(lab_beside("k"), ready, "--driver", "uml", "--corporate", *size)


def test_no_plaintext_or_key_is_outside_the_volumes(encrypted: Cluster, tmp_path: Path) -> None:
    at_rest.assert_no_plaintext_on_disks(encrypted, tmp_path)
    at_rest.assert_service_folders_are_on_luks(encrypted)
    at_rest.assert_no_key_was_recorded(encrypted)


def test_zookeeper_host_reboots_under_load_and_prometheus_alerts_until_it_is_unlocked(
    encrypted: Cluster, programs: Path, tmp_path: Path
) -> None:
    """It also alerts on a full volume, which a container cannot have."""
    host, folder = encrypted.zookeepers[-1], "/srv/strongbox/kafka/tmp"
    with watching(encrypted, programs) as prometheus:
        free = f"$(df --output=avail -B1 {folder} | tail -n 1)"
        encrypted.ssh("kafka1", f"fallocate -l $(({free} / 10 * 9)) {folder}/large")
        prometheus.expects("DiskFull")
        encrypted.ssh("kafka1", f"rm {folder}/large")
        with encrypted.under_load("reboots", tmp_path / "done", 50) as report:
            encrypted.tool("reboot", host)
            prometheus.expects("HostSilent")
            unlock(encrypted)
            assert encrypted.active(host) == "active"
        nothing_lost(report)
        until(lambda: not prometheus.asked("up == 0"), "all hosts", 3)


@pytest.mark.parametrize("how", ["reboot", "power cut"])
def test_acknowledged_records_survive_an_outage_of_all_hosts(encrypted: Cluster, how: str) -> None:
    """One run of deploys/unlock.py brings the cluster back."""
    outage.all_at_once(encrypted, how, lambda: unlock(encrypted))
    assert changed(encrypted.site()) == {}


def test_verification_has_no_finding_but_journal_gaps(encrypted: Cluster) -> None:
    at_rest.assert_verified_after_power_cut(encrypted)
