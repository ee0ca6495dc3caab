"""A broker whose disk hangs gives way to its replicas, and returns without a restart."""

import os
import subprocess
from contextlib import ExitStack, closing, contextmanager

import pytest
from confluent_kafka import Producer

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.protocol import kafka_api
from strongbox.protocol.any_server_query import fetch_cluster_metadata, query_any_server
from strongbox.roles.clients.client_bundle import LIBRDKAFKA_WRITE_SETTINGS
from tests.support.clients.pipelining import PipeliningClient
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP
from tests.support.local.disk_failures import failing, hanging_flushes, read_records
from tests.support.local.local_cluster import LocalCluster
from tests.support.local.records import read_values, write_records
from tests.support.local.volumes import mount_volume

pytestmark = [takes_long, pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")]


class _Brokers:
    """Three brokers, whose data and logs are each on a file system of their own."""

    def __init__(self, cluster, folder):
        cluster.start_controller(session_timeout_ms=9000)
        self._cluster, self.all = cluster, []
        for number in (1, 2, 3):
            mount_volume(cluster, folder / f"broker{number}/kafka", 512)
            self.all.append(cluster.start_broker(number, {}, options=[JAVA[1]], kafka_heap=HEAP))
        self.first = self.all[0]
        self.config = cluster.client_config(self.all[1], "CLIENT", "ssl")

    def create_topic(self, name, replicas=3, records=10):
        """Create a topic that the first broker leads, and return the records that it has."""
        config = {"min.insync.replicas": str(min(replicas, 2))}
        self._cluster.create_topics(self.first, [name], 1, self.all[1:replicas], config)
        return write_records(self.config, name, count=records)

    def describe(self, topic):
        connection = self._cluster.connect_as_broker(self.all[1])
        partitions = query_any_server(connection, fetch_cluster_metadata).partitions
        return next(it for it in partitions if it.topic == topic)

    def connect_to_first(self):
        return closing(PipeliningClient(self._cluster.client_config(self.first, "CLIENT", "ssl")))

    def count_fencings(self):
        logs = self.first.folder.parent.glob("controller/**/*.log")
        return sum(it.read_bytes().count(b"Fencing broker") for it in logs)

    def does_first_answer(self):
        """Fail if it lists no broker, after which librdkafka may never connect again."""
        try:
            with self.connect_to_first() as client:
                assert kafka_api.parse_metadata(client.ask(kafka_api.metadata_request([]))).brokers
        except OSError:
            return False
        return True

    def wait_until_all_have_returned(self, topic, replicas=3):
        until(lambda: not any(read_records(it.folder) for it in self.all), "the reports' end")
        until(lambda: len(self.describe(topic).isr) == replicas, "a full ISR")
        assert [it.process.poll() for it in self.all] == [None] * 3

    @contextmanager
    def writing(self, topic, stored):
        """Yield a function that sends records. All must be acknowledged by the end of the block."""
        producer, errors = Producer(self.config | LIBRDKAFKA_WRITE_SETTINGS), []

        def send():
            for _ in range(20):
                stored.append(b"%01000d" % len(stored))
                producer.produce(topic, stored[-1], on_delivery=lambda it, _: errors.append(it))
                producer.poll(0.01)
            return producer

        assert send().flush(WAIT_S) == 0
        yield send
        assert producer.flush(WAIT_S) == 0
        assert not any(errors)


@pytest.fixture(scope="module", params=[KAFKA_4, KAFKA_3], ids=lambda release: release.version)
def brokers(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("hung")
    with LocalCluster(folder, request.param) as cluster:
        yield _Brokers(cluster, folder)


def _hang_flushes(broker):
    return hanging_flushes(broker.process.pid)


@contextmanager
def _freeze(broker):
    """Block every write, also to Kafka's own logs."""
    subprocess.run(["fsfreeze", "--freeze", broker.folder / "kafka"], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", broker.folder / "kafka"], check=True)


@pytest.mark.parametrize("hang", [_hang_flushes, _freeze])
def test_replicas_take_over_and_the_last_one_keeps_its_records(brokers, hang):
    topic, single = f"shared{hang.__name__}", f"single{hang.__name__}"
    stored, only_copy = brokers.create_topic(topic), brokers.create_topic(single, replicas=1)
    with brokers.writing(topic, stored) as send, hang(brokers.first):
        assert send().flush(WAIT_S) == 0
        until(lambda: set(brokers.describe(topic).isr) == {2, 3}, "the others to take over")
        until(lambda: read_records(brokers.first.folder), "the report")
        (report,) = read_records(brokers.first.folder)
        assert (report.is_hung, report.folder) == (True, f"{brokers.first.folder}/kafka/data")
        with brokers.connect_to_first() as client, pytest.raises(ConnectionError):
            client.ask(kafka_api.metadata_request([]))  # its metadata may be outdated
    brokers.wait_until_all_have_returned(topic)
    assert read_values(brokers.config, topic) == stored
    assert read_values(brokers.config, single) == only_copy


@pytest.mark.parametrize("hang", [_hang_flushes, _freeze])
def test_cluster_returns_after_all_disks_have_hung(brokers, hang):
    topic = f"everywhere{hang.__name__}"
    stored, fencings = brokers.create_topic(topic), brokers.count_fencings()
    with brokers.writing(topic, stored) as send, ExitStack() as disks:
        for broker in brokers.all:
            disks.enter_context(hang(broker))
        send()
        until(lambda: all(read_records(it.folder) for it in brokers.all), "all to give way")
        until(lambda: brokers.count_fencings() >= fencings + 3, "all to be fenced")
        disks.close()
        until(brokers.does_first_answer, "the first broker's return", every_s=0)
    brokers.wait_until_all_have_returned(topic)
    assert read_values(brokers.config, topic) == stored


def test_replicas_take_over_while_every_round_fails(brokers):
    """A log's first flush opens its folder."""
    brokers.create_topic("unopened", records=0)
    folder = brokers.first.folder / "kafka/data/unopened-0"
    until((folder / "leader-epoch-checkpoint").exists, "the leader's epoch")
    with failing(brokers.first.process, "openat", folder, error="EMFILE"):
        stored = write_records(brokers.config | LIBRDKAFKA_WRITE_SETTINGS, "unopened", count=10)
        assert brokers.describe("unopened").leader != 1
    brokers.wait_until_all_have_returned("unopened")
    assert read_values(brokers.config, "unopened") == stored


def test_broker_restarts_if_its_hung_disk_then_fails(tmp_path):
    with LocalCluster(tmp_path, KAFKA_4) as cluster:
        cluster.start_controller()
        broker = cluster.start_broker(
            1, {}, options=[JAVA[1]], data_volumes=["sound", "bad"], kafka_heap=HEAP
        )
        until(broker.is_started, "the broker")
        with failing(broker.process, "fsync", broker.folder / "bad/kafka", after_s=40):
            assert broker.process.wait(WAIT_S) == 1  # which systemd answers with a restart
    log = (broker.folder / "kafka/logs/server.log").read_text()
    assert "has failed while the broker was away" in log


def test_broker_with_a_slow_disk_keeps_its_partitions(brokers):
    """A probe waits for two rounds, whose stalls would together exceed the limit."""
    stored = brokers.create_topic("slow")
    log = brokers.first.folder / "kafka/logs/server.log"
    before = log.read_text().count("Giving way")
    with brokers.writing("slow", stored) as send, hanging_flushes(brokers.first.process.pid, 15):
        for _ in range(2):
            assert send().flush(WAIT_S) == 0
    assert brokers.describe("slow").leader == 1
    assert log.read_text().count("Giving way") == before
