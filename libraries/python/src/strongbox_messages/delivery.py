"""Keeps a confluent-kafka consumer's offsets behind the records that the application has finished.

The rule: a record's offset is stored only after the application's loop has reached it, when the
application polls again, commits, or ends the loop over a batch and then the ``with`` block.

librdkafka would store the offset when it fetches the record. So that storage is off, and a record
passes through these states:

1. *Held*: fetched, but not yet returned to the application.
2. *Unfinished*: returned by the last poll.
3. *Finished*: the application has moved on, as the rule says.

A held or unfinished record is never just forgotten: the client seeks back to it, or loses its
partition, whose next owner starts at the committed offset.
"""

from __future__ import annotations

import logging
import weakref
from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from math import inf
from time import monotonic, sleep
from typing import Any

from confluent_kafka import OFFSET_INVALID, KafkaError, KafkaException, TopicPartition
from confluent_kafka.error import ConsumeError

from strongbox_messages.batch import Batch
from strongbox_messages.errors import StoppedError

#: A record, with the key and value that the application is to see.
Decoded = tuple[Any, Any, Any]
#: The errors that end a batch. Their record stays held.
DECODING_ERRORS = (ConsumeError, StoppedError)

_Partition = tuple[str, int]
_Callback = Callable[[Any, list[TopicPartition]], object]

RETRY_DELAY = 1.0  # seconds before a record that failed is fetched again
# Seconds that one poll of the client may wait. From 0.2, it waits on after a callback has raised,
# and discards the record that arrives. Other threads' and tasks' calls wait this long at most.
_LONGEST_WAIT = 0.19
_MAX_BATCH = 1_000_000  # as in the client
# The partition's next owner starts at its committed offset.
_NOT_ASSIGNED = (KafkaError._STATE, KafkaError._UNKNOWN_PARTITION, KafkaError._PREV_IN_PROGRESS)

_log = logging.getLogger("strongbox_messages")


@dataclass(slots=True)
class Poll:
    """Returns up to *count* records, and waits until it has *enough* or the deadline has come."""

    count: int
    enough: int
    deadline: float

    def is_over(self) -> bool:
        """Return whether no time is left to wait. The client counts whole milliseconds."""
        return not self.count or self.deadline - monotonic() < 0.001


class Delivery:
    """Wraps a client whose ``enable.auto.offset.store`` is off, and has its other methods.

    Its consumer must make one call at a time, apart from those that the client's callbacks make.

    :param consumer: what rebalance callbacks get in place of the client.
    :param stores_offsets: false if the application stores them itself.
    """

    def __init__(self, client: Any, consumer: object, stores_offsets: bool) -> None:
        self._client, self._stores_offsets = client, stores_offsets
        self._consumer = weakref.ref(consumer)  # one that is dropped must leave its group at once
        self._held: deque[Any] = deque()
        self._unfinished: list[Any] = []
        self._batch = Batch()  # the last one with a record
        self._named_since_batch: dict[_Partition, int] = {}
        # By partition: where the client continues if no record is held or unfinished, the last
        # record that failed, and the highest offset that the application stored or committed.
        self._next: dict[_Partition, int] = {}
        self._failed: dict[_Partition, Any] = {}
        self._named: dict[_Partition, int] = {}
        self._was_interrupted = self._is_closing = False
        self._rewinding: Collection[_Partition] = ()  # left over if an exception ends `_rewind`
        #: True from `deliver` until the consumer, as its last act, returns the records. Should a
        #: signal's handler raise before that, the application has not got them.
        self.is_returning = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client, name)

    def plan_poll(self, count: int, timeout: float) -> Poll:
        """Return the limits of a poll. If an earlier one left records, it waits for no more."""
        if not 0 <= count <= _MAX_BATCH:
            raise ValueError(f"num_messages must be between 0 and {_MAX_BATCH}, not {count}")
        return Poll(
            count, 1 if self._held else count, inf if timeout < 0 else monotonic() + timeout
        )

    def fetch(self, poll: Poll) -> bool:
        """Finish the last poll's records, and hold more. Return false to be called again."""
        try:
            self._recover()
            if not self.is_returning:
                self._finish()
            if self._unfinished and (self.is_returning or not self._batch.running_loops):
                self._take_back({*map(_partition_of, self._unfinished)})
            self.is_returning = False
            if self._held and self._held[0] is self._failed.get(_partition_of(self._held[0])):
                self._retry_later(self._held[0], poll)
            is_ready = self._fill(poll)
            if self._unfinished and self._stores_offsets and _find_first_offsets(self._held):
                # A loop that seems to be running may be an iterator that nobody advances.
                self._take_back({*map(_partition_of, self._unfinished)})
                return False
            return is_ready
        except BaseException:
            self._was_interrupted = True
            raise

    def list_held(self, count: int) -> list[Any]:
        """Return the next records, which stay held until `deliver`."""
        return list(islice(self._held, count))

    def deliver(self, decoded: Iterable[Decoded]) -> Batch:
        """Return the records for the application, except those rewound since `list_held`."""
        self.is_returning = True
        batch, held = Batch(), self._held
        named: dict[_Partition, int] = {}
        for record, key, value in decoded:
            if not held or held[0] is not record:
                break
            if record.error() is None:
                self._unfinished.append(record)  # first, as a signal's handler may raise anywhere
                self._batch, self._named_since_batch = batch, named
                record.set_key(key)
                record.set_value(value)
            batch.append(held.popleft())
        return batch

    def raise_if_next(self, error: BaseException, record: Any) -> None:
        """Raise one of `DECODING_ERRORS`, unless its record is not the next one to deliver.

        The application may pass a record for which it gets a `ConsumeError`.
        """
        if not self._held or self._held[0] is not record:
            return
        if isinstance(error, ConsumeError):
            self._named.pop(_partition_of(record), None)  # only a later call passes it
            self._failed[_partition_of(record)] = record
        raise error

    def finish_exhausted_batch(self) -> None:
        """Finish the last poll's records if the application has looped over all, and named none."""
        is_in_doubt = self._named_since_batch or self.is_returning or self._is_closing
        if self._batch.is_exhausted and not is_in_doubt:
            self._finish()

    def store_offsets(self, message: Any = None, offsets: Any = None) -> None:
        """Store these offsets and no others. An offset after a record that failed passes it."""
        self._client.store_offsets(**_given(message=message, offsets=offsets))
        self._note_named(message, offsets)

    def commit(self, message: Any = None, offsets: Any = None, *more: Any, **options: Any) -> Any:
        """Commit these offsets as `store_offsets` stores them, or else all reached records."""
        if message is None and offsets is None and not self.is_returning:
            self._finish()
        result = self._client.commit(message, offsets, *more, **options)
        self._note_named(message, offsets)
        return result

    def position(self, partitions: list[TopicPartition]) -> list[TopicPartition]:
        """Return the offset of the next record that the application gets, for each partition."""
        self._recover()
        unreached = self._unfinished if self.is_returning else self._list_unreached()
        first_held = _find_first_offsets(chain(unreached, self._held))
        positions = []
        for item in self._client.position(partitions):
            partition = item.topic, item.partition
            if partition in first_held:
                item = TopicPartition(*partition, first_held[partition])
            # The client has no position after a seek, and passes over its queue while it closes.
            elif item.offset < 0 or self._is_closing:
                item = TopicPartition(*partition, self._next.get(partition, OFFSET_INVALID))
            positions.append(item)
        return positions

    def seek(self, partition: TopicPartition) -> None:
        """Continue at this offset. The partition's unfinished records are not stored."""
        self._restart(_to_partitions([partition]))
        self._client.seek(partition)

    def pause(self, partitions: list[TopicPartition]) -> None:
        """Return no records of these partitions until ``resume``."""
        self._recover()
        self._rewind(_to_partitions(partitions))
        self._client.pause(partitions)

    def assign(self, partitions: list[TopicPartition]) -> None:
        """Replace the assignment. Unfinished records are not stored."""
        self._restart(self._list_known())
        self._client.assign(partitions)

    def unassign(self) -> None:
        """Remove the assignment. Unfinished records are not stored."""
        self._restart(self._list_known())
        self._client.unassign()

    def incremental_unassign(self, partitions: list[TopicPartition]) -> None:
        """Remove these partitions. Their unfinished records are not stored."""
        self._restart(_to_partitions(partitions))
        self._client.incremental_unassign(partitions)

    def subscribe(
        self,
        topics: list[str],
        on_assign: _Callback | None = None,
        on_revoke: _Callback | None = None,
        on_lost: _Callback | None = None,
    ) -> None:
        """Subscribe, as the client does."""
        given = _given(on_assign=on_assign, on_revoke=on_revoke, on_lost=on_lost)
        callbacks = {"on_revoke": None} | given
        for name, callback in given.items():
            if not callable(callback):
                raise TypeError(f"{name} expects a callable")
        for name, callback in callbacks.items():
            is_leaving = name != "on_assign"
            callbacks[name] = partial(
                Delivery._rebalance, weakref.proxy(self), callback, is_leaving
            )
        self._client.subscribe(topics, **callbacks)

    def unsubscribe(self) -> None:
        """Leave the group. Unfinished records are not stored."""
        self._restart(self._list_known())
        self._client.unsubscribe()

    def close(self) -> None:
        """Close the client. Unfinished records are not stored, whatever a callback commits."""
        self._is_closing, self._was_interrupted = True, False
        for record in reversed(self._unfinished):
            partition = _partition_of(record)
            if record.offset() >= self._named_since_batch.get(partition, 0):
                self._held.appendleft(record)
            else:
                self._next[partition] = max(self._next.get(partition, 0), record.offset() + 1)
        self._unfinished = []
        try:
            self._client.close()
        finally:
            self._held.clear()

    def _fill(self, poll: Poll) -> bool:
        """Poll single records, as an exception in the client discards all that it has gathered."""
        wait_until = min(poll.deadline, monotonic() + _LONGEST_WAIT)
        while len(self._held) < poll.count:
            wait = wait_until - monotonic() if len(self._held) < poll.enough else 0
            if (record := self._client.poll(max(wait, 0))) is None:
                return len(self._held) >= poll.enough or poll.is_over()
            if self._failed and self._is_passed(record):
                self._skip_passed(record)
            else:
                self._held.append(record)
        return True

    def _finish(self) -> None:
        """Finish the records that the application has reached, up to the first that it has not."""
        reached, unreached = self._unfinished, self._list_unreached()
        if unreached:
            ends = _find_first_offsets(unreached)
            reached = [it for it in reached if it.offset() < ends.get(_partition_of(it), inf)]
            unreached = [
                it for it in self._unfinished if it.offset() >= ends.get(_partition_of(it), inf)
            ]
        last_records = {(it.topic(), it.partition()): it for it in reached}
        for partition, record in last_records.items():
            self._next[partition] = record.offset() + 1
            self._failed.pop(partition, None)  # it has succeeded since
            if self._stores_offsets:
                _call_if_assigned(self._client.store_offsets, record)
        self._unfinished = unreached

    def _list_unreached(self) -> list[Any]:
        """Return the unfinished records that the application has neither reached nor named."""
        if not (unreached := self._batch.list_unreached()):
            return []
        identities, named = {*map(id, unreached)}, self._named_since_batch
        records = (it for it in self._unfinished if id(it) in identities)
        return [it for it in records if it.offset() >= named.get(_partition_of(it), 0)]

    def _recover(self) -> None:
        """Fetch the record again that an exception in `fetch` may have cost."""
        if not self._was_interrupted:
            return
        self._rewind(self._rewinding)
        assignment = self._client.assignment()
        fetched = [it for it in chain(self._unfinished, self._held) if it.error() is None]
        expected = self._next | {_partition_of(it): it.offset() + 1 for it in fetched}
        self._release(expected.keys() - _to_partitions(assignment))  # if `_rebalance` could not
        for item in self._client.position(assignment):
            partition = item.topic, item.partition
            if item.offset > 0 and item.offset != expected.get(partition):
                # The discarded record, or a transaction's marker, which the client passes again.
                self._seek_back(partition, item.offset - 1)
        self._was_interrupted = False

    def _rebalance(
        self, callback: _Callback | None, is_leaving: bool, _: object, items: list[TopicPartition]
    ) -> None:
        partitions = _to_partitions(items)  # the callback may change its list
        try:
            if callback is not None:
                callback(self._consumer(), items)
        finally:
            if is_leaving:
                self._release(partitions)

    def _release(self, partitions: Collection[_Partition]) -> None:
        """Leave these partitions' held and unfinished records to their next owner."""
        self._drop_held(partitions)
        self._drop_unfinished(partitions)
        for partition in partitions:
            self._next.pop(partition, None)

    def _is_passed(self, record: Any) -> bool:
        partition = _partition_of(record)
        failed = self._failed.get(partition)
        if failed is None or record.error() is not None:
            return False
        return bool(failed.offset() == record.offset() < self._named.get(partition, 0))

    def _skip_passed(self, record: Any) -> None:
        self._next[_partition_of(record)] = record.offset() + 1
        del self._failed[_partition_of(record)]

    def _retry_later(self, failed: Any, poll: Poll) -> None:
        _log.warning(
            "topic %s, partition %s, offset %s: this record failed, and is read again. To "
            "continue after it, call store_offsets(error.kafka_message)",
            *_partition_of(failed),
            failed.offset(),
        )
        sleep(RETRY_DELAY)
        poll.deadline += RETRY_DELAY
        self._rewind({_partition_of(failed)})  # so that other partitions continue

    def _note_named(self, message: Any, offsets: Any) -> None:
        """Note the application's offsets. A record that they pass is skipped, now or on arrival."""
        named = {(it.topic, it.partition): it.offset for it in offsets or () if it.offset >= 0}
        if message is not None:
            named[_partition_of(message)] = message.offset() + 1
        self._named_since_batch |= named
        for partition, offset in named.items():
            self._named[partition] = max(offset, self._named.get(partition, 0))
            failed = self._failed.get(partition)
            if failed is None or not self._is_passed(failed):
                continue
            if self._next.get(partition) == failed.offset():
                self._next[partition] += 1
            if (held := next(filter(self._is_passed, self._held), None)) is not None:
                self._held.remove(held)
                self._skip_passed(held)

    def _list_known(self) -> set[_Partition]:
        records = chain(self._unfinished, self._held)
        return {*map(_partition_of, records), *self._next, *self._failed, *self._named}

    def _restart(self, partitions: Collection[_Partition]) -> None:
        """Forget these partitions, before the application moves or removes them."""
        self._recover()
        self._take_back(partitions)
        for known in (self._next, self._failed, self._named):
            for partition in partitions:
                known.pop(partition, None)

    def _take_back(self, partitions: Collection[_Partition]) -> None:
        """Have the client fetch these partitions' unfinished and held records again."""
        self._rewind(partitions, self._unfinished)
        self._drop_unfinished(partitions)

    def _rewind(self, partitions: Collection[_Partition], earlier: Sequence[Any] = ()) -> None:
        """Have the client fetch these partitions' held records again, and the *earlier* ones."""
        self._rewinding = partitions
        for partition, offset in _find_first_offsets(chain(earlier, self._held)).items():
            if partition in partitions:
                self._seek_back(partition, offset)
        self._drop_held(partitions)
        self._rewinding = ()

    def _seek_back(self, partition: _Partition, offset: int) -> None:
        self._next[partition] = offset
        _call_if_assigned(self._client.seek, TopicPartition(*partition, offset))

    def _drop_held(self, partitions: Collection[_Partition]) -> None:
        self._held = deque(it for it in self._held if _partition_of(it) not in partitions)

    def _drop_unfinished(self, partitions: Collection[_Partition]) -> None:
        self._unfinished = [it for it in self._unfinished if _partition_of(it) not in partitions]


def _find_first_offsets(records: Iterable[Any]) -> dict[_Partition, int]:
    offsets: dict[_Partition, int] = {}
    for record in records:
        if record.error() is None:
            offsets.setdefault(_partition_of(record), record.offset())
    return offsets


def _call_if_assigned(method: Callable[[Any], None], position: Any) -> None:
    try:
        method(position)
    except KafkaException as error:
        if error.args[0].code() not in _NOT_ASSIGNED:
            raise


def _partition_of(record: Any) -> _Partition:
    return record.topic(), record.partition()


def _to_partitions(items: Iterable[TopicPartition]) -> set[_Partition]:
    return {(item.topic, item.partition) for item in items}


def _given(**arguments: Any) -> dict[str, Any]:
    return {name: value for name, value in arguments.items() if value is not None}
