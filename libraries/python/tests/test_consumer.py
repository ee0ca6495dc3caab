"""The consumers commit no record that the application has not received. With a mock broker."""

from __future__ import annotations

import asyncio
import inspect
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event
from typing import Any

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

    def __init__(self, *arguments: Any) -> None:
        self._loop = asyncio.new_event_loop()
        self._consumer = self._loop.run_until_complete(AsyncDecryptingConsumer(*arguments))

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

    def start(config: dict[str, Any] | None = None) -> Any:
        started.append(request.param({**topic.config, **(config or {})}, reader))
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


def test_clean_restart_neither_loses_nor_repeats_a_record(topic: Topic, start: Any) -> None:
    topic.send(b"a", b"b", b"c")
    for expected in (b"a", b"b", b"c"):
        consumer = start()
        assert consumer.poll(30).value() == expected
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


def test_package_is_imported_without_confluent_kafka() -> None:
    code = "import sys; sys.modules['confluent_kafka'] = None; from strongbox_messages import *"
    subprocess.run([sys.executable, "-c", code], check=True)
