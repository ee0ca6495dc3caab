"""Keeps a confluent-kafka consumer's offsets behind the records that the application received.

librdkafka stores a record's offset when it fetches the record, and commits it in the background.
A record that then cannot be decrypted would be lost. So that storage is off, and a record passes
through these states:

1. *Held*: fetched. The client is not polled while a record is held, so no later record passes it,
   and no rebalance callback runs.
2. *Delivered*: returned to the application.
3. *Stored*: the application has come back, to poll, commit or close.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import islice
from threading import Lock
from time import sleep
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.error import ConsumeError

from strongbox_messages.errors import StoppedError

#: A record, with the key and value that the application is to see.
Decoded = tuple[Any, Any, Any]
#: The errors that end a batch. Their record stays held.
DECODING_ERRORS = (ConsumeError, StoppedError)

RETRY_DELAY = 1.0  # seconds before a record that failed is fetched again
# The client's methods after which held records may no longer be the next ones.
_REPOSITIONING = frozenset(
    ("assign", "incremental_assign", "incremental_unassign", "pause", "subscribe", "unassign",
     "unsubscribe")
)  # fmt: skip
# The partition's next owner starts at its committed offset.
_NOT_ASSIGNED = (KafkaError._STATE, KafkaError._UNKNOWN_PARTITION, KafkaError._PREV_IN_PROGRESS)

_log = logging.getLogger("strongbox_messages")


class Delivery:
    """Wraps a consumer whose ``enable.auto.offset.store`` is off, and has its other methods.

    Only one thread at a time may call `fetch`.

    :param stores_offsets: false if the application stores them itself.
    """

    def __init__(self, client: Any, stores_offsets: bool) -> None:
        self._client, self._stores_offsets = client, stores_offsets
        self._lock = Lock()  # never held during a call of the client, whose callbacks return here
        self._held: deque[Any] = deque()
        self._delivered: dict[tuple[str, int], Any] = {}  # each partition's last record
        self._failed: Any = None

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._client, name)
        return partial(self._reposition, method) if name in _REPOSITIONING else method

    def fetch(self, count: int, timeout: float) -> list[Any]:
        """Return up to *count* of the next records, and hold them until `deliver`."""
        self._store_delivered()
        if self._is_blocked():
            _log.warning(
                "topic %s, partition %s, offset %s: this record failed, and is read again. To "
                "continue after it, call store_offsets(error.kafka_message)",
                *_partition_of(self._failed),
                self._failed.offset(),
            )
            sleep(RETRY_DELAY)
            self._rewind()  # so that rebalances and other partitions continue
        if not self._held:
            # Not the client's own methods, which may deserialize.
            if count == 1:
                record = Consumer.poll(self._client, timeout)
                records = [] if record is None else [record]
            else:
                records = Consumer.consume(self._client, count, timeout)
            with self._lock:
                self._held.extend(records)
        with self._lock:
            return list(islice(self._held, count))

    def deliver(self, decoded: Iterable[Decoded]) -> list[Any]:
        """Return the records for the application, except those rewound since `fetch`."""
        records = []
        with self._lock:
            for record, key, value in decoded:
                if not self._held or self._held[0] is not record:
                    break
                self._held.popleft()
                if record.error() is None:
                    record.set_key(key)
                    record.set_value(value)
                    if self._stores_offsets:
                        self._delivered[_partition_of(record)] = record
                records.append(record)
        return records

    def raise_if_first(self, error: BaseException, decoded: Sequence[Decoded]) -> None:
        """Raise one of `DECODING_ERRORS`, unless records before it are to be delivered first.

        The application may pass a record for which it gets a `ConsumeError`.
        """
        if decoded:
            return
        if isinstance(error, ConsumeError):
            self._failed = error.kafka_message
        raise error

    def forget_delivered(self) -> None:
        """Do not store the offsets of the records that were returned last."""
        with self._lock:
            self._delivered = {}

    def store_offsets(self, message: Any = None, offsets: Any = None) -> None:
        """Store offsets, as the client does. An offset after a record that failed passes it."""
        self._store_delivered()
        self._client.store_offsets(**_given(message=message, offsets=offsets))
        self._pass_failed(message, offsets)

    def commit(self, message: Any = None, offsets: Any = None, **options: Any) -> Any:
        """Commit, as the client does. An offset after a record that failed passes it."""
        self._store_delivered()
        result = self._client.commit(**_given(message=message, offsets=offsets), **options)
        self._pass_failed(message, offsets)
        return result

    def position(self, partitions: list[TopicPartition]) -> list[TopicPartition]:
        """Return the offset of the next record that the application gets, for each partition."""
        held = self._find_first_held()
        positions = self._client.position(partitions)
        return [held.get((item.topic, item.partition), item) for item in positions]

    def seek(self, partition: TopicPartition) -> None:
        """Continue at this offset, as the client does."""
        self._reposition(self._client.seek, partition)
        with self._lock:  # the application may seek back because it failed to process them
            self._delivered.pop((partition.topic, partition.partition), None)

    def close(self) -> None:
        """Store the offsets of the delivered records, and close the client."""
        try:
            self._store_delivered()
            self._rewind()  # a callback may commit the client's own position
        finally:
            self._client.close()

    def _is_blocked(self) -> bool:
        with self._lock:
            return bool(self._held) and self._held[0] is self._failed

    def _pass_failed(self, message: Any, offsets: Any) -> None:
        ends = {(item.topic, item.partition): item.offset for item in offsets or ()}
        if message is not None:
            ends[_partition_of(message)] = message.offset() + 1
        with self._lock:
            failed = self._failed
            is_next = bool(self._held) and self._held[0] is failed
            if is_next and ends.get(_partition_of(failed), -1) > failed.offset():
                self._held.popleft()

    def _store_delivered(self) -> None:
        with self._lock:
            delivered, self._delivered = self._delivered, {}
        for record in delivered.values():
            _call_if_assigned(self._client.store_offsets, record)

    def _reposition(self, method: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        self._rewind()
        return method(*arguments, **options)

    def _rewind(self) -> None:
        """Have the client fetch the held records again."""
        first_held = self._find_first_held()
        for first in first_held.values():
            _call_if_assigned(self._client.seek, first)
        with self._lock:
            # A poll in another thread may just have returned with its first records.
            self._held = deque(it for it in self._held if _partition_of(it) not in first_held)

    def _find_first_held(self) -> dict[tuple[str, int], TopicPartition]:
        with self._lock:
            records = [record for record in self._held if record.error() is None]
        records.sort(key=lambda record: record.offset(), reverse=True)
        offsets = {_partition_of(record): record.offset() for record in records}
        return {partition: TopicPartition(*partition, at) for partition, at in offsets.items()}


def _call_if_assigned(method: Callable[[Any], None], position: Any) -> None:
    try:
        method(position)
    except KafkaException as error:
        if error.args[0].code() not in _NOT_ASSIGNED:
            raise


def _partition_of(record: Any) -> tuple[str, int]:
    return record.topic(), record.partition()


def _given(**arguments: Any) -> dict[str, Any]:
    return {name: value for name, value in arguments.items() if value is not None}
