"""A run names the cause when a service does not start, on a host with real systemd and LUKS."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from lab.dist.__main__ import KAFKA_3
from lab.software import make_redactors
from tests.support.cluster.lab_cluster import INVENTORY, Cluster, Result
from tests.support.cluster.run_results import failure_output, serves
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long

pytestmark = takes_long
HOST, HOSTS = "kafka1", ("--driver", "uml", "--brokers", "1", "--shared-zookeepers", "1")
CLASSES = make_redactors(KAFKA_3)[1].directory
LOGS = "/srv/strongbox/zookeeper/logs"
SECRET = "CANARY-kettle"


@pytest.fixture(scope="module")
def small(ready: subprocess.Popen[str]) -> Iterator[Cluster]:
    yield from provisioned(lab_beside("f"), ready, *HOSTS)


@contextmanager
def broken(cluster: Cluster, do: str, undo: str, unit: str = "zookeeper") -> Iterator[None]:
    """Stop a unit, and break its next start."""
    cluster.ssh(HOST, f"systemctl stop {unit}; {do}")
    try:
        yield
    finally:
        cluster.ssh(HOST, f"systemctl stop {unit}; {undo}")


def overridden(cluster: Cluster, *directives: str, unit: str = "zookeeper"):
    folder, lines = f"/run/systemd/system/{unit}.service.d", "\n".join(directives)
    return broken(
        cluster,
        f"mkdir {folder}; cat >{folder}/test.conf <<'END'\n[Service]\n{lines}\nEND\n"
        "systemctl daemon-reload",
        f"rm -r {folder}; systemctl daemon-reload",
        unit,
    )


def failure(cluster: Cluster, *options: str) -> tuple[str, str]:
    """Return the output of a run that fails, and its last line."""
    output = failure_output(cluster.pyinfra("-y", *options))
    print(output[-6000:])
    return output, output.splitlines()[-1]


def test_failed_start_guard_is_reported_with_its_reason(small: Cluster) -> None:
    below = f"{LOGS}/below"
    mount = f"mkdir {below}; mount -t tmpfs none {below}"
    with broken(small, mount, f"umount {below}; rmdir {below}"):
        output, last = failure(small)
    assert "zookeeper failed: the start guard (ExecStartPre=/usr/local/libexec/" in last
    assert "exited with status 1/FAILURE: strongbox guard: " in last
    assert f"mounted below it, on {below}" in last
    assert "Job for zookeeper.service failed" not in output
    assert "zookeeper.log:" not in output  # its lines are those of the former process


def test_failed_redaction_check_is_reported_with_its_reason(small: Cluster) -> None:
    plain = "s/strongbox.RedactingLayout/org.apache.log4j.PatternLayout/"
    edit = f"ExecStartPre=+/bin/sed -i {plain} /etc/strongbox/zookeeper/log4j.properties"
    with overridden(small, edit):
        _, last = failure(small)
    assert "zookeeper failed: the redaction proof (ExecStartPost=/opt/strongbox/" in last
    assert "the appender file in /etc/strongbox/zookeeper/log4j.properties does not redact" in last


@pytest.mark.parametrize("options", [(), ("-vvv",)])
def test_jvm_that_exits_is_reported_with_its_redacted_output(small: Cluster, options) -> None:
    """Java quotes the option that it does not know, and the unit prints a secret too."""
    small.ssh(HOST, f"echo 'password={SECRET}' >/run/secret")
    script = f'exec {CLASSES}/launch {LOGS} java "-XX:$$(cat /run/secret)"'
    with overridden(
        small, "ExecStartPre=/bin/cat /run/secret", "ExecStart=", f"ExecStart=/bin/sh -c '{script}'"
    ):
        output, _ = failure(small, *options)
    assert "zookeeper failed: ExecStart=/bin/sh exited with status 1/FAILURE" in output
    assert f"{LOGS}/console.log" in output
    assert "Unrecognized VM option 'password=********" in output
    assert "cat: password=********" in output
    assert SECRET not in output


def test_jvm_that_exits_before_the_redaction_check_is_reported_as_the_cause(small: Cluster) -> None:
    rules = f"{CLASSES}/strongbox/Rules.class"
    with broken(small, f"mv {rules} /root", f"mv /root/Rules.class {rules}"):
        output, last = failure(small)
    assert "zookeeper failed: Java (ExecStart=/opt/strongbox/classes/" in last
    assert "exited with status 78/CONFIG" in last
    assert "NoClassDefFoundError: strongbox/Rules" in output


def test_a_crash_loop_after_the_start_shows_the_service_log(small: Cluster) -> None:
    data = "/srv/strongbox/zookeeper/data/version-2"
    damage = f"cp -a {data} /root; for file in {data}/snapshot.*; do echo junk >$file; done"
    with broken(small, damage, f"cp -a /root/version-2/. {data}; rm -r /root/version-2"):
        output, last = failure(small, "--data", "zookeeper_start_timeout_s=90")
    early, _, final = output.partition("kafka1 failed: ")
    assert "kafka1: still waiting, as systemd restarts it:" in early
    assert "zookeeper failed: Java (ExecStart=" in early and "zookeeper failed: Java (" in last
    assert f"{LOGS}/zookeeper.log:" in final and "No snapshot found" in final
    assert "zookeeper did not come back within" in final and "start_timeout_s is 90" in final


def test_start_command_that_exceeds_the_start_timeout_is_named_in_the_error(small: Cluster) -> None:
    slow = "ExecStartPre=/usr/bin/tail -f /etc/hostname"
    with overridden(small, "TimeoutStartSec=20", slow):
        _, last = failure(small)
    assert "ExecStartPre=/usr/bin/tail did not finish within the start timeout" in last


def test_failed_helper_unit_is_reported_with_its_command_and_output(small: Cluster) -> None:
    small.site()
    with overridden(small, "ExecStartPre=/bin/ls /missing", unit="host-audit"):
        _, last = failure(small)
    assert "host-audit failed: ExecStartPre=/bin/ls exited with status 2" in last
    assert "/missing" in last


def test_the_start_timeout_reaches_systemd_without_a_restart(small: Cluster) -> None:
    small.site()
    before = small.pids()
    small.site("--data", "zookeeper_start_timeout_s=1860")
    assert small.ssh(HOST, "systemctl show -P TimeoutStartUSec zookeeper") == "31min\n"
    small.site()
    assert small.pids() == before
    small.assert_in_step()


def test_status_reports_a_full_disk_first_and_its_fix_works(small: Cluster) -> None:
    def status() -> Result:
        return small.python("-m", "strongbox", "status", INVENTORY)

    filler, free = "/srv/strongbox/filler", "$(df -B1 --output=avail /srv/strongbox | tail -1)"
    small.ssh(HOST, "systemctl stop kafka && systemctl stop zookeeper")
    small.ssh(HOST, f"fallocate -l $(({free} - 1000000)) {filler}")
    full = status()
    small.ssh(HOST, f"rm {filler}")
    assert full.returncode == 2, full.stdout + full.stderr
    problem, fix, *_ = full.stdout.splitlines()
    assert problem == f"critical: {HOST}: /srv/strongbox is full", full.stdout
    result = small.python("-m", *shlex.split(fix[fix.rindex("strongbox run ") :]), "-y")
    assert result.returncode == 0, (result.stdout + result.stderr)[-3000:]
    until(lambda: status().returncode == 0, "a healthy cluster", 3)
    serves(small)


def test_the_lab_saves_its_hosts_logs_after_a_failure(small: Cluster) -> None:
    saved = small.lab.root / f"{small.lab.name}.logs"
    shutil.rmtree(saved, ignore_errors=True)
    small.ssh(HOST, f"echo 'token={SECRET}' >/run/secret")
    with overridden(small, "ExecStartPre=/bin/cat /run/secret /missing"):
        output = failure_output(small.python("-m", "lab", "run", *HOSTS))
    (folder,) = saved.iterdir()
    log = (folder / f"{HOST}.log").read_text()
    shutil.rmtree(saved)
    assert f"the hosts' logs are saved in {folder}" in output
    assert f"==> {LOGS}/zookeeper.log" in log and "/kafka/logs/server.log <==" in log
    assert "token=********" in log and f"token={SECRET}" not in log
