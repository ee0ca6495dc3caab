"""verify.py reports a host's time source, with chrony and with systemd-timesyncd."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from bench.hosts import packages
from lab import network
from lab.state import GATEWAY
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.hosts import time_server
from tests.support.hosts.debs import install_debs
from tests.support.verification.verify_runs import answers, verify

pytestmark = [pytest.mark.own_kernel, takes_long]
HOST, CLAIM, OTHER = "kafka1", "host.time", "127.0.0.1"
# How each service is configured, and how to test that it is synchronised.
KEEPERS = {
    "chronyd": ("chrony", "/etc/chrony/chrony.conf", "server {} iburst",
                "chronyc -c -n tracking | grep -q ',{},.*,Normal$'"),
    "systemd-timesyncd": ("systemd-timesyncd", "/etc/systemd/timesyncd.conf", "[Time]\nNTP={}",
                          "timedatectl show-timesync | grep -q 'ServerAddress={}$' && "
                          "[ -e /run/systemd/timesync/synchronized ]"),
}  # fmt: skip


@pytest.fixture(scope="module")
def host() -> Iterator[Cluster]:
    """An unprovisioned host, and two NTP servers."""
    cluster = Cluster(lab_beside("v"))
    try:
        cluster.up("--driver", "uml", "--hosts", "1")
        program = Path(time_server.__file__)
        command = [*network.inside(cluster.lab), sys.executable, str(program), GATEWAY]
        with subprocess.Popen(command) as process:
            run = f"cat >/run/time.py; systemd-run --quiet python3 /run/time.py {OTHER}"
            cluster.ssh(HOST, run, stdin=program.read_text())
            yield cluster
            process.terminate()
    finally:
        cluster.down()


@pytest.mark.parametrize("keeper", KEEPERS)
def test_verify_reports_a_clock_synchronized_with_an_undeclared_time_server(
    host: Cluster, keeper: str
) -> None:
    package, file, line, in_step = KEEPERS[keeper]
    host.ssh(HOST, f"systemctl unmask -q {package}")
    install_debs(host, HOST, packages(package), "apt-get install -qq -y")

    def verify_with_time_server(server: str, outcome: str) -> list[str]:
        host.ssh(HOST, f"echo '{line.format(server)}' >{file}; systemctl restart {package}")
        until(lambda: host.ssh(HOST, f"{in_step.format(server)} && echo yes || :"), "the time")
        declared = f'hardening_time_servers=["{GATEWAY}"]'
        report, _ = verify(host, "--data", declared)
        return answers(report, outcome)[CLAIM, HOST]

    assert GATEWAY in verify_with_time_server(GATEWAY, "holds")[0]
    assert verify_with_time_server(OTHER, "finding") == [f"{keeper} is synchronized with {OTHER}"]
