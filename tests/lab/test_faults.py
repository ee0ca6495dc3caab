"""After bad input or a fault, a run fails clearly, the cluster serves, and the next run works."""

from __future__ import annotations

import datetime
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from lab.state import PROJECT
from strongbox.pki import ca_lifecycle
from strongbox.pki.ca_passphrase import Passphrase
from tests.support.cluster.lab_cluster import INVENTORY, SITE, Cluster, Running
from tests.support.cluster.run_results import changed, failure_output, serves
from tests.support.cluster.topologies import ZOOKEEPER, on
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long

CONFIRM_STALE = ("--data", "custody_stale_confirm=lab")
UNLOCK = "deploys/unlock.py"
STORE = "/srv/strongbox/kafka-controller/tls/controller.pem"
REISSUE = f"rm -f {STORE}"


def test_an_archive_with_a_wrong_digest_installs_nothing(cluster: Cluster) -> None:
    before = cluster.ssh("kafka1", "ls /opt/strongbox/dist")
    wrong = "a" * 128
    output = failure_output(cluster.pyinfra("-y", "--data", f"kafka_archive_sha512={wrong}"))
    assert "has SHA-512" in output
    assert "nothing was installed" in output
    assert cluster.ssh("kafka1", "ls -A /opt/strongbox/dist") == before
    serves(cluster)


@takes_long
def test_host_without_kafka_gets_the_archive_uploaded_and_the_redactor_compiled(
    cluster: Cluster,
) -> None:
    """The lab's image has both preinstalled, so provisioning does neither."""
    digests = "find /opt/strongbox/dist -name '*.jar' -exec sha256sum {} + | sort"
    cluster.ssh("kafka3", "systemctl stop kafka; rm -r /opt/strongbox")
    assert {host for hosts in changed(cluster.site()).values() for host in hosts} == {"kafka3"}
    assert cluster.ssh("kafka3", digests) == cluster.ssh("kafka1", digests) != ""
    assert cluster.active("kafka3") == "active"


@takes_long
def test_missing_ca_directory_is_refused_even_if_a_stale_folder_is_confirmed(
    cluster: Cluster, tmp_path: Path
) -> None:
    options = ("-y", "--data", f"tls_ca_dir={tmp_path}")
    assert "this folder is out of date" in failure_output(cluster.pyinfra(*options))
    assert "strongbox ca init" in failure_output(cluster.pyinfra(*options, *CONFIRM_STALE))


@takes_long
def test_wrong_ca_passphrase_is_refused_before_any_change(cluster: Cluster, tmp_path: Path) -> None:
    canary = "CANARY-a-passphrase-that-is-wrong"
    file = tmp_path / "passphrase"
    file.touch(mode=0o600)
    file.write_text(canary)
    cluster.ssh("controller1", REISSUE)
    modes = cluster.ssh("kafka1", "chmod 600 /etc/strongbox/kafka/server.properties; "
                        "stat -c %a /etc/strongbox/kafka/server.properties")  # fmt: skip
    output = failure_output(cluster.pyinfra("-y", "--data", f"tls_passphrase_file={file}"))
    assert "passphrase" in output
    assert canary not in output
    now = cluster.ssh("kafka1", "stat -c %a /etc/strongbox/kafka/server.properties")
    assert now == modes
    serves(cluster)
    assert cluster.pyinfra("-y").returncode == 0


def test_symlink_in_place_of_a_truststore_is_refused(cluster: Cluster) -> None:
    """Following it would change the owner and mode of its target."""
    trust = "/srv/strongbox/kafka/tls/client-trust.pem"
    cluster.ssh("kafka1", f"mv {trust} /root/ && install -m 755 /dev/null /root/target && "
                          f"ln -s /root/target {trust}")  # fmt: skip
    try:
        output = failure_output(cluster.pyinfra("-y"))
        assert f"kafka1: {trust} is a symbolic link" in output
        assert cluster.ssh("kafka1", "stat -c '%a %U %s' /root/target") == "755 root 0\n"
    finally:
        cluster.ssh("kafka1", f"mv /root/client-trust.pem {trust}; rm /root/target")


@pytest.mark.parametrize("name", ["kafka1", "controller1"])
def test_service_user_cannot_modify_its_tls_directory(cluster: Cluster, name: str) -> None:
    assert_tls_directory_is_read_only(cluster, name)


@on(ZOOKEEPER)
def test_zookeeper_user_cannot_modify_its_tls_directory(cluster: Cluster) -> None:
    assert_tls_directory_is_read_only(cluster, "zk1")


def assert_tls_directory_is_read_only(cluster: Cluster, name: str) -> None:
    user = cluster.service(name)
    root = f"/srv/strongbox/{user}"
    for attempt in (
        f"touch {root}/tls/new", f"mv {root}/tls {root}/away", f"mv {root}/logs {root}/away",
        f"for f in {root}/tls/*; do echo x >>$f && exit; done; false",
        f"touch /etc/strongbox/{user}/new",
    ):  # fmt: skip
        script = f"runuser -u {user} -- sh -c '{attempt}' 2>/dev/null && echo done || echo refused"
        assert cluster.ssh(name, script) == "refused\n", attempt
    assert (
        cluster.ssh(name, f"runuser -u {user} -- touch {root}/logs/new && rm {root}/logs/new") == ""
    )


def test_unprivileged_user_cannot_take_the_deploy_lock(cluster: Cluster) -> None:
    lock = "/run/strongbox.lock"
    assert cluster.ssh("kafka1", f"flock --nonblock {lock} echo free") == "free\n"
    script = f"runuser -u nobody -- flock --nonblock {lock} echo free 2>&1 || :"
    assert "Permission denied" in cluster.ssh("kafka1", script)


def begun(cluster: Cluster) -> Running:
    """Return a run that has written a key, and has yet to restart every broker."""
    cluster.ssh("controller1", REISSUE)
    run = cluster.start(SITE, "--data", "kafka_heap=396m")
    there = f"test -e {STORE} && echo there || :"
    until(lambda: cluster.ssh("controller1", there) or run.ended(), "the controller's new key")
    return run


@takes_long
def test_losing_the_deploy_lock_stops_the_run(cluster: Cluster) -> None:
    """Until then, the lock refuses a run that is limited to one host."""
    run = begun(cluster)
    run.process.send_signal(signal.SIGSTOP)
    try:
        limited = cluster.pyinfra("-y", "--limit", "kafka2")
        cluster.ssh("kafka2", "pkill -f '[f]lock --nonblock 9'")
    finally:
        run.process.send_signal(signal.SIGCONT)
    output = run.finish()
    assert "another run holds the lock on this host" in failure_output(limited)
    assert run.process.returncode == 1, output[-3000:]
    assert "this run's lock on kafka2 is gone" in output
    assert cluster.pyinfra("-y").returncode == 0


@takes_long
def test_expired_cas_are_refused(cluster: Cluster, tmp_path: Path) -> None:
    long_ago = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=40)
    ca_lifecycle.create_initial_cas(
        tmp_path, "lab", Passphrase("CANARY-of-an-old-authority"), long_ago, days=30
    )
    output = failure_output(
        cluster.pyinfra("-y", "--data", f"tls_ca_dir={tmp_path}", *CONFIRM_STALE)
    )
    assert re.search(r"CA (cluster|clients) g1 expired on \d{4}-", output), output
    serves(cluster)


def test_a_changed_or_revoked_host_key_is_refused(cluster: Cluster) -> None:
    known = cluster.lab.known_hosts
    right = known.read_text()
    first, *others = right.splitlines(keepends=True)
    kind, key = first.split()[1:3]
    other = first.replace(key, others[0].split()[2])
    try:
        for text, why in (
            ("".join([other, *others]), "host key"),
            (f"{right}@revoked * {kind} {key}\n", "revokes the key"),
        ):
            known.write_text(text)
            output = failure_output(cluster.pyinfra("-y"))
            assert cluster.hosts[0] in output
            assert why in output.lower()
    finally:
        known.write_text(right)


@takes_long
def test_sudo_with_a_password_works_and_a_wrong_one_is_tried_once(
    cluster: Cluster, tmp_path: Path
) -> None:
    hosts, password = ("kafka2", "kafka3"), "CANARY of sudo's ü"
    file = tmp_path / "password"
    file.touch(0o600)
    source = ("--data", f"common_sudo_password_file={file}")

    def as_root(script: str) -> str:
        enter = (["nsenter", "-t", str(cluster.pid(host)), "-a"] for host in hosts)
        return "".join(
            subprocess.check_output([*words, "sh", "-c", script], text=True) for words in enter
        )

    hashed = subprocess.check_output(["openssl", "passwd", "-6", password], text=True).strip()
    as_root(f"usermod -p '{hashed}' deploy; sed -i 's/NOPASSWD: //' /etc/sudoers.d/deploy")
    try:
        without_terminal = ("setsid", sys.executable, "-m", "pyinfra", INVENTORY, SITE, "-y")
        output = failure_output(cluster.run(*without_terminal))
        assert "sudo does not work for deploy without a password, and there is no term" in output
        file.write_text("wrong\n")
        assert "did not accept the password of deploy" in failure_output(
            cluster.pyinfra("-y", *source)
        )
        failures = "journalctl --sync; journalctl -t sudo | grep 'pam_unix.sudo:auth' || :"
        assert len(as_root(failures).splitlines()) == 1
        file.write_text(f"{password}\n")
        cluster.site(*source)
        recorded = "find /var/log/sudo-io -type f -exec zcat -fq {} + | grep -ac CANARY.of.sudo"
        assert as_root(f"{recorded} || :").split() == ["0", "0"]
    finally:
        as_root("usermod -p '!' deploy; sed -i 's/) ALL$/) NOPASSWD: ALL/' /etc/sudoers.d/deploy")


@takes_long
def test_host_that_becomes_unreachable_during_a_run_stops_it(cluster: Cluster) -> None:
    run = begun(cluster)
    pid = str(cluster.pid("kafka3"))
    subprocess.run(["nsenter", "-t", pid, "-n", "ip", "link", "set", "host0", "down"], check=True)
    try:
        output = run.finish()
        assert run.process.returncode == 1, output[-3000:]
        assert "kafka3" in output
        assert "internal exception" not in output, output[-3000:]
    finally:
        subprocess.run(["nsenter", "-t", pid, "-n", "ip", "link", "set", "host0", "up"], check=True)
    # The host notices at its next attempt to send, and then gives up the lost run's lock.
    cluster.ssh("kafka3", "flock /run/strongbox.lock true")
    assert cluster.pyinfra("-y").returncode == 0
    cluster.assert_in_step()


@takes_long
def test_unlock_can_skip_an_unreachable_host_and_start_the_others(cluster: Cluster) -> None:
    """As after a power cut: two servers are down, and one of the other hosts is lost.

    Drift cannot be checked meanwhile.
    """
    without = ("--data", "skip_hosts=kafka3")
    cluster.tool("stop", "kafka3")
    for host in ("kafka1", "controller1"):
        cluster.ssh(host, f"systemctl stop {cluster.service(host)}")
    try:
        drift = failure_output(cluster.drift())
        assert "could not check for drift" in drift and "kafka3" in drift
        assert "--data skip_hosts=kafka3" in failure_output(cluster.pyinfra("-y", deploy=UNLOCK))
        assert cluster.active("kafka1") == "active"
        refused = failure_output(
            cluster.pyinfra("-y", *without, deploy="deploys/move_partitions.py")
        )
        assert re.search("skip_hosts: `strongbox run move-partitions.*` needs all hosts", refused)
        opened = cluster.pyinfra("-y", *without, deploy=UNLOCK)
        assert opened.returncode == 0, (opened.stdout + opened.stderr)[-3000:]
        assert cluster.active("controller1") == cluster.active("kafka1") == "active"
        serves(cluster)
    finally:
        cluster.tool("start", "kafka3")
    assert cluster.pyinfra("-y", deploy=UNLOCK).returncode == 0
    assert cluster.active("kafka3") == "active"


@takes_long
def test_full_disk_during_a_truststore_write_keeps_the_old_truststore(cluster: Cluster) -> None:
    """The TLS folder is on a full file system while a truststore is rewritten."""
    tls = "/srv/strongbox/kafka/tls"
    inside = ["nsenter", "-t", str(cluster.pid("kafka1")), "-a"]
    script = (
        f"cp -a {tls} /root/tls-before && mount -t tmpfs -o size=64k,mode=750 full {tls} && "
        f"chown root:kafka {tls} && cp -a /root/tls-before/. {tls}/ && "
        f"cat {tls}/internal-trust.pem >>{tls}/client-trust.pem && "
        f"dd if=/dev/zero of={tls}/filler bs=1k 2>/dev/null; true"
    )
    subprocess.run([*inside, "sh", "-c", script], check=True)
    try:
        before = cluster.ssh("kafka1", f"sha256sum {tls}/*.pem; df --output=avail {tls}")
        result = cluster.pyinfra("-y")
        output = failure_output(result)
        assert "No space left" in output
        assert "kafka1" in output
        assert cluster.ssh("kafka1", f"sha256sum {tls}/*.pem; df --output=avail {tls}") == before
        assert cluster.ssh("kafka1", f"ls {tls} | grep -c strongbox-new", check=False) == "0\n"
    finally:
        subprocess.run([*inside, "sh", "-c", f"umount {tls}; rm -rf /root/tls-before"], check=True)
    assert cluster.pyinfra("-y").returncode == 0
    serves(cluster)


@takes_long
def test_broker_without_disk_space_to_catch_up_is_not_started(cluster: Cluster) -> None:
    """During the test, the broker's folder is a small tmpfs."""
    root = "/srv/strongbox/kafka"
    inside = ["nsenter", "-t", str(cluster.pid("kafka1")), "-a", "sh", "-c"]
    small = (
        f"systemctl stop kafka && cp -a {root} /root/before && "
        f"mount -t tmpfs -o size=400m small {root} && cp -aT /root/before {root}"
    )
    subprocess.run([*inside, small], check=True)
    try:
        assert cluster.pyinfra("-y", deploy=UNLOCK).returncode == 0
        cluster.kafka("topics", "--create", "--topic", "bills", "--partitions", "1",
                      "--replication-factor", "3", host="kafka2")  # fmt: skip
        cluster.kafka("producer-perf-test", "--topic", "bills", "--num-records", "5000",
                      "--record-size", "100000", "--throughput", "-1", "--producer-props", "acks=1",
                      host="kafka2")  # fmt: skip
        ended = "systemctl show -P NRestarts kafka"
        until(lambda: cluster.ssh("kafka1", ended) != "0\n", "the broker's crash")
        # The manual's procedure, as the other replicas are complete.
        cluster.ssh("kafka1", f"systemctl stop kafka; rm -r {root}/data/bills-0")
        last_start = "systemctl show -P ExecMainStartTimestampMonotonic kafka"
        before = cluster.ssh("kafka1", last_start)
        output = failure_output(cluster.pyinfra("-y", deploy=UNLOCK))
        assert "kafka1: the broker cannot catch up, as it has too little disk space" in output
        assert "mostly of bills" in output
        # It counts as failed if it was in the middle of a crash when it was stopped.
        assert cluster.active("kafka1") in ("inactive", "failed")
        assert cluster.ssh("kafka1", last_start) == before
        cluster.kafka("topics", "--delete", "--topic", "bills", host="kafka2")
        assert cluster.pyinfra("-y", deploy=UNLOCK).returncode == 0
    finally:
        subprocess.run(
            [*inside, f"systemctl stop kafka; umount {root}; rm -r /root/before"], check=True
        )
    assert cluster.pyinfra("-y", deploy=UNLOCK).returncode == 0
    serves(cluster)


def test_ca_show_without_an_inventory_fails_with_a_one_line_hint(tmp_path: Path) -> None:
    shutil.rmtree(tmp_path)
    result = subprocess.run(
        [sys.executable, "-m", "strongbox", "ca", "show", "-i", "inventories/none.py"],
        cwd=PROJECT, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 1
    assert result.stderr == (
        "strongbox: inventory inventories/none.py does not exist (run this in the cluster folder)\n"
    )
