"""Sends and reads Avro records with confluent-kafka's asyncio clients, and its mock registry."""

from __future__ import annotations

import json
from typing import Any

from confluent_kafka import TopicPartition
from confluent_kafka.aio import AsyncSerializingProducer
from confluent_kafka.schema_registry import AsyncSchemaRegistryClient
from confluent_kafka.schema_registry.avro import AsyncAvroDeserializer, AsyncAvroSerializer

from strongbox_messages import (
    AsyncDecryptingConsumer,
    AsyncEncryptingSerializer,
    Decryptor,
    Encryptor,
)

_FIELDS = [{"name": "name", "type": "string"}, {"name": "amount", "type": "int"}]
_SCHEMA = json.dumps({"type": "record", "name": "Order", "fields": _FIELDS})


async def exchange(
    broker: str, topic: str, encryptor: Encryptor, decryptor: Decryptor, messages: list[Any]
) -> list[Any]:
    """Send the messages to an empty topic, and return those that a consumer reads."""
    registry = AsyncSchemaRegistryClient.new_client({"url": "mock://"})
    client = {"bootstrap.servers": broker, "log_level": 0}
    serializer = AsyncEncryptingSerializer(encryptor, await AsyncAvroSerializer(registry, _SCHEMA))
    producer = await AsyncSerializingProducer({**client, "value.serializer": serializer})
    deliveries = [await producer.produce(topic, b"o1", it, partition=0) for it in messages]
    await producer.flush()
    for delivery in deliveries:
        await delivery
    await producer.close()

    avro = await AsyncAvroDeserializer(registry)
    consumer = await AsyncDecryptingConsumer({**client, "group.id": "billing"}, decryptor, avro)
    await consumer.assign([TopicPartition(topic, 0, 0)])
    received: list[Any] = []
    while len(received) < len(messages):
        if (record := await consumer.poll(1)) is not None:
            received.append(record.value())
    await consumer.close()
    return received
