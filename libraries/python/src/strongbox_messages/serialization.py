"""Serializers and deserializers for confluent-kafka, which they do not import."""

from __future__ import annotations

import copy
import inspect
import logging
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from strongbox_messages import inner_serde
from strongbox_messages.arguments import check_inner, check_instance
from strongbox_messages.consumer_config import check_deserializer_config
from strongbox_messages.errors import SettingsError, StoppedError
from strongbox_messages.reader import Decryptor
from strongbox_messages.topic_decryptor import TopicDecryptor
from strongbox_messages.writer import Encryptor

_MAX_NAMED_HEADERS, _MAX_HEADER_NAME = 10, 64  # in an error; the names come from a broker

_log = logging.getLogger("strongbox_messages")

Inner = Callable[[Any, Any], Any]


class _Wrapper:
    """Holds an inner serializer or deserializer, and checks the context of each call."""

    def __init__(self, inner: Inner | None) -> None:
        check_inner(inner, "value", "context")
        self._inner = inner
        self._has_warned_of_keys = False

    def set_cluster_id_resolver(self, resolver: object) -> None:
        """Pass the client's resolver on: a schema registry's classes look up subjects with it."""
        if setter := getattr(self._inner, "set_cluster_id_resolver", None):
            setter(resolver)

    def set_async_cluster_id_resolver(self, resolver: object) -> None:
        """Pass an asyncio client's resolver on."""
        if setter := getattr(self._inner, "set_async_cluster_id_resolver", None):
            setter(resolver)

    def _topic_of(self, context: Any) -> str:
        """Return the context's topic, and warn once if the context is that of a record key."""
        topic = getattr(context, "topic", None)
        if not isinstance(topic, str):
            raise TypeError(
                "context must name the topic, as in SerializationContext(topic, "
                f"MessageField.VALUE); it is {type(context).__name__}"
            )
        if getattr(context, "field", None) == "key" and not self._has_warned_of_keys:
            self._has_warned_of_keys = True
            _log.warning(
                "topic %s: %s is used for record keys. Equal keys get different ciphertexts, so "
                "partitioning and compaction will break: use it for values only",
                topic,
                type(self).__name__,
            )
        return topic


class _Serializer(_Wrapper):
    def __init__(self, encryptor: Encryptor, inner: Inner | None = None) -> None:
        example = f'{type(self).__name__}(Encryptor("messages.properties"), inner)'
        check_instance(encryptor, "encrypt_async", "encryptor must be an Encryptor", example)
        super().__init__(inner)
        self._encryptor = encryptor
        self._is_inner_async = inner_serde.is_async(inner)

    async def _encrypt_awaited(self, pending: Awaitable[bytes], topic: str) -> bytes:
        return await self._encryptor.encrypt_async(await pending, topic)


class EncryptingSerializer(_Serializer):
    """A ``value.serializer`` for confluent-kafka that serializes each message and encrypts it.

    Example::

        serializer = EncryptingSerializer(Encryptor("messages.properties"), StringSerializer())
        producer = SerializingProducer({**config, "value.serializer": serializer})

    :param inner: turns ``(value, context)`` into bytes; omit it if messages are bytes. It never
        sees a tombstone (None). Its exceptions lose their text, which may quote the message.
    """

    def __call__(self, value: Any, context: Any = None) -> Any:
        """Return the encrypted bytes, or None for a tombstone."""
        try:
            topic = self._topic_of(context)
            if value is not None and self._inner is not None:
                value = inner_serde.serialize(self._inner, topic, value, context)
                if inspect.iscoroutine(value):
                    return self._encrypt_awaited(value, topic)
            elif self._is_inner_async:  # the caller awaits a tombstone too
                return self._encryptor.encrypt_async(value, topic)
            return self._encryptor.encrypt(value, topic)
        finally:
            del value  # error trackers record local variables


class AsyncEncryptingSerializer(_Serializer):
    """An `EncryptingSerializer` for asyncio, which does not block the event loop.

    Example::

        avro = await AsyncAvroSerializer(registry, schema)
        serializer = AsyncEncryptingSerializer(Encryptor("messages.properties"), avro)
        producer = await AsyncSerializingProducer({**config, "value.serializer": serializer})

    :param inner: may be synchronous or asynchronous.
    """

    async def __call__(self, value: Any, context: Any = None) -> Any:
        """Return the encrypted bytes, or None for a tombstone."""
        try:
            topic = self._topic_of(context)
            if value is not None and self._inner is not None:
                value = inner_serde.serialize(self._inner, topic, value, context)
                if inspect.iscoroutine(value):
                    return await self._encrypt_awaited(value, topic)
            return await self._encryptor.encrypt_async(value, topic)
        finally:
            del value


class ValueDeserializer(_Wrapper):
    """Decrypts a record's value and deserializes it. Its caller must take care of offsets."""

    def __init__(self, decryptor: Decryptor, inner: Inner | None = None) -> None:
        example = 'Decryptor("messages.properties")'
        check_instance(decryptor, "decrypt_async", "decryptor must be a Decryptor", example)
        super().__init__(inner)
        self._decryptor = decryptor

    def __call__(self, value: Any, context: Any = None) -> Any:
        """Return the message, or None for a tombstone. Raises as `Decryptor.decrypt` does, but
        `StoppedError` for a topic that the settings do not cover.
        """
        try:
            message = self._decryptor.decrypt(value, self._topic_of(context))
        except SettingsError as error:  # the client would blame the record
            raise StoppedError(str(error)) from None
        try:
            return self._call_inner(message, copy.copy(context))
        finally:
            del message  # error trackers record local variables

    def _call_inner(self, message: bytes | None, context: Any, is_awaited: bool = False) -> Any:
        """Deserialize a message. *context* keeps only the record headers that the settings list."""
        if message is None or self._inner is None:
            return message
        topic = self._decryptor._for_topic(context.topic)
        headers = getattr(context, "headers", None) or ()
        headers = list(headers.items() if isinstance(headers, Mapping) else headers)
        context.headers = [(name, value) for name, value in headers if name in topic.headers]
        advise = partial(_describe_removed_headers, headers, topic)
        try:
            return inner_serde.deserialize(
                self._inner, context.topic, message, context, advise, is_awaited
            )
        finally:
            del message  # error trackers record local variables


class DecryptingDeserializer(ValueDeserializer):
    """A ``value.deserializer`` for a confluent-kafka consumer that a framework creates.

    Prefer `DecryptingConsumer`. With this class, the application must call
    ``consumer.store_offsets(record)`` after processing, and must not poll on after an error
    unless it has dealt with that record.

    Example::

        config |= {"enable.auto.offset.store": False, "auto.offset.reset": "earliest"}
        decryptor = Decryptor("messages.properties")
        deserializer = DecryptingDeserializer(decryptor, StringDeserializer(), config=config)
        consumer = DeserializingConsumer({**config, "value.deserializer": deserializer})

    :param inner: as for `DecryptingConsumer`.
    :param config: the consumer's configuration. It is required.
    :raises SettingsError: when the consumer could lose records with that configuration.
    """

    def __init__(
        self,
        decryptor: Decryptor,
        inner: Inner | None = None,
        *,
        config: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(decryptor, inner)
        check_synchronous(inner)
        check_deserializer_config(config)


def check_synchronous(inner: Inner | None) -> None:
    if inner_serde.is_async(inner):
        raise TypeError("inner is asynchronous: use AsyncDecryptingConsumer")


def _describe_removed_headers(headers: list[tuple[str, Any]], topic: TopicDecryptor) -> str:
    removed = sorted({str(name) for name, _ in headers if name not in topic.headers})
    if not removed:
        return ""
    names = ", ".join(ascii(name[:_MAX_HEADER_NAME]) for name in removed[:_MAX_NAMED_HEADERS])
    return (
        f". The record headers {names} were removed before the call: if the deserializer needs "
        f"one, list it in strongbox.headers.{topic.origin}, unless it chooses a class to load, "
        "as brokers can forge headers"
    )
