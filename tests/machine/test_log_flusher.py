"""A broker flushes changed partitions at a limited rate, and leaves flush.ms to Kafka."""

import itertools
import re
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.machine.access_support import HEAP
from tests.machine.local_cluster_support import LocalCluster
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.execution.thorough import takes_long

_RATE = 10
_BUSY = [f"busy-{number}" for number in range(20)]


class _TracedBroker:
    def __init__(self, cluster, folder):
        cluster.start_controller()
        properties = {"strongbox.flushes.per.second": _RATE, "log.initial.task.delay.ms": 0}
        broker = cluster.start_broker(
            1, {}, options=[JAVA[1]], properties=properties, kafka_heap=HEAP
        )
        cluster.create_topics(broker, ["busy", "deleted"], len(_BUSY))
        cluster.create_topics(broker, ["idle", "once", "marker"])
        for topic, interval in {"never": 2**63 - 1, "daily": 86_400_000, "often": 1}.items():
            cluster.create_topics(broker, [topic], topic_config={"flush.ms": str(interval)})
        self.config = cluster.client_config(broker, "INTERNAL", "ssl")
        self._producer, self._trace = Producer(self.config), folder / "trace"
        threads = [
            it.parent.name
            for it in Path(f"/proc/{broker.process.pid}/task").glob("*/comm")
            if it.read_text().startswith(("strongbox-flush", "kafka-scheduler"))
        ]
        tracer = subprocess.Popen(
            ["strace", "-ttt", "-y", "-e", "fsync,fdatasync", "-o", self._trace,
             "-p", ",".join(threads)],
            stderr=subprocess.PIPE, text=True,
        )  # fmt: skip
        cluster.enter_context(tracer)
        cluster.callback(tracer.kill)
        assert all("attached" in tracer.stderr.readline() for _ in threads)

    def produce(self, *partitions):
        for name in partitions:
            topic, number = name.split("-")
            self._producer.produce(topic, b"order", partition=int(number))
        assert self._producer.flush(WAIT_S) == 0

    def flushes(self, partition, call="f(?:data)?sync"):
        """Return the times at which the partition's records were flushed."""
        pattern = rf"([\d.]+) {call}\(\d+<.*/{partition}/\d+\.log>"
        return [*map(float, re.findall(pattern, self._trace.read_text()))]

    def wait_for_a_whole_pass(self):
        done = len(self.flushes("marker-0"))
        for count in (done + 1, done + 2):
            self.produce("marker-0")
            until(lambda count=count: len(self.flushes("marker-0")) >= count, "the next flush")


@pytest.fixture(
    scope="module",
    params=[KAFKA_4, pytest.param(KAFKA_3, marks=takes_long)],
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
