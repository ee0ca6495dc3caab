"""A broker acknowledges a record only once it is on disk, and keeps a connection's order."""

import random
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager, suppress
from functools import partial

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.protocol import kafka_api, scram
from strongbox.protocol.any_server_query import query_any_server
from tests.support.clients.pipelining import BATCH, LIST_OFFSETS, PipeliningClient
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP
from tests.support.local.disk_failures import failing
from tests.support.local.local_cluster import LocalCluster

# The time in which a wrong acknowledgement would show.
_WATCH_S = 0.5
_NEVER = str(2**63 - 1)
_FOLLOWER_READS = {
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"
}
# The requests of a connection that may wait together.
_DEPTH = 5
_TWO_IN_SYNC = {"min.insync.replicas": "2"}
# The replicas and settings of each topic.
_TOPICS = {
    "single": (1, {}),
    "overridden": (1, {"flush.messages": _NEVER, "flush.ms": _NEVER}),
    "rolling": (1, {"segment.ms": "1"}),
    "pair": (2, _TWO_IN_SYNC),
    "spread": (3, _TWO_IN_SYNC),
    "pipelined": (3, _TWO_IN_SYNC),
    "__consumer_offsets": (1, {"cleanup.policy": "compact"}),
}


def _alter_quota(ask, quota):
    assert not kafka_api.ALTER_QUOTAS(ask, [quota], False)["items"][0]["error"]


def _measure_log(broker, topic):
    return next(broker.folder.glob(f"**/{topic}-0/*.log")).stat().st_size


def _count_batches(broker, topic):
    return _measure_log(broker, topic) // len(BATCH)


class _ThreeRacks:
    """Three brokers. The first leads all topics but `nearby`, whose followers serve consumers."""

    def __init__(self, cluster, folder):
        cluster.start_controller()
        properties = {
            "offsets.topic.num.partitions": 1, "num.network.threads": 1, "num.replica.fetchers": 2
        }  # fmt: skip
        self.brokers = [
            cluster.start_broker(
                number, {"SCRAM": {"auth": "scram"}}, options=[JAVA[1]], kafka_heap=HEAP,
                properties=properties | (_FOLLOWER_READS if number == 3 else {}),
                kafka_rack=f"rack{number}",
            )
            for number in (1, 2, 3)
        ]  # fmt: skip
        self.leader, self._trace = self.brokers[0], folder / "trace"
        for broker in self.brokers:
            until(broker.is_started, "the brokers")
        for topic, (replicas, config) in _TOPICS.items():
            cluster.create_topics(self.leader, [topic], 1, self.brokers[1:replicas], config)
        cluster.create_topics(self.brokers[2], ["nearby"], 1, [self.brokers[1]])
        self.config = cluster.client_config(self.leader, "INTERNAL", "ssl")
        self._cluster = cluster

    def open_pipeline(self, listener="CLIENT", **options):
        """Return a client that has had a response, so that no TLS session ticket is under way."""
        protocol = "sasl_ssl" if listener == "SCRAM" else "ssl"
        config = self._cluster.client_config(self.leader, listener, protocol)
        client = PipeliningClient(config, **options)
        client.ask(kafka_api.metadata_request([]))
        return closing(client)

    def limit_rate(self, client_id, bytes_per_second):
        quota = [("client-id", client_id)], [("producer_byte_rate", bytes_per_second, False)]
        alter = partial(_alter_quota, quota=quota)
        query_any_server(self._cluster.connect_as_broker(self.leader), alter)
        self._cluster.create_topics(self.leader, [client_id], 1, self.brokers[1:])  # comes later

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


@pytest.mark.parametrize("topic", ["single", "overridden", "pair", "spread"])
def test_acknowledgement_waits_for_the_leaders_disk(racks, topic):
    racks.assert_waits_for_disk(racks.leader, topic, [racks.connect(topic)])


@pytest.mark.parametrize("topic", ["pair", "spread"])
def test_acknowledgement_waits_for_a_followers_disk(racks, topic):
    racks.assert_waits_for_disk(racks.brokers[1], topic, [racks.connect(topic)])


def test_follower_copies_a_record_while_the_leader_flushes_it(racks):
    producer, follower = racks.connect("pair"), racks.brokers[1]
    before = _measure_log(follower, "pair")
    with racks.stalled_disk(racks.leader):
        producer.produce("pair", b"order")
        until(lambda: _measure_log(follower, "pair") > before, "the copy")
    assert producer.flush(WAIT_S) == 0


def test_follower_that_serves_consumers_gets_only_flushed_records(racks):
    producer, follower = racks.connect("nearby"), racks.brokers[1]
    before = _measure_log(follower, "nearby")
    with racks.stalled_disk(racks.brokers[2]) as wait_for_flush:
        producer.produce("nearby", b"order")
        wait_for_flush()
        assert producer.flush(_WATCH_S) == 1
        assert _measure_log(follower, "nearby") == before
    assert producer.flush(WAIT_S) == 0


@pytest.mark.parametrize("listener", ["CLIENT", "SCRAM"])
def test_five_requests_of_a_connection_wait_for_the_disk_together(racks, listener):
    count = partial(_count_batches, racks.leader, "pipelined")
    before = count()
    with racks.open_pipeline(listener) as client:
        with racks.stalled_disk(racks.leader):
            for _ in range(2 * _DEPTH):
                client.produce("pipelined")
            until(lambda: count() >= before + _DEPTH, "the appends")
            assert not client.has_response(_WATCH_S)
            assert count() == before + _DEPTH
        offsets = [client.receive_offset()[0] for _ in range(2 * _DEPTH)]
    assert offsets == [*range(before, before + 2 * _DEPTH)]


def test_request_that_arrives_during_a_flush_waits_for_the_next(racks):
    slow = ("-e", "fdatasync", "-e", "inject=fdatasync:delay_enter=2s")
    with racks.open_pipeline() as client, racks.tracing(racks.leader, *slow) as read_trace:
        client.produce("single", acks=1)
        until(lambda: "/single-0/" in read_trace(), "the first flush")
        client.produce("single", acks=1)
        client.receive_offset()
        client.receive_offset()
        assert read_trace().count("= 0 (DELAYED)") >= 2


def test_transactions_requests_are_handled_one_at_a_time(racks):
    count = partial(_count_batches, racks.leader, "pipelined")
    before = count()
    with racks.open_pipeline() as client:
        with racks.stalled_disk(racks.leader) as wait_for_flush:
            client.produce("pipelined", transaction="shop")
            client.produce("pipelined", transaction="shop")
            wait_for_flush()
            assert not client.has_response(_WATCH_S)
            assert count() == before + 1
        assert [client.receive_offset()[0] for _ in range(2)] == [before, before + 1]


@pytest.mark.parametrize("listener", ["CLIENT", "SCRAM"])
@pytest.mark.parametrize("seed", range(3))
def test_drawn_requests_take_effect_and_are_answered_in_order(racks, listener, seed):
    """Meanwhile, other clients leave with requests under way."""
    draw = random.Random(seed)
    kinds = draw.choices([-1, 1, 0, "end", "leave"], [12, 3, 2, 2, 0.3], k=300)
    with racks.open_pipeline(listener) as client:
        client.produce("pipelined")
        end = committed = client.receive_offset()[0] + 1
        for kind in [*kinds, -1]:
            if kind == "leave":
                _leave_with_requests_under_way(racks, draw)
            elif kind == "end":
                client.ask_for_end("pipelined")
            else:
                client.produce("pipelined", acks=kind)
        for kind in [*kinds, -1]:
            if kind == "end":
                assert committed <= client.receive_offset(LIST_OFFSETS)[0] <= end
            elif kind in (-1, 1):
                assert client.receive_offset()[0] == end
            end += kind in (-1, 0, 1)
            committed = end if kind == -1 else committed
    assert not _read_network_errors(racks.leader)


def _leave_with_requests_under_way(racks, draw):
    with racks.open_pipeline() as client:
        for _ in range(draw.randrange(1, 2 * _DEPTH)):
            client.produce("pair")
        client.ask_for_end("pair")


def _read_network_errors(broker):
    lines = (broker.folder / "kafka/logs/server.log").read_text().splitlines()
    return [line for line in lines if " ERROR " in line and "kafka.network" in line]


def test_new_login_is_answered_after_the_earlier_requests(racks):
    def ask_behind_produce_requests(request):
        if not is_begun:
            is_begun.append(True)
            with racks.stalled_disk(racks.leader) as wait_for_flush:
                client.produce("pair")
                client.produce("pair")
                client.send(request)
                wait_for_flush()
                assert not client.has_response(_WATCH_S)
            client.receive_offset()
            client.receive_offset()
            return client.receive()
        return client.ask(request)

    is_begun = []
    with racks.open_pipeline("SCRAM") as client:
        client.log_in(ask_behind_produce_requests)
        client.produce("pair")
        client.receive_offset()


def test_refused_new_login_closes_the_connection(racks):
    with racks.open_pipeline("SCRAM") as client:
        with racks.stalled_disk(racks.leader) as wait_for_flush:
            client.produce("pair")
            client.send(scram.HANDSHAKE.encode_request("PLAIN"))
            wait_for_flush()
        client.receive_offset()
        with pytest.raises(ConnectionError):
            client.receive()


def test_client_above_its_quota_is_not_read_from(racks):
    racks.limit_rate("stopped", 1)  # each request throttles it for two minutes
    with racks.open_pipeline(client_id="stopped") as client:
        for _ in range(4 * _DEPTH):
            client.produce("stopped")
        assert client.receive_offset() == (0, True)
        while client.has_response(4 * _WATCH_S):
            client.receive_offset()
    assert _count_batches(racks.leader, "stopped") <= _DEPTH


def test_throttled_client_gets_all_its_responses_in_order(racks):
    racks.limit_rate("slowed", 500)
    with racks.open_pipeline(client_id="slowed") as client:
        for _ in range(50):
            client.produce("slowed")
        offsets, throttled = zip(*(client.receive_offset() for _ in range(50)), strict=True)
    assert offsets == tuple(range(50))
    assert any(throttled)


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
