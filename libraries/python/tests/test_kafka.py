"""Tests over the network, with librdkafka's mock broker."""

from __future__ import annotations

from pathlib import Path

import pytest
from confluent_kafka import (
    OFFSET_INVALID,
    Consumer,
    DeserializingConsumer,
    Producer,
    SerializingProducer,
    TopicPartition,
)
from confluent_kafka.error import ValueDeserializationError
from confluent_kafka.serialization import StringDeserializer, StringSerializer
from conftest import Properties, Service

from strongbox_messages import (
    DecryptingConsumer,
    DecryptingDeserializer,
    DecryptionError,
    Decryptor,
    EncryptingSerializer,
    Encryptor,
    SettingsError,
    StoppedError,
    __main__,
    topic_scan,
)
from strongbox_messages.custody.protocol import UnavailableError


def test_messages_round_trip_and_the_keys_command_lists_their_keys(
    properties: Properties, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    writer, reader = Encryptor(properties), Decryptor(properties)
    producer = SerializingProducer(
        {
            "test.mock.num.brokers": 1,
            "log_level": 0,
            "value.serializer": EncryptingSerializer(writer, StringSerializer()),
        }
    )
    (broker,) = producer.list_topics("orders", 30).brokers.values()
    bootstrap = f"{broker.host}:{broker.port}"
    for message in ("first", None, "second"):
        producer.produce("orders", key="k", value=message, partition=0, timestamp=86_400_000)
    raw = writer.encrypt(b"damaged", "orders")
    producer._value_serializer = None
    producer.produce("orders", value=raw[:-1], partition=0, timestamp=3_600_000)
    assert producer.flush(30) == 0

    consumer = DecryptingConsumer(
        {"bootstrap.servers": bootstrap, "group.id": "test"}, reader, StringDeserializer()
    )
    consumer.assign([TopicPartition("orders", 0, 0)])
    assert [consumer.poll(30).value() for _ in range(3)] == ["first", None, "second"]
    with pytest.raises(ValueDeserializationError) as refused:
        consumer.poll(30)
    assert isinstance(refused.value.exception, DecryptionError)
    assert refused.value.kafka_message.offset() == 3
    consumer.close()

    client = tmp_path / "client.properties"
    client.write_text(f"bootstrap.servers = {bootstrap}\n")
    assert __main__.main(["keys", "orders", "--client", str(client)]) == 0
    lines = capsys.readouterr().out.splitlines()
    version = writer._topics["orders"]._session.key.version  # type: ignore[union-attr]
    assert lines == [
        "null: 1 record, 1970-01-02 00:00 to 1970-01-02 00:00, partitions 0",
        f"age:orders-2026 {version}: 3 records, 1970-01-01 01:00 to 1970-01-02 00:00, partitions 0",
    ]


def test_offset_is_not_committed_for_a_record_that_waits_for_its_key(
    service: Service, properties: Properties
) -> None:
    writer, reader = Encryptor(properties), Decryptor(properties)
    producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = producer.list_topics("orders", 30).brokers.values()
    producer.produce("orders", writer.encrypt(b"hello", "orders"), partition=0)
    assert producer.flush(30) == 0
    client = {
        "bootstrap.servers": f"{broker.host}:{broker.port}",
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "log_level": 0,
    }
    config = {**client, "enable.auto.offset.store": False}
    deserializer = DecryptingDeserializer(reader, config=config)
    consumer = DeserializingConsumer({**config, "value.deserializer": deserializer})
    consumer.assign([TopicPartition("orders", 0, 0)])
    service.says = lambda: UnavailableError("no answer")
    reader.close()
    with pytest.raises(StoppedError):
        consumer.poll(30)
    consumer.close()
    observer = Consumer(client)
    (committed_offset,) = observer.committed([TopicPartition("orders", 0)], 30)
    observer.close()
    assert committed_offset.offset == OFFSET_INVALID


def test_topic_scan_fails_rather_than_report_an_unread_partition(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = producer.list_topics("orders", 30).brokers.values()
    producer.produce("orders", b"clear", partition=0)
    assert producer.flush(30) == 0
    client = {"bootstrap.servers": f"{broker.host}:{broker.port}", "auto.offset.reset": "latest"}
    with monkeypatch.context() as patch:
        # Simulates retention deleting the next records.
        patch.setattr(topic_scan, "OFFSET_BEGINNING", 1000)
        (records,) = topic_scan.scan("orders", client).needed.values()
        assert records.count == 1

    class Leader(Consumer):  # type: ignore[misc]
        """Simulates a new leader that does not know the last record yet."""

        def get_watermark_offsets(self, *arguments: object) -> tuple[int, int]:
            first, end = super().get_watermark_offsets(*arguments)
            return first, end + 1

    monkeypatch.setattr(topic_scan, "Consumer", Leader)
    monkeypatch.setattr(topic_scan, "_TIMEOUT", 1.0)
    with pytest.raises(SettingsError, match="brokers sent no records"):
        topic_scan.scan("orders", client)


def test_keys_command_fails_for_unreachable_brokers_or_invalid_client_config(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_scan, "_TIMEOUT", 1.0)
    client = tmp_path / "client.properties"
    client.write_text("bootstrap.servers = 127.0.0.1:9\n")
    assert __main__.main(["keys", "orders", "--client", str(client)]) == 1
    assert "Connection refused" in capsys.readouterr().err
    client.write_text("bootstrap.server = 127.0.0.1:9\n")
    assert __main__.main(["keys", "orders", "--client", str(client)]) == 1
    assert capsys.readouterr().err == (
        'topic orders: No such configuration property: "bootstrap.server"; '
        "check the topic's name, the client's properties and its ACLs\n"
    )
