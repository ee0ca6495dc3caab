"""What the disks of hosts with LUKS volumes reveal, and which keys open them."""

from __future__ import annotations

import base64
import secrets
import string
import subprocess
import uuid
from pathlib import Path

from tests.support.clients.lab_clients import bundles, exchange
from tests.support.clients.undeclared_acls import remove_prepared_acls
from tests.support.cluster.lab_cluster import Cluster
from tests.support.disks.volume_declarations import DISK
from tests.support.leaks import broker_search, disk_image_search, root_disk_search
from tests.support.verification.verify_runs import answers, assert_exit_code, read_newest, verify


def assert_no_plaintext_on_disks(cluster: Cluster, folder: Path) -> None:
    """No disk has a message, a topic's name, a private key or a log line. As a control, the same
    search finds each of them in the same files on an unencrypted disk.

    An end-to-end encrypted message is not even in the files of the unlocked volumes."""
    message, sealed = (f"CANARY-{uuid.uuid4().hex}" for _ in range(2))
    # No digits: they would be redacted from a log if they looked like a card number.
    topic = "canary-" + "".join(secrets.choice(string.ascii_lowercase) for _ in range(24))
    exchange(cluster, topic, message)
    applications = bundles(cluster, folder, "payments", "billing")
    encrypted_topic = f"encrypted-{uuid.uuid4().hex[:8]}"
    exchange(cluster, encrypted_topic, sealed, *applications)
    # Memory is searched only in containers: here the search would stall the broker.
    broker_search.by_no_broker(sealed, message, cluster, memory=False)
    key = cluster.ssh("kafka1", "sed -n 3p /srv/strongbox/kafka/tls/internal.pem").strip()
    assert len(key) >= 20
    # On standard input: sudo writes arguments into the journal.
    find = f"grep -hm1 {topic} /srv/strongbox/kafka/logs/server.log"
    log = cluster.ssh("kafka1", "sh", stdin=find).strip()
    cluster.everywhere("sync")
    # The control has the hosts' own files, in an unencrypted file system.
    plain = folder / "plain"
    plain.mkdir()
    for host, pattern in (
        ("kafka1", f"$(find /srv -type d -name {topic}-0)/*.log"),
        ("kafka1", "/srv/strongbox/kafka/tls/*.pem"),
        ("kafka1", "/srv/strongbox/kafka/logs/server.log"),
        ("zk1", "/srv/strongbox/zookeeper/data/version-2/log.*")
        if cluster.zookeepers
        else (cluster.quorum[0], "/srv/strongbox/kafka-controller/data/__cluster_metadata-0/*.log"),
    ):
        # Records are cut off where the logs' preallocated zeros begin.
        packed = cluster.ssh(host, "sh", stdin=f"cat {pattern} | gzip | base64 -w0")
        data = subprocess.run(
            ["gzip", "-d"], input=base64.b64decode(packed), capture_output=True, check=True
        ).stdout
        (plain / f"{host}-{len(list(plain.iterdir()))}").write_bytes(data)
    control = folder / "control.img"
    with control.open("wb") as file:
        file.truncate(512 << 20)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-d", plain, control], check=True)
    words = [message.encode(), topic.encode(), key.encode(), log.encode()]
    in_control = disk_image_search.found(control, words)
    assert all(in_control.values()), f"the search itself does not work: {in_control}"
    disks = [Path(disk["image"]) for host in cluster.info["hosts"] for disk in host["disks"]]
    roots = [cluster.lab.host_folder(host) / "root.cow" for host in cluster.hosts]
    assert len(disks) >= len(cluster.hosts) + cluster.lab.plan().data_disks * len(cluster.brokers)
    for image in [*disks, *roots]:
        assert disk_image_search.found(image, words) == dict.fromkeys(words, 0), image
    # Last, as sudo writes the topic's name into the journal.
    remove_prepared_acls(cluster, topic, encrypted_topic)


def assert_no_key_was_recorded(cluster: Cluster) -> None:
    """No current TLS or LUKS key is in sudo's recordings."""
    keys = root_disk_search.tls_secrets(cluster) | root_disk_search.volume_secrets(cluster)
    for host in cluster.hosts:
        assert root_disk_search.in_recordings(cluster, host, keys) == set(), host


def assert_service_folders_are_on_luks(cluster: Cluster) -> None:
    """The mount options are safe too, and other users have no permission on any file."""
    # Kafka writes files that are gone a moment later.
    script = """
        for service in /srv/strongbox/[kz]*; do for folder in data tls logs tmp; do
            findmnt -no SOURCE,OPTIONS --target $service/$folder
        done; done
        find /srv/strongbox* -ignore_readdir_race -xdev -perm /o=rwx ! -type l -printf '%p %m\\n'"""
    for host, output in cluster.everywhere(script).items():
        lines = [line.split() for line in output.splitlines()]
        if cluster.lab.host(host).shared_with:  # the accounts of all its services pass through
            lines.remove(["/srv/strongbox", "751"])
        folders = 4 * len(cluster.lab.host(host).groups)
        assert [line[0] for line in lines] == ["/dev/mapper/strongbox-main"] * folders, host
        for _, options in lines:
            assert {"noatime", "nodev", "nosuid", "noexec"} <= set(options.split(","))


def assert_verified_after_power_cut(cluster: Cluster) -> None:
    report, result = verify(cluster)
    found = answers(report, "finding")
    # A power cut can cost the journal its last lines, and the report must say so.
    for (claim, _), lines in found.items():
        assert claim == "audit.written", found
        assert all("Lines of the journal are missing" in line for line in lines), found
    assert answers(report, "could not tell") == {}
    assert_exit_code(report, result)
    assert report["inventory"]["gaps"] == []
    luks = [it for it in report["inventory"]["assets"] if it.get("kind") in ("machine", "volume")]
    assert {it["host"] for it in luks} == {*cluster.hosts} and all(it["created"] for it in luks)
    page = read_newest(cluster, "report.html")
    assert '<li class="is-good"><b>In transit</b>' in page
    assert f"LUKS2 AES-256-XTS for the data volumes on {len(cluster.hosts)} of " in page


def read_keys(cluster: Cluster, host: str) -> dict[str, bytes]:
    """Return the "machine key", "recovery key" and "volume key" of the host's volume `main`."""
    named = (
        (*name.partition(": "), key)
        for key, name in root_disk_search.volume_secrets(cluster).items()
    )
    return {kind: key for owner, _, kind, key in named if owner == host}


def opens(cluster: Cluster, host: str, key: bytes) -> bool:
    """Return whether the key opens a keyslot of the host's volume `main`."""
    script = f"base64 -d | cryptsetup open --test-passphrase --key-file - {DISK}main; echo $?"
    status = int(cluster.ssh(host, script, stdin=base64.b64encode(key).decode()))
    assert status in (0, 2), "cryptsetup failed for another reason than a wrong key"
    return status == 0
