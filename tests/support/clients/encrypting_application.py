"""A Python application that produces, consumes or forges encrypted messages.

``python -m tests.support.clients.encrypting_application BUNDLE produce TOPIC MESSAGE``,
``… forge TOPIC`` or ``… consume TOPIC...``.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka import Consumer, Producer, SerializingProducer, TopicPartition
from confluent_kafka.error import ConsumeError, ValueDeserializationError
from confluent_kafka.serialization import StringDeserializer, StringSerializer
from strongbox_messages import (
    DecryptingConsumer,
    Decryptor,
    EncryptingSerializer,
    Encryptor,
    load_properties,
    signing_key,
)
from strongbox_messages.session_header import SIGNATURE, split

from lab.load import read_properties


def produce(bundle: Path, topic: str, message: str) -> None:
    writer = Encryptor(load_properties(bundle / "messages.properties"))
    client = read_properties(bundle / "librdkafka.properties")
    producer = SerializingProducer(
        client | {"value.serializer": EncryptingSerializer(writer, StringSerializer())}
    )
    producer.produce(topic, key=message.split()[0], value=message)
    assert producer.flush() == 0


def consume(bundle: Path, *topics: str) -> None:
    reader = Decryptor(load_properties(bundle / "messages.properties"))
    client = read_properties(bundle / "librdkafka.properties")
    config = client | {
        "group.id": f"{topics[0]}-python",
        "max.poll.interval.ms": 6000,
        "session.timeout.ms": 6000,
    }
    consumer = DecryptingConsumer(config, reader, StringDeserializer())
    consumer.subscribe([*topics])
    while True:
        try:
            if (record := consumer.poll(1)) is not None:
                print(record.value(), flush=True)
        except ValueDeserializationError as error:
            print(error.exception, flush=True)
            consumer.store_offsets(error.kafka_message)
        except ConsumeError as error:
            print(error, flush=True)


def forge(bundle: Path, topic: str) -> None:
    """Forge messages, knowing only the recipients and a topic's first message."""
    client = read_properties(bundle / "librdkafka.properties")
    consumer = Consumer(client | {"group.id": f"{topic}-forger"})
    consumer.assign([TopicPartition(topic, 0, 0)])
    while (record := consumer.poll(1)) is None or not (value := record.value()) or record.error():
        pass
    consumer.close()
    recorded = split(value)
    with TemporaryDirectory() as folder:
        key = Path(folder, "writer.pem")
        signing_key.create(key)
        settings = load_properties(bundle / "messages.properties")
        own = Encryptor(settings | {"strongbox.writer.key.file": str(key)}).encrypt(
            b"FORGED", topic
        )
    head, content = split(own), own[len(split(own)) :]
    producer = Producer(client)
    for value in (own, head[:-SIGNATURE] + recorded[-SIGNATURE:] + content, recorded + content):
        producer.produce(topic, value)
    assert producer.flush() == 0


if __name__ == "__main__":
    does: dict[str, Callable[..., None]] = {"produce": produce, "consume": consume, "forge": forge}
    does[sys.argv[2]](Path(sys.argv[1]), *sys.argv[3:])
