"""Encrypts Kafka messages in the producer and decrypts them in the consumer.

Example::

    value = Encryptor("messages.properties").encrypt(b"hello", "orders")
    message = Decryptor("messages.properties").decrypt(value, "orders")

For confluent-kafka, see `EncryptingSerializer`, `DecryptingConsumer` and `AsyncDecryptingConsumer`.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from strongbox_messages.errors import (
    DecryptionError,
    KeyUnavailableError,
    SettingsError,
    StoppedError,
    StrongboxError,
)
from strongbox_messages.reader import Decryptor
from strongbox_messages.serialization import (
    AsyncEncryptingSerializer,
    DecryptingDeserializer,
    EncryptingSerializer,
)
from strongbox_messages.settings import load_properties
from strongbox_messages.writer import Encryptor

if TYPE_CHECKING:
    from strongbox_messages.async_consumer import (
        AsyncDecryptingConsumer as AsyncDecryptingConsumer,
    )
    from strongbox_messages.consumer import DecryptingConsumer as DecryptingConsumer
else:

    def __getattr__(name):
        """Import a consumer when it is first used, as confluent-kafka is optional."""
        modules = {"DecryptingConsumer": "consumer", "AsyncDecryptingConsumer": "async_consumer"}
        if name not in modules:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{modules[name]}"), name)


__all__ = [
    "AsyncEncryptingSerializer",
    "DecryptingDeserializer",
    "DecryptionError",
    "Decryptor",
    "EncryptingSerializer",
    "Encryptor",
    "KeyUnavailableError",
    "SettingsError",
    "StoppedError",
    "StrongboxError",
    "load_properties",
]
