"""The limits on the decompressed size of records, on real brokers."""

from __future__ import annotations

import gzip
import os
import struct
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from strongbox.protocol import kafka_api
from strongbox.services import record_size_limit
from strongbox.workflows.verify import open_cves
from strongbox.workflows.verify.host import collect_state
from strongbox.workflows.verify.host.host_state import BrokerQuery
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import HEAP, NAME, RECORD_LIMIT, Ours
from tests.support.local.brokers.cluster import Running


@contextmanager
def temporary_topic(broker: Running, admin: AdminClient, config: dict[str, str]) -> Iterator[str]:
    """Create a topic with one partition, led by `broker.node`, and delete it afterwards."""
    name = f"sizes-{os.urandom(4).hex()}"
    topic = NewTopic(name, 1, replica_assignment=[[broker.node.settings.broker_id]], config=config)
    admin.create_topics([topic])[name].result()
    try:
        until(lambda: produce_batch(broker, name, record_batch(VALID_RECORD)) == 0, "a leader")
        yield name
    finally:
        admin.delete_topics([name])[name].result()


def internal_endpoint(broker: Running) -> dict[str, Any]:
    store = broker.node.stores.internal
    port = broker.node.settings.internal_port
    return {"name": NAME, "port": port, "keystore": store.keystore, "password": store.password}


def ask(broker: Running, frame: bytes) -> bytes:
    query = BrokerQuery(**internal_endpoint(broker), frames=[frame])
    (answer,) = collect_state.exchange_broker_frames(query)
    return answer


VALID_RECORD = bytes([16, 0, 0, 0, 2, *b"k", 2, *b"v", 0])
INVALID_RECORD = 87  # Kafka's error code
GZIP, SNAPPY = 1, 2
SNAPPY_HEADER = b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1)


def varint(number: int) -> bytes:
    """Returns an unsigned varint. Records use zigzag encoding, which doubles a positive number."""
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def zeros_record(size: int = 0, headers: int = 0) -> bytes:
    """Returns a record with a value of that many zeros, and that many empty headers."""
    body = bytes(4) + varint(2 * size) + bytes(size) + varint(2 * headers) + bytes(2 * headers)
    return varint(2 * len(body)) + body


def snappy_stream(*blocks: bytes) -> bytes:
    return SNAPPY_HEADER + b"".join(struct.pack(">i", len(block)) + block for block in blocks)


def snappy_block(data: bytes) -> bytes:
    """Returns a block that holds up to 60 bytes as one literal."""
    return bytes([len(data), len(data) - 1 << 2]) + data


def record_batch(record: bytes) -> bytes:
    """Returns a batch in message format 2 with one record, compressed with gzip."""
    return compressed_batch(GZIP, gzip.compress(record))


def compressed_batch(codec: int, records: bytes, count: int = 1) -> bytes:
    body = struct.pack(">hiqqqhii", codec, count - 1, -1, -1, -1, -1, -1, count) + records
    crc = 0xFFFFFFFF  # CRC-32C
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc ^ 0xFFFFFFFF) + body


def legacy_message(value: bytes, codec: int = 0) -> bytes:
    """Returns a message in format 1."""
    body = struct.pack(">bbqii", 1, codec, -1, -1, len(value)) + value
    return struct.pack(">qiI", 0, len(body) + 4, zlib.crc32(body)) + body


def produce_batch(broker: Running, topic: str, batch: bytes, version: int = 3) -> int:
    """Sends a Produce request, and returns its error code."""
    api = kafka_api.KafkaApi(
        0, version,
        "transaction:string? " * (version > 2)
        + "acks:int16 timeout:int32 topics:[name:string partitions:[number:int32 records:bytes]]",
        "topics:[name:string partitions:[number:int32 error:int16 offset:int64 time:int64]] "
        + kafka_api.DELAY,
    )  # fmt: skip
    fields = [*[None] * (version > 2), 1, 30_000, [(topic, [(0, batch)])]]
    response = api(lambda frame: ask(broker, frame), *fields)
    return int(response["topics"][0]["partitions"][0]["error"])


@pytest.mark.parametrize("stored_as", ["producer", "lz4"])
def test_record_over_the_decompressed_size_limit_is_rejected_and_the_broker_keeps_serving(
    broker: Running, admin_config: dict[str, str], stored_as: str
) -> None:
    """CVE-2026-114349. A broker that recompresses records reads them through other code."""

    def send(codec: str, *values: bytes) -> list[int]:
        errors: list[int] = []
        options = {"compression.type": codec, "message.max.bytes": 2 * RECORD_LIMIT}
        producer = Producer(admin_config | options)
        for value in values:
            producer.produce(
                topic, value, headers={"a": "b"},
                on_delivery=lambda error, _: errors.append(error.code() if error else 0),
            )  # fmt: skip
        assert producer.flush(HANGS_S) == 0
        return errors

    with temporary_topic(
        broker, AdminClient(admin_config), {"compression.type": stored_as}
    ) as topic:
        for codec in ("gzip", "snappy", "lz4", "zstd"):
            assert send(codec, bytes(RECORD_LIMIT)) == [INVALID_RECORD], codec
            values = [bytes(RECORD_LIMIT - 100), *(bytes(size) for size in range(0, 20_000, 61))]
            assert set(send(codec, *values)) == {0}, codec


def test_record_with_a_forged_huge_length_is_rejected_without_exhausting_the_heap(
    broker: Running, ours: Ours, admin_config: dict[str, str]
) -> None:
    with temporary_topic(broker, AdminClient(admin_config), {"compression.type": "lz4"}) as topic:
        one_gib = b"\x80\x80\x80\x80\x08"
        assert produce_batch(broker, topic, record_batch(one_gib)) == INVALID_RECORD
        assert produce_batch(broker, topic, record_batch(VALID_RECORD)) == 0
        if ours.release.zookeeper:  # Kafka 4 accepts no older message format
            inner = (
                struct.pack(">qi", 0, 1 << 30),
                legacy_message(b"a") + legacy_message(b"b" * 999),
            )
            batches = (legacy_message(gzip.compress(item), codec=1) for item in inner)
            assert [produce_batch(broker, topic, it, 2) for it in batches] == [INVALID_RECORD, 0]
    assert "OutOfMemoryError" not in broker.log.read_text()


@takes_long
def test_snappy_block_with_a_forged_huge_length_is_rejected_without_exhausting_the_heap(
    broker: Running, admin_config: dict[str, str]
) -> None:
    first, rest = snappy_block(VALID_RECORD[:4]), snappy_block(VALID_RECORD[4:])
    huge = varint(2_000_000_000) + b"\0"
    valid = {
        "bare block": snappy_block(VALID_RECORD),
        "stream": snappy_stream(first, rest),
        "two streams": snappy_stream(first) + snappy_stream(rest),
    }
    invalid = {
        "first block": snappy_stream(huge),
        "bare block": huge,
        "later block": snappy_stream(first, huge),
        "later stream": snappy_stream(first) + snappy_stream(huge),
        "compressed length": SNAPPY_HEADER + struct.pack(">i", 500_000_000),
        "impossible size that fits the heap": varint(1_000_000) + b"\0",
        "possible size that does not": varint(70_000_000) + bytes(3_300_000),
    }
    config = {"max.message.bytes": "4000000"}
    with temporary_topic(broker, AdminClient(admin_config), config) as topic:
        for cases, error in ((valid, 0), (invalid, INVALID_RECORD)):
            for name, data in cases.items():
                assert produce_batch(broker, topic, compressed_batch(SNAPPY, data)) == error, name
    assert "OutOfMemoryError" not in broker.log.read_text()


def test_a_snappy_batch_of_librdkafka_may_exceed_the_record_limit(
    broker: Running, admin_config: dict[str, str]
) -> None:
    """librdkafka sends a batch as one block, and zeros reach Snappy's maximum compression."""
    options = {"compression.type": "snappy", "linger.ms": 60_000}
    sizes = dict.fromkeys(("message.max.bytes", "batch.size"), 2 * RECORD_LIMIT)
    errors: list[object] = []
    with temporary_topic(broker, AdminClient(admin_config), {}) as topic:
        producer = Producer(admin_config | options | sizes)
        producer.list_topics(topic, HANGS_S)
        for _ in range(12):
            producer.produce(topic, bytes(1 << 20), on_delivery=lambda it, _: errors.append(it))
        assert producer.flush(HANGS_S) == 0
    assert errors == [None] * 12


@pytest.mark.parametrize(
    ("stored_as", "size", "headers", "count"),
    [("lz4", 0, 4_000_000, 1), ("lz4", 0, 50_000, 80), ("lz4", 4 << 20, 0, 80),
     ("producer", 0, 0, 8_000_000)],
    ids=["headers", "headers-of-many-records", "large-records", "empty-records"],
)  # fmt: skip
def test_a_batch_that_would_fill_the_heap_is_rejected(
    broker: Running, admin_config: dict[str, str], stored_as: str, size: int, headers: int,
    count: int,
) -> None:  # fmt: skip
    """Each record is within the record limit."""
    records = gzip.compress(zeros_record(size, headers) * (count // 80 or 1)) * min(count, 80)
    config = {"compression.type": stored_as}
    with temporary_topic(broker, AdminClient(admin_config), config) as topic:
        batch = compressed_batch(GZIP, records, count)
        assert produce_batch(broker, topic, batch) == INVALID_RECORD
        assert produce_batch(broker, topic, record_batch(zeros_record(999, 999))) == 0
    assert "OutOfMemoryError" not in broker.log.read_text()


def test_verify_finds_a_record_size_limit_raised_by_a_topic_or_dynamic_broker_config(
    broker: Running, ours: Ours, admin_config: dict[str, str]
) -> None:
    name, number = record_size_limit.PROPERTY, str(broker.node.settings.broker_id)

    def exposed() -> list[str]:
        entries = kafka_api.parse_config_entries(
            ask(broker, kafka_api.describe_configs_request(kafka_api.BROKER, number))
        )
        topics = collect_state.read_topic_overrides(
            BrokerQuery(**internal_endpoint(broker), frames=[], topic_property=name)
        )
        found = open_cves.find_unsafe_record_limits(
            [f"-Xmx{HEAP}", *ours.options, *ours.main],
            {item.name: item.value for item in entries if item.value is not None},
            dict(topics),
        )
        return [cve.problem.partition(" has ")[0] for cve in found]

    def set_for_all_brokers(value: str | None) -> None:
        ask(broker, kafka_api.alter_configs_request(kafka_api.BROKER, {"": {name: value}}))

    assert exposed() == []
    if ours.release.zookeeper:  # Kafka 3.9's limit cannot change at run time
        return
    with temporary_topic(broker, AdminClient(admin_config), {name: "100000000"}) as topic:
        assert exposed() == [f"topic {topic}"]
    set_for_all_brokers("100000000")
    try:
        until(lambda: exposed() == ["the broker"], "the dynamic limit")
    finally:
        set_for_all_brokers(None)
    until(lambda: exposed() == [], "the declared limit")
