"""Real brokers, controllers and ZooKeeper servers record which disk has failed or hangs."""

import os
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.services.host.disk_failures import locate_record
from tests.machine.conftest import free_ports
from tests.support.execution.speed import JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP
from tests.support.local.disk_failures import failing, read_records
from tests.support.local.local_cluster import LocalCluster
from tests.support.local.software import compiled, jars

pytestmark = takes_long
_EIO = "Input/output error"
_DISKS = ("append", "flush", "checkpoint", "full", "sound")
_REPORTER = """\
package strongbox;

import java.util.Scanner;
import java.util.Set;

class Reporter {
    public static void main(String[] none) {
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String line = lines.nextLine();
            HungDisks.report(line.isEmpty() ? Set.of() : Set.of(line.split(",")));
        }
    }
}
"""


def _list_errors(folder):
    return {failure.folder: failure.error for failure in read_records(folder)}


@pytest.mark.parametrize("release", [KAFKA_4, KAFKA_3], ids=lambda release: release.version)
def test_each_failed_log_directory_and_metadata_log_is_recorded(tmp_path, release):
    with LocalCluster(tmp_path, release) as cluster:
        controller = cluster.start_controller()
        broker = cluster.start_broker(
            1, {}, options=[JAVA[1]], data_volumes=_DISKS[::-1], kafka_heap=HEAP,
            properties={"log.initial.task.delay.ms": 0},
        )  # fmt: skip
        cluster.create_topics(broker, ["orders"], 10, topic_config={"flush.messages": "1"})
        producer = Producer(cluster.client_config(broker, "INTERNAL", "ssl"))
        log_dirs = {name: broker.folder / name / "kafka" for name in _DISKS}

        def fail_while_producing(disk, calls, error="EIO"):
            segment = next(log_dirs[disk].glob("orders-*/*.log"))
            partition = int(segment.parent.name.partition("-")[2])
            with failing(broker.process, calls, segment, error=error):
                producer.produce("orders", b"order", partition=partition)
                wait_until_offline(disk)

        def wait_until_offline(disk):
            line = f"Stopping serving logs in dir {log_dirs[disk]}"
            log = broker.folder / "kafka/logs/server.log"
            until(lambda: line in log.read_text(), f"the failure of {disk}")

        fail_while_producing("full", "write", "ENOSPC")
        assert _list_errors(broker.folder) == {}
        fail_while_producing("append", "write")
        fail_while_producing("flush", "fsync,fdatasync", "EDQUOT")
        checkpoint = log_dirs["checkpoint"] / "replication-offset-checkpoint.tmp"
        with failing(broker.process, "openat", checkpoint, error="EROFS"):
            wait_until_offline("checkpoint")
        assert _list_errors(broker.folder) == {
            str(log_dirs["append"]): _EIO,
            str(log_dirs["flush"]): "Disk quota exceeded",
            str(log_dirs["checkpoint"]): "Read-only file system",
        }
        for failure in read_records(broker.folder):
            assert failure.device
            assert failure.file_name == Path(locate_record("kafka", failure.folder)).name

        folder = tmp_path / "controller"
        data = folder / "kafka-controller/data"
        with failing(controller, "fsync,fdatasync", *data.glob("*/*.log")):
            until(lambda: _list_errors(folder), "the controller's record")
        assert _list_errors(folder) == {str(data): _EIO}


def test_failed_transaction_log_of_zookeeper_is_recorded(tmp_path):
    redactor, libs = Redactor(load_redaction_rules(), 1), jars(KAFKA_3)
    classes = redactor.directory.replace("/opt", compiled(redactor, libs))
    log = redactor.make_log4j_config("zookeeper", RedactionSettings())
    log_file, config, data = (tmp_path / name for name in ("log", "log4j.properties", "data"))
    lines = f"{log.logger('', 'INFO', 'file')}\n{log.appender('file', str(log_file))}\n"
    config.write_text(lines.replace("/run/strongbox-zookeeper", str(tmp_path)))
    for path in (log_file, tmp_path / "started-with"):
        path.touch()
    (port,) = free_ports(1)
    (tmp_path / "zoo.cfg").write_text(
        f"dataDir={data}\nclientPortAddress=127.0.0.1\nclientPort={port}\n"
        "admin.enableServer=false\n"
    )
    java = [*JAVA, "-cp", f"{libs}/*:{classes}"]
    command = [*java, log.option(str(config)), f"-Dstrongbox.data.folders={data}"]
    command += ["org.apache.zookeeper.server.quorum.QuorumPeerMain", tmp_path / "zoo.cfg"]
    shell = [*java, "org.apache.zookeeper.ZooKeeperMain", "-server", f"127.0.0.1:{port}"]
    with subprocess.Popen(command, env={"STATE_DIRECTORY": str(tmp_path)}) as server:
        try:
            until(lambda: "ContainerManager" in log_file.read_text(), "ZooKeeper's start")
            subprocess.run([*shell, "create", "/a"], check=True)
            with (
                failing(server, "fsync,fdatasync", *data.glob("*/log.*")),
                subprocess.Popen([*shell, "create", "/b"]) as client,
            ):
                try:
                    until(lambda: _list_errors(tmp_path), "the record")
                finally:
                    client.kill()
        finally:
            server.kill()
    assert _list_errors(tmp_path) == {str(data): _EIO}


@pytest.mark.parametrize("is_root_disk_hung", [False, True])
def test_hung_disks_are_reported_until_they_answer(tmp_path, is_root_disk_hung):
    redactor = Redactor(load_redaction_rules(), 2)
    classes = redactor.directory.replace("/opt", compiled(redactor, jars(KAFKA_4)))
    (tmp_path / "Reporter.java").write_text(_REPORTER)
    subprocess.run(["javac", "-cp", classes, "-d", ".", "Reporter.java"], cwd=tmp_path, check=True)
    runtime, state = tmp_path / "run", tmp_path / "state"
    for folder in (runtime, state):
        folder.mkdir()
    if is_root_disk_hung:
        os.mkfifo(state / "new-hung")  # opening it blocks
    copies = [runtime] if is_root_disk_hung else [runtime, state]
    # Neither exists, so their devices cannot come from the folders themselves.
    on_proc, on_root = "/proc/absent/kafka", "/process/kafka"
    root_device = subprocess.check_output(["findmnt", "-nvo", "SOURCE", "/"], text=True).split()[-1]
    command = [*JAVA, "-cp", f"{classes}:{tmp_path}", "strongbox.Reporter"]
    variables = {"RUNTIME_DIRECTORY": str(runtime), "STATE_DIRECTORY": str(state)}
    with subprocess.Popen(command, env=os.environ | variables, stdin=subprocess.PIPE) as reporter:

        def report(devices):
            os.write(reporter.stdin.fileno(), f"{','.join(devices)}\n".encode())

            def is_published(copy):
                return {it.folder: it.device for it in read_records(copy) if it.is_hung} == devices

            until(lambda: all(map(is_published, copies)), f"the report of {devices}")

        report({on_proc: "proc", on_root: root_device})
        assert {(copy / "hung.prom").stat().st_mode & 0o777 for copy in copies} == {0o640}
        report({on_proc: "proc"})
        report({})
    assert reporter.returncode == 0
