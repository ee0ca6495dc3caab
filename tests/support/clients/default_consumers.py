"""Consumers of encrypted messages with the client's default handling of offsets.

``python -m tests.support.clients.default_consumers KIND BROKER TOPIC SETTINGS`` prints each message
until it is ended. The group is ``TOPIC-KIND``.
"""

from __future__ import annotations

import asyncio
import signal
import sys

from confluent_kafka import Consumer
from strongbox_messages import AsyncDecryptingConsumer, DecryptingConsumer, Decryptor


def poll(config, topic, decryptor):
    with DecryptingConsumer(config, decryptor) as consumer:
        consumer.subscribe([topic])
        while True:
            if (record := consumer.poll(1)) is not None:
                print(record.value().decode(), flush=True)


def batches(config, topic, decryptor):
    async def read():
        async with await AsyncDecryptingConsumer(config, decryptor) as consumer:
            await consumer.subscribe([topic])
            while True:
                for record in await consumer.consume(100, 1):
                    if not record.error():
                        print(record.value().decode(), flush=True)

    asyncio.run(read())


def control(config, topic, decryptor):
    """Lose records: the client has stored each offset before decryption begins."""
    with Consumer(config | {"auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe([topic])
        while True:
            if (record := consumer.poll(1)) is not None and not record.error():
                print(decryptor.decrypt(record.value(), topic).decode(), flush=True)


if __name__ == "__main__":
    kind, broker, topic, settings = sys.argv[1:]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    # With an instance ID, the group does not wait 45 seconds for a killed member.
    config = {"bootstrap.servers": broker, "group.id": f"{topic}-{kind}", "group.instance.id": "1"}
    {"poll": poll, "batches": batches, "control": control}[kind](config, topic, Decryptor(settings))
