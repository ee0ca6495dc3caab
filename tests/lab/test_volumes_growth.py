"""LUKS volumes on several kinds of storage grow, and `strongbox status` reports unfinished work.

The tests run in this order, on a controller and a broker. The broker's data is in XFS on a
partition, in ext4 on a linear LVM logical volume, and on a striped one. The controller's disk is
behind a loop device with 4096-byte sectors.
"""

import base64
import json
import os
import re
import shlex
import signal
import struct
import subprocess
from contextlib import contextmanager

import pytest

from lab.dist.__main__ import KAFKA_4
from lab.kernel import apt_of
from tests.support.cluster.lab_cluster import INVENTORY, SITE, Cluster, lab_with
from tests.support.cluster.run_results import changed, failure_output, nothing_lost, serves
from tests.support.cluster.topologies import lab_beside
from tests.support.disks.volume_declarations import DISK, LVM
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.verification.verify_runs import VERIFY, answers

pytestmark = [pytest.mark.own_kernel, takes_long]

MIB = 1 << 20
DEVICES = {
    "data1": "/dev/disk/by-path/platform-uml-blkdev.2-part1",
    "data2": "/dev/mapper/kafka-data2",
}
# Three stripes have an optimal I/O size that is no power of two, to which cryptsetup aligns data.
STRIPED, LOOP = "/dev/mapper/kafka-data3", "/dev/loop0"
ATTACH_LOOP = f"modprobe loop && losetup --sector-size 4096 {LOOP} {DISK}main"
GROW = {"Volumes: grow": ["kafka1"]}


class Site:
    """The cluster with an inventory that declares these devices."""

    def __init__(self, cluster, folder):
        self.cluster, self.folder, self.mib = cluster, folder, {}
        self.inventory = str(folder / "lab.py")

    def declare(self, **mib):
        self.mib |= mib
        layout = {
            name: {
                "device": DEVICES[name],
                "min_gib": (it - 10) / 1024,
                "max_gib": (it + 10) / 1024,
            }
            for name, it in self.mib.items()
        }
        layout["data2"]["filesystem"] = "ext4"
        layout["data3"] = {"device": STRIPED, "min_gib": 0.5, "max_gib": 0.6}
        with lab_with(self.folder).open("a") as file:
            file.write(f"controllers[0][1]['volumes_layout']['main']['device'] = {LOOP!r}\n")
            file.write("del brokers[0][1]['volumes_layout']['data4']\n")
            file.write(f"brokers[0][1]['volumes_layout'].update({layout!r})\n")

    def ssh(self, script, **options):
        return self.cluster.ssh("kafka1", script, **options)

    def set_partition_size(self, size):
        """Write the partition table, and tell the kernel."""
        entry = struct.pack("<B3xB3xII", 0, 0x83, 2048, size // 512)
        table = base64.b64encode(bytes(446) + entry + bytes(48) + b"\x55\xaa").decode()
        self.ssh(
            f"base64 -d | dd of={DISK}data1 conv=fsync; udevadm settle; "
            f"resizepart {DISK}data1 1 {size // 512} || addpart {DISK}data1 1 2048 {size // 512}; "
            "udevadm settle",
            stdin=table,
        )

    def sizes(self, name):
        """Return the MiB of a volume's mapping, and roughly of its file system."""
        script = f"blockdev --getsize64 /dev/mapper/strongbox-{name}; "
        script += f"df -B1 --output=size /srv/strongbox-{name} | tail -1"
        return [int(word) // MIB for word in self.ssh(script).split()]

    def run(self, *options, deploy=SITE):
        result = self.cluster.python("-m", "pyinfra", self.inventory, deploy, "--json", *options)
        assert result.returncode == 0, result.stderr[-4000:]
        return json.loads(result.stdout), result.stderr

    def strongbox(self, command, *options):
        return self.cluster.python("-m", "strongbox", command, self.inventory, *options)

    def findings(self):
        return json.loads(self.strongbox("status", "--json").stdout)["findings"]

    def run_fix(self, finding):
        command = re.search("strongbox run [^`;]*", finding["fix"])[0]
        result = self.cluster.python("-m", *shlex.split(command), "-y")
        assert result.returncode == 0, result.stderr[-4000:]

    def kill_before(self, program, deploy, *options, argument=""):
        """Run a deploy, and kill it when it calls a program with that argument on the broker."""
        path = self.ssh(f"readlink -f $(command -v {program})").strip()
        waits = (
            f'#!/bin/sh\ncase "$*" in *{argument}*) ;; *) exec /root/real "$@" ;; esac\n'
            "touch /run/reached; while [ -e /run/reached ]; do sleep 0.2; done; exit 1\n"
        )
        self.ssh(
            f"cp {path} /root/real; cat >/root/waits; chmod +x /root/waits; "
            f"mount --bind /root/waits {path}",
            stdin=waits,
        )
        run = self.cluster.start(deploy, *options, inventory=self.inventory)
        try:
            until(lambda: run.ended() or self.ssh("ls /run/reached", check=False), program)
            assert not run.ended(), run.output()
        finally:
            run.process.send_signal(signal.SIGKILL)
            run.finish()
            self.ssh(f"umount --lazy {path}; rm -f /run/reached")

    @contextmanager
    def undisturbed(self, topic):
        """Send messages meanwhile. None may be lost, and no service or header may change."""
        headers = "; ".join(f"head -c 16M {device} | sha256sum" for device in DEVICES.values())
        before = self.cluster.pids(), self.ssh(headers)
        with self.cluster.under_load(topic, self.folder / topic, 50) as report:
            yield
        nothing_lost(report)
        assert (self.cluster.pids(), self.ssh(headers)) == before


@pytest.fixture(scope="module")
def site(ready, tmp_path_factory):
    cluster, debs = Cluster(lab_beside("g"), ready=ready), tmp_path_factory.mktemp("debs")
    subprocess.run([*apt_of("bookworm", debs / "apt"), "download", *LVM], cwd=debs, check=True)
    made = Site(cluster, tmp_path_factory.mktemp("inventory"))
    try:
        cluster.up(
            "--driver", "uml", "--debian", "12", "--controllers", "1", "--brokers", "1",
            "--data-disks", "4", release=KAFKA_4,
        )  # fmt: skip
        unpack = "base64 -d | tar -x --keep-directory-symlink --exclude ./usr/share -C /"
        for deb in debs.glob("*.deb"):
            files = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", deb])
            made.ssh(unpack, stdin=base64.b64encode(files).decode())
        made.ssh(f"udevadm control --reload; vgcreate kafka {DISK}data[234]")
        made.ssh("lvcreate --name data3 --stripes 3 --size 600M kafka")
        cluster.ssh("controller1", ATTACH_LOOP)
        made.ssh("lvcreate --name data2 --size 200M kafka")
        made.set_partition_size(400 * MIB)
        made.declare(data1=400, data2=200)
        made.run("-y")
        for name, options in (("admin", ["--operator"]), ("demo", [])):
            out = ("--out", str(cluster.lab.clients), *options)
            cluster.python("-m", "strongbox", "clients", "issue", "-i", INVENTORY, name, *out)
        yield made
    finally:
        cluster.down()


def read_headers(site):
    devices = [("controller1", LOOP), *(("kafka1", it) for it in (*DEVICES.values(), STRIPED))]
    dump = "cryptsetup luksDump --dump-json-metadata"
    return [json.loads(site.cluster.ssh(host, f"{dump} {device}")) for host, device in devices]


def test_volumes_are_created_on_each_kind_of_storage_and_pass_their_checks(site):
    assert site.cluster.ssh("controller1", f"blockdev --getss {LOOP}") == "4096\n"
    assert {header["segments"]["0"]["sector_size"] for header in read_headers(site)} == {4096}
    result = site.cluster.python("-m", "pyinfra", site.inventory, VERIFY, "--json")
    passed = answers(json.loads(result.stdout), "holds")
    for check in ("volumes.declared", "volumes.encrypted", "volumes.keys", "volumes.space"):
        assert {host for name, host in passed if name == check} == {*site.cluster.hosts}, check


def test_raising_min_gib_without_enlarging_the_disk_is_refused(site):
    site.declare(data2=400)
    result = site.cluster.python("-m", "pyinfra", site.inventory, SITE, "-y")
    site.declare(data2=200)
    assert "less than min_gib" in failure_output(
        result
    ) and "Nothing was changed" in failure_output(result)


def test_volumes_grow_under_load(site):
    before = {name: site.sizes(name) for name in DEVICES}
    table = "dmsetup table strongbox-data1 | cut -d ' ' -f 3-"
    options = site.ssh(table)
    assert ":logon:cryptsetup:" in options, "the volume key is in the kernel keyring"
    with site.undisturbed("enlarged"):
        site.set_partition_size(600 * MIB)
        site.ssh("lvextend --size 400M kafka/data2")
        results, output = site.run("-y")
        assert changed(results) == {} and output.count("more than max_gib") == 2

        site.declare(data1=600, data2=400)
        drift = site.strongbox("drift", SITE)
        assert drift.returncode == 2 and "Volumes: grow" in drift.stdout
        assert "'data1': grow its dm-crypt mapping from 0.38 to 0.57 GiB" in drift.stdout
        assert "grow its file system from 0.18 to 0.38 GiB" in drift.stdout
        assert {name: site.sizes(name) for name in DEVICES} == before

        assert changed(site.run("-y")[0]) == GROW
    for name, (mapping, filesystem) in before.items():
        assert site.sizes(name)[0] == mapping + 200 and site.sizes(name)[1] > filesystem + 180
    assert site.ssh(table) == options


def test_growth_killed_between_mapping_and_filesystem_is_finished_by_the_next_run(site):
    """The partition's new size is no multiple of the volume's sector size."""
    _, filesystem = site.sizes("data1")
    with site.undisturbed("killed"):
        site.set_partition_size(800 * MIB + 512)
        site.declare(data1=800)
        site.kill_before("xfs_growfs", SITE)
        assert site.sizes("data1") == [784, filesystem]
        assert [item["id"] for item in site.findings()] == ["volume.size"]
        results, output = site.run("-y")
        assert changed(results) == GROW and "dm-crypt mapping" not in output
    assert site.sizes("data1")[1] == filesystem + 200
    assert site.strongbox("drift", SITE).returncode == 0


def test_enlarged_disks_unlock_and_a_full_volume_grows(site):
    cluster, mount = site.cluster, "/srv/strongbox-data1"
    site.ssh(f"fallocate -l $(($(df -B1 --output=avail {mount} | tail -1) - 60000000)) {mount}/a")
    cluster.tool("stop", "kafka1")
    main = cluster.lab.disks(cluster.lab.host("kafka1"))[0].image
    os.truncate(main, main.stat().st_size + 1024 * MIB + 512)
    cluster.tool("start", "kafka1")
    site.ssh("vgchange --activate y")
    cluster.tool("reboot", "controller1")
    assert [cluster.active(host) for host in cluster.hosts] == ["inactive"] * 2
    cluster.ssh("controller1", ATTACH_LOOP)
    _, output = site.run("-y", deploy="deploys/unlock.py")
    assert "lab-main has 3.000 GiB, more than max_gib" in output
    assert f"{mount} is 9" in output
    assert [cluster.active(host) for host in cluster.hosts] == ["active"] * 2

    site.ssh(f"systemctl stop kafka; cat /dev/zero >{mount}/b", check=False)
    full = site.findings()[0]
    assert full["id"] == "disk.full" and "'Grow a volume'" in full["fix"]
    site.set_partition_size(1200 * MIB + 1024)
    site.declare(data1=1200)
    site.run_fix(full)
    assert site.sizes("data1")[0] == 1184
    serves(cluster)
    assert [item["id"] for item in site.findings()] == ["volume.size"]  # of `main`


def other_findings(site):
    return [item for item in site.findings() if item["id"] != "volume.size"]


def test_status_reports_a_key_rotation_that_stopped_between_hosts(site):
    site.kill_before("cryptsetup", "deploys/rotate_volume_keys.py")
    (finding,) = other_findings(site)
    assert (finding["id"], finding["hosts"]) == ("volume.rotation", ["kafka1"])
    site.run_fix(finding)
    assert other_findings(site) == []
    for header in read_headers(site):
        assert max(int(token["epoch"]) for token in header["tokens"].values()) > 1


def test_volume_growth_waits_until_an_unfinished_reencryption_is_complete(site):
    deploy, name = "deploys/reencrypt_volumes.py", site.cluster.lab.host("kafka1").fqdn
    confirm = ("-y", "--data", f"volumes_reencrypt_confirm={name}/data1")
    refused = site.cluster.python("-m", "pyinfra", site.inventory, deploy, *confirm)
    assert "no multiple of 4096 bytes" in failure_output(refused)

    confirm = ("--data", f"volumes_reencrypt_confirm={name}/data2")
    site.kill_before("cryptsetup", deploy, *confirm, argument="--resume-only")
    site.ssh("lvextend --size 600M kafka/data2")
    site.declare(data2=600)
    assert "re-encryption is unfinished" in failure_output(
        site.cluster.python("-m", "pyinfra", site.inventory, SITE, "-y")
    )
    (finding,) = other_findings(site)
    assert finding["id"] == "volume.reencryption" and site.sizes("data2")[0] == 384
    site.run_fix(finding)
    assert changed(site.run("-y")[0]) == GROW
    assert site.sizes("data2")[0] == 584 and other_findings(site) == []
    serves(site.cluster)


def test_closing_a_luks_volume_also_removes_its_alignment_mapping(site):
    site.ssh("systemctl stop kafka; umount /srv/strongbox-data1; cryptsetup close strongbox-data1")
    until(lambda: "data1" not in site.ssh("dmsetup ls"), "the aligned device's removal")
