"""A confluent-kafka consumer for asyncio that decrypts, and loses no record."""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import Mapping
from typing import Any

from confluent_kafka.aio import AsyncDeserializingConsumer
from confluent_kafka.error import KeyDeserializationError, ValueDeserializationError
from confluent_kafka.serialization import MessageField, SerializationContext

from strongbox_messages.consumer import to_polled_record
from strongbox_messages.consumer_config import build_client_config, stores_offsets_itself
from strongbox_messages.delivery import DECODING_ERRORS, Decoded, Delivery
from strongbox_messages.reader import Decryptor
from strongbox_messages.serialization import Inner, ValueDeserializer

_ENDLESS_POLL_STEP = 1.0  # seconds; `close` has to wait for the poll of a cancelled task


class AsyncDecryptingConsumer(AsyncDeserializingConsumer):
    """A `DecryptingConsumer` for asyncio. Cancelling `poll` or `consume` loses no record.

    Example::

        decryptor = Decryptor("messages.properties")
        async with await AsyncDecryptingConsumer(config, decryptor, inner) as consumer:
            await consumer.subscribe(["orders"])
            while True:
                if (record := await consumer.poll(1)) is not None:
                    print(record.value())

    :param inner: may be synchronous or asynchronous.
    :param options: for ``AsyncDeserializingConsumer``, such as ``executor``.
    """

    async def __init__(  # type: ignore[misc]
        self,
        config: Mapping[str, Any],
        decryptor: Decryptor,
        inner: Inner | None = None,
        **options: Any,
    ) -> None:
        self._deserialize_value = ValueDeserializer(decryptor, inner)
        client_config = build_client_config(config, self._deserialize_value)
        await super().__init__(client_config, **options)
        self._delivery = Delivery(self._consumer, not stores_offsets_itself(config))
        self._consumer = self._delivery  # type: ignore[assignment]  # for the inherited methods
        self._reading = asyncio.Lock()  # another task must not pass a record that waits for its key
        self._fetching: asyncio.Future[list[Any]] | None = None

    async def poll(self, timeout: float = -1) -> Any:
        """Return the next record, or None; see `DecryptingConsumer.poll`."""
        return to_polled_record(await self.consume(1, timeout))

    async def consume(self, num_messages: int = 1, timeout: float = -1) -> list[Any]:
        """Return up to *num_messages* records; see `DecryptingConsumer.consume`."""
        async with self._reading:
            step = _ENDLESS_POLL_STEP if timeout < 0 else timeout
            records = await self._fetch(num_messages, step)
            while timeout < 0 and num_messages and not records:
                records = await self._fetch(num_messages, step)
            decoded: list[Decoded] = []
            for record in records:
                try:
                    decoded.append(await self._decode(record))
                except DECODING_ERRORS as error:
                    self._delivery.raise_if_first(error, decoded)
                    break
            return self._delivery.deliver(decoded)

    async def close(self) -> None:
        """Commit and leave the group. During an exception, the last records count as unread."""
        if sys.exc_info()[0]:
            self._delivery.forget_delivered()
        if self._fetching:
            await asyncio.gather(self._fetching, return_exceptions=True)
        await super().close()

    async def _fetch(self, count: int, timeout: float) -> list[Any]:
        if self._fetching:  # of a cancelled call: its thread cannot be stopped
            await self._finish_fetch(self._fetching)
        self._fetching = asyncio.ensure_future(self._call(self._delivery.fetch, count, timeout))
        return await self._finish_fetch(self._fetching)

    async def _finish_fetch(self, fetching: asyncio.Future[list[Any]]) -> list[Any]:
        await asyncio.wait([fetching])  # which does not cancel it
        self._fetching = None
        return fetching.result()

    async def _decode(self, record: Any) -> Decoded:
        if record.error() is not None:
            return record, None, None
        context = SerializationContext(record.topic(), MessageField.KEY, record.headers())
        key = record.key()
        if self._key_deserializer is not None:
            try:
                key = self._key_deserializer(key, context)
                key = await key if inspect.isawaitable(key) else key
            except Exception as error:
                raise KeyDeserializationError(error, record) from error
        context.field = MessageField.VALUE
        position = record.partition(), record.offset()
        try:
            value = await self._deserialize_value.call_async(record.value(), context, *position)
        except Exception as error:
            raise ValueDeserializationError(error, record) from error
        return record, key, value
