"""A broker acknowledges a record only once it is on disk, unless it is in three racks."""

import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager, suppress

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP
from tests.support.local.disk_failures import failing
from tests.support.local.local_cluster import LocalCluster

# The time in which a wrong acknowledgement would show.
_WATCH_S = 0.5
# A new topic waits for the disk until the broker has read its racks.
_NEW_TOPIC_S = 10
_NEVER = str(2**63 - 1)
_TWO_IN_SYNC = {"min.insync.replicas": "2"}
# The replicas and settings of each topic.
_TOPICS = {
    "single": (1, {}),
    "overridden": (1, {"flush.messages": _NEVER, "flush.ms": _NEVER}),
    "rolling": (1, {"segment.ms": "1"}),
    "pair": (2, _TWO_IN_SYNC),
    "one-in-sync": (3, {}),
    "spread": (3, _TWO_IN_SYNC),
    "two-in-one-rack": (4, _TWO_IN_SYNC),
    "__consumer_offsets": (1, {"cleanup.policy": "compact"}),
}


class _ThreeRacks:
    """Four brokers, of which the first leads every topic, and the last shares its rack."""

    def __init__(self, cluster, folder):
        cluster.start_controller()
        properties = {
            "offsets.topic.num.partitions": 1, "num.network.threads": 1, "num.replica.fetchers": 2
        }  # fmt: skip
        self.brokers = [
            cluster.start_broker(
                number, {}, options=[JAVA[1]], properties=properties, kafka_heap=HEAP,
                kafka_rack=f"rack{number % 3}",
            )
            for number in (1, 2, 3, 4)
        ]  # fmt: skip
        self.leader, self._trace = self.brokers[0], folder / "trace"
        for broker in self.brokers:
            until(broker.is_started, "the brokers")
        for topic, (replicas, config) in _TOPICS.items():
            cluster.create_topics(self.leader, [topic], 1, self.brokers[1:replicas], config)
        self.config = cluster.client_config(self.leader, "INTERNAL", "ssl")

    def connect(self, topic):
        producer = Producer(self.config | {"linger.ms": 0})
        producer.produce(topic, b"first")
        assert producer.flush(WAIT_S) == 0
        return producer

    @contextmanager
    def tracing(self, broker, *options):
        command = ["strace", "-f", "-y", "-o", self._trace, *options, "-p", str(broker.process.pid)]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
            try:
                assert "attached" in tracer.stderr.readline()
                yield self._trace.read_text
            finally:
                tracer.kill()

    @contextmanager
    def stalled_disk(self, broker):
        """Let no flush of records end. Yield a function that waits until one has begun."""
        stall = ("-e", "fdatasync", "-e", "inject=fdatasync:delay_enter=3600s")
        with self.tracing(broker, *stall) as read_trace:
            yield lambda: until(lambda: ".log>" in read_trace(), "a flush")

    def assert_waits_for_disk(self, broker, topic, producers):
        with self.stalled_disk(broker) as wait_for_flush:
            for producer in producers:
                producer.produce(topic, b"order")
            wait_for_flush()
            assert [producer.flush(_WATCH_S) for producer in producers] == [1] * len(producers)
        assert not any(producer.flush(WAIT_S) for producer in producers)


@pytest.fixture(
    scope="module",
    params=[KAFKA_4, pytest.param(KAFKA_3, marks=takes_long)],
    ids=lambda release: release.version,
)
def racks(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("commit")
    with LocalCluster(folder, request.param) as cluster:
        yield _ThreeRacks(cluster, folder)


@pytest.mark.parametrize(
    "topic", ["single", "overridden", "pair", "one-in-sync", "two-in-one-rack"]
)
def test_acknowledgement_waits_for_the_leaders_disk(racks, topic):
    racks.assert_waits_for_disk(racks.leader, topic, [racks.connect(topic)])


def test_acknowledgement_waits_for_a_followers_disk(racks):
    racks.assert_waits_for_disk(racks.brokers[1], "pair", [racks.connect("pair")])


def test_replicas_in_three_racks_acknowledge_from_memory_and_are_flushed_later(racks):
    producer = racks.connect("spread")

    def is_acknowledged_from_memory():
        with racks.stalled_disk(racks.leader) as wait_for_flush:
            producer.produce("spread", b"order")
            wait_for_flush()
            return producer.flush(_NEW_TOPIC_S) == 0

    until(is_acknowledged_from_memory, "an acknowledgement without the disk")


def test_each_of_the_two_flushes_reports_its_own_success(racks):
    """Otherwise an idle one would hide that the other hangs."""
    for task in ("commit", "flush"):
        until((racks.leader.folder / f"task-{task}").exists, f"the task {task}")


def test_offset_commit_waits_for_the_disk(racks):
    with closing(Consumer(racks.config | {"group.id": "shop"})) as consumer:

        def commit(offset):
            consumer.commit(offsets=[TopicPartition("single", 0, offset)], asynchronous=False)

        def is_coordinator_ready():
            with suppress(KafkaException):
                commit(1)
                return True

        until(is_coordinator_ready, "the group's coordinator")
        with ThreadPoolExecutor() as pool:
            with racks.stalled_disk(racks.leader) as wait_for_flush:
                committed = pool.submit(commit, 2)
                wait_for_flush()
                assert wait([committed], _WATCH_S).not_done
            committed.result(WAIT_S)


def test_new_segments_directory_entry_is_flushed_with_its_first_record(racks):
    producer = racks.connect("rolling")
    with racks.tracing(racks.leader, "-e", "fsync,fdatasync") as read_trace:
        producer.produce("rolling", b"order")
        assert producer.flush(WAIT_S) == 0
        trace = read_trace()
    assert "/rolling-0/00000000000000000001.log>" in trace
    assert "/rolling-0>" in trace


def test_network_threads_that_are_added_later_wait_too(racks):
    more = ConfigEntry("num.network.threads", "2", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource("broker", "1", incremental_configs=[more])
    admin = AdminClient(racks.config)
    admin.incremental_alter_configs([resource])[resource].result(WAIT_S)
    log = racks.leader.folder / "kafka/logs/server.log"
    until(lambda: "Resizing network thread pool" in log.read_text(), "the new threads")
    racks.assert_waits_for_disk(racks.leader, "single", [racks.connect("single") for _ in range(3)])


def test_record_whose_flush_fails_is_not_acknowledged(racks):
    """The broker has no other log directory, and halts. So this test is the last."""
    producer = racks.connect("single")
    segment = next(racks.leader.folder.glob("**/single-0/*.log"))
    with failing(racks.leader.process, "fdatasync", segment):
        producer.produce("single", b"order")
        until(lambda: racks.leader.process.poll() is not None, "the broker to halt")
    assert producer.flush(_WATCH_S) == 1
