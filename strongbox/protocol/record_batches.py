"""Fetches a partition's record batches, and decodes their values. Runs on hosts."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import NamedTuple

from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.decompression import decompress
from strongbox.protocol.kafka_api import DELAY, KafkaApi, Transport, response_error

_FETCH = KafkaApi(
    1, 11,
    "replica:int32 wait_ms:int32 least:int32 most:int32 isolation:int8 session:int32 epoch:int32 "
    "topics:[name:string partitions:[number:int32 epoch:int32 offset:int64 start:int64 "
    "most:int32]] forgotten:[name:string partitions:[int32]] rack:string",
    f"{DELAY} error:int16 session:int32 topics:[name:string partitions:[number:int32 error:int16 "
    "end:int64 stable:int64 start:int64 aborted:[producer:int64 first:int64]? replica:int32 "
    "records:bytes?]]",
)  # fmt: skip
_FETCH_BYTES = 4 << 20
_UNCOMMITTED_TOO = 0
_SIZE = struct.Struct(">qi")  # the first offset, and the bytes that follow
# What follows: magic, attributes, the last offset's delta, and the number of records.
_HEADER = struct.Struct(">4xb4xhi30xi")
_CODEC, _IS_CONTROL = 0x07, 0x20


class Batch(NamedTuple):
    """:param end: the offset after the batch.
    :param values: each record's offset and value. Tombstones and transaction markers are left out.
    """

    end: int
    values: list[tuple[int, bytes]]


def fetch_batches(ask: Transport, topic: str, partition: int, offset: int) -> Iterator[Batch]:
    """Yield some batches from a partition's leader, from the one that has *offset* on.

    Those of open and aborted transactions are included.

    :raises OSError, ProtocolError: if they cannot be fetched or decoded.
    """
    wanted = [(topic, [(partition, -1, offset, -1, _FETCH_BYTES)])]
    response = _FETCH(ask, -1, 0, 1, _FETCH_BYTES, _UNCOMMITTED_TOO, 0, -1, wanted, [], "")
    for item in (item for found in response["topics"] for item in found["partitions"]):
        if error := response_error(item):
            raise error
        try:
            yield from decode_batches(item["records"] or b"")
        except (IndexError, struct.error):
            raise ProtocolError("a batch is damaged") from None


def decode_batches(data: bytes) -> Iterator[Batch]:
    """Yield the complete batches in a response, whose last one may be cut off."""
    at = 0
    while at + _SIZE.size <= len(data):
        first, size = _SIZE.unpack_from(data, at)
        start, at = at + _SIZE.size, at + _SIZE.size + size
        if at > len(data):
            return
        if size < _HEADER.size or data[start + 4] != 2:
            raise ProtocolError("it has records in a format from before Kafka 0.11")
        _, attributes, last_delta, count = _HEADER.unpack_from(data, start)
        values: list[tuple[int, bytes]] = []
        if count and not attributes & _IS_CONTROL:
            records = decompress(attributes & _CODEC, data[start + _HEADER.size : at])
            values = _decode_values(records, first, count)
        yield Batch(first + last_delta + 1, values)


def _decode_values(records: bytes, first: int, count: int) -> list[tuple[int, bytes]]:
    values, end = [], 0
    for _ in range(count):
        size, at = _read_varint(records, end)
        end = at + size
        _, at = _read_varint(records, at + 1)  # attributes, then the timestamp
        delta, at = _read_varint(records, at)
        size, at = _read_varint(records, at)  # of the key
        size, at = _read_varint(records, at + max(size, 0))
        if size >= 0:
            values.append((first + delta, records[at : at + size]))
    if end != len(records):
        raise ProtocolError("a batch is damaged")
    return values


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return a signed number, and the position after it."""
    zigzag = shift = 0
    while True:
        byte = data[at]
        zigzag, shift, at = zigzag | (byte & 0x7F) << shift, shift + 7, at + 1
        if byte < 0x80:
            return (zigzag >> 1) ^ -(zigzag & 1), at
