"""Replaces a guest's disk by a LUKS volume with an empty passphrase, and follows the advice."""

import json
import re
import shlex
import subprocess

from strongbox.roles.volumes.boot import files
from tests.support.cluster import outage
from tests.support.cluster.run_results import failure_output
from tests.support.disks.boot_unlock import BOOT
from tests.support.disks.volume_declarations import DISK, UNLOCK
from tests.support.execution.speed import until
from tests.support.verification.verify_runs import VERIFY, answers

RESTORE = "deploys/restore_header.py"
OTHER_KEY = "open with another volume key than the pinned one"
_BROKER = "kafka2"


def _mount_point(volume):
    return "/srv/strongbox" if volume == "main" else f"/srv/strongbox-{volume}"


def substitute(cluster, host, volume, original=None):
    """The new volume has the same UUIDs, label, tokens and files. It is left closed.

    :param original: where to save the disk's image first.
    """
    disk, name, mount = f"{DISK}{volume}", f"strongbox-{volume}", _mount_point(volume)
    script = f"""set -e
        systemctl stop 'kafka*' 'zookeeper*' 'host-audit*' 'host-metrics*'
        tar -C {mount} -cSf /var/tmp/files.tar .
        blkid -p -s UUID -o value /dev/mapper/{name}
        umount {mount}; udevadm settle; cryptsetup close {name}"""
    filesystem = cluster.ssh(host, script).strip()
    if original:
        image = next(
            it.image for it in cluster.lab.disks(cluster.lab.host(host)) if it.link == disk
        )
        subprocess.run(["cp", "--sparse=always", image, original], check=True)
    script = f"""set -e
        token=$(cryptsetup token export --token-id 0 {disk})
        echo | cryptsetup luksFormat --batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000 \
            --sector-size 4096 --uuid $(cryptsetup luksUUID {disk}) --label {name} {disk}
        printf %s "$token" | cryptsetup token import {disk}
        echo | cryptsetup open {disk} other
        mkfs.xfs -qf -m uuid={filesystem} /dev/mapper/other
        mount /dev/mapper/other /mnt; tar -C /mnt -xf /var/tmp/files.tar; rm /var/tmp/files.tar
        umount /mnt; udevadm settle; cryptsetup close other"""
    cluster.ssh(host, script)


def close_as_printed(cluster, host, output):
    cluster.ssh(host, re.search(r"run `([^`]+)` on the host", " ".join(output.split()))[1])


def _assert_closed(cluster, host, volume):
    unit = shlex.quote(f"systemd-cryptsetup@strongbox\\x2d{volume}")
    state = f"systemctl is-active {unit} || :"
    until(lambda: cluster.ssh(host, state).strip() in ("active", "failed"), "the unit's result")
    assert f"strongbox-{volume}" not in cluster.ssh(host, "ls /dev/mapper").split()
    assert cluster.active(host) == "inactive"


def assert_closed_at_boot(cluster, host, volume):
    """Also if the key server crashes, is missing or does not listen, or the opener is missing."""
    cluster.ssh(host, f"mv {files.MODULES} /root/moved")
    cluster.tool("reboot", host)
    _assert_closed(cluster, host, volume)
    cluster.ssh(host, f"mv /root/moved {files.MODULES}")
    cluster.tool("reboot", host)
    _assert_closed(cluster, host, volume)
    assert "is not authentic" in cluster.ssh(host, "journalctl -b -t strongbox-key")
    for other in cluster.lab.disks(cluster.lab.host(host)):
        if other.name != volume:
            cluster.ssh(host, f"systemctl start {_mount_point(other.name)}")
    start = f"systemctl reset-failed; systemctl start {cluster.service(host)}"
    for path in (files.PROGRAM, files.SOCKET, files.ALIGN_PROGRAM):
        cluster.ssh(host, f"mv {path} {path}.moved; {start}; mv {path}.moved {path}")
        _assert_closed(cluster, host, volume)


def assert_refused_and_replaced(booting, volume):
    """Needs two brokers that unlock at boot, each with one data disk. Leaves them healthy."""
    cluster, topic = booting.cluster, f"before-{volume}"
    disk, name = f"{DISK}{volume}", f"strongbox-{volume}"
    cluster.kafka("topics", "--create", "--topic", topic, "--replica-assignment", "1:2")
    cluster.ssh("kafka1", f"echo canary | kafka-cli console-producer --topic {topic}")
    cluster.ssh(_BROKER, f"head -c 1M {disk} >/root/pinned")
    substitute(cluster, _BROKER, volume)
    assert_closed_at_boot(cluster, _BROKER, volume)
    restore = BOOT | {"volumes_restore": f"{_BROKER}.lab.test/{volume}"}
    assert "does not decrypt its data" in failure_output(booting.deploy(RESTORE, restore))

    # With the authentic header back on the disk, only the mapping differs.
    write = f"dd of={disk} bs=1M oflag=direct conv=notrunc status=none if=/root/"
    script = f"""set -e
        echo | cryptsetup open {disk} {name}; head -c 1M {disk} >/root/foreign; {write}pinned
        systemctl reset-failed; systemctl start kafka || echo refused; journalctl -b -u kafka"""
    journal = cluster.ssh(_BROKER, script)
    assert journal.startswith("refused") and OTHER_KEY in journal
    found = answers(
        json.loads(booting.deploy(VERIFY, BOOT, "--json", "--limit", _BROKER).stdout), "finding"
    )
    for check in ("volumes.declared", "volumes.encrypted"):
        assert OTHER_KEY in " ".join(found[check, _BROKER])
    status = booting.status()
    assert status.returncode == 2 and OTHER_KEY in status.stdout
    cluster.ssh(_BROKER, f"{write}foreign; rm /root/pinned /root/foreign")
    assert OTHER_KEY in failure_output(booting.deploy(RESTORE, restore))

    close_as_printed(cluster, _BROKER, status.stdout)
    advice = failure_output(booting.deploy(UNLOCK, BOOT))
    options = re.search(r"empty volume: `strongbox run site(?: -i \S+)? ([^`]+)`", advice)[1]
    booting.works("deploys/site.py", BOOT, *options.split())
    cluster.tool("reboot", _BROKER)
    outage.until_active(cluster, _BROKER)
    until(lambda: booting.status().returncode == 0, "the cluster is healthy")
    cluster.ssh(_BROKER, f"grep -q canary /srv/strongbox-data1/kafka/{topic}-0/*.log")
