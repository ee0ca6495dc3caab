"""confluent-kafka's asyncio clients and Avro classes, with its mock broker and registry."""

from __future__ import annotations

import asyncio
from typing import Any

from async_avro import exchange
from confluent_kafka import Producer
from confluent_kafka.schema_registry import AsyncSchemaRegistryClient
from confluent_kafka.schema_registry.avro import AsyncAvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

from strongbox_messages import Decryptor, Encryptor


def test_avro_record_and_tombstone_are_exchanged(writer: Encryptor, reader: Decryptor) -> None:
    mock = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = mock.list_topics("orders", 30).brokers.values()
    messages = [{"name": "Erika", "amount": 12}, None]
    address = f"{broker.host}:{broker.port}"
    assert asyncio.run(exchange(address, "orders", writer, reader, messages)) == messages


def test_tombstone_can_be_awaited_as_with_the_avro_deserializer_alone(reader: Decryptor) -> None:
    async def read() -> Any:
        avro = await AsyncAvroDeserializer(AsyncSchemaRegistryClient.new_client({"url": "mock://"}))
        context = SerializationContext("orders", MessageField.VALUE)
        return await reader.deserializer(avro)(None, context)

    assert asyncio.run(read()) is None
