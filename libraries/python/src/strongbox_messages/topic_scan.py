"""Reads a whole topic and shows which keys its records need."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    TopicPartition,
)

from strongbox_messages.errors import SettingsError
from strongbox_messages.scan import Needed, Scan, Unwrap

_TIMEOUT = 30.0  # seconds without a response from brokers
_BATCH, _GATHER = 10_000, 0.5  # records per batch, and seconds to wait for them


def scan(topic: str, client: Mapping[str, str], unwrap: Unwrap | None = None) -> Scan:
    """Read all current records of the topic, without changing any group's offsets.

    :param unwrap: see `Scan`.
    :raises SettingsError: when brokers are unreachable or do not answer.
    """
    last_error = [""]

    def remember_error(error: KafkaError) -> None:
        last_error[0] = f" ({error.str()})"

    options = {
        "group.id": "strongbox-messages-keys",
        "log_level": 0,  # it would log each connection attempt
        **client,
        # If retention deletes records during the scan, continue with the rest.
        "auto.offset.reset": "earliest",
        "error_cb": remember_error,
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "isolation.level": "read_uncommitted",
    }
    consumer = None
    try:
        consumer = Consumer(options)
        return _read(consumer, topic, Scan(unwrap))
    except KafkaException as error:
        if consumer:
            consumer.poll(0)  # delivers pending error callbacks
        raise SettingsError(
            f"topic {topic}: {error.args[0].str()}{last_error[0]}; check the topic's name, the "
            "client's properties and its ACLs"
        ) from None
    finally:
        if consumer:
            consumer.close()


def _read(consumer: Consumer, topic: str, result: Scan) -> Scan:
    found = consumer.list_topics(topic, _TIMEOUT).topics[topic]
    if found.error:
        raise KafkaException(found.error)
    ends = {}
    for partition in found.partitions:
        start_position = TopicPartition(topic, partition, OFFSET_BEGINNING)
        first, end = consumer.get_watermark_offsets(start_position, _TIMEOUT)
        if first < end:
            ends[partition] = end
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in ends])
    silent = 0.0
    while ends:
        batch = consumer.consume(_BATCH, _GATHER)
        silent = 0 if batch else silent + _GATHER
        if silent >= _TIMEOUT:
            raise SettingsError(
                f"topic {topic}: the brokers sent no records for {_TIMEOUT:.0f} s: check that all "
                "its partitions have a leader"
            )
        for record in batch:
            partition, offset, error = record.partition(), record.offset(), record.error()
            if error and error.code() == KafkaError.GROUP_AUTHORIZATION_FAILED:
                continue  # the client requires a group, but the scan does not use it
            if error and error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            if partition is None or offset is None or partition not in ends:
                continue  # written after the scan began
            if not error:
                result.add(record.value(), record.timestamp()[1], partition)
                offset += 1
            # A new leader may briefly report an earlier end offset.
            if offset >= ends[partition]:
                del ends[partition]
    return result


def lines(result: Scan) -> Iterator[tuple[Needed, str]]:
    """Return a line for each key and version, and for each kind of record without a key."""
    for key, records in sorted(result.needed.items()):
        name = f"{key.scheme}:{key.key_id} {key.key_version}".strip(": ")
        count = "1 record" if records.count == 1 else f"{records.count} records"
        yield (
            key,
            f"{name}: {count}, {_day(records.first)} to {_day(records.last)}, "
            f"partitions {', '.join(map(str, sorted(records.partitions)))}",
        )


def _day(milliseconds: int) -> str:
    return datetime.fromtimestamp(milliseconds / 1000, UTC).strftime("%Y-%m-%d %H:%M")
