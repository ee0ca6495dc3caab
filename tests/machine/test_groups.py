"""The metrics of groups and of the JVM: share groups, abandoned groups and a failed query."""

import re
import socket
import subprocess
from pathlib import Path

import pytest

from lab.dist.__main__ import KAFKA_4
from strongbox.roles.kafka import supported_releases
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from tests.machine.conftest import running
from tests.support.execution.speed import JAVA
from tests.support.execution.thorough import takes_long
from tests.support.local.access import libs, ours
from tests.support.local.software import compiled, jars

__all__ = ["libs", "ours"]
PROGRAM = Path(__file__).parents[1] / "data/ConsumerLag.java"


def test_failed_lag_query_is_exported_and_logged_once(ours, tmp_path):
    config, metrics = tmp_path / "cli.properties", tmp_path / "kafka.prom"
    log4j1 = tmp_path / "log4j.properties"
    log4j1.write_text(
        "log4j.logger.strongbox=WARN,out\n"
        "log4j.appender.out=org.apache.log4j.ConsoleAppender\n"
        "log4j.appender.out.layout=org.apache.log4j.SimpleLayout\n"
    )
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        config.write_text(
            f"bootstrap.servers=127.0.0.1:{refusing.getsockname()[1]}\n"
            "request.timeout.ms=200\ndefault.api.timeout.ms=200\n"
        )
        done = subprocess.run(
            [*JAVA, "-Dlog4j2.level=WARN", f"-Dlog4j.configuration=file:{log4j1}",
             "-cp", ours.classpath, PROGRAM.with_name("FailedLagQuery.java"), config, metrics],
            capture_output=True, text=True, check=False,
        )  # fmt: skip
    assert done.returncode == 0, done.stderr
    assert "strongbox_consumer_lag_query_success{} 0.0\n" in metrics.read_text()
    (line,) = (it for it in done.stdout.splitlines() if "The lag of consumer groups" in it)
    assert "TimeoutException" in line


def test_abandoned_groups_displace_neither_active_nor_just_stopped_ones(ours):
    command = [*JAVA, "-cp", ours.classpath, PROGRAM.with_name("SelectedGroups.java")]
    _, soon, next_day = (
        dict(re.findall(r"group=(\w+), messages=\d+, lastActiveS=(\d+)", line))
        for line in subprocess.check_output(command, text=True).splitlines()
    )
    abandoned = {f"old{number}": "0" for number in range(200, 300)}
    assert soon == abandoned | {"stuck": "120", "assigning": "120", "died": "60"}
    assert next_day == abandoned | {"stuck": "90000", "assigning": "90000"}


@pytest.mark.parametrize(
    "collector", ["G1", *(pytest.param(it, marks=takes_long) for it in ("Parallel", "Z"))]
)
def test_descriptors_heap_and_pauses_are_exported(ours, tmp_path, collector):
    file = tmp_path / "kafka.prom"
    subprocess.run(
        ["prlimit", "--nofile=2000", JAVA[0], "-Xms256m", "-Xmx256m", f"-XX:+Use{collector}GC",
         "-cp", ours.classpath, PROGRAM.with_name("BusyJvm.java"), file], check=True,
    )  # fmt: skip

    def total(name):
        return sum(map(float, re.findall(rf"strongbox_jvm_{name}{{.*}} (.+)", file.read_text())))

    assert 1000 < total("open_fds") < total("max_fds") == 2000
    assert 65e6 < total("heap_used_bytes") < total("heap_max_bytes") <= 256 << 20
    assert 0.2 < total("old_gen_live_ratio") < 0.85
    assert total("gc_pauses_total") >= 1 and "Cycles" not in file.read_text()


@takes_long
def test_lag_of_a_share_group_is_measured(tmp_path):
    libs = jars(KAFKA_4)
    redactor = Redactor(load_redaction_rules(), supported_releases.KAFKA_4.log4j)
    classes = redactor.directory.replace("/opt", compiled(redactor, libs))
    with running(libs, tmp_path) as broker:
        result = subprocess.run(
            [*JAVA, "-cp", f"{classes}:{libs}/*", PROGRAM, broker.address],
            capture_output=True, text=True, check=False,
        )  # fmt: skip
    assert result.stdout == "Query[lag={sharing=2}, positions={}, withMembers=[sharing]] []\n", (
        result.stderr
    )
