"""Decrypts messages, and refuses what its settings do not accept."""

from __future__ import annotations

from threading import Event
from typing import overload

from strongbox_messages import forks
from strongbox_messages.arguments import (
    INVALID_TOPIC,
    Buffer,
    NotCallable,
    Properties,
    check_topic,
    is_topic_name,
    quotable_topic,
    to_settings,
)
from strongbox_messages.by_topic import ALL
from strongbox_messages.custody import build
from strongbox_messages.errors import SettingsError
from strongbox_messages.topic_decryptor import TopicDecryptor


class Decryptor(NotCallable):
    """Decrypts the records that a consumer has read, and refuses those that it must not trust.

    Example::

        decryptor = Decryptor("messages.properties")
        consumer = DecryptingConsumer(config, decryptor)

    Create one for each process. It is thread-safe. If you call `decrypt` yourself, turn the
    client's auto-commit off, and commit only records that you have processed.

    :param properties: the path of the client bundle's ``messages.properties``, or a mapping of its
        ``strongbox.*`` settings.
    :raises SettingsError: when a setting is missing or invalid.
    """

    _call_advice = (
        "read with DecryptingConsumer(config, decryptor, inner), or call "
        "decryptor.decrypt(value, topic)"
    )

    def __init__(self, properties: Properties) -> None:
        self._settings = settings = to_settings(properties)
        if not any(settings.writers.values()):
            if settings.writer and not settings.age_identity_file:
                raise SettingsError(
                    "strongbox.writers.TOPIC is missing: these are a writer's settings, which "
                    "cannot decrypt: use a reader's messages.properties, or ask the cluster's "
                    "operator to add this application to the topic's readers"
                )
            raise SettingsError(
                "strongbox.writers.TOPIC is missing: list the producers whose records this "
                "reader accepts, as NAME:PUBLICKEY"
            )
        for mirror, origin in settings.renamed.items():
            if not settings.declaration(origin).writers:
                why = settings.why_not("writers", origin)
                raise SettingsError(f"strongbox.renamed.{mirror} = {origin}: {why}")
        declared = [settings.declaration(topic) for topic in (*settings.writers, *settings.keys)]
        keys = [key for item in declared if item.writers for key in item.keys]
        self._providers = build.for_reading(settings, keys)
        self._closing = Event()
        self._topics: dict[str, TopicDecryptor] = {}
        for topic in (*filter(settings.writers.get, settings.writers), *settings.renamed):
            if not topic.endswith(ALL):
                self._for_topic(topic)
        forks.watch(self)

    @property
    def plaintext_counts(self) -> dict[str, int]:
        """The number of plaintext records that ``strongbox.clear.until`` let through, by topic."""
        return {name: topic.plaintext_count for name, topic in self._topics.copy().items()}

    @overload
    def decrypt(
        self, value: Buffer, topic: str, partition: int | None = None, offset: int | None = None
    ) -> bytes: ...
    @overload
    def decrypt(
        self, value: None, topic: str, partition: int | None = None, offset: int | None = None
    ) -> None: ...
    def decrypt(
        self,
        value: Buffer | None,
        topic: str,
        partition: int | None = None,
        offset: int | None = None,
    ) -> bytes | None:
        """Return the message in a record's value. None, a tombstone, stays None.

        While the key service is unavailable or denies the key, this waits without a limit.

        :param partition: optional, like offset; both are named in errors.
        :raises DecryptionError: when this record is refused.
        :raises StoppedError: for a wrong age identity, or when `close` ended a wait.
        :raises SettingsError: for a topic without ``strongbox.writers``.
        """
        try:
            decryptor = self._topics.get(topic)  # as in _for_topic, but saves a call
        except TypeError:
            decryptor = None
        return (decryptor or self._for_topic(topic)).decrypt(value, partition, offset)

    @overload
    async def decrypt_async(
        self, value: Buffer, topic: str, partition: int | None = None, offset: int | None = None
    ) -> bytes: ...
    @overload
    async def decrypt_async(
        self, value: None, topic: str, partition: int | None = None, offset: int | None = None
    ) -> None: ...
    async def decrypt_async(
        self,
        value: Buffer | None,
        topic: str,
        partition: int | None = None,
        offset: int | None = None,
    ) -> bytes | None:
        """Do what `decrypt` does, without blocking the event loop. A wait can be cancelled."""
        return await self._for_topic(topic).decrypt_async(value, partition, offset)

    def close(self) -> None:
        """End every wait for a key service, now and later; each raises `StoppedError`."""
        self._closing.set()

    def __enter__(self) -> Decryptor:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def after_fork(self) -> None:
        """Replace the parent's locks in a child process. The library calls this by itself."""
        self._closing = Event()
        for decryptor in self._topics.values():
            decryptor.after_fork(self._closing)

    def _for_topic(self, topic: str) -> TopicDecryptor:
        check_topic(topic)
        if decryptor := self._topics.get(topic):
            return decryptor
        settings = self._settings
        origin = settings.renamed.get(topic, topic)
        declared = settings.declaration(origin)
        if not declared.writers:
            why = settings.why_not("writers", origin) if is_topic_name(topic) else INVALID_TOPIC
            raise SettingsError(why)
        decryptor = TopicDecryptor(
            domain=settings.domain,
            topic=quotable_topic(topic),  # a pattern can match an invalid name
            origin=quotable_topic(origin),
            declared=declared,
            skipped=settings.skipped,
            providers=self._providers,
            closing=self._closing,
        )
        return self._topics.setdefault(topic, decryptor)  # another thread may have added one
