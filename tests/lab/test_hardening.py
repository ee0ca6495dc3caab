"""A broker's memory reaches no disk and no other process, and its files are private."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import KRAFT, ONE_BROKER, ZOOKEEPER, on
from tests.support.execution.thorough import takes_long
from tests.support.hosts.process_attachment import ATTACH

BROKER = "kafka1"
DUMP = "deploys/heap_dump.py"
# Lists heap dumps and core dumps, which are recognized by their first bytes.
LEFT = r"""find / -xdev -type f -size +100k ! -path '/opt/*' ! -path '/usr/*' 2>/dev/null |
while read -r f; do case $(head -c 12 "$f" | tr -d '\0' | tr -c '[:print:]' .) in
"JAVA PROFILE"*|.ELF*) echo "$f" ;; esac; done"""
Changed = Callable[..., str]


@pytest.fixture
def changed(cluster: Cluster) -> Iterator[Changed]:
    """A function that restarts the broker with a changed unit, which is restored afterwards."""
    folder = "/run/systemd/system/kafka.service.d"

    def start(*lines: str, options: tuple[tuple[str, str], ...] = ()) -> str:
        """
        :param options: patterns in the command line, with their replacements.
        :return: the broker's PID.
        """
        unit = cluster.ssh(BROKER, "cat /etc/systemd/system/kafka.service")
        (command,) = re.findall(r"^ExecStart=(?:.*\\\n)*.*\n", unit, re.MULTILINE)
        for old, new in options:
            assert re.search(old, command)
            command = re.sub(old, new, command)
        drop_in = "\n".join(["[Service]", *lines, "ExecStart=", command])
        cluster.ssh(
            BROKER,
            f"mkdir -p {folder}; printf %s {shlex.quote(drop_in)} >{folder}/test.conf; "
            "systemctl daemon-reload; systemctl restart kafka",
        )
        return cluster.ssh(BROKER, "systemctl show -P MainPID kafka").strip()

    yield start
    cluster.ssh(
        BROKER, f"rm -rf {folder}; systemctl daemon-reload; systemctl reset-failed kafka || :; "
        "systemctl restart kafka",
    )  # fmt: skip


def ended(cluster: Cluster) -> str:
    """Wait for the broker's unit to fail, and return its result and exit status."""
    return cluster.ssh(
        BROKER,
        "until [ $(systemctl show -P SubState kafka) = failed ]; do sleep 0.2; done; "
        "systemctl show -P Result -P ExecMainStatus kafka",
    )


@takes_long
@on(ONE_BROKER)
def test_broker_out_of_memory_exits_without_a_heap_dump(cluster: Cluster, changed: Changed) -> None:
    """With heap dumps enabled the search finds one, which shows that it works."""
    tiny = (("-Xms[0-9]+m -Xmx[0-9]+m", "-Xms20m -Xmx20m"),)
    changed("Restart=no", options=tiny)
    assert "exit-code" in (how := ended(cluster)) and "3" in how.split()
    assert cluster.ssh(BROKER, LEFT) == ""
    changed("Restart=no", options=(*tiny, ("-XX:-HeapDump", "-XX:+HeapDump")))
    ended(cluster)
    found = cluster.ssh(BROKER, LEFT).split()
    cluster.ssh(BROKER, f"rm {shlex.join(found)}")
    assert [Path(item).suffix for item in found] == [".hprof"]


def attach(cluster: Cluster, user: str, pid: str) -> str:
    # With another group than the process's, the kernel would refuse regardless of the unit.
    as_user = f"setpriv --reuid={user} --regid=$(id -g {user}) --clear-groups"
    return cluster.ssh(BROKER, f"{as_user} python3 -c {shlex.quote(ATTACH)} {pid}").strip()


@takes_long
@on(ONE_BROKER)
def test_broker_refuses_ptrace_from_non_root_users_and_leaves_no_core_dump(
    cluster: Cluster, changed: Changed
) -> None:
    """Without the unit's directives both are possible, which shows that the test can fail.

    The container has the machine's kernel settings, so only the unit prevents them.
    """
    pid = changed("Restart=no")
    assert [attach(cluster, user, pid) for user in ("nobody", "kafka")] == ["refused"] * 2
    assert attach(cluster, "root", pid) == "attached"
    jcmd = cluster.ssh(BROKER, f"java -m jdk.jcmd/sun.tools.jcmd.JCmd {pid} VM.version 2>&1 || :")
    assert "AttachNotSupportedException" in jcmd
    assert aborted(cluster) == ("signal", [])
    pid = changed("Restart=no", "LimitCORE=infinity", "PrivateUsers=no")
    scope = cluster.ssh(BROKER, "cat /proc/sys/kernel/yama/ptrace_scope 2>/dev/null || echo 0")
    if scope.strip() == "0":
        assert attach(cluster, "kafka", pid) == "attached"
    if "/" in cluster.ssh(BROKER, "cat /proc/sys/kernel/core_pattern"):
        return  # the container cannot see where core dumps go
    _, found = aborted(cluster)  # the result depends on whether the dump was complete
    assert len(found) == 1
    cluster.ssh(BROKER, f"rm {shlex.join(found)}")


def aborted(cluster: Cluster) -> tuple[str, list[str]]:
    """Send the broker SIGABRT, and return the unit's result and any memory dumps."""
    cluster.ssh(BROKER, "systemctl kill --signal=ABRT kafka")
    how = ended(cluster).split()[0]
    return how, cluster.ssh(BROKER, LEFT).split()


@takes_long
@on(ONE_BROKER)
def test_world_readable_files_are_drift_and_are_fixed_without_following_symlinks(
    cluster: Cluster,
) -> None:
    """A file that root has left in the service's folder is fixed too."""
    folder = "/srv/strongbox/kafka"
    before = cluster.ssh(BROKER, "stat -c '%a %U %G' /etc/shadow")
    cluster.ssh(
        BROKER,
        f"chmod 644 {folder}/logs/server.log; touch {folder}/data/of-root; "
        f"ln -s /etc/shadow {folder}/tmp/link; chmod 755 /run/strongbox-kafka; "
        "chmod -R 777 /opt/strongbox",
    )
    drift = cluster.drift()
    assert drift.returncode == 2, drift.stderr
    assert "file ownership and permissions" in drift.stdout
    result = cluster.pyinfra("-y")
    assert result.returncode == 0, result.stderr[-2000:]
    modes = cluster.ssh(
        BROKER,
        f"stat -c '%a %U:%G' {folder}/logs/server.log {folder}/data/of-root /run/strongbox-kafka; "
        f"rm {folder}/data/of-root {folder}/tmp/link; find /opt/strongbox -perm /022",
    )
    assert modes.splitlines() == ["600 kafka:kafka", "600 kafka:kafka", "700 kafka:kafka"]
    assert cluster.ssh(BROKER, "stat -c '%a %U %G' /etc/shadow") == before
    cluster.assert_in_step()


@on(KRAFT, ZOOKEEPER)
def test_sandboxed_broker_flushes_and_has_its_limit_of_open_files(cluster: Cluster) -> None:
    process = "/proc/$(systemctl show -P MainPID kafka)"
    # The thread ends if it cannot read Kafka's logs.
    assert "strongbox-flush" in cluster.ssh(BROKER, f"cat {process}/task/*/comm || :").split()
    limits = cluster.ssh(BROKER, f"cat {process}/limits /proc/1/limits")
    (soft, _), (_, of_host) = re.findall(r"Max open files +(\d+) +(\d+)", limits)
    assert int(soft) >= min(524_288, int(of_host))


def test_heap_dump_without_a_target_host_is_refused(cluster: Cluster) -> None:
    result = cluster.pyinfra("-y", deploy=DUMP)
    assert result.returncode == 1
    assert "--data hardening_heap_dump=HOST (controller1.lab.test, kafka1" in (
        result.stdout + result.stderr
    )
