"""Serializers as the clients call them."""

from __future__ import annotations

import asyncio
import json
import threading
from typing import Any

import pytest
from confluent_kafka.serialization import (
    MessageField,
    SerializationContext,
    StringDeserializer,
    StringSerializer,
)
from conftest import Properties, Service, decode_async

from strongbox_messages import (
    AsyncEncryptingSerializer,
    DecryptionError,
    Decryptor,
    EncryptingSerializer,
    Encryptor,
    StoppedError,
    topic_decryptor,
)
from strongbox_messages.custody.protocol import UnavailableError
from strongbox_messages.serialization import ValueDeserializer


def _context(topic: str = "orders", headers: Any = None) -> SerializationContext:
    return SerializationContext(topic, MessageField.VALUE, headers)


def test_confluent_kafka_serializer_and_deserializer_round_trip(
    writer: Encryptor, reader: Decryptor
) -> None:
    serialize = EncryptingSerializer(writer, StringSerializer())
    deserialize = ValueDeserializer(reader, StringDeserializer())
    value = serialize("grün", _context())
    assert value and deserialize(value, _context()) == "grün"
    assert serialize(None, _context()) is None and deserialize(None, _context()) is None
    assert (
        ValueDeserializer(reader)(EncryptingSerializer(writer)(b"x", _context()), _context())
        == b"x"
    )
    with pytest.raises(DecryptionError, match="topic"):
        deserialize(value[:-1], _context())
    with pytest.raises(StoppedError, match=r"strongbox.writers.invoices is missing"):
        deserialize(value, _context("invoices"))


def test_inner_deserializer_sees_only_listed_headers(
    writer: Encryptor, properties: Properties
) -> None:
    seen: list[Any] = []

    def inner(value: bytes | None, context: SerializationContext) -> bytes | None:
        seen.append(context.headers)
        return value

    reader = Decryptor({**properties, "strongbox.headers": "trace, tenant"})
    value = writer.encrypt(b"x", "orders")
    headers = [("schema", b"evil"), ("tenant", b"a"), ("tenant", b"b")]
    context = _context(headers=headers)
    ValueDeserializer(reader, inner)(value, context)
    ValueDeserializer(reader, inner)(value, _context(headers=dict(headers)))
    ValueDeserializer(reader, inner)(value, _context())
    assert seen == [headers[1:], [("tenant", b"b")], []]
    assert context.headers == headers


def test_topic_bound_serializer_for_aiokafka_encrypts_values(
    writer: Encryptor, reader: Decryptor
) -> None:
    serialize = writer.for_topic("orders", lambda message: json.dumps(message).encode())
    assert reader.decrypt(serialize({"amount": 12}), "orders") == b'{"amount": 12}'
    assert reader.decrypt(writer.for_topic("orders")(b"x"), "orders") == b"x"


def test_tombstone_bypasses_the_inner_serializer_and_deserializer(
    writer: Encryptor, reader: Decryptor
) -> None:
    assert writer.for_topic("orders", lambda message: json.dumps(message).encode())(None) is None
    serialize = EncryptingSerializer(writer, lambda message, _: json.dumps(message).encode())
    assert serialize(None, _context()) is None
    assert ValueDeserializer(reader, lambda value, _: json.loads(value))(None, _context()) is None


@pytest.mark.parametrize("kind", [bytearray, memoryview])
def test_bytes_like_values_are_encrypted_and_decrypted(kind: Any, properties: Properties) -> None:
    """PySpark passes a binary column as a bytearray, and database drivers as a memoryview."""
    properties["strongbox.clear.until.orders"] = "9999-12-31"
    writer, reader = Encryptor(properties), Decryptor(properties)
    value = writer.encrypt(kind(b"order"), "orders")
    for given in (value, value, b"order"):  # a new session, a cached one, and plaintext
        message = reader.decrypt(kind(given), "orders")
        assert (type(message), message) == (bytes, b"order")
    assert asyncio.run(reader.decrypt_async(kind(value), "orders")) == b"order"
    value = EncryptingSerializer(writer, lambda text, _: kind(text.encode()))("order", _context())
    assert ValueDeserializer(reader, StringDeserializer())(kind(value), _context()) == "order"


async def _encode(text: str, _: Any) -> bytes:
    return text.encode()


async def _decode(data: bytes, _: Any) -> str:
    return data.decode()


@pytest.mark.parametrize("message", ["order", None])
def test_asynchronous_serializers_are_awaited_also_for_a_tombstone(
    writer: Encryptor, reader: Decryptor, message: str | None
) -> None:
    pairs = [
        (AsyncEncryptingSerializer(writer, _encode), _decode),
        (EncryptingSerializer(writer, _encode), _decode),
        (AsyncEncryptingSerializer(writer, StringSerializer()), StringDeserializer()),
    ]
    for serialize, inner in pairs:
        value = asyncio.run(serialize(message, _context()))
        assert (value is None) == (message is None)
        assert asyncio.run(decode_async(reader, inner, value)) == message


def test_plain_function_may_return_an_awaitable(writer: Encryptor, reader: Decryptor) -> None:
    def as_task(function: Any) -> Any:
        return lambda *arguments: asyncio.ensure_future(function(*arguments))

    async def round_trip() -> Any:
        value = await EncryptingSerializer(writer, as_task(_encode))("order", _context())
        return await ValueDeserializer(reader, as_task(_decode))(value, _context())

    assert asyncio.run(round_trip()) == "order"


@pytest.mark.parametrize("end", ["recovery", "close", "cancel"])
def test_event_loop_keeps_running_while_the_key_service_is_unavailable(
    end: str, service: Service, properties: Properties, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_decryptor, "uniform", lambda *_: 0.01 if end == "recovery" else 1e6)
    writer, reader = Encryptor(properties), Decryptor(properties)
    callers = set()
    service.says = lambda: callers.add(threading.current_thread())

    async def consume() -> Any:
        value = await AsyncEncryptingSerializer(writer)(b"order", _context())
        assert callers and threading.current_thread() not in callers
        service.says = lambda: UnavailableError("no answer")
        task = asyncio.create_task(decode_async(reader, None, value))
        while not service.opened:
            await asyncio.sleep(0.001)
        assert not task.done()
        if end == "recovery":
            service.says = lambda: None
            assert await task == b"order"
        else:
            reader.close() if end == "close" else task.cancel()
            with pytest.raises(StoppedError if end == "close" else asyncio.CancelledError):
                await task

    asyncio.run(consume())


def test_clients_cluster_id_resolver_reaches_the_inner_serializer(writer: Encryptor) -> None:
    seen: list[Any] = []

    class Registry(StringSerializer):  # type: ignore[misc]
        set_cluster_id_resolver = set_async_cluster_id_resolver = seen.append

    for inner in (None, Registry()):
        EncryptingSerializer(writer, inner).set_cluster_id_resolver("sync")
        AsyncEncryptingSerializer(writer, inner).set_async_cluster_id_resolver("async")
    assert seen == ["sync", "async"]


def test_tasks_whose_serializer_reuses_a_buffer_each_send_their_own_message(
    writer: Encryptor, reader: Decryptor, monkeypatch: pytest.MonkeyPatch
) -> None:
    buffer = bytearray()

    def render(message: bytes, _: Any) -> bytearray:
        buffer[:] = message
        return buffer

    async def to_late_thread(function: Any, *arguments: Any) -> Any:
        await asyncio.sleep(0)
        return function(*arguments)

    async def send_both() -> Any:
        serialize = AsyncEncryptingSerializer(writer, render)
        return await asyncio.gather(serialize(b"one", _context()), serialize(b"two", _context()))

    monkeypatch.setattr(asyncio, "to_thread", to_late_thread)
    values = asyncio.run(send_both())
    assert [reader.decrypt(value, "orders") for value in values] == [b"one", b"two"]


def test_synchronous_deserializer_returns_an_awaitable_message_unchanged(
    writer: Encryptor, reader: Decryptor
) -> None:
    class Model:
        def __await__(self) -> Any:
            return _decode(b"awaited", None).__await__()

    value, model = writer.encrypt(b"order", "orders"), Model()
    assert ValueDeserializer(reader, lambda *_: model)(value, _context()) is model
    assert asyncio.run(decode_async(reader, lambda *_: model, value)) == "awaited"
