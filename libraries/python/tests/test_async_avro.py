"""confluent-kafka's asyncio clients and Avro classes, with its mock broker and registry."""

from __future__ import annotations

import asyncio

from async_avro import exchange
from confluent_kafka import Producer

from strongbox_messages import Decryptor, Encryptor


def test_avro_record_and_tombstone_are_exchanged(writer: Encryptor, reader: Decryptor) -> None:
    mock = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = mock.list_topics("orders", 30).brokers.values()
    messages = [{"name": "Erika", "amount": 12}, None]
    address = f"{broker.host}:{broker.port}"
    assert asyncio.run(exchange(address, "orders", writer, reader, messages)) == messages
