"""Encrypts messages for their topics."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from typing import Any, overload

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from strongbox_messages import forks, inner_serde, secret_file
from strongbox_messages.arguments import (
    INVALID_TOPIC,
    Buffer,
    NotCallable,
    Properties,
    check_inner,
    check_topic,
    is_topic_name,
    quotable_topic,
    to_bytes,
    to_settings,
)
from strongbox_messages.custody import build
from strongbox_messages.errors import SettingsError
from strongbox_messages.settings import Key, Settings
from strongbox_messages.topic_encryptor import TopicEncryptor


class Encryptor(NotCallable):
    """Encrypts messages with the keys of their topics, for a producer to send.

    Example::

        encryptor = Encryptor("messages.properties")
        producer.produce("orders", encryptor.encrypt(b"hello", "orders"))

    Create one for each process. It is thread-safe.

    :param properties: the path of the client bundle's ``messages.properties``, or a mapping of its
        ``strongbox.*`` settings.
    :raises SettingsError: when a setting is missing or invalid.
    """

    _call_advice = (
        "give confluent-kafka EncryptingSerializer(encryptor, inner), and aiokafka "
        "encryptor.for_topic(topic)"
    )

    def __init__(self, properties: Properties) -> None:
        self._settings = to_settings(properties)
        self._signer = _load_signing_key(self._settings)
        first = [keys[0] for keys in self._settings.keys.values() if keys]
        self._providers = build.for_writing(self._settings, filter(self._may_write, first))
        self._topics: dict[str, TopicEncryptor] = {}
        forks.watch(self)

    @overload
    def encrypt(self, value: Buffer, topic: str) -> bytes: ...
    @overload
    def encrypt(self, value: None, topic: str) -> None: ...
    def encrypt(self, value: Buffer | None, topic: str) -> bytes | None:
        """Return the record value to send for a message. None, a tombstone, stays None.

        The first message of a topic waits for its key service.

        :raises KeyUnavailableError: when the key service gave no data key.
        :raises SettingsError: for a topic without ``strongbox.keys``.
        """
        try:
            encryptor = self._topics.get(topic)  # as in _for_topic, but saves a call
        except TypeError:
            encryptor = None
        return (encryptor or self._for_topic(topic)).encrypt(value)

    @overload
    async def encrypt_async(self, value: Buffer, topic: str) -> bytes: ...
    @overload
    async def encrypt_async(self, value: None, topic: str) -> None: ...
    async def encrypt_async(self, value: Buffer | None, topic: str) -> bytes | None:
        """Do what `encrypt` does, without blocking the event loop on the key service."""
        encryptor = self._for_topic(topic)
        if value is None or encryptor.has_current_session():
            return encryptor.encrypt(value)
        # Copied first: another task may reuse the buffer before the thread reads it.
        return await asyncio.to_thread(encryptor.encrypt, to_bytes(value))

    def for_topic(
        self, topic: str, inner: Callable[[Any], bytes | None] | None = None
    ) -> Callable[[Any], bytes | None]:
        """Return a ``value_serializer`` for aiokafka, whose serializers do not get the topic.

        :param inner: serializes a message to bytes; omit it for bytes. It never sees a tombstone.
        """
        check_inner(inner, "value")
        encrypt = self._for_topic(topic).encrypt
        if inner is None:
            return encrypt

        def serialize(value: Any) -> bytes | None:
            try:
                if value is not None:
                    value = inner_serde.serialize(inner, topic, value)
                if inspect.iscoroutine(value):
                    raise TypeError(
                        "inner must be synchronous for for_topic(): await it yourself, and then "
                        "encrypt_async()"
                    )
                return encrypt(value)
            finally:
                del value  # error trackers record local variables

        return serialize

    def reset(self) -> None:
        """Begin new sessions. Call it when this process was restored from a snapshot."""
        for encryptor in self._topics.copy().values():
            encryptor.reset()

    def close(self) -> None:
        """Drop the cached data keys. This is optional; a later message requests a new one."""
        for encryptor in self._topics.copy().values():
            encryptor.end_session()

    def __enter__(self) -> Encryptor:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def after_fork(self) -> None:
        """Begin new sessions in a child process. The library calls this by itself."""
        for encryptor in self._topics.values():
            encryptor.after_fork()

    def _for_topic(self, topic: str) -> TopicEncryptor:
        check_topic(topic)
        if encryptor := self._topics.get(topic):
            return encryptor
        keys = self._settings.declaration(topic).keys
        if not keys or not self._may_write(keys[0]):
            why = (
                f"strongbox.age.recipients.{keys[0].key_id} is missing"
                if keys
                else self._settings.why_not("keys", topic)
            )
            if not is_topic_name(topic):
                why = INVALID_TOPIC
            raise SettingsError(f"{why}: the record was not sent, as it cannot be encrypted")
        encryptor = TopicEncryptor(
            domain=self._settings.domain,
            topic=quotable_topic(topic),  # a pattern can match an invalid name
            writer=self._settings.writer,
            signer=self._signer,
            key=keys[0],
            provider=self._providers[keys[0].scheme],
        )
        return self._topics.setdefault(topic, encryptor)  # another thread may have added one

    def _may_write(self, key: Key) -> bool:
        """A client that only reads a topic has no age recipients for it."""
        return key.scheme != "age" or key.key_id in self._settings.recipients


def _load_signing_key(settings: Settings) -> ec.EllipticCurvePrivateKey:
    reads = any(settings.writers.values()) or settings.age_identity_file
    if reads and not settings.writer and not settings.writer_key_file:
        raise SettingsError(
            "strongbox.writer is missing: these are a reader's settings, which cannot encrypt: use "
            "a writer's messages.properties, or ask the cluster's operator to add this application "
            "to the topic's writers"
        )
    if not settings.writer or not settings.writer_key_file:
        missing = "strongbox.writer.key.file" if settings.writer else "strongbox.writer"
        raise SettingsError(
            f"{missing} is missing: a writer needs a name and a signing key, which `python -m "
            "strongbox_messages writer NAME FILE` creates"
        )
    text = secret_file.read(settings.writer_key_file, "signing key")
    try:
        key = load_pem_private_key(text.encode(), None)
    except ValueError, TypeError:
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.curve.name != "secp256r1":
        raise SettingsError(
            f"signing key {settings.writer_key_file} is not an unencrypted P-256 private key in "
            "PEM: check strongbox.writer.key.file"
        )
    return key
