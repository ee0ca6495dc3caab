"""One host whose only volume unlocks at boot: that volume fills up, and Debian 12 becomes 13."""

import pytest

from tests.support.disks.volume_declarations import DISK
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import kraft as support
from tests.support.scenarios.long import debian_mirror as mirror
from tests.support.scenarios.long.storage import DEVICES, install_packages, reboot_unattended
from tests.support.scenarios.revocation import list_findings
from tests.support.scenarios.vault import in_lab, issue_host_credential, openbao

__all__ = ["in_lab", "openbao"]
pytestmark = [pytest.mark.own_kernel, takes_long]
_HOST = "kafka1"


def _declare_size(cluster, gib):
    main = {"device": DEVICES["main"], "min_gib": gib - 0.1, "max_gib": gib + 0.1}
    cluster.declare(volumes_layout={"main": main})


@pytest.mark.no_ledger
def test_prepare_the_host(cluster):
    cluster.up("--driver", "uml", "--hosts", "1", "--debian", "12")
    install_packages(cluster, _HOST, "lvm2")
    cluster.ssh(_HOST, f"vgcreate system {DISK}main && lvcreate --name main --size 1G system")


def test_install(cluster, openbao, in_lab):
    _declare_size(cluster, 1)
    issue_host_credential(cluster, openbao, in_lab, _HOST)
    cluster.install()


@pytest.mark.no_ledger
def test_fill_the_main_volume(cluster, openbao):
    """With records, until Kafka crashes. Most of the space is taken beforehand, to save time."""
    free = int(cluster.ssh(_HOST, "df -B1 --output=avail /srv/strongbox").split()[-1])
    cluster.ssh(_HOST, f"umask 077; fallocate -l {free - (4 << 20)} /srv/strongbox/filler")
    before, client = cluster.pids(), cluster.lab.clients / "demo/librdkafka.properties"
    produce = f"kcat -F {client} -P -t load -X message.timeout.ms=20000"
    cluster.within("sh", "-c", f"head -c 64M /dev/urandom | base64 -w 100000 | {produce}")
    until(lambda: cluster.pids() != before, "the broker's crash", 3)
    assert ("disk.full", [_HOST], "/srv/strongbox is full") in list_findings(cluster)


def test_grow_the_full_volume(cluster, openbao):
    cluster.ssh(_HOST, "lvextend --size 1.75G system/main")
    _declare_size(cluster, 1.75)
    cluster.strongbox("run", "site", "-y")
    support.wait_until_healthy(cluster)
    cluster.ssh(_HOST, "rm /srv/strongbox/filler")


def test_upgrade_to_debian_13_in_place(cluster, openbao):
    with mirror.serve_upgrade(cluster, _HOST):
        cluster.ssh(_HOST, "systemctl stop kafka && systemctl stop kafka-controller")
        cluster.ssh(_HOST, mirror.UPGRADE)
        reboot_unattended(cluster, _HOST, ["main"])
        assert cluster.ssh(_HOST, ". /etc/os-release; echo $VERSION_ID") == "13\n"
        cluster.deploy("unlock")
        cluster.deploy("site")
        cluster.assert_verified()
    cluster.assert_in_step()


def test_rotate_the_volume_keys_with_the_new_cryptsetup(cluster, openbao):
    cluster.deploy("rotate_volume_keys", volumes_rotate="all")
    reboot_unattended(cluster, _HOST, ["main"])
    support.wait_until_healthy(cluster)
