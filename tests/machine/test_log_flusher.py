"""A broker that acknowledges from memory flushes changed partitions at a limited rate, leaves
flush.ms to Kafka, and treats a failed flush as a failed disk.
"""

import itertools
import re
import subprocess
from pathlib import Path
from unittest.mock import patch

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.roles.common.background_tasks import evaluate_tasks
from strongbox.roles.common.host import background_tasks
from strongbox.roles.common.host.background_tasks import HostTasks
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP
from tests.support.local.disk_failures import read_records
from tests.support.local.local_cluster import LocalCluster

pytestmark = takes_long
_RATE = 10
_BUSY = [f"busy-{number}" for number in range(20)]


class _TracedBroker:
    def __init__(self, cluster, folder):
        cluster.start_controller()
        properties = {"strongbox.flushes.per.second": _RATE, "log.initial.task.delay.ms": 0}
        broker = cluster.start_broker(
            1, {}, options=[JAVA[1]], properties=properties, kafka_heap=HEAP,
            kafka_allow_acks_from_memory=True,
        )  # fmt: skip
        cluster.create_topics(broker, ["busy", "deleted"], len(_BUSY))
        cluster.create_topics(broker, ["idle", "once", "marker", "new"])
        for topic, interval in {"never": 2**63 - 1, "daily": 86_400_000, "often": 1}.items():
            cluster.create_topics(broker, [topic], topic_config={"flush.ms": str(interval)})
        self.config = cluster.client_config(broker, "INTERNAL", "ssl")
        self._producer, self._trace = Producer(self.config), folder / "trace"
        self.process, self._cluster, self.folder = broker.process, cluster, broker.folder
        self._tracer = None
        self.trace("-e", "fsync,fdatasync")

    def trace(self, *options):
        """Trace the threads that flush, in place of any earlier trace."""
        if self._tracer:
            self._tracer.terminate()
            self._tracer.wait()
        threads = [
            it.parent.name
            for it in Path(f"/proc/{self.process.pid}/task").glob("*/comm")
            if it.read_text().startswith(("strongbox-flush", "kafka-scheduler"))
        ]
        self._tracer = tracer = subprocess.Popen(
            ["strace", "-ttt", "-y", *options, "-o", self._trace, "-p", ",".join(threads)],
            stderr=subprocess.PIPE, text=True,
        )  # fmt: skip
        self._cluster.enter_context(tracer)
        self._cluster.callback(tracer.kill)
        assert all("attached" in tracer.stderr.readline() for _ in threads)

    def produce(self, *partitions, is_awaited=True):
        for name in partitions:
            topic, number = name.split("-")
            self._producer.produce(topic, b"order", partition=int(number))
        assert not is_awaited or self._producer.flush(WAIT_S) == 0

    def flushes(self, partition, call="f(?:data)?sync"):
        """Return the times at which the partition's records were flushed."""
        pattern = rf"([\d.]+) {call}\(\d+<.*/{partition}/\d+\.log>"
        return [*map(float, re.findall(pattern, self._trace.read_text()))]

    def read_task(self, name="flush"):
        """Return the task's state as the check service.tasks reads it."""
        with patch.object(background_tasks, "read_runtime_file", self._read_file):
            return background_tasks._read_thread("kafka", name)

    def _read_file(self, _unit, name):
        return (self.folder / name).read_text()

    def read_metrics(self):
        file = self.folder / "metrics"
        return file.read_text() if file.exists() else ""

    def wait_for_a_whole_pass(self):
        done = len(self.flushes("marker-0"))
        for count in (done + 1, done + 2):
            self.produce("marker-0")
            until(lambda count=count: len(self.flushes("marker-0")) >= count, "the next flush")


@pytest.fixture(
    scope="module",
    params=[KAFKA_4, KAFKA_3],
    ids=lambda release: release.version,
)
def broker(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("flush")
    with LocalCluster(folder, request.param) as cluster:
        yield _TracedBroker(cluster, folder)


def test_only_changed_partitions_are_flushed(broker):
    broker.produce("once-0")
    until(lambda: broker.flushes("once-0"), "the flush")
    broker.wait_for_a_whole_pass()
    assert (len(broker.flushes("once-0")), len(broker.flushes("idle-0"))) == (1, 0)


def test_every_busy_partition_has_its_turn_within_the_rate(broker):
    def have_all_been_flushed():
        broker.produce(*_BUSY)
        return all(map(broker.flushes, _BUSY))

    until(have_all_been_flushed, "a flush of each partition")
    times = sorted(itertools.chain(*map(broker.flushes, _BUSY)))
    # A slow machine only widens the gaps, except for the first.
    assert times[-1] - times[0] >= (len(times) - 2) / _RATE


def test_a_topics_own_interval_is_left_to_kafka(broker):
    broker.produce("never-0", "daily-0", "often-0")
    until(lambda: broker.flushes("often-0", "fsync"), "Kafka's flush")
    broker.wait_for_a_whole_pass()
    assert not broker.flushes("often-0", "fdatasync")
    assert not broker.flushes("never-0") + broker.flushes("daily-0")


def test_flushing_goes_on_after_a_changed_topic_is_deleted(broker):
    broker.produce(*(name.replace("busy", "deleted") for name in _BUSY))
    admin = AdminClient(broker.config)
    admin.delete_topics(["deleted"])["deleted"].result()
    before = len(broker.flushes("marker-0"))
    broker.wait_for_a_whole_pass()
    assert len(broker.flushes("marker-0")) == before + 2


def test_each_thread_reports_its_last_success(broker):
    names = ("flush", "stores", "uses")
    series = [f'strongbox_task_success_age_seconds{{task="{name}"}}' for name in names]
    until(lambda: all(it in broker.read_metrics() for it in series), "the metrics")
    tasks = tuple(map(broker.read_task, names))
    assert [(it.age_s >= 0, it.error) for it in tasks] == [(True, "")] * 3
    assert evaluate_tasks(HostTasks(tasks)).findings == []


def test_a_folder_that_cannot_be_opened_is_reported_and_tried_again(broker):
    folder = next(Path(f"/proc/{broker.process.pid}/cwd").glob("**/new-0")).resolve()
    broker.trace("-P", folder, "-e", "inject=openat:error=EMFILE")
    broker.produce("new-0")
    until(lambda: "Too many open files" in broker.read_task().error, "the error")
    broker.trace("-e", "fdatasync")
    until(lambda: not broker.read_task().error, "a pass without an error")
    assert broker.process.poll() is None


def test_a_failed_flush_takes_the_log_directory_offline(broker):
    """The broker has no other, and halts. So this test is the last."""
    broker.trace("-e", "fdatasync", "-e", "inject=fdatasync:error=EIO")
    broker.produce("once-0", is_awaited=False)
    until(lambda: broker.process.poll() is not None, "the broker to halt")
    (finding,) = evaluate_tasks(HostTasks((broker.read_task(),))).findings
    assert re.match(
        "kafka: the periodic flush has failed .* is offline after .*Input/output error", finding
    )
    (failure,) = read_records(broker.folder)
    assert (failure.folder, failure.error) == (f"{broker.folder}/kafka/data", "Input/output error")
