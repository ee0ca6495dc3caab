"""On Debian 13, a ZooKeeper server and two brokers unlock their volumes at boot through AWS KMS.

The tests run in this order.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from strongbox.engine.facts import MissingPrerequisites
from strongbox.roles.volumes.boot import files
from strongbox.system.distros import DEBIAN
from tests.support.cluster import outage
from tests.support.cluster.lab_cluster import ACCESS, INVENTORY, SITE, Cluster
from tests.support.cluster.run_results import nothing_lost
from tests.support.disks import dracut, substitution
from tests.support.disks.boot_unlock import ACTIVE, BOOT, HOST, Booting, provisioned
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.verification.verify_runs import VERIFY, assert_passed

pytestmark = [pytest.mark.own_kernel, takes_long]


@pytest.fixture(scope="module")
def booting(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Booting]:
    size = ("--brokers", "2", "--data-disks", "1", "--debian", "13")
    yield from provisioned("h", tmp_path_factory.mktemp("aws"), *size)


@pytest.fixture(scope="module")
def whole(booting: Booting) -> Cluster:
    """Its cluster, with client bundles."""
    cluster = booting.cluster
    for name, options in (("admin", ["--operator"]), ("demo", [])):
        result = cluster.python("-m", "strongbox", "clients", "issue", "-i", INVENTORY, name,
                                "--out", str(cluster.lab.clients), *options)  # fmt: skip
        assert result.returncode == 0, result.stdout + result.stderr
    return cluster


def test_hosts_reboot_one_at_a_time_and_unlock_themselves_without_message_loss(
    whole: Cluster, tmp_path: Path
) -> None:
    """The next host reboots only when all replicas are in sync again."""
    with whole.under_load("boots", tmp_path / "done", 50) as report:
        for host in ("zk1", "kafka1"):
            whole.tool("reboot", host)
            outage.until_active(whole, host)
            until(lambda: outage.fully_replicated(whole), "every replica is in sync", 5)
    nothing_lost(report)


def test_verification_passes_on_debian_13(booting: Booting) -> None:
    releases = booting.cluster.everywhere(". /etc/os-release; echo $VERSION_ID")
    assert set(releases.values()) == {"13\n"}
    booting.works(ACCESS, BOOT)
    result = booting.deploy(VERIFY, BOOT, "--json")
    assert_passed(json.loads(result.stdout), result)


def test_substituted_disk_stays_closed_and_is_replaced(booting: Booting) -> None:
    substitution.assert_refused_and_replaced(booting, "data1")


def test_whole_cluster_unlocks_itself_after_a_power_cut(whole: Cluster) -> None:
    outage.all_at_once(whole, "power cut", unlock=lambda: None)


def test_initramfs_of_dracut_leaves_the_volumes_to_the_booted_system(
    booting: Booting, tmp_path: Path
) -> None:
    cluster = booting.cluster
    dracut.install(cluster, HOST, tmp_path)
    # The line of earlier releases, which shows that this dracut would copy it.
    booting.ssh("sed -i 's/x-initrd.attach=yes/x-initrd.attach/' /etc/crypttab")
    assert "strongbox-main" in dracut.build_initramfs(cluster, HOST)
    booting.works(SITE, BOOT)
    assert "strongbox" not in dracut.build_initramfs(cluster, HOST)

    dracut.boot_from_initramfs(cluster, HOST)
    booting.until(ACTIVE, "active")
    journal = booting.ssh("journalctl -b -o cat --no-pager")
    in_initramfs, after_switch = journal.split("Switching root", 1)
    assert "dracut" in in_initramfs
    assert "systemd-cryptsetup@" not in in_initramfs
    assert "strongbox-main: key delivered" in after_switch


def test_missing_systemd_cryptsetup_package_is_reported_as_a_prerequisite(booting: Booting) -> None:
    booting.ssh("dpkg --purge systemd-cryptsetup")
    fact, packages = MissingPrerequisites(), DEBIAN.resolve_package_names(files.PACKAGES)
    output = booting.ssh(fact.command(packages, [], DEBIAN.manager).get_raw_value())
    assert fact.process(output.splitlines()) == (("systemd-cryptsetup",), ())
