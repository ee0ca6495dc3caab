"""The consumers commit no record that the application has not finished. With a mock broker.

These are examples. The main project's test_consumer_sequences.py tests the rule.
"""

from __future__ import annotations

import asyncio
import inspect
import signal
import subprocess
import sys
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event
from typing import Any
from unittest.mock import Mock

import confluent_kafka
import pytest
from confluent_kafka import Consumer, KafkaError, Producer, ShareConsumer, TopicPartition
from confluent_kafka.error import ConsumeError, KeyDeserializationError, ValueDeserializationError
from conftest import HANGS_S, Properties, Service

from strongbox_messages import (
    AsyncDecryptingConsumer,
    DecryptingConsumer,
    DecryptingDeserializer,
    Decryptor,
    Encryptor,
    SettingsError,
    StoppedError,
    delivery,
    topic_decryptor,
)
from strongbox_messages.custody.protocol import UnavailableError, WrongIdentityError

REFUSED = b"plaintext"
SAFE = {"enable.auto.offset.store": False, "auto.offset.reset": "earliest"}


class Topic:
    """The topic ``orders`` on a mock broker. Each record has a session of its own."""

    def __init__(self, properties: Properties) -> None:
        self._writer = Encryptor(properties)
        self._producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
        (broker,) = self._producer.list_topics("orders", 30).brokers.values()
        self.config = {
            "bootstrap.servers": f"{broker.host}:{broker.port}",
            "group.id": "billing",
            "fetch.wait.max.ms": 10,
            "log_level": 0,
        }

    def send(self, *messages: bytes, partition: int = 0) -> None:
        for message in messages:
            self._writer.reset()
            value = message if message is REFUSED else self._writer.encrypt(message, "orders")
            self._producer.produce("orders", value, message, partition=partition)
        assert self._producer.flush(30) == 0

    def committed(self) -> int:
        with Consumer(self.config) as observer:
            (found,) = observer.committed([TopicPartition("orders", 0)], 30)
        return max(found.offset, 0)


class Awaiting:
    """Lets a synchronous test call the asynchronous consumer."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._loop = asyncio.new_event_loop()
        starting = AsyncDecryptingConsumer(*arguments, **options)
        self._consumer = self._loop.run_until_complete(starting)

    def __enter__(self) -> Awaiting:
        return self

    def __exit__(self, *exception: Any) -> None:
        async def leave() -> None:
            self._consumer._batch_reader = asyncio.current_task()  # as if one task made all calls
            await self._consumer.__aexit__(*exception)

        self._loop.run_until_complete(leave())

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._consumer, name)
        assert inspect.iscoroutinefunction(method)
        return lambda *args, **options: self._loop.run_until_complete(method(*args, **options))


@pytest.fixture(autouse=True)
def _short_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery, "RETRY_DELAY", 0)
    monkeypatch.setattr(topic_decryptor, "uniform", lambda *_: 0.001)


@pytest.fixture
def topic(service: Service, properties: Properties) -> Topic:
    return Topic(properties)


@pytest.fixture(params=[DecryptingConsumer, Awaiting], ids=["sync", "asyncio"])
def start(
    request: pytest.FixtureRequest, topic: Topic, reader: Decryptor
) -> Iterator[Callable[..., Any]]:
    """A function that starts a consumer of partitions 0 and 1 at their committed offsets."""
    started = []

    def start(config: dict[str, Any] | None = None, **options: Any) -> Any:
        started.append(request.param({**topic.config, **(config or {})}, reader, **options))
        started[-1].assign([TopicPartition("orders", 0), TopicPartition("orders", 1)])
        return started[-1]

    yield start
    for consumer in started:
        consumer.close()


def _values(records: list[Any]) -> list[bytes]:
    return [record.value() for record in records]


def _refusal(call: Callable[..., Any], *arguments: Any) -> Any:
    with pytest.raises(ValueDeserializationError) as raised:
        call(*arguments)
    return raised.value.kafka_message


def test_restart_after_a_commit_neither_loses_nor_repeats_a_record(
    topic: Topic, start: Any
) -> None:
    topic.send(b"a", b"b", b"c")
    for expected in (b"a", b"b", b"c"):
        consumer = start()
        assert consumer.poll(30).value() == expected
        consumer.commit()
        consumer.close()
    assert topic.committed() == 3


@pytest.mark.parametrize("config", [{}, {"enable.auto.commit": False}])
def test_no_commit_passes_a_record_that_stopped_the_consumer(
    topic: Topic, start: Any, service: Service, config: dict[str, Any]
) -> None:
    topic.send(b"a", b"b", b"c")
    service.says = lambda: WrongIdentityError("no identity") if service.opened > 1 else None
    consumer = start(config)
    assert _values(consumer.consume(3, 30)) == [b"a"]
    for _ in range(2):
        with pytest.raises(StoppedError, match="partition 0, offset 1"):
            consumer.poll(30)
    consumer.commit(asynchronous=False)
    consumer.commit(offsets=consumer.position([TopicPartition("orders", 0)]), asynchronous=False)
    consumer.close()
    assert topic.committed() == 1
    service.says = lambda: None
    assert _values(start().consume(2, 30)) == [b"b", b"c"]


def test_refused_record_is_read_again_while_other_partitions_continue(
    topic: Topic, start: Any, caplog: pytest.LogCaptureFixture
) -> None:
    topic.send(b"a", REFUSED, b"c")
    consumer = start()
    assert consumer.poll(30).value() == b"a"
    assert [_refusal(consumer.poll, 30).offset() for _ in range(3)] == [1, 1, 1]
    assert "offset 1: this record failed" in caplog.text and "store_offsets(" in caplog.text
    topic.send(b"other", partition=1)
    record = None
    while record is None:
        with suppress(ValueDeserializationError):
            record = consumer.poll(30)
    assert record.value() == b"other"
    consumer.close()
    assert topic.committed() == 1


@pytest.mark.parametrize(
    "skip",
    [
        lambda consumer, record: consumer.store_offsets(record),
        lambda consumer, record: consumer.commit(message=record, asynchronous=False),
        lambda consumer, _: consumer.store_offsets(offsets=[TopicPartition("orders", 0, 2)]),
        lambda consumer, _: consumer.seek(TopicPartition("orders", 0, 2)),
    ],
)
def test_batch_continues_after_a_refused_record_that_the_application_passes(
    topic: Topic, start: Any, skip: Any
) -> None:
    topic.send(b"a", REFUSED, b"c", b"d")
    consumer = start()
    assert _values(consumer.consume(4, 30)) == [b"a"]
    skip(consumer, _refusal(consumer.consume, 4, 30))
    assert _values(consumer.consume(2, 30)) == [b"c", b"d"]
    consumer.commit()
    consumer.close()
    assert topic.committed() == 4


def test_fetched_records_follow_pause_seek_and_assign(topic: Topic, start: Any) -> None:
    topic.send(b"a", REFUSED, b"c")
    consumer, first = start(), TopicPartition("orders", 0, 0)
    assert _values(consumer.consume(3, 30)) == [b"a"]
    consumer.pause([first])
    assert consumer.poll(0.1) is None
    consumer.resume([first])
    assert _refusal(consumer.consume, 2, 30).offset() == 1
    consumer.seek(first)
    assert _values(consumer.consume(3, 30)) == [b"a"]
    consumer.assign([first])
    assert consumer.poll(30).value() == b"a"


def test_application_that_stores_offsets_itself_has_none_stored_for_it(
    topic: Topic, start: Any
) -> None:
    topic.send(b"a", b"b", b"c")
    consumer = start({"enable.auto.offset.store": "false"})
    consumer.store_offsets(consumer.poll(30))
    assert _values(consumer.consume(2, 30)) == [b"b", b"c"]
    consumer.close()
    assert topic.committed() == 1


def test_record_whose_processing_raised_is_not_committed(topic: Topic, start: Any) -> None:
    topic.send(b"a", b"b")
    consumer = start()
    with pytest.raises(ZeroDivisionError):
        try:
            consumer.poll(30)
            consumer.poll(30)
            raise ZeroDivisionError
        finally:
            consumer.close()
    assert topic.committed() == 1


def test_bare_close_after_a_caught_interrupt_stores_nothing(topic: Topic, start: Any) -> None:
    topic.send(b"a", b"b", b"c")
    consumer = start()
    try:
        for _ in consumer.consume(3, 30):
            raise KeyboardInterrupt
    except KeyboardInterrupt:
        pass
    finally:
        consumer.close()
    assert topic.committed() == 0


@pytest.mark.parametrize("method", ["commit", "store_offsets"])
def test_naming_a_record_stores_nothing_beyond_it(topic: Topic, start: Any, method: str) -> None:
    topic.send(b"a", b"b", b"c")
    with suppress(ConnectionError), start() as consumer:
        getattr(consumer, method)(message=consumer.consume(3, 30)[0])
        raise ConnectionError
    assert topic.committed() == 1


@pytest.mark.parametrize(
    ("work", "committed"),
    [
        (lambda consumer: _values(consumer.consume(3, 30)), 3),
        (lambda consumer: any(record.value() == b"c" for record in consumer.consume(3, 30)), 0),
        (lambda consumer: consumer.store_offsets(min(consumer.consume(3, 30), key=len)), 1),
        (lambda consumer: consumer.consume(3, 30), 0),
        (lambda consumer: [consumer.poll(30) for _ in range(3)], 2),
    ],
    ids=["whole loop", "loop left at the last record", "one record named", "no loop", "polls"],
)
def test_with_block_stores_only_a_batch_whose_loop_has_ended(
    topic: Topic, start: Any, work: Any, committed: int
) -> None:
    topic.send(b"a", b"b", b"c")
    with start() as consumer:
        work(consumer)
    assert topic.committed() == committed


def test_commit_in_a_loop_covers_only_the_records_so_far(topic: Topic, start: Any) -> None:
    topic.send(b"a", b"b", b"c")
    consumer = start({"enable.auto.commit": False})
    for number, _ in enumerate(consumer.consume(3, 30), 1):
        consumer.commit(asynchronous=False)
        assert topic.committed() == number


@pytest.mark.parametrize(
    "loop", ["plain", "kept generator", "nested", "cleared", "retried", "after a reset"]
)
def test_records_that_a_failed_loop_has_not_reached_are_returned_again(
    topic: Topic, start: Any, loop: str
) -> None:
    topic.send(b"a", b"b", b"c", b"d", b"e")
    consumer = start({"auto.commit.interval.ms": 600_000})
    if loop == "after a reset":
        assert consumer.poll(30).value() == b"a"
        consumer.store_offsets(offsets=[TopicPartition("orders", 0, 50)])
        client = vars(consumer).get("_consumer", consumer)._delivery._client
        client.seek(TopicPartition("orders", 0, 0))  # as its own reset of the offset does
    batch = consumer.consume(4, 30)
    records = (it for it in batch if not it.error()) if loop == "kept generator" else batch
    with suppress(ConnectionError):
        for record in records:
            if loop == "nested":
                _values(batch)
            if record.value() == b"b":
                raise ConnectionError
    if loop == "cleared":
        batch.clear()
    if loop == "retried":  # exceptions that are kept end their loops late, the older one first
        attempts = [iter(batch), iter(batch)]
        assert [(next(it), next(it))[1].value() for it in attempts] == [b"b", b"b"]
        del attempts[0], attempts[0]
    assert _values(consumer.consume(2, 30)) == [b"c", b"d"]
    consumer.close()
    assert topic.committed() == 2


@pytest.mark.parametrize("is_named", [False, True])
def test_second_look_at_a_finished_batch_repeats_nothing(
    topic: Topic, start: Any, is_named: bool
) -> None:
    topic.send(b"a", b"b", b"c")
    consumer = start()
    batch = consumer.consume(2, 30)
    consumer.commit(message=batch[-1]) if is_named else _values(batch)
    assert any(record.value() for record in batch)
    assert consumer.position([TopicPartition("orders", 0)])[0].offset == 2
    assert consumer.poll(30).value() == b"c"


def test_with_block_stores_no_batch_of_another_thread(topic: Topic, reader: Decryptor) -> None:
    topic.send(b"a", b"b")
    with DecryptingConsumer(topic.config, reader) as consumer, ThreadPoolExecutor() as threads:
        consumer.assign([TopicPartition("orders", 0)])
        assert threads.submit(lambda: _values(consumer.consume(2, 30))).result() == [b"a", b"b"]
    assert topic.committed() == 0


@pytest.mark.parametrize(("ending", "committed"), [("worker", 0), ("own", 0), ("finished", 2)])
def test_async_with_block_stores_no_batch_whose_work_was_cancelled(
    topic: Topic, reader: Decryptor, ending: str, committed: int
) -> None:
    async def work(consumer: Any) -> None:
        handlers = [asyncio.sleep(0) for _ in await consumer.consume(2, 30)]
        if ending != "finished":
            asyncio.current_task().cancel()
        await asyncio.gather(*handlers)

    async def read() -> None:
        async with await AsyncDecryptingConsumer(topic.config, reader) as consumer:
            await consumer.assign([TopicPartition("orders", 0)])
            with suppress(asyncio.CancelledError):
                await (
                    asyncio.create_task(work(consumer)) if ending == "worker" else work(consumer)
                )

    topic.send(b"a", b"b")
    asyncio.run(read())
    assert topic.committed() == committed


def test_refused_record_that_is_passed_a_poll_later_is_not_raised_again(
    topic: Topic, start: Any
) -> None:
    topic.send(REFUSED, b"next")
    consumer = start()
    refused = _refusal(consumer.poll, 30)
    consumer.pause([TopicPartition("orders", 0)])
    topic.send(b"other", partition=1)
    assert consumer.poll(30).value() == b"other"
    consumer.store_offsets(refused)
    consumer.store_offsets(offsets=[TopicPartition("orders", 0, 0)])  # by a slower worker
    assert consumer.position([TopicPartition("orders", 0)])[0].offset == 1
    consumer.resume([TopicPartition("orders", 0)])
    assert consumer.poll().value() == b"next"


def test_signal_handler_that_raises_during_polls_skips_no_record(
    topic: Topic, reader: Decryptor, service: Service
) -> None:
    def interrupt(_: int, frame: Any) -> None:
        while frame and frame.f_code is not DecryptingConsumer.consume.__code__:
            frame = frame.f_back
        if frame:
            raise TimeoutError

    def wait_for_the_key_service() -> None:
        if service.opened % 2:
            signal.raise_signal(signal.SIGALRM)

    received, interruptions = [], 0
    former = signal.signal(signal.SIGALRM, interrupt)
    try:
        with DecryptingConsumer(topic.config, reader) as consumer:
            consumer.assign([TopicPartition("orders", 0)])
            for message in (b"a", b"b", b"c"):
                service.says = lambda: None
                topic.send(message)
                service.says = wait_for_the_key_service
                signal.setitimer(signal.ITIMER_REAL, 0.02)  # while the client waits for more
                while message not in received:
                    try:
                        received += _values(consumer.consume(10, 0.1))
                    except TimeoutError:  # not as the cause of a ValueDeserializationError
                        interruptions += 1
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, former)
    assert received == [b"a", b"b", b"c"] and interruptions >= 3


@pytest.mark.parametrize("part", ["key", "value"])
def test_signal_handler_that_raises_in_a_deserializer_is_not_blamed_on_the_record(
    topic: Topic, reader: Decryptor, part: str
) -> None:
    def stop(*_: Any) -> None:
        raise InterruptedError("asked to stop")

    def parse(data: bytes, context: Any) -> bytes:
        if context.field == part and signals:
            signal.raise_signal(signals.pop())
        return data

    topic.send(b"a")
    signals, former = [signal.SIGUSR1], signal.signal(signal.SIGUSR1, stop)
    try:
        with DecryptingConsumer(topic.config | {"key.deserializer": parse}, reader, parse) as it:
            it.assign([TopicPartition("orders", 0)])
            with pytest.raises(InterruptedError, match="asked to stop"):
                it.poll(30)
            assert it.poll(30).value() == b"a"
    finally:
        signal.signal(signal.SIGUSR1, former)


def test_asynchronous_batch_without_a_timeout_may_be_partial_and_a_cancelled_close_ends(
    topic: Topic, reader: Decryptor
) -> None:
    async def read() -> None:
        consumer = await AsyncDecryptingConsumer(topic.config, reader)
        await consumer.assign([TopicPartition("orders", 0)])
        assert _values(await consumer.consume(100)) == [b"a"]
        polling = asyncio.ensure_future(consumer.poll())
        await asyncio.sleep(0)
        closing = asyncio.ensure_future(consumer.close())
        await asyncio.sleep(0)
        closing.cancel()
        with pytest.raises(RuntimeError, match="Consumer closed"):
            await polling

    topic.send(b"a")
    asyncio.run(read())
    assert topic.committed() == 1


def test_consumer_takes_the_clients_keyword_arguments(topic: Topic, start: Any) -> None:
    topic.send(b"a", b"b")
    logger = Mock()
    options = {"logger": logger, "debug": "consumer", "enable.auto.offset.store": False}
    consumer = start({"log_level": 7}, **options)
    assert [consumer.poll(30).value() for _ in range(2)] == [b"a", b"b"]
    consumer.close()
    assert logger.log.called and topic.committed() == 0


def test_key_deserializer_from_a_builder_is_used_and_closed(topic: Topic, start: Any) -> None:
    topic.send(b"7")
    deserializer = Mock(["__call__", "close"], side_effect=lambda key, _: int(key))
    builder = Mock(build=lambda config, _: (deserializer, config))
    consumer = start({"key.deserializer.builder": builder})
    assert consumer.poll(30).key() == 7
    consumer.close()
    deserializer.close.assert_called_once()


def test_client_is_of_the_class_that_a_tracing_agent_has_installed(
    topic: Topic, start: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Traced(Consumer):
        def poll(self, timeout: float) -> Any:
            if (record := super().poll(timeout)) is not None:
                seen.append(record.value())
            return record

    seen: list[bytes] = []
    monkeypatch.setattr(confluent_kafka, "Consumer", Traced)
    topic.send(b"canary")
    assert start().poll(30).value() == b"canary"
    assert len(seen) == 1 and b"canary" not in seen[0]


def test_dropped_consumer_is_destroyed_without_a_garbage_collection(
    topic: Topic, reader: Decryptor
) -> None:
    consumer = DecryptingConsumer(topic.config, reader)
    consumer.subscribe(["orders"], on_assign=print)
    dropped = weakref.ref(consumer._delivery)
    del consumer
    assert dropped() is None


def test_record_whose_key_cannot_be_deserialized_is_kept(topic: Topic, start: Any) -> None:
    topic.send(b"1", b"b", b"3")
    consumer = start({"key.deserializer": lambda key, _: int(key)})
    assert consumer.poll(30).key() == 1
    for _ in range(2):
        with pytest.raises(KeyDeserializationError):
            consumer.poll(30)
    consumer.close()
    assert topic.committed() == 1


def test_clients_error_is_raised_once_and_stores_no_offset(topic: Topic, start: Any) -> None:
    consumer = start({"enable.partition.eof": True})
    with pytest.raises(ConsumeError) as raised:
        consumer.poll(30)
    assert raised.value.code == consumer.consume(1, 30)[0].error().code()
    assert raised.value.code == KafkaError._PARTITION_EOF
    assert consumer.poll(0) is None
    consumer.close()
    assert topic.committed() == 0


def test_other_thread_does_not_pass_a_record_that_waits_for_its_key(
    topic: Topic, reader: Decryptor, service: Service
) -> None:
    topic.send(b"a", b"b")
    is_waiting = Event()
    service.says = lambda: is_waiting.set() or UnavailableError("no answer")
    consumer = DecryptingConsumer(topic.config, reader)
    consumer.assign([TopicPartition("orders", 0)])
    with ThreadPoolExecutor() as threads:
        polls = [threads.submit(consumer.poll, 30) for _ in range(2)]
        assert is_waiting.wait(HANGS_S)
        reader.close()
        assert all("offset 0" in str(poll.exception()) for poll in polls)
    consumer.close()
    assert topic.committed() == 0


def test_cancelled_poll_loses_no_record(topic: Topic, reader: Decryptor, service: Service) -> None:
    async def read() -> None:
        async with await AsyncDecryptingConsumer(topic.config, reader) as consumer:
            await consumer.assign([TopicPartition("orders", 0)])
            with pytest.raises(asyncio.TimeoutError):  # while the client waits for a record
                await asyncio.wait_for(consumer.poll(), 0.05)
            topic.send(b"a", b"b", b"c")
            assert (await consumer.poll()).value() == b"a"
            service.says = lambda: UnavailableError("no answer") if service.opened > 2 else None
            batch = asyncio.ensure_future(consumer.consume(2, 30))
            while service.opened <= 2:
                await asyncio.sleep(0.001)
            batch.cancel()  # after it has decrypted the first of two
            service.says = lambda: None
            assert _values(await consumer.consume(2, 30)) == [b"b", b"c"]

    asyncio.run(read())
    assert topic.committed() == 3


def test_cancelled_poll_does_not_overtake_a_seek(
    topic: Topic, reader: Decryptor, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Slow(Consumer):
        def poll(self, timeout: float) -> Any:
            record = super().poll(timeout)
            if record is not None and record.offset() == 1:
                has_record.set()
                has_sought.wait(0.2)  # in vain, as the seek must wait for this call
            return record

        def seek(self, partition: TopicPartition) -> None:
            super().seek(partition)
            has_sought.set()

    async def read() -> None:
        async with await AsyncDecryptingConsumer(topic.config, reader) as consumer:
            await consumer.assign([TopicPartition("orders", 0)])
            assert (await consumer.poll()).value() == b"a"
            polling = asyncio.ensure_future(consumer.consume(2))
            assert await asyncio.to_thread(has_record.wait, HANGS_S)
            polling.cancel()
            await consumer.seek(TopicPartition("orders", 0, 0))
            assert (await consumer.poll()).value() == b"a"

    has_record, has_sought = Event(), Event()
    monkeypatch.setattr(confluent_kafka, "Consumer", Slow)
    topic.send(b"a", b"b")
    asyncio.run(read())


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        (None, "cannot see whether its consumer would lose records: use DecryptingConsumer"),
        ({"auto.offset.reset": "earliest"}, "enable.auto.offset.store is not false"),
        (SAFE | {"enable.auto.offset.store": "true"}, "enable.auto.offset.store is not false"),
        ({"auto.offset.reset": "earliest", "enable.auto.commit": False}, "store is not false"),
        ({"enable.auto.offset.store": False}, "auto.offset.reset is missing.*share consumers"),
        ({"share.acknowledgement.mode": "explicit"}, "drop a record after five deliveries"),
    ],
)
def test_deserializer_refuses_a_consumer_that_could_lose_records(
    reader: Decryptor, config: Any, reason: str
) -> None:
    with pytest.raises(SettingsError, match=reason):
        DecryptingDeserializer(reader, config=config)


def test_no_share_consumer_has_a_configuration_that_the_deserializer_accepts(
    reader: Decryptor,
) -> None:
    DecryptingDeserializer(reader, config=SAFE)
    with pytest.raises(ValueError, match=r"auto.offset.reset.* not applicable for share consumer"):
        ShareConsumer({"group.id": "billing", **SAFE})


def test_consumer_refuses_wrong_arguments(reader: Decryptor) -> None:
    async def parse(message: bytes, _: Any) -> bytes:
        return message

    with pytest.raises(SettingsError, match="share consumers are not supported"):
        DecryptingConsumer({"share.acknowledgement.mode": "explicit"}, reader)
    with pytest.raises(SettingsError, match=r"value.deserializer would get ciphertext"):
        DecryptingConsumer({"value.deserializer": bytes}, reader)
    with pytest.raises(TypeError, match="config must be the consumer's configuration"):
        DecryptingConsumer("librdkafka.properties", reader)
    with pytest.raises(TypeError, match="use AsyncDecryptingConsumer"):
        DecryptingConsumer({}, reader, parse)
    with pytest.raises(TypeError, match="use AsyncDecryptingConsumer"):
        DecryptingDeserializer(reader, parse, config=SAFE)
    with DecryptingConsumer({"group.id": "billing", "log_level": 0}, reader) as consumer:
        with pytest.raises(ValueError, match="num_messages must be between 0 and 1000000"):
            consumer.consume(-1)
        with pytest.raises(TypeError, match="on_lost expects a callable"):
            consumer.subscribe(["orders"], on_lost="log")
        assert consumer.consume(0) == []


def test_package_is_imported_without_confluent_kafka() -> None:
    code = "import sys; sys.modules['confluent_kafka'] = None; from strongbox_messages import *"
    subprocess.run([sys.executable, "-c", code], check=True)
