"""Three hosts with LUKS lose a data disk and the custody of their keys, and are decommissioned."""

import json
import re
import subprocess

import pytest

from strongbox.custody import age_identity
from tests.support.disks.volume_declarations import DISK
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import decommission, revocation
from tests.support.scenarios.kraft import wait_until_healthy
from tests.support.scenarios.long.recovery import assert_verified_after_reset, reboot_and_unlock
from tests.support.scenarios.scenario import LEDGER
from tests.support.scenarios.zookeeper import observe_clients

pytestmark = [pytest.mark.own_kernel, takes_long]


def test_install(cluster):
    cluster.up("--driver", "uml", "--hosts", "3")
    cluster.install()
    cluster.check_ledger("consumed")
    cluster.state["clients"] = observe_clients(cluster, commit=True)
    cluster.assert_verified()  # a later step loses the audit logs that this report has seen


def test_replace_a_failed_data_disk(cluster):
    """Under a running broker, all reads and writes of the volume begin to fail."""
    host, volume = "kafka3", "strongbox-data1"
    disk = cluster.lab.disk(cluster.lab.host(host), "data1")
    fail = f'echo "0 $(blockdev --getsz /dev/mapper/{volume}) error" | dmsetup load {volume}'
    with cluster.loses_nothing():
        cluster.ssh(host, f"{fail} && dmsetup resume --nolockfs {volume}")
        failed = "the disk of /srv/strongbox-data1/kafka"
        until(lambda: failed in str(revocation.list_findings(cluster)), "a finding", 5)
        cluster.ssh(host, "systemctl stop kafka; umount /srv/strongbox-data1")
        cluster.ssh(host, f"cryptsetup close {volume}")
        cluster.tool("unplug", host, disk.name)
        size = disk.image.stat().st_size
        disk.image.unlink()
        subprocess.run(["truncate", f"--size={size}", disk.image], check=True)
        cluster.tool("plug", host, disk.name)
        cluster.ssh(host, f"udevadm wait {DISK}data1")
        option = re.search(r"volumes_wipe_confirm=[\w.:@-]+", cluster.refused("site"))[0]
        cluster.strongbox("run", "site", "-y", "--data", option)
        wait_until_healthy(cluster)
    assert f"{LEDGER}-0" in cluster.ssh(host, "ls /srv/strongbox-data1/kafka")


def test_recover_from_lost_custody(cluster):
    """Every volume is replaced, one host at a time."""
    cluster.lab.identity.unlink()
    age_identity.create_age_identity(cluster.lab.identity)
    close = f"""set -e
        systemctl stop kafka; systemctl stop kafka-controller
        systemctl stop 'host-audit*' 'host-metrics*'
        umount /srv/strongbox /srv/strongbox-data1
        for volume in main data1; do
            cryptsetup close strongbox-$volume
            wipefs --all {DISK}$volume && blkdiscard --zeroout {DISK}$volume
        done
        udevadm settle"""
    for host in cluster.hosts:
        cluster.ssh(host, close)
        refusal = cluster.refused("site", "--limit", host)
        option = re.search(r"volumes_wipe_confirm=[\w.:@,-]+", refusal)[0]
        cluster.strongbox("run", "site", "-y", "--limit", host, "--data", option)
        wait_until_healthy(cluster)
    cluster.strongbox("run", "try-keys", "-y")
    reboot_and_unlock(cluster, "kafka1")
    assert observe_clients(cluster)["offsets"] == cluster.state["clients"]["offsets"]
    cluster.assert_in_step()
    assert_verified_after_reset(cluster)


@pytest.mark.no_ledger
def test_decommission_all_hosts(cluster):
    """Each erasure leaves the other disks, and their key backups, to their own runs."""
    cluster.everywhere("systemctl stop kafka")  # while the controllers have a quorum
    for host in cluster.hosts:
        decommission.close_volumes(cluster, host)
    volumes = []
    for host in cluster.lab.hosts():
        for disk in cluster.lab.disks(host):
            uuid = cluster.ssh(host.name, f"cryptsetup luksUUID {disk.link}").strip()
            decommission.run_as_printed(cluster, "erase-volumes", uuid)
            cluster.ssh(host.name, f"cmp -n 16M {disk.link} /dev/zero")
            volumes.append(f"{host.fqdn}/{disk.name}")
    files = cluster.lab.evidence.glob("lab.erasures/*/erasure.json")
    records = [json.loads(file.read_text()) for file in files]
    assert sorted(it["volume"] for it in records) == sorted(volumes)
    assert all(it["host_decommissioned"] and it["deleted_key_backups"] for it in records)
