"""Tests whether brokers refuse plaintext in a topic, without storing a record."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import NamedTuple

from strongbox.protocol.any_server_query import ServerConnection, make_server_connect_function
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import DELAY, KafkaApi, Transport

# The refusal precedes the search for the partition, so no broker needs to lead one. A broker that
# does not refuse finds no partition with this number.
_NO_PARTITION = -1
_INVALID_RECORD = 87
_PRODUCE = KafkaApi(
    0, 8,
    "transaction:string? acks:int16 timeout_ms:int32 topics:[name:string partitions:["
    "number:int32 records:bytes]]",
    "topics:[name:string partitions:[number:int32 error:int16 offset:int64 time:int64 start:int64 "
    f"records:[index:int32 said:string?] said:string?]] {DELAY}",
)  # fmt: skip


class BrokerRefusals(NamedTuple):
    """A broker's answers to plaintext.

    :param other_errors: Kafka's error code for each topic in which it did not refuse the plaintext.
    :param problem: why it could not be asked; empty if it answered for every topic.
    """

    other_errors: dict[str, int]
    problem: str


def probe_refusals(connection: ServerConnection, topics: Sequence[str]) -> list[BrokerRefusals]:
    """Offer each broker plaintext for each topic, and return the answers in the servers' order."""
    connect_to, results = make_server_connect_function(connection), []
    for server in connection.servers:
        errors, problem = {}, ""
        try:
            with connect_to(server) as ask:
                for topic in topics:
                    if (error := _offer_plaintext(ask, topic)) is not None:
                        errors[topic] = error
        except (OSError, ProtocolError) as failure:
            problem = str(failure) or type(failure).__name__
        results.append(BrokerRefusals(errors, problem))
    return results


def _offer_plaintext(ask: Transport, topic: str) -> int | None:
    """Return None if the broker refuses the record as plaintext, or else its error code."""
    response = _PRODUCE(ask, None, 1, 10_000, [(topic, [(_NO_PARTITION, _encode_batch())])])
    answers = [answer for item in response["topics"] for answer in item["partitions"]]
    if len(answers) != 1:
        raise ProtocolError(f"malformed response: {len(answers)} results for one partition")
    code, said = answers[0]["error"], answers[0]["said"] or ""
    is_refused = said.startswith(f"strongbox: topic {topic} is encrypted, and the broker refused")
    return None if is_refused and code == _INVALID_RECORD else int(code)


def _encode_batch() -> bytes:
    """Return a batch of one plaintext record. Its checksum is wrong, so no log would take it."""
    # With a schema registry's ID, as that is the plaintext most like a format of Kafka Streams.
    value = b"\0\0\0\0\1strongbox-probe"
    # Attributes, two deltas, a null key, the value, and no headers. Lengths are zigzag varints.
    record = bytes([0, 0, 0, 1, 2 * len(value)]) + value + b"\0"
    # Leader epoch, magic, checksum, attributes, last delta, two timestamps, no producer, count.
    body = struct.pack(">ibIhiqqqhii", -1, 2, 0, 0, 0, -1, -1, -1, -1, -1, 1)
    body += bytes([2 * len(record)]) + record
    return struct.pack(">qi", 0, len(body)) + body
