"""A failure of the application's serializer leaks no plaintext, and is never a value."""

from __future__ import annotations

import asyncio
import json
import pickle
from collections.abc import Callable
from traceback import walk_tb
from typing import Any

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.error import ValueDeserializationError
from confluent_kafka.serialization import MessageField, SerializationContext
from conftest import decode_async

from strongbox_messages import (
    AsyncEncryptingSerializer,
    DecryptingConsumer,
    Decryptor,
    EncryptingSerializer,
    Encryptor,
)
from strongbox_messages.serialization import ValueDeserializer

CANARY = "Erika Example"
CONTEXT = SerializationContext("orders", MessageField.VALUE)


class InvalidOrderError(Exception):
    pass


class RegistryError(ConnectionError):
    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"{status}: {text}")


def _raise(error: BaseException, cause: BaseException | None = None) -> None:
    raise error from cause


def _with_context(message: bytes) -> None:
    try:
        int(message)
    except ValueError:
        raise InvalidOrderError("not a number") from None


def _in_a_cycle(message: bytes) -> None:
    one, other = InvalidOrderError(message), ValueError(message)
    other.__cause__ = one
    raise one from other


FAILURES: list[tuple[Callable[[bytes], Any], type[Exception]]] = [
    (int, ValueError),
    (json.loads, ValueError),  # has the input as an attribute
    (lambda message: (message + b"\xff").decode(), UnicodeError),
    (lambda message: {}[message], KeyError),
    (lambda message: _raise(InvalidOrderError("bad"), ValueError(message)), InvalidOrderError),
    (lambda message: _raise(RegistryError(503, message.decode())), ConnectionError),
    (_with_context, InvalidOrderError),
    (_in_a_cycle, InvalidOrderError),
    (lambda message: None, ValueError),  # has caught its own failure
]


def _assert_no_plaintext(error: BaseException) -> None:
    assert "topic orders: the " in str(error)
    assert error.__cause__ is None and error.__context__ is None
    assert CANARY.encode() not in pickle.dumps(error)
    ours = [frame for frame, _ in walk_tb(error.__traceback__) if frame.f_globals is not globals()]
    assert CANARY not in repr([frame.f_locals for frame in ours])


@pytest.mark.parametrize(("parse", "kind"), FAILURES)
def test_inner_deserializer_failure_is_raised_without_plaintext(
    writer: Encryptor, reader: Decryptor, parse: Callable[[bytes], Any], kind: type[Exception]
) -> None:
    value = writer.encrypt(CANARY.encode(), "orders")
    with pytest.raises(kind) as raised:
        ValueDeserializer(reader, lambda message, _: parse(message))(value, CONTEXT)
    _assert_no_plaintext(raised.value)

    async def parse_later(message: bytes, _: Any) -> Any:
        return parse(message)

    with pytest.raises(ValueDeserializationError) as wrapped:
        asyncio.run(decode_async(reader, parse_later, value))
    assert isinstance(wrapped.value.exception, kind)
    _assert_no_plaintext(wrapped.value.exception)


@pytest.mark.parametrize(("render", "kind"), FAILURES)
def test_inner_serializer_failure_is_raised_without_plaintext(
    writer: Encryptor, render: Callable[[bytes], Any], kind: type[Exception]
) -> None:
    with pytest.raises(kind) as raised:
        EncryptingSerializer(writer, lambda message, _: render(message))(CANARY.encode(), CONTEXT)
    _assert_no_plaintext(raised.value)
    with pytest.raises(kind) as raised:
        writer.for_topic("orders", render)(CANARY.encode())
    _assert_no_plaintext(raised.value)

    async def render_later(message: bytes, _: Any) -> Any:
        return render(message)

    with pytest.raises(kind) as raised:
        asyncio.run(AsyncEncryptingSerializer(writer, render_later)(CANARY.encode(), CONTEXT))
    _assert_no_plaintext(raised.value)


def test_error_names_the_exception_classes_and_source_lines(
    writer: Encryptor, reader: Decryptor
) -> None:
    deserialize = ValueDeserializer(reader, lambda message, _: _with_context(message))
    expected = r"InvalidOrderError at \S+test_inner_failures.py:\d+, caused by ValueError at"
    with pytest.raises(InvalidOrderError, match=expected):
        deserialize(writer.encrypt(b"x", "orders"), CONTEXT)


@pytest.mark.parametrize("message", [b"null", b"null\n", b""])
def test_message_that_deserializes_to_none_is_not_treated_as_a_failure(
    writer: Encryptor, reader: Decryptor, message: bytes
) -> None:
    deserialize = ValueDeserializer(reader, lambda data, _: json.loads(data) if data else None)
    assert deserialize(writer.encrypt(message, "orders"), CONTEXT) is None


def test_consumers_deserialization_error_carries_only_the_ciphertext(
    writer: Encryptor, reader: Decryptor
) -> None:
    producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = producer.list_topics("orders", 30).brokers.values()
    value = writer.encrypt(CANARY.encode(), "orders")
    producer.produce("orders", value, partition=0)
    assert producer.flush(30) == 0
    consumer = DecryptingConsumer(
        {"bootstrap.servers": f"{broker.host}:{broker.port}", "group.id": "billing"},
        reader,
        lambda message, _: int(message),
    )
    consumer.assign([TopicPartition("orders", 0, 0)])
    with pytest.raises(ValueDeserializationError) as raised:
        consumer.poll(30)
    consumer.close()
    assert CANARY not in f"{raised.value} {raised.value!r}"
    assert raised.value.kafka_message.value() == value
    _assert_no_plaintext(raised.value.exception)
