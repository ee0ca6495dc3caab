"""Turns a fetched record into the key and value that a consumer's application is to see."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any, NoReturn

from confluent_kafka.error import KeyDeserializationError, ValueDeserializationError
from confluent_kafka.serialization import MessageField, SerializationContext

from strongbox_messages.delivery import Decoded
from strongbox_messages.errors import DecryptionError, SettingsError, StoppedError
from strongbox_messages.inner_serde import is_from_signal_handler
from strongbox_messages.serialization import Inner, ValueDeserializer


class RecordDecoder(ValueDeserializer):
    """Blames a record only if it is refused, or if one of the application's deserializers fails.

    Applications skip such records. Any other exception, such as that of a signal's handler, is
    raised unchanged.
    """

    key_deserializer: Inner | None = None

    def decode(self, record: Any) -> Decoded:
        """Return the record with its key and value. The client's errors have neither."""
        if record.error() is not None:
            return record, None, None
        topic, key = record.topic(), record.key()
        if self.key_deserializer is not None:
            try:
                key = self.key_deserializer(key, _build_key_context(record))
            except Exception as error:
                _blame(record, KeyDeserializationError, error)
        try:
            value = self._decryptor.decrypt(
                record.value(), topic, record.partition(), record.offset()
            )
        except DecryptionError as error:
            raise ValueDeserializationError(error, record) from error
        except SettingsError as error:  # they do not cover the topic; the record may be intact
            raise StoppedError(str(error)) from None
        if self._inner is None:
            return record, key, value
        try:
            context = SerializationContext(topic, MessageField.VALUE, record.headers())
            return record, key, self._call_inner(value, context)
        except Exception as error:
            _blame(record, ValueDeserializationError, error)
        finally:
            del value  # error trackers record local variables

    async def decode_async(self, record: Any) -> Decoded:
        """Do the same without blocking the event loop. The deserializers may be asynchronous."""
        if record.error() is not None:
            return record, None, None
        topic, key = record.topic(), record.key()
        if self.key_deserializer is not None:
            try:
                key = self.key_deserializer(key, _build_key_context(record))
                key = await key if inspect.isawaitable(key) else key
            except Exception as error:
                _blame(record, KeyDeserializationError, error)
        try:
            value = await self._decryptor.decrypt_async(
                record.value(), topic, record.partition(), record.offset()
            )
        except DecryptionError as error:
            raise ValueDeserializationError(error, record) from error
        except SettingsError as error:  # they do not cover the topic; the record may be intact
            raise StoppedError(str(error)) from None
        if self._inner is None:
            return record, key, value
        try:
            context = SerializationContext(topic, MessageField.VALUE, record.headers())
            value = self._call_inner(value, context, is_awaited=True)
            return record, key, await value if inspect.iscoroutine(value) else value
        except Exception as error:
            _blame(record, ValueDeserializationError, error)
        finally:
            del value


def _build_key_context(record: Any) -> SerializationContext:
    return SerializationContext(record.topic(), MessageField.KEY, record.headers())


def _blame(record: Any, kind: Callable[[Exception, Any], Exception], error: Exception) -> NoReturn:
    if is_from_signal_handler(error):
        raise error
    raise kind(error, record) from error
