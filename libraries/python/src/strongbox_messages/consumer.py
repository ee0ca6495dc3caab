"""A confluent-kafka consumer that decrypts, and loses no record."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from threading import RLock
from typing import Any

from confluent_kafka import DeserializingConsumer
from confluent_kafka.error import ConsumeError, KeyDeserializationError, ValueDeserializationError
from confluent_kafka.serialization import MessageField, SerializationContext

from strongbox_messages.consumer_config import build_client_config, stores_offsets_itself
from strongbox_messages.delivery import DECODING_ERRORS, Decoded, Delivery
from strongbox_messages.reader import Decryptor
from strongbox_messages.serialization import Inner, ValueDeserializer, check_synchronous


class DecryptingConsumer:
    """A consumer with the methods of confluent-kafka's, whose records are decrypted.

    Example::

        decryptor = Decryptor("messages.properties")
        with DecryptingConsumer(config, decryptor, StringDeserializer()) as consumer:
            consumer.subscribe(["orders"])
            while True:
                if (record := consumer.poll(1)) is not None:
                    print(record.value())

    A record's offset is stored at the next `poll`, `consume`, ``commit`` or `close`. A record that
    fails is read again, until the application passes it with
    ``store_offsets(error.kafka_message)``.

    :param config: as for ``DeserializingConsumer``, without ``value.deserializer``. The default of
        ``auto.offset.reset`` is ``earliest``. With ``enable.auto.offset.store=false``, the
        application stores all offsets itself.
    :param inner: turns ``(bytes, context)`` into a message; omit it to get bytes. It never sees a
        tombstone (None), and only the record headers in ``strongbox.headers``, as brokers can
        change them. Its exceptions lose their text, which may quote the message.
    """

    def __init__(
        self, config: Mapping[str, Any], decryptor: Decryptor, inner: Inner | None = None
    ) -> None:
        self._deserialize_value = ValueDeserializer(decryptor, inner)
        check_synchronous(inner)
        client = DeserializingConsumer(build_client_config(config, self._deserialize_value))
        self._deserialize_key = client._key_deserializer
        self._delivery = Delivery(client, not stores_offsets_itself(config))
        self._reading = RLock()  # another thread must not pass a record that waits for its key

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._delivery, name)

    def poll(self, timeout: float = -1) -> Any:
        """Return the next record, or None after *timeout* seconds without one.

        While the key service is unavailable, this waits without a limit.

        :raises ValueDeserializationError: when the record is refused, or *inner* fails.
        :raises ConsumeError: for an error of the client or a broker.
        :raises StoppedError: when no record can be decrypted with these settings.
        """
        return to_polled_record(self.consume(1, timeout))

    def consume(self, num_messages: int = 1, timeout: float = -1) -> list[Any]:
        """Return up to *num_messages* records. The client's errors are among them.

        The list ends before a record that fails, and the next call raises as `poll` does.
        """
        with self._reading:
            decoded: list[Decoded] = []
            for record in self._delivery.fetch(num_messages, timeout):
                try:
                    decoded.append(self._decode(record))
                except DECODING_ERRORS as error:
                    self._delivery.raise_if_first(error, decoded)
                    break
            return self._delivery.deliver(decoded)

    def close(self) -> None:
        """Commit and leave the group. During an exception, the last records count as unread."""
        if sys.exc_info()[0]:
            self._delivery.forget_delivered()
        self._delivery.close()

    def __enter__(self) -> DecryptingConsumer:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _decode(self, record: Any) -> Decoded:
        if record.error() is not None:
            return record, None, None
        context = SerializationContext(record.topic(), MessageField.KEY, record.headers())
        key = record.key()
        if self._deserialize_key is not None:
            try:
                key = self._deserialize_key(key, context)
            except Exception as error:
                raise KeyDeserializationError(error, record) from error
        context.field = MessageField.VALUE
        position = record.partition(), record.offset()
        try:
            return record, key, self._deserialize_value(record.value(), context, *position)
        except Exception as error:
            raise ValueDeserializationError(error, record) from error


def to_polled_record(records: list[Any]) -> Any:
    """Return what ``poll`` returns for a batch of at most one record."""
    if not records:
        return None
    if (error := records[0].error()) is not None:
        raise ConsumeError(error, kafka_message=records[0])
    return records[0]
