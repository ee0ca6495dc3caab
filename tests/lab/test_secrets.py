"""No secret appears in output, arguments, environments, logs or temporary files.

The tests search for the cluster's own private keys and passwords, which are random and so unique.
"""

from __future__ import annotations

import contextlib
import re
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.cluster.lab_cluster import INVENTORY, SITE, Cluster
from tests.support.cluster.topologies import KRAFT, ONE_BROKER, ZOOKEEPER, on
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.leaks import root_disk_search
from tests.support.leaks.secret_search import (
    _LEFT,
    assert_none,
    secrets,
    sshd_pids,
    traced,
)

# A key's PEM header. It does not match the patterns in commands that search for keys.
PRIVATE_KEY = re.compile(r"BEGIN ([A-Z]+ )?PRIVATE KEY")


# Reads each file of a host as the user nobody as soon as it changes, and prints those with a key.
WATCH = """
import ctypes, os, struct, sys
os.chroot(sys.argv[1]); os.chdir("/")
os.setgroups([]); os.setgid(65534); os.setuid(65534)
folders = ["/tmp", "/var/tmp", "/srv/strongbox", "/etc/strongbox", "/home/deploy", "/run"]
folders += [f"/srv/strongbox/{role}/tls" for role in ("kafka", "kafka-controller", "zookeeper")]
folders += [f"/etc/strongbox/{role}" for role in ("kafka", "kafka-controller", "zookeeper")]
libc = ctypes.CDLL(None)
changes, watches = libc.inotify_init1(0), {}
for folder in folders:  # those that it may list
    # IN_MODIFY, IN_ATTRIB, IN_MOVED_TO and IN_CREATE.
    watches[libc.inotify_add_watch(changes, folder.encode(), 0x2 | 0x4 | 0x80 | 0x100)] = folder
print("watching", flush=True)
while some := os.read(changes, 1 << 16):
    while some:
        watch, _, _, size = struct.unpack_from("iIII", some)
        name, some = some[16:16 + size].rstrip(b"\\0").decode(), some[16 + size:]
        path = f"{watches.get(watch)}/{name}"
        try:
            with open(path, errors="replace") as file:
                text = file.read(100000)
        except OSError:
            continue
        if "PRIVATE KEY" in text or "UFJJVkFURSBLRVk" in text:
            print(path, flush=True)
"""


@contextlib.contextmanager
def watched(cluster: Cluster, hosts: list[str]) -> Iterator[list[str]]:
    """Read every changed file on these hosts as an unprivileged user.

    :return: a list that grows by each file in which a key was readable.
    """
    seen: list[str] = []

    def listen(watcher: subprocess.Popen[str]) -> None:
        for line in watcher.stdout or ():
            seen.append(line.strip())

    with contextlib.ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor(len(hosts)))
        for host in hosts:
            watcher = subprocess.Popen(
                [sys.executable, "-c", WATCH, f"/proc/{cluster.pid(host)}/root"],
                stdout=subprocess.PIPE, text=True,
            )  # fmt: skip
            stack.callback(watcher.wait)
            stack.callback(watcher.terminate)
            assert watcher.stdout is not None
            assert watcher.stdout.readline() == "watching\n"
            pool.submit(listen, watcher)
        yield seen


def test_file_watcher_detects_a_world_readable_key(cluster: Cluster) -> None:
    """Shows that the watcher works."""
    with watched(cluster, ["controller1"]) as readable:
        cluster.ssh("controller1", "echo 'BEGIN PRIVATE KEY' >/tmp/open")
        until(lambda: "/tmp/open" in readable, "the watcher")
        cluster.ssh("controller1", "rm /tmp/open")


def renew_everything(cluster: Cluster) -> None:
    cluster.everywhere(
        "find /srv/strongbox/*/tls -type f -name '*.pem' ! -name '*-trust.pem' -delete"
    )


@on(KRAFT, long=[ZOOKEEPER])
def test_run_that_writes_every_secret_leaks_none(cluster: Cluster, tmp_path: Path) -> None:
    """With pyinfra's verbose options. One host of each service is watched."""
    renew_everything(cluster)
    trace, hosts = tmp_path / "execve", [cluster.quorum[0], "kafka1"]
    with watched(cluster, hosts) as readable, traced(sshd_pids(cluster, hosts), trace):
        controller = tmp_path / "controller"
        result = cluster.run(
            "strace", "-f", "--seccomp-bpf", "-v", "-s", "65536", "-e", "trace=execve",
            "-o", str(controller),
            sys.executable, "-m", "pyinfra", INVENTORY, SITE, "-y", "-vvv", "--debug", "--diff",
        )  # fmt: skip
    output = result.stdout + result.stderr
    assert result.returncode == 0, output[-4000:]
    assert not PRIVATE_KEY.search(output)
    found = secrets(cluster)
    keys_per_broker = 3 if cluster.zookeepers else 2
    assert len(found) >= 1 + len(cluster.quorum) + keys_per_broker * len(cluster.brokers)
    assert_none(output, found, "pyinfra's output")
    executed = trace.read_text()
    assert "strongbox" in executed, "the trace saw nothing"
    assert_none(executed, found, "argv or environment on a host")
    assert_none(controller.read_text(), found, "argv or environment on the operator's machine")
    for host, text in cluster.everywhere(_LEFT).items():
        assert '"commands"' in text, f"no audit records of {host}"
        assert_none(text, found, f"journal, temporary files or audit records of {host}")
    assert readable == []
    keys = root_disk_search.tls_secrets(cluster)
    for host in hosts:
        assert root_disk_search.in_recordings(cluster, host, keys) == set()


@takes_long
@on(ONE_BROKER)
def test_failing_and_dry_runs_print_no_secret(cluster: Cluster) -> None:
    """The failing run fails while it writes keys."""
    found = secrets(cluster)
    cluster.ssh("kafka1",
                          "mv /srv/strongbox/kafka/tls/client.pem /srv/strongbox/kafka/tls/away; "
                          "mkdir /srv/strongbox/kafka/tls/client.pem.strongbox-new; "
                          "touch /srv/strongbox/kafka/tls/client.pem.strongbox-new/x")  # fmt: skip
    try:
        dry = cluster.pyinfra("--dry", "--diff", "-vvv", "--debug")
        assert dry.returncode == 0
        assert_none(dry.stdout + dry.stderr, found, "a dry run's output")
        failed = cluster.pyinfra("-y", "-vvv", "--debug", "--diff")
        output = failed.stdout + failed.stderr
        assert failed.returncode == 1
        assert not PRIVATE_KEY.search(output)
        assert_none(output, found, "a failing run's output")
    finally:
        cluster.ssh("kafka1", "rm -rf /srv/strongbox/kafka/tls/client.pem.strongbox-new "
                              "/srv/strongbox/kafka/tls/away")  # fmt: skip
    assert cluster.pyinfra("-y").returncode == 0
    cluster.assert_in_step()


def test_leak_search_finds_a_secret_planted_in_argv(cluster: Cluster, tmp_path: Path) -> None:
    """Shows that the search works, also for a secret in base64."""
    secret = sorted(secrets(cluster))[0]
    trace = tmp_path / "execve"
    with traced(sshd_pids(cluster, ["controller1"]), trace):
        cluster.tool(
            "ssh", "controller1", f"true {secret}"
        )  # a new connection, so that strace follows it
    with pytest.raises(AssertionError, match="shows a secret"):
        assert_none(trace.read_text(), {secret}, "argv")
    import base64

    for prefix in ("", "x", "xy"):
        carried = base64.b64encode(f"{prefix}{secret} and more".encode()).decode()
        with pytest.raises(AssertionError, match="shows a secret"):
            assert_none(carried, {secret}, "base64")


def test_search_of_sudo_recordings_finds_a_planted_secret(cluster: Cluster) -> None:
    secret = root_disk_search.plant_in_recordings(cluster, "controller1")
    assert root_disk_search.in_recordings(cluster, "controller1", {secret: "planted"}) == {
        "planted"
    }


def test_lab_hosts_have_a_login_banner_strict_umask_and_noexec_tmp(cluster: Cluster) -> None:
    """Otherwise no test on them would show that strongbox copes with that."""
    script = "umask; ls /absent; cp /bin/true /tmp/true; /tmp/true; rm /tmp/true"
    result = cluster.python("-m", "lab", "ssh", "deploy@controller1", f"sudo sh -c '{script}'")
    assert result.stdout.startswith("Willkommen") and result.stdout.endswith("\x1b[0m0077\n")
    for text in ("Hinweis", "nicht gefunden", "/tmp/true: Permission denied"):
        assert text in result.stderr


@takes_long
@on(ONE_BROKER)
def test_ca_passphrase_is_removed_from_the_process_environment(cluster: Cluster) -> None:
    """pyinfra's process no longer has the variable once it has read it."""
    passphrase = cluster.lab.passphrase.read_text().strip()
    # A missing key makes the run use the passphrase.
    cluster.ssh("controller1", "rm /srv/strongbox/kafka-controller/tls/controller.pem")
    run = cluster.start(SITE, STRONGBOX_CA_PASSPHRASE=passphrase)
    seen = [b""]

    def over() -> bool:
        # An exiting process has an empty or unreadable environment.
        with contextlib.suppress(ProcessLookupError):
            seen.append(Path(f"/proc/{run.process.pid}/environ").read_bytes() or seen[-1])
        return run.ended()

    until(over, "the end of the run", every_s=0.05)
    assert run.process.returncode == 0, run.output()[-4000:]
    assert b"STRONGBOX_LAB=" in seen[-1]
    assert passphrase.encode() not in seen[-1]
