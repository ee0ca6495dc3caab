"""Sends one end-to-end encrypted message as the application payments, and reads it as billing.

Runs in the lab's network: ``python -m lab exec -- python -m lab.encrypted_message``. Prints the
size of the stored record, and fails if that has the plaintext.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from strongbox_messages import Decryptor, Encryptor, load_properties

from lab.load import READY_S, prepare, read_properties
from lab.state import READER, WRITER, LabError, current

TOPIC = "encrypted-demo"
PLAINTEXT = b"pay 12 EUR from card 4111 1111 1111 1111"


def produce(bundle: Path, value: bytes) -> int:
    """Send the value and return its offset. Retries, as a new topic and its ACLs take a moment."""
    deadline = time.monotonic() + READY_S
    results: list[Any] = []
    while True:
        # A producer remembers a refusal, so each attempt needs a new one.
        producer = Producer(read_properties(bundle / "librdkafka.properties") | {"acks": "all"})
        try:
            producer.produce(TOPIC, value, on_delivery=lambda *result: results.append(result))
            producer.flush()
            error, record = results.pop()
        except KafkaException as refusal:
            error = refusal
        if error is None:
            return int(record.offset())
        if time.monotonic() > deadline:
            raise LabError(f"{bundle.name} cannot write to {TOPIC}: {error}")
        time.sleep(0.2)


def consume(bundle: Path, offset: int) -> bytes:
    """Return the value at that offset, as the broker stores it."""
    deadline = time.monotonic() + READY_S
    consumer = Consumer(read_properties(bundle / "librdkafka.properties") | {"group.id": TOPIC})
    try:
        consumer.assign([TopicPartition(TOPIC, 0, offset)])
        while time.monotonic() < deadline:
            if (record := consumer.poll(1)) is not None and not record.error():
                return record.value() or b""
    finally:
        consumer.close()
    raise LabError(f"{bundle.name} cannot read {TOPIC}")


def main() -> None:
    lab = current()
    writer, reader = lab.clients / WRITER, lab.clients / READER
    admin = read_properties(lab.clients / "admin/librdkafka.properties")
    for name in (WRITER, READER):
        prepare(admin, TOPIC, f"User:{name}", 1, lab.replicas)
    encrypted = Encryptor(load_properties(writer / "messages.properties")).encrypt(PLAINTEXT, TOPIC)
    stored = consume(reader, produce(writer, encrypted))
    if PLAINTEXT in stored:
        raise LabError(f"the broker has stored the plaintext in {TOPIC}")
    decryptor = Decryptor(load_properties(reader / "messages.properties"))
    if decryptor.decrypt(stored, TOPIC) != PLAINTEXT:
        raise LabError(f"{READER} decrypted another message than {WRITER} sent")
    print(len(stored))


if __name__ == "__main__":
    try:
        main()
    except LabError as error:
        sys.exit(f"lab.encrypted_message: {error}")
