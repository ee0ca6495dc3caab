"""Hosts with their own kernel and LUKS disks: what the raw disks reveal, and recovery after a boot.

The tests run in this order, and each leaves a healthy cluster to the next.
"""

from __future__ import annotations

import base64
import json
import secrets
import string
import subprocess
import uuid
from pathlib import Path

import pytest

from strongbox.roles.custody.protocol import KeyContext
from strongbox.roles.custody.settings import CustodySettings
from strongbox.roles.volumes import token
from tests.examples import THOROUGH, takes_long
from tests.lab import held, leaks, outage, raw
from tests.lab.clients import bundles, exchange
from tests.lab.conftest import Cluster, changed, lab_beside, nothing_lost, provisioned, serves
from tests.lab.deviations import Deviation, on_own_kernels
from tests.lab.prometheus import programs as programs
from tests.lab.prometheus import watching
from tests.lab.verify_support import answers, check, verify
from tests.lab.volumes_support import ROTATE, unlock
from tests.speed import until

pytestmark = pytest.mark.own_kernel

DATA = "/srv/strongbox-data*/kafka" if THOROUGH else "/srv/strongbox/kafka/data"
RATE = 200  # messages per second: these hosts' JVMs run at a tenth of the machine's speed


@pytest.fixture(scope="module")
def encrypted(ready):
    """Hosts with LUKS volumes, configured like a company's (lab/corporate.py).

    A thorough run needs a quorum and two replicas to reboot hosts under load, and gives the brokers
    data disks.
    """
    size = (
        ("--zookeepers", "3", "--brokers", "2", "--data-disks", "2")
        if THOROUGH
        else ("--controllers", "1", "--brokers", "1")
    )
    yield from provisioned(lab_beside("k"), ready, "--driver", "uml", "--corporate", *size)


def test_a_second_run_changes_nothing(encrypted: Cluster) -> None:
    before = encrypted.pids()
    assert changed(encrypted.site()) == {}
    assert encrypted.pids() == before


def test_raw_disk_images_contain_no_plaintext(encrypted: Cluster, tmp_path: Path) -> None:
    """No disk has a message, a topic's name, a private key or a log line. As a control, the same
    search finds each of them in the same files on an unencrypted disk.

    An end-to-end encrypted message is not even in the files of the unlocked volumes."""
    message, sealed = (f"CANARY-{uuid.uuid4().hex}" for _ in range(2))
    # No digits: they would be redacted from a log if they looked like a card number.
    topic = "canary-" + "".join(secrets.choice(string.ascii_lowercase) for _ in range(24))
    exchange(encrypted, topic, message)
    applications = bundles(encrypted, tmp_path, "payments", "billing")
    exchange(encrypted, f"encrypted-{uuid.uuid4().hex[:8]}", sealed, *applications)
    # Memory is searched only in containers: here the search would stall the broker.
    held.by_no_broker(sealed, message, encrypted, memory=False)
    key = encrypted.ssh("kafka1", "sed -n 3p /srv/strongbox/kafka/tls/internal.pem").strip()
    assert len(key) >= 20
    # On standard input: sudo writes arguments into the journal.
    find = f"grep -hm1 {topic} /srv/strongbox/kafka/logs/server.log"
    log = encrypted.ssh("kafka1", "sh", stdin=find).strip()
    encrypted.everywhere("sync")
    # The control has the hosts' own files, in an unencrypted file system.
    plain = tmp_path / "plain"
    plain.mkdir()
    for host, pattern in (
        ("kafka1", f"{DATA}/{topic}-0/*.log"),
        ("kafka1", "/srv/strongbox/kafka/tls/*.pem"),
        ("kafka1", "/srv/strongbox/kafka/logs/server.log"),
        ("zk1", "/srv/strongbox/zookeeper/data/version-2/log.*")
        if encrypted.zookeepers
        else ("controller1", "/srv/strongbox/kafka-controller/data/__cluster_metadata-0/*.log"),
    ):
        # Records are cut off where the logs' preallocated zeros begin.
        packed = encrypted.ssh(host, "sh", stdin=f"cat {pattern} | gzip | base64 -w0")
        data = subprocess.run(
            ["gzip", "-d"], input=base64.b64decode(packed), capture_output=True, check=True
        ).stdout
        (plain / f"{host}-{len(list(plain.iterdir()))}").write_bytes(data)
    control = tmp_path / "control.img"
    with control.open("wb") as file:
        file.truncate(512 << 20)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", plain, control], check=True)
    words = [message.encode(), topic.encode(), key.encode(), log.encode()]
    in_control = raw.found(control, words)
    assert all(in_control.values()), f"the search itself does not work: {in_control}"
    disks = [Path(disk["image"]) for host in encrypted.info["hosts"] for disk in host["disks"]]
    roots = [encrypted.lab.host_folder(host) / "root.cow" for host in encrypted.hosts]
    assert len(disks) >= len(encrypted.hosts) + THOROUGH * len(encrypted.brokers)
    for image in [*disks, *roots]:
        assert raw.found(image, words) == dict.fromkeys(words, 0), image


def test_no_key_is_in_sudos_recordings(encrypted: Cluster) -> None:
    keys = leaks.tls_secrets(encrypted) | leaks.volume_secrets(encrypted)
    for host in encrypted.hosts:
        assert leaks.in_recordings(encrypted, host, keys) == set()


def test_service_folders_are_on_the_luks_volume_with_safe_mount_options(encrypted: Cluster) -> None:
    # Kafka writes files that are gone a moment later.
    wanted = "-ignore_readdir_race -xdev -perm /o=rwx ! -type l -print"
    look = (
        "for folder in data tls logs tmp; do "
        "findmnt -no SOURCE,OPTIONS --target /srv/strongbox/[kz]*/$folder; done; "
        f"find /srv/strongbox* {wanted}"
    )
    for host, said in encrypted.everywhere(look).items():
        lines = [line.split() for line in said.splitlines()]
        assert [line[0] for line in lines] == ["/dev/mapper/strongbox-main"] * 4, (host, said)
        for _, options in lines:
            assert {"noatime", "nodev", "nosuid", "noexec"} <= set(options.split(","))


@pytest.mark.parametrize("codec", [pytest.param("gzip", marks=takes_long), "lz4", "snappy", "zstd"])
def test_compression_codecs_work_with_noexec_volumes(encrypted: Cluster, codec: str) -> None:
    """The broker decompresses batches to validate them, with native libraries that it unpacks."""
    command = encrypted.load("--topic", codec, "--messages", "300", "--compression", codec)
    nothing_lost(json.loads(encrypted.run(*command).stdout))


@takes_long
def test_volume_keys_are_rotated_under_load(encrypted: Cluster, tmp_path: Path) -> None:
    """Only the new key opens the volume, no service restarts, and no produce request fails.

    One host of each role is rotated, as every volume takes minutes here.
    """
    rotated = [encrypted.zookeepers[0], encrypted.brokers[0]]
    keys = {host: _volume_key(encrypted, host) for host in rotated}
    before = encrypted.pids()
    with encrypted.under_load("keys", tmp_path / "done", RATE) as report:
        only = [word for host in rotated for word in ("--limit", host)]
        result = encrypted.pyinfra("-y", *only, deploy=ROTATE)
        assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    nothing_lost(report)
    assert encrypted.pids() == before
    for host, old in keys.items():
        assert _opens(encrypted, host, old) == 2, f"the old key still opens {host}"
        new = _volume_key(encrypted, host)
        assert new != old
        assert _opens(encrypted, host, new) == 0
    assert changed(encrypted.site()) == {}


def _device(cluster: Cluster, host: str) -> str:
    disks = next(item["disks"] for item in cluster.info["hosts"] if item["name"] == host)
    return next(str(disk["link"]) for disk in disks if disk["name"] == "main")


def _volume_key(cluster: Cluster, host: str) -> bytes:
    """Return the key of the host's main volume, unwrapped as on the operator's machine."""
    dumped = cluster.ssh(host, f"cryptsetup luksDump --dump-json-metadata {_device(cluster, host)}")
    found = [token.parse_luks_token(item) for item in json.loads(dumped)["tokens"].values()]
    wrapped = next(item.wrapped for item in found if item is not None and item.wrapped)
    name = next(item["fqdn"] for item in cluster.info["hosts"] if item["name"] == host)
    settings = CustodySettings(
        recipients=(cluster.lab.recipient,),
        identity_file=str(cluster.lab.identity),
    )
    return settings.create_key_wrapper().unwrap(wrapped, KeyContext("lab", name, "main", "volume"))


def _opens(cluster: Cluster, host: str, key: bytes) -> int:
    """cryptsetup's exit code: 0 when the key opens the volume, 2 when it does not."""
    script = (
        "head -n 1 | base64 -d | cryptsetup open --test-passphrase --key-file - "
        f"--keyfile-size {len(key)} {_device(cluster, host)}; echo $?"
    )
    return int(cluster.ssh(host, script, stdin=base64.b64encode(key).decode() + "\n"))


@takes_long
def test_after_a_power_cut_kafka_does_not_start_until_its_volume_is_unlocked(
    encrypted: Cluster,
) -> None:
    encrypted.tool("cut", "kafka1")
    encrypted.tool("start", "kafka1")
    assert encrypted.active("kafka1") == "inactive"
    assert encrypted.ssh("kafka1", "ls -A /srv/strongbox") == ""
    # A manual start does nothing either: the unit requires its mount points.
    encrypted.ssh("kafka1", "systemctl start kafka")
    assert encrypted.active("kafka1") == "inactive"
    # With another file system mounted there, the start guard refuses.
    said = encrypted.ssh(
        "kafka1",
        "for place in /srv/strongbox*; do mount -t tmpfs other $place; done; "
        "mkdir -p /srv/strongbox/kafka/tmp; systemctl start kafka || :; systemctl stop kafka; "
        "journalctl -b -u kafka -o cat; umount /srv/strongbox*; systemctl reset-failed kafka || :",
    )
    assert "strongbox guard: /srv/strongbox" in said
    unlock(encrypted)
    assert encrypted.active("kafka1") == "active"
    serves(encrypted, "after-cut")


@takes_long
@pytest.mark.parametrize("hosts", ["zookeepers", "brokers"])
def test_hosts_reboot_one_at_a_time_under_load_and_are_unlocked(
    encrypted: Cluster, hosts: str, tmp_path: Path
) -> None:
    names = encrypted.zookeepers if hosts == "zookeepers" else encrypted.brokers
    with encrypted.under_load("reboots", tmp_path / "done", RATE) as report:
        for host in names:
            encrypted.tool("reboot", host)
            unlock(encrypted)
            assert encrypted.active(host) == "active"
    nothing_lost(report)


@takes_long
@pytest.mark.parametrize("how", outage.WAYS)
def test_acknowledged_records_survive_an_outage_of_all_hosts(encrypted: Cluster, how: str) -> None:
    """One run of deploys/unlock.py brings the cluster back."""
    outage.all_at_once(encrypted, how, lambda: unlock(encrypted))
    assert changed(encrypted.site()) == {}


@takes_long
def test_verification_of_an_encrypted_cluster_has_no_finding_but_journal_gaps(
    encrypted: Cluster,
) -> None:
    report, result = verify(encrypted)
    found = answers(report, "finding")
    # The power cuts above can cost the journal its last lines, and the report must say so.
    for (claim, _), lines in found.items():
        assert claim == "audit.written", found
        assert all("Lines of the journal are missing" in line for line in lines), found
    assert answers(report, "could not tell") == {}
    assert result.returncode == (2 if found else 0)
    assert report["inventory"]["gaps"] == []
    luks = [it for it in report["inventory"]["assets"] if it.get("kind") in ("machine", "volume")]
    assert {it["host"] for it in luks} == {*encrypted.hosts} and all(it["created"] for it in luks)


def test_verify_reports_kernel_and_volume_deviations(encrypted: Cluster) -> None:
    """It also reports that no key holder has tested the keys."""
    # A gap that the previous test's report showed is reported for a day.
    gaps = [
        Deviation("a journal gap", host, claim)
        for folder in encrypted.lab.list_reports()[-1:]
        for claim, host in answers(json.loads((folder / "report.json").read_text()), "finding")
        if claim == "audit.written"
    ]
    deviations = [*on_own_kernels(encrypted.hosts[0]), *gaps]
    check(encrypted, deviations, {"custody_try_days": 30}, everywhere="volumes.tried")


@takes_long
def test_prometheus_alerts_on_full_disks_and_locked_volumes(
    encrypted: Cluster, programs: Path
) -> None:
    broker, folder = encrypted.brokers[0], "/srv/strongbox/kafka/tmp"
    with watching(encrypted, programs) as prometheus:
        free = f"$(df --output=avail -B1 {folder} | tail -n 1)"
        encrypted.ssh(broker, f"fallocate -l $(({free} / 10 * 9)) {folder}/large")
        prometheus.expects("DiskFull")
        encrypted.ssh(broker, f"rm {folder}/large")
        encrypted.tool("reboot", broker)
        prometheus.expects("HostSilent")
        unlock(encrypted)
        until(lambda: not prometheus.asked("up == 0"), "all hosts")
