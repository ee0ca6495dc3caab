"""A confluent-kafka consumer that decrypts, and loses no record."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from threading import RLock, Thread, current_thread
from typing import Any, Self

import confluent_kafka
from confluent_kafka import _serde_builder as serdes
from confluent_kafka.error import ConsumeError

from strongbox_messages.consumer_config import build_client_config, stores_offsets_itself
from strongbox_messages.delivery import DECODING_ERRORS, Decoded, Delivery
from strongbox_messages.reader import Decryptor
from strongbox_messages.record_decoder import RecordDecoder
from strongbox_messages.serialization import Inner, check_synchronous


class DecryptingConsumer:
    """A consumer with the methods of confluent-kafka's, whose records are decrypted.

    Example::

        decryptor = Decryptor("messages.properties")
        with DecryptingConsumer(config, decryptor, StringDeserializer()) as consumer:
            consumer.subscribe(["orders"])
            while True:
                if (record := consumer.poll(1)) is not None:
                    print(record.value())

    A record's offset is stored only after the application's loop has reached it, when the
    application polls again, commits, or ends the loop over a batch and then the ``with`` block.
    A record that fails is read again, until the application passes it with
    ``store_offsets(error.kafka_message)``.

    :param config: as for ``DeserializingConsumer``, without ``value.deserializer``. The default of
        ``auto.offset.reset`` is ``earliest``. With ``enable.auto.offset.store=false``, the
        application stores all offsets itself.
    :param inner: turns ``(bytes, context)`` into a message; omit it to get bytes. It never sees a
        tombstone (None), and only the record headers in ``strongbox.headers``, as brokers can
        change them. Its exceptions lose their text, which may quote the message.
    :param options: more of *config*, as for ``Consumer``, such as ``logger``.
    """

    def __init__(
        self,
        config: Mapping[str, Any],
        decryptor: Decryptor,
        inner: Inner | None = None,
        **options: Any,
    ) -> None:
        self._decoder = RecordDecoder(decryptor, inner)
        check_synchronous(inner)
        client_config = build_client_config(config, options, self._decoder)
        specs, rest = serdes.pop_serde_props(
            client_config, "key.deserializer", "value.deserializer"
        )
        deserializers, self._built_deserializers, rest = serdes.build_serdes(specs, rest)
        self._decoder.key_deserializer = deserializers[0]
        client = confluent_kafka.Consumer(rest)  # looked up now: tracing agents replace the class
        resolver = serdes.SharedClusterIdResolver(client.cluster_id)
        serdes.propagate_cluster_id_resolver(resolver, deserializers)
        self._delivery = Delivery(client, self, not stores_offsets_itself({**config, **options}))
        self._reading = RLock()  # another thread must not pass a record that waits for its key
        self._calling = RLock()  # for `Delivery`; free during that wait
        self._batch_reader: Thread | None = None

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        attribute = getattr(self._delivery, name)
        return partial(self._call, attribute) if callable(attribute) else attribute

    def poll(self, timeout: float = -1) -> Any:
        """Return the next record, or None after *timeout* seconds without one.

        While the key service is unavailable, this waits without a limit.

        :raises ValueDeserializationError: when the record is refused, or *inner* fails.
        :raises ConsumeError: for an error of the client or a broker.
        :raises StoppedError: when no record can be decrypted with these settings.
        """
        record = to_polled_record(self._read(1, timeout))
        self._delivery.is_returning = False  # no call follows, so no signal's handler runs
        return record

    def consume(self, num_messages: int = 1, timeout: float = -1) -> list[Any]:
        """Return up to *num_messages* records. The client's errors are among them.

        The list ends before a record that fails, and the next call raises as `poll` does.
        """
        self._batch_reader = current_thread()
        records = self._read(num_messages, timeout)
        self._delivery.is_returning = False
        return records

    def close(self) -> None:
        """Leave the group. The last poll's records are read again, unless they were committed."""
        self._call(self._delivery.close)
        built, self._built_deserializers = self._built_deserializers, []
        serdes.close_serdes(built)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        try:
            # A normal end says nothing about the work of another thread.
            if error_type is None and self._batch_reader is current_thread():
                self._call(self._delivery.finish_exhausted_batch)
        finally:
            self.close()

    def _call(self, method: Any, /, *arguments: Any, **options: Any) -> Any:
        with self._calling:
            return method(*arguments, **options)

    def _read(self, count: int, timeout: float) -> list[Any]:
        with self._reading:
            poll = self._delivery.plan_poll(count, timeout)
            while True:
                with self._calling:
                    is_ready = self._delivery.fetch(poll)
                # A seek in another thread may take the records away while they are decrypted.
                if is_ready and ((batch := self._decode_held(count)) or poll.is_over()):
                    return batch

    def _decode_held(self, count: int) -> list[Any]:
        decoded: list[Decoded] = []
        for record in self._delivery.list_held(count):
            try:
                decoded.append(self._decoder.decode(record))
            except DECODING_ERRORS as error:
                self._call(self._delivery.raise_if_next, error, record)
                break
        with self._calling:
            return self._delivery.deliver(decoded)


def to_polled_record(records: list[Any]) -> Any:
    """Return what ``poll`` returns for a batch of at most one record."""
    if not records:
        return None
    if (error := records[0].error()) is not None:
        raise ConsumeError(error, kafka_message=records[0])
    return records[0]
