"""The refusal of plaintext on brokers that start later, in transactions and during a takeover."""

import os

import pytest
from confluent_kafka import KafkaException, Producer

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.support.clients.produce_requests import CODECS, INVALID_RECORD, make_message
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.local_cluster import LocalCluster

pytestmark = takes_long
CANARY = f"CANARY-{os.urandom(8).hex()}".encode()
ONE_BROKER = {
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "transaction.state.log.num.partitions": 1,
}


def produce(producer, topic, value):
    errors = []
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(HANGS_S) == 0
    return errors[0].code() if errors[0] else 0


def read_segments(broker, topic):
    return b"".join(path.read_bytes() for path in broker.folder.rglob(f"{topic}-0/*.log"))


@pytest.fixture(scope="module", params=[KAFKA_3, KAFKA_4], ids=lambda release: release.version)
def running(request, tmp_path_factory):
    """The topic `cards` has a plaintext record from before its declaration."""
    with LocalCluster(tmp_path_factory.mktemp("cluster"), request.param) as cluster:
        cluster.start_controller()
        broker = cluster.start_broker(1, {}, properties=ONE_BROKER)
        cluster.create_topics(broker, ["cards"])
        config = cluster.client_config(broker, "INTERNAL", "ssl")
        assert produce(Producer(config), "cards", b"from before") == 0
        cluster.declare_encrypted(broker, ["cards", "later"])
        yield cluster, broker


@pytest.mark.parametrize("codec", CODECS)
def test_transaction_with_plaintext_can_only_be_aborted_and_the_next_commits(running, codec):
    cluster, broker = running
    config = cluster.client_config(broker, "INTERNAL", "ssl")

    def begin():
        """After any batch that a broker rejects, librdkafka's next has a wrong sequence number."""
        producer = Producer(config | {"transactional.id": codec, "compression.type": codec})
        producer.init_transactions(HANGS_S)
        producer.begin_transaction()
        return producer

    producer = begin()
    assert produce(producer, "cards", CANARY * 50) == INVALID_RECORD
    with pytest.raises(KafkaException) as failure:
        producer.commit_transaction(HANGS_S)
    assert failure.value.args[0].txn_requires_abort()
    producer.abort_transaction(HANGS_S)
    producer = begin()
    assert produce(producer, "cards", make_message("cards") + bytes(500)) == 0
    producer.commit_transaction(HANGS_S)
    assert CANARY not in read_segments(broker, "cards")


def test_new_broker_without_acl_enforcement_refuses_plaintext_and_replicates_the_old(
    running,
):
    cluster, first = running
    broker = cluster.start_broker(2, {}, properties={"strongbox.refuses": "false"})
    cluster.create_topics(broker, ["later"], topic_config={"compression.type": "gzip"})
    config = cluster.client_config(broker, "CLIENT", "ssl")
    producer = Producer(config | {"compression.type": "lz4"})
    assert produce(producer, "later", CANARY * 50) == INVALID_RECORD
    assert produce(producer, "later", make_message("later") + bytes(500)) == 0

    cluster.reassign(first, "cards", [2, 1])
    until(lambda: b"from before" in read_segments(broker, "cards"), "the old record")
