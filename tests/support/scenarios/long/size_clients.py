"""The clients of the size test. Run the module with the arguments COMMAND FOLDER ..."""

import itertools
import os
import select
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic

from lab.load import read_properties
from tests.support.execution.speed import WAIT_S, until

PARTITIONS = 4
_CHURN_S = 2


def name_application(number):
    return f"app{number:03}"


def list_topics(*numbers):
    """Return these applications' topics. Each has a consumer group of the same name."""
    return [f"{name_application(it)}-{kind}" for it in numbers for kind in ("orders", "events")]


def _list_partitions(topics, offset=0):
    return [TopicPartition(topic, it, offset) for topic in topics for it in range(PARTITIONS)]


def _read_bundle(name):
    return read_properties(Path(sys.argv[2], "clients", name, "librdkafka.properties"))


def issue(first, end):
    """Issue bundles in one process, as a command for each would mostly start Python."""
    from strongbox.cli.common import load_cluster_for_cli
    from strongbox.pki.cluster_cas import CaKeyring
    from strongbox.workflows.clients.issue_bundle import write_bundle

    os.chdir(sys.argv[2])
    cluster = load_cluster_for_cli("inventories/lab.py")
    keyring = CaKeyring.from_settings(cluster.any_host.tls)
    for name in map(name_application, range(first, end)):
        write_bundle(
            cluster, "inventories/lab.py", name, renew=Path("clients", name).exists(),
            operator=False, listener="", out=None, location="", mechanism=None, days=None,
            keyring=keyring,
        )  # fmt: skip


def _read_admin_bundle():
    return read_properties(Path(os.environ["ADMIN_PROPERTIES"]))


def create_on_two_brokers(first, end):
    client, replicas = AdminClient(_read_admin_bundle()), [[1, 2]] * PARTITIONS
    names = list_topics(*range(first, end))
    topics = [NewTopic(name, PARTITIONS, replica_assignment=replicas) for name in names]
    for request in client.create_topics(topics).values():
        error = request.exception()
        assert not error or error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS, error


def fill(first, end):
    """Write a record to each partition. Each application then commits its groups' offsets."""
    # librdkafka sends a request for each partition, and each would wait for the followers in turn.
    options = {"acks": 1, "enable.idempotence": False, "message.timeout.ms": 0}
    producer, errors = Producer(_read_admin_bundle() | options), []
    partitions = _list_partitions(list_topics(*range(first, end)))
    for it in partitions:
        producer.produce(
            it.topic, f"{it.topic}-{it.partition}", partition=it.partition,
            on_delivery=lambda error, _: errors.append(str(error or "")),
        )  # fmt: skip
    producer.flush(WAIT_S)
    assert errors == [""] * len(partitions), {*errors}
    with ThreadPoolExecutor(24) as pool:
        list(pool.map(_commit_offsets, range(first, end)))


def _commit_offsets(number):
    client = AdminClient(_read_bundle(name_application(number)) | {"log_level": 4})

    def commit(group):
        offsets = [ConsumerGroupTopicPartitions(group, _list_partitions([group], 1))]
        try:
            reply = client.alter_consumer_group_offsets(offsets)[group].result()
        except KafkaException as error:
            errors = [error.args[0]]
        else:
            errors = [it.error for it in reply.topic_partitions if it.error]
        # The first commit creates the offsets topic, which the coordinators then load.
        assert all("COORD" in it.name() or "TIMED_OUT" in it.name() for it in errors), errors
        return not errors

    for group in list_topics(number):
        until(lambda group=group: commit(group), f"the coordinator of {group}", 1)


def check(end):
    """Assert that every record and every group is still there."""
    topics = list_topics(*range(end))
    options = {"group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer, partitions = Consumer(_read_admin_bundle() | options), _list_partitions(topics)
    consumer.assign(partitions)
    records, finished = [], set()
    while len(finished) < len(partitions):
        message = consumer.poll(WAIT_S)
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            finished.add((message.topic(), message.partition()))
        else:
            records.append(message.value().decode())
    assert {*records} == {f"{it.topic}-{it.partition}" for it in partitions}
    client = AdminClient(_read_admin_bundle())
    groups = client.list_consumer_groups(request_timeout=WAIT_S).result().valid
    assert {*topics} <= {it.group_id for it in groups}


def churn():
    """Create a topic and delete an older one, until stdin closes. Print a line for each."""
    client, alive = AdminClient(_read_admin_bundle()), []
    for number in itertools.count(time.time_ns() // 10**6):
        alive.append(name := f"temporary-{number}")
        requests = client.create_topics([NewTopic(name, 2, 3)])
        if len(alive) > 2:
            requests |= client.delete_topics([alive.pop(0)])
        # A request can fail while a server restarts.
        if [it.exception() for it in requests.values()] == [None, None]:
            print("replaced", flush=True)
        if select.select([sys.stdin], [], [], _CHURN_S if len(requests) > 1 else 0)[0]:
            break
    for request in client.delete_topics(alive).values():
        request.exception()


if __name__ == "__main__":
    globals()[sys.argv[1]](*map(int, sys.argv[3:]))
    sys.stdout.flush()
    os._exit(0)  # librdkafka takes long to close thousands of partitions
