"""A confluent-kafka consumer for asyncio that decrypts, and loses no record."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextvars import Context
from functools import partial
from typing import Any

from confluent_kafka.aio import AsyncDeserializingConsumer
from confluent_kafka.aio._common import ReentryContext

from strongbox_messages.consumer import to_polled_record
from strongbox_messages.consumer_config import build_client_config, stores_offsets_itself
from strongbox_messages.delivery import DECODING_ERRORS, Decoded, Delivery
from strongbox_messages.reader import Decryptor
from strongbox_messages.record_decoder import RecordDecoder
from strongbox_messages.serialization import Inner

_EXECUTOR_OPTIONS = ("executor", "max_workers")
_FILL_TIME = 1.0  # seconds after which `consume` without a timeout returns a partial batch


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
    :param options: ``executor`` and ``max_workers``, as for ``AIOConsumer``, or more of *config*.
    """

    async def __init__(  # type: ignore[misc]
        self,
        config: Mapping[str, Any],
        decryptor: Decryptor,
        inner: Inner | None = None,
        **options: Any,
    ) -> None:
        self._decoder = RecordDecoder(decryptor, inner)
        executor = {name: options.pop(name) for name in _EXECUTOR_OPTIONS if name in options}
        await super().__init__(build_client_config(config, options, self._decoder), **executor)
        self._decoder.key_deserializer = self._key_deserializer
        stores_offsets = not stores_offsets_itself({**config, **options})
        self._delivery = Delivery(self._consumer, self, stores_offsets)
        self._consumer = self._delivery  # type: ignore[assignment]  # for the inherited methods
        self._reading = asyncio.Lock()  # another task must not pass a record that waits for its key
        self._calling = asyncio.Lock()  # for `Delivery`; free during that wait
        self._batch_reader: asyncio.Task[Any] | None = None
        self._running_call: int | None = None
        self._fetching: asyncio.Future[bool] | None = None

    async def poll(self, timeout: float = -1) -> Any:
        """Return the next record, or None; see `DecryptingConsumer.poll`."""
        record = to_polled_record(await self._read(1, timeout))
        self._delivery.is_returning = False  # no call follows, so no signal's handler runs
        return record

    async def consume(self, num_messages: int = 1, timeout: float = -1) -> list[Any]:
        """Return up to *num_messages* records; see `DecryptingConsumer.consume`."""
        self._batch_reader = asyncio.current_task()
        records = await self._read(num_messages, _FILL_TIME if timeout < 0 else timeout)
        while timeout < 0 and num_messages and not records:
            records = await self._read(num_messages, _FILL_TIME)
        self._delivery.is_returning = False
        return records

    async def close(self) -> None:
        """Leave the group, also if this call is cancelled; see `DecryptingConsumer.close`."""
        await asyncio.shield(super().close())

    async def __aexit__(self, error_type: object = None, *_: object) -> None:
        # A normal end says nothing about the work of another task, or of one that was cancelled.
        task = asyncio.current_task()
        is_own_work = task is not None and task is self._batch_reader and not task.cancelling()
        try:
            if error_type is None and is_own_work and not self._closed:
                await self._call(self._delivery.finish_exhausted_batch)
        finally:
            await self.close()

    async def _read(self, count: int, timeout: float) -> list[Any]:
        async with self._reading:
            if self._fetching:  # of a cancelled poll; it may have a callback's exception
                await self._wait_for_fetch(self._fetching)
            poll = self._delivery.plan_poll(count, timeout)
            while True:
                self._fetching = await self._start(partial(self._delivery.fetch, poll))
                is_ready = await self._wait_for_fetch(self._fetching)
                # A seek in another task may take the records away while they are decrypted.
                if is_ready and ((batch := await self._decode_held(count)) or poll.is_over()):
                    return batch

    async def _decode_held(self, count: int) -> list[Any]:
        decoded: list[Decoded] = []
        for record in self._delivery.list_held(count):
            try:
                decoded.append(await self._decoder.decode_async(record))
            except DECODING_ERRORS as error:
                async with self._calling:
                    self._delivery.raise_if_next(error, record)
                break
        async with self._calling:
            return self._delivery.deliver(decoded)

    async def _wait_for_fetch(self, fetching: asyncio.Future[bool]) -> bool:
        await asyncio.wait([fetching])  # which does not cancel it
        self._fetching = None
        return fetching.result()

    async def _call(self, blocking_task: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Run a method of `Delivery`, after all earlier calls unless one's callback asks for it."""
        if ReentryContext.current_id() == self._running_call:
            return await super()._call(blocking_task, *args, **kwargs)
        return await asyncio.shield(await self._start(partial(blocking_task, *args, **kwargs)))

    async def _start[Result](self, call: Callable[[], Result]) -> asyncio.Future[Result]:
        """Start a call in a thread. The next one waits for that, as a thread is not cancelled."""
        # A task that an earlier callback created still has the identity of that callback's call.
        identity = Context().run(ReentryContext.get_or_generate_id)

        def run() -> Result:
            with ReentryContext.active(identity):
                return call()

        await self._calling.acquire()
        try:
            if self._closed:
                raise RuntimeError("Consumer closed")
            self._running_call = identity
            running = asyncio.get_running_loop().run_in_executor(self.executor, run)
        except BaseException:
            self._end_call()
            raise
        running.add_done_callback(self._end_call)
        return running

    def _end_call(self, *_: object) -> None:
        self._running_call = None
        self._calling.release()
