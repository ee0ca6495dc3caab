"""Values and Produce requests for tests of the brokers' refusal of plaintext."""

from __future__ import annotations

import os
import struct
import zlib
from collections.abc import Sequence

from strongbox_messages.session_header import COMMITMENT, NONCE, SIGNATURE, TAG, SessionHeader

from strongbox.protocol import kafka_api

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
INVALID_RECORD, UNKNOWN_PARTITION = 87, 3  # Kafka's error codes


def make_header(topic: str) -> bytes:
    """Return a session header as large as one with an age key. Brokers cannot verify it."""
    key = ("age", "orders", "0123456789abcdef", os.urandom(200))
    header = SessionHeader(os.urandom(16), "production", topic, "payments", *key)
    return header.pack() + os.urandom(COMMITMENT + SIGNATURE)


def make_message(topic: str) -> bytes:
    return make_header(topic) + os.urandom(NONCE + 20 + TAG)


def make_legacy_batch(value: bytes) -> bytes:
    """Return an uncompressed message in format 1."""
    body = struct.pack(">bbqii", 1, 0, -1, -1, len(value)) + value
    return struct.pack(">qiI", 0, len(body) + 4, zlib.crc32(body)) + body


def make_batch(value: bytes) -> bytes:
    """Return an uncompressed batch in format 2, with one record of up to 8,000 bytes."""

    def varint(number: int) -> bytes:
        return bytes([2 * number & 127 | 128, 2 * number >> 7])

    record = b"\0\0\0\1" + varint(len(value)) + value + b"\0"
    body = struct.pack(">hiqqqhii", 0, 0, -1, -1, -1, -1, -1, 1) + varint(len(record)) + record
    crc = 0xFFFFFFFF  # CRC-32C
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc ^ 0xFFFFFFFF) + body


def send_batches(
    ask: kafka_api.Transport, batches: Sequence[tuple[str, int, bytes]], version: int = 3
) -> dict[str, int]:
    """Send one request with these topics, partitions and batches. Return each topic's error."""
    api = kafka_api.KafkaApi(
        0, version,
        "transaction:string? " * (version > 2)
        + "acks:int16 timeout:int32 topics:[name:string partitions:[number:int32 records:bytes]]",
        "topics:[name:string partitions:[number:int32 error:int16 offset:int64 time:int64]] "
        + kafka_api.DELAY,
    )  # fmt: skip
    topics = [(topic, [(partition, batch)]) for topic, partition, batch in batches]
    response = api(ask, *[None] * (version > 2), 1, 30_000, topics)
    return {it["name"]: it["partitions"][0]["error"] for it in response["topics"]}
