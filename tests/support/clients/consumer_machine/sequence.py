"""The steps of an application, drawn from a seed."""

from __future__ import annotations

import asyncio
import inspect
import itertools
import sys
from contextlib import contextmanager, suppress
from random import Random
from uuid import uuid4

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.error import ConsumeError, ValueDeserializationError
from strongbox_messages import AsyncDecryptingConsumer, DecryptingConsumer, DecryptionError

from tests.support.clients.consumer_machine.model import Model
from tests.support.clients.consumer_machine.simulated_cluster import SimulatedClient
from tests.support.clients.consumer_machine.topic import PARTITIONS, TOPIC, list_partitions

STEPS = 30
MAX_POLLS = 5000  # in any wait; minutes on a real broker
CLASSIC = {"heartbeat.interval.ms": 50}
GROUPS = {
    "assigned": {},
    "eager": CLASSIC | {"partition.assignment.strategy": "range"},
    "cooperative": CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
    "consumer": {"group.protocol": "consumer"},
}


class InjectedError(Exception):
    """Raised by one of the application's callbacks, or as by a signal's handler."""


class DeserializerError(Exception):
    """A failure of the application's deserializer that does not repeat."""


class Sequence:
    """One application, from its first start until it has finished every record."""

    def __init__(self, cluster, topic, decryptor, seed):
        self._cluster, self._decryptor, self._chance = cluster, decryptor, Random(seed)
        draw = self._chance.choice
        self._is_async, self._kind = draw([False, True]), draw([*GROUPS])
        self._config = {
            "enable.auto.commit": draw([True, True, False]),
            "enable.auto.offset.store": draw([True, True, True, False]),
            "enable.partition.eof": draw([False, False, False, True]),
        }
        self._on_revoke = draw(["none", "commit", "commit_position"])
        self._model = Model(topic, self._config["enable.auto.offset.store"])
        self._group = str(uuid4())
        self._consumer = self._end_rival = None
        self._batch, self._failed = [], {}
        self._kept_iterator = None
        self._armed = set()  # the callbacks that are to raise once
        self.history = [(seed, self._is_async, self._kind, self._on_revoke, self._config)]

    async def run(self):
        weights = {
            self._poll: 12, self._name_record: 4, self._commit: 1, self._pass_failed: 3,
            self._seek: 3, self._pause: 1, self._resume: 2, self._rebalance: 2,
            self._poll_with_failing_callback: 2, self._poll_with_signal: 4,
            self._cancel_poll: 4 * self._is_async, self._leave_loop: 3, self._close: 1,
            self._kill: 0.5,
        }  # fmt: skip
        steps = self._chance.choices([*weights], [*weights.values()], k=STEPS)
        # Without offsets, librdkafka looks up the first one, and a late answer can undo a seek.
        self._cluster.set_committed(
            self._group, [TopicPartition(TOPIC, it, 0) for it in PARTITIONS]
        )
        try:
            await self._start()
            for step in steps:
                self.history.append(step.__name__)
                await step(Random(self._chance.random()))
                self._model.check_committed(self._cluster.read_committed(self._group))
            await self._read_the_rest()
        finally:
            self._stop_rival()
            self._armed.clear()
            await self._call("close")

    # The steps. Each draws from its own generator, so that timing does not change the later ones.

    async def _poll(self, chance):
        await self._read(self._call(*_draw_poll(chance)))

    async def _poll_with_failing_callback(self, chance):
        self._armed.add(chance.choice(["stats", "stats", "rebalance", "inner"]))
        await self._read(self._call("consume", chance.choice([1, 5, 200]), 0.05))

    async def _poll_with_signal(self, chance):
        def commit_and_raise():
            with suppress(KafkaException):
                self._consumer.commit()
            raise_as_handler()

        commits = not self._is_async and chance.random() < 0.3
        handler = commit_and_raise if commits else raise_as_handler
        with _signal_at(int(2 ** chance.uniform(0, 9)), handler):
            await self._read(self._call(*_draw_poll(chance)))

    async def _cancel_poll(self, chance):
        polling = asyncio.ensure_future(self._call(*_draw_poll(chance)))
        await asyncio.sleep(chance.choice([0, 0, 0.001, 0.005]))
        polling.cancel()
        with suppress(asyncio.CancelledError):
            await self._read(polling)
        for partition in chance.sample(PARTITIONS, chance.choice([0, 3])):
            await self._seek(chance, partition)

    async def _leave_loop(self, chance):
        """Loop over a part of a batch. In that loop, commit, or poll to stay in the group."""
        await self._read(self._call("consume", chance.choice([3, 10]), 0.05))
        batch, self._batch = self._batch, []
        if not batch:
            return
        reached, way = chance.randint(1, len(batch)), chance.choice(["break", "commit", "poll"])
        self.history.append((way, reached))
        self._model.leave_loop(batch[reached:])
        loop = enumerate(batch, 1)
        if self._config["enable.auto.offset.store"] and chance.random() < 0.3:
            self._kept_iterator = loop  # so that the loop never seems to be left
        for number, _ in loop:
            if number < reached:
                continue
            if way == "commit":
                await self._commit(chance)
            elif way == "poll" and self._kind == "assigned":
                await self._call("pause", list_partitions())
                await self._read(self._call("poll", 0))
                await self._resume(chance)
            break

    async def _name_record(self, chance):
        if records := self._model.last_batch or self._model.earlier_batch:
            await self._name(chance, chance.choice(records))

    async def _pass_failed(self, chance):
        for record in [*self._failed.values()]:
            await self._name(chance, record)

    async def _commit(self, chance):
        self._model.finish_last_batch()
        with suppress(KafkaException):  # nothing is stored, or the group is in a rebalance
            await self._call("commit", asynchronous=chance.random() < 0.5)

    async def _seek(self, chance, partition=None):
        partition = chance.choice(PARTITIONS) if partition is None else partition
        distance = chance.choice([-9, -3, 0, 0, 0, 2])
        offset = min(max(self._model.moved_on[partition] + distance, 0), 40)
        self.history.append((partition, offset))
        self._failed.pop(partition, None)
        try:
            await self._call("seek", TopicPartition(TOPIC, partition, offset))
        except KafkaException:  # not assigned
            self._model.exact.pop(partition, None)
        else:
            self._model.seek(partition, offset)

    async def _pause(self, chance):
        partition = chance.choice(PARTITIONS)
        await self._call("pause", [TopicPartition(TOPIC, partition)])
        if self._kind == "assigned":  # in a group, the client may not know the partition yet
            self._model.paused.add(partition)

    async def _resume(self, _):
        await self._call("resume", list_partitions())
        self._model.paused.clear()

    async def _rebalance(self, chance):
        if self._kind == "assigned":
            self._model.last_batch, self._failed = [], {}
            self._model.lose_positions()
            self._model.paused.clear()
            await self._call("assign", list_partitions())
        # librdkafka can drop a subscription that comes while it leaves a KIP-848 group.
        elif chance.random() < 0.25 and self._kind != "consumer":
            self._model.last_batch, self._failed = [], {}
            self._model.lose_positions()
            await self._call("unsubscribe")
            await self._poll_until(is_assigned=False)
            await self._subscribe()
        elif self._end_rival:
            self._stop_rival()
        else:
            self._end_rival = self._cluster.start_rival(self._build_config())
        if chance.random() < 0.7:  # so that the rebalance comes in the middle of a batch
            await self._read(self._call("consume", 200, 0.1))

    async def _close(self, chance):
        self._stop_rival()
        way = chance.choice(["close", "handler", "error", "break", "loop", "copy", "poll"])
        self.history.append(way)
        if way == "poll":
            await self._read(self._call("poll", 0.05))
        elif way == "copy" and self._model.last_batch and self._batch:
            if not await self._name(chance, next(it for it in [*self._batch] if not it.error())):
                way = "error"
        elif way in ("break", "loop"):
            for _ in self._batch:
                if way == "break":
                    break
            if way == "loop" and self._batch:
                self._model.finish_last_batch()
        self._model.last_batch = []
        leave = "__aexit__" if self._is_async else "__exit__"
        with suppress(InjectedError, KafkaException):  # of a callback
            if way == "close":
                await self._call("close")
            elif way == "handler":
                try:
                    raise KeyboardInterrupt
                except KeyboardInterrupt:
                    await self._call("close")
            elif way == "error":
                await self._call(leave, InjectedError, InjectedError(), None)
            else:
                await self._call(leave, None, None, None)
        await self._start()

    async def _kill(self, _):
        """Continue in a copy of the group, so that what the client does on its way out is void."""
        offsets = self._cluster.read_committed(self._group)
        self._model.check_committed(offsets)
        self._stop_rival()
        self._model.last_batch = []
        with suppress(InjectedError, KafkaException):
            await self._call("close")
        self._group = str(uuid4())
        self._cluster.set_committed(self._group, offsets)
        await self._start()

    async def _read_the_rest(self):
        self.history.append("the rest")
        self._stop_rival()
        for count in itertools.count():
            if self._model.is_complete():
                break
            assert count < MAX_POLLS, f"no more records after {self._model.moved_on}"
            await self._resume(self._chance)
            await self._pass_failed(self._chance)
            await self._read(self._call("consume", 50, 0.05))
        self._model.check_committed(self._cluster.read_committed(self._group))

    # The application's side of the consumer.

    async def _start(self):
        config = self._build_config() | self._config
        config |= {
            "auto.commit.interval.ms": 10,
            "statistics.interval.ms": 25,
            "stats_cb": self._as_callback(self._report_statistics),
        }
        if self._is_async:
            self._consumer = await AsyncDecryptingConsumer(
                config, self._decryptor, self._parse_later
            )
        else:
            self._consumer = DecryptingConsumer(config, self._decryptor, self._parse)
        self._batch, self._failed = [], {}
        self._model.lose_positions()
        self._model.paused.clear()
        if self._kind == "assigned":
            await self._call("assign", list_partitions())
        else:
            await self._subscribe()

    async def _poll_until(self, is_assigned):
        for _ in range(MAX_POLLS):
            if bool(await self._call("assignment")) == is_assigned:
                return
            await self._read(self._call("poll", 0.05))
        raise AssertionError("the assignment has not changed")

    def _build_config(self):
        waits = {"fetch.wait.max.ms": 20, "retry.backoff.ms": 5, "fetch.error.backoff.ms": 5}
        return self._cluster.config | GROUPS[self._kind] | waits | {"group.id": self._group}

    async def _subscribe(self):
        on_assign, on_revoke = map(self._as_callback, (self._take, self._give_up))
        await self._call("subscribe", [TOPIC], on_assign=on_assign, on_revoke=on_revoke)
        # librdkafka aborts the process if it is closed while it postpones a subscription.
        await self._poll_until(is_assigned=True)

    async def _take(self, _, items):
        self.history.append(("assigned", [item.partition for item in items]))
        self._raise_if_armed("rebalance")

    async def _give_up(self, consumer, items):
        partitions = [item.partition for item in items]
        self.history.append(("revoked", partitions))
        self._model.lose_positions(partitions)
        self._model.exact.clear()  # librdkafka may repeat records of the partitions that stay
        with suppress(KafkaException):
            if self._on_revoke == "commit":
                await _resolve(consumer.commit(asynchronous=False))
            elif self._on_revoke == "commit_position" and self._config["enable.auto.offset.store"]:
                offsets = await _resolve(consumer.position(items))
                await _resolve(consumer.commit(offsets=offsets, asynchronous=False))
        self._raise_if_armed("rebalance")

    async def _report_statistics(self, _):
        self._raise_if_armed("stats")

    def _parse(self, message, _):
        self._raise_if_armed("inner")
        return message

    async def _parse_later(self, message, context):
        await asyncio.sleep(0)  # where a poll can be cancelled
        return self._parse(message, context)

    def _raise_if_armed(self, callback):
        if callback in self._armed:
            self._armed.discard(callback)
            raise (DeserializerError if callback == "inner" else InjectedError)(callback)

    def _as_callback(self, function):
        def call_now(*arguments):
            with suppress(StopIteration):
                function(*arguments).send(None)

        return function if self._is_async else call_now

    async def _call(self, method, *arguments, **options):
        return await _resolve(getattr(self._consumer, method)(*arguments, **options))

    async def _read(self, polling):
        """Await a poll, and check what it returns or raises."""
        self._model.finish_last_batch()
        self._batch = []
        try:
            result = await polling
        except ValueDeserializationError as error:
            record = error.kafka_message
            self.history.append(("failed", record.partition(), record.offset()))
            is_refused = isinstance(error.exception, DecryptionError)
            is_inners = DeserializerError.__name__ in str(error)
            assert is_refused or is_inners, f"the record was blamed for {error}"
            self._model.receive_failure(record)
            self._failed[record.partition()] = record
        except ConsumeError as error:
            self.history.append(error.name)
        except InjectedError as error:
            self.history.append(repr(error))
            if not error.args:  # a signal may repeat records; a callback may not
                self._model.exact.clear()
            if not error.args and self._kind != "assigned":  # it may have cut on_revoke short
                self._model.lose_positions()
        else:
            self._batch = result if isinstance(result, list) else []
            records = result[:] if isinstance(result, list) else [result] * (result is not None)
            records = [record for record in records if record.error() is None]
            self.history.append([(record.partition(), record.offset()) for record in records])
            for record in records:
                self._failed.pop(record.partition(), None)
                self._model.receive(record)

    async def _name(self, chance, record):
        """Store or commit a record in one of the four ways. Return whether that was accepted."""
        partition, end = record.partition(), record.offset() + 1
        method = chance.choice(["store_offsets", "commit"])
        options = chance.choice(
            [{"message": record}, {"offsets": [TopicPartition(TOPIC, partition, end)]}]
        )
        if method == "commit":
            options["asynchronous"] = chance.random() < 0.5
        self.history.append((method, partition, record.offset()))
        try:
            await self._call(method, **options)
        except KafkaException:  # not assigned, or the group is in a rebalance
            return False
        self._model.move_on(partition, end)
        if partition in self._failed and self._failed[partition].offset() < end:
            self._model.pass_failure(self._failed.pop(partition))
        return True

    def _stop_rival(self):
        if self._end_rival:
            self._end_rival()
        self._end_rival = None


def raise_as_handler(*_):
    """Raise. Tests install this as a signal's handler, by which the library knows it for one."""
    raise InjectedError


def run_sequence(cluster, topic, decryptor, seed):
    """Run the seed's sequence. A failure has its history."""
    sequence = Sequence(cluster, topic, decryptor, seed)
    try:
        asyncio.run(sequence.run())
    except BaseException as error:
        error.add_note("\n".join(str(event) for event, _ in itertools.groupby(sequence.history)))
        raise


@contextmanager
def _signal_at(count, handler):
    """Call a handler in this thread at the *count*-th point of a poll at which a signal's can run.

    These are the start of a function and the return from one in C, such as the client's ``poll``.
    """

    def profile(frame, event, _):
        nonlocal count
        if event == "return" and frame.f_code is SimulatedClient.poll.__code__:
            event, frame = "c_return", frame.f_back
        if event in ("call", "c_return") and _is_in_poll(frame):
            count -= 1
            if count == 0:
                handler()

    sys.setprofile(profile)
    try:
        yield
    finally:
        sys.setprofile(None)


def _is_in_poll(frame):
    """Return whether a frame is the library's own, below its ``poll`` or ``consume``."""
    while frame.f_globals["__name__"].startswith("strongbox_messages."):
        if frame.f_code.co_name in ("poll", "consume"):
            return True
        frame = frame.f_back
    return False


def _draw_poll(chance):
    timeout = chance.choice([0, 0.01, 0.05])
    return chance.choice([("poll", timeout), ("consume", chance.choice([1, 2, 5, 10]), timeout)])


async def _resolve(result):
    return await result if inspect.isawaitable(result) else result
