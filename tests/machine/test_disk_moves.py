"""A replica that moves to another disk of its broker keeps its records through a power cut."""

import os
import re
import signal
import subprocess
from contextlib import contextmanager
from dataclasses import replace

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.protocol.any_server_query import query_any_server
from strongbox.protocol.kafka_api import ALTER_REPLICA_LOG_DIRS
from tests.support.execution.speed import JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP
from tests.support.local.disk_failures import failing
from tests.support.local.local_cluster import LocalCluster
from tests.support.local.records import read_values, write_records

pytestmark = takes_long
_DISKS = ("first", "second")


class _TwoDisks:
    def __init__(self, cluster):
        self._cluster = cluster
        self._controller = cluster.start_controller(session_timeout_ms=9000)
        self.broker = cluster.start_broker(
            1, {}, options=[JAVA[1]], data_volumes=_DISKS, kafka_heap=HEAP,
            properties={"replica.fetch.backoff.ms": 100},
        )  # fmt: skip
        self.config = cluster.client_config(self.broker, "INTERNAL", "ssl")

    def create(self, topic):
        """Return a new topic's records, its folder, and its future folder on the other disk."""
        self._cluster.create_topics(self.broker, [topic])
        folders = [self.broker.folder / disk / "kafka" / f"{topic}-0" for disk in _DISKS]
        values = write_records(self.config, topic)
        return values, *sorted(folders, key=lambda folder: not folder.exists())

    @contextmanager
    def moving(self, source, target):
        """Yield the copy's segment once it is complete, and a function that lets the move end."""
        request = [(str(target.parent), [(source.name.removesuffix("-0"), [0])])]
        size = next(source.glob("*.log")).stat().st_size

        def find_copy():
            segments = target.parent.glob(f"{target.name}.*-future/*.log")
            return next((it for it in segments if it.stat().st_size == size), None)

        # The broker does not replace the original until the controller knows the new disk.
        self._controller.send_signal(signal.SIGSTOP)
        try:
            connection = self._cluster.connect_as_broker(self.broker)
            query_any_server(connection, lambda ask: ALTER_REPLICA_LOG_DIRS(ask, request))
            until(find_copy, "the copy")
            yield find_copy(), lambda: self._controller.send_signal(signal.SIGCONT)
        finally:
            self._controller.send_signal(signal.SIGCONT)

    @contextmanager
    def tracing(self, *options):
        trace = self.broker.folder / "trace"
        command = ["strace", "-f", "-y", "-o", trace, *options, "-p", str(self.broker.process.pid)]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
            try:
                assert "attached" in tracer.stderr.readline()
                yield trace.read_text
            finally:
                tracer.kill()

    def restart(self):
        process = self._cluster.restart(self.broker.process, self.broker.folder)
        self.broker = replace(self.broker, process=process)
        until(self.broker.is_started, "the restart")


@pytest.fixture(scope="module", params=[KAFKA_4, KAFKA_3], ids=lambda release: release.version)
def disks(request, tmp_path_factory):
    with LocalCluster(tmp_path_factory.mktemp("moves"), request.param) as cluster:
        yield _TwoDisks(cluster)


def test_copy_is_flushed_before_it_is_renamed(disks):
    values, source, target = disks.create("flushed")
    with (
        disks.moving(source, target) as (copy, finish),
        disks.tracing("-e", "fsync,/^rename") as read_trace,
    ):
        finish()
        until(lambda: not source.exists(), "the end of the move")
    rename = re.search(rf'(?m)^(\d+) +rename.*"{re.escape(str(copy.parent))}"', read_trace())
    flushed = re.findall(rf"(?m)^{rename[1]} +fsync\(\d+<(.*?)>", read_trace()[: rename.start()])
    assert {str(copy), str(copy.parent)} <= set(flushed)
    assert read_values(disks.config, "flushed") == values


def test_start_keeps_the_original_while_the_copy_is_behind(disks):
    values, source, target = disks.create("cut")
    # The broker is killed at the rename, and the copy loses its second half.
    with disks.moving(source, target) as (copy, finish):
        kill = ("-e", "/^rename", "-e", "inject=/^rename:error=EIO:signal=KILL", "-P", copy.parent)
        with disks.tracing(*kill):
            finish()
            disks.broker.process.wait()
    os.truncate(copy, copy.stat().st_size // 2)
    disks.restart()
    assert read_values(disks.config, "cut") == values
    until(lambda: target.exists() and not source.exists(), "the end of the move")
    assert read_values(disks.config, "cut") == values


def test_failed_flush_keeps_the_original(disks):
    values, source, target = disks.create("failed")
    log, offline = disks.broker.folder / "kafka/logs/server.log", "Stopping serving logs in dir"
    with (
        disks.moving(source, target) as (copy, finish),
        failing(disks.broker.process, "fsync", copy),
    ):
        finish()
        until(lambda: offline in log.read_text() or target.exists(), "the end of the move")
    assert not target.exists()
    disks.restart()
    assert read_values(disks.config, "failed") == values
