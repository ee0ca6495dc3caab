"""Writes numbered records to a local broker, and reads them back."""

from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from tests.support.execution.speed import WAIT_S


def write_records(config, topic, partitions=1, count=500):
    """Write records to each partition, and return their values once all are acknowledged."""
    producer = Producer(config | {"enable.idempotence": True, "batch.num.messages": 20})
    errors = []
    values = [b"%01000d" % number for number in range(count * partitions)]
    for number, value in enumerate(values):
        producer.produce(
            topic, value, partition=number % partitions,
            on_delivery=lambda error, _: errors.append(error),
        )  # fmt: skip
    assert producer.flush(WAIT_S) == 0
    assert not any(errors)
    return values


def read_values(config, topic, partitions=1):
    """Return a topic's values, sorted."""
    values, ended = [], set()
    with closing(Consumer(config | {"group.id": "unused", "enable.partition.eof": True,
                                    "enable.auto.commit": False})) as consumer:  # fmt: skip
        consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in range(partitions)])
        while len(ended) < partitions:
            message = consumer.poll(WAIT_S)
            assert message is not None, f"timed out reading {topic}"
            if not message.error():
                values.append(message.value())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
    return sorted(values)
