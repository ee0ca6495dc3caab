"""Encrypts Kafka messages in the producer and decrypts them in the consumer.

Example::

    value = Encryptor("messages.properties").encrypt(b"hello", "orders")
    message = Decryptor("messages.properties").decrypt(value, "orders")

For confluent-kafka, see `EncryptingSerializer` and `DecryptingDeserializer`.
"""

from strongbox_messages._serialization import (
    AsyncDecryptingDeserializer,
    AsyncEncryptingSerializer,
    DecryptingDeserializer,
    EncryptingSerializer,
)
from strongbox_messages.errors import (
    DecryptionError,
    KeyUnavailableError,
    SettingsError,
    StoppedError,
    StrongboxError,
)
from strongbox_messages.reader import Decryptor
from strongbox_messages.settings import load_properties
from strongbox_messages.writer import Encryptor

__all__ = [
    "AsyncDecryptingDeserializer",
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
