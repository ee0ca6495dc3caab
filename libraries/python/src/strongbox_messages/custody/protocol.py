"""The interface of key providers, and the errors that they raise."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import ClassVar, Protocol

from strongbox_messages.session_header import SessionHeader

_PROPAGATION_TIME = 300.0  # seconds for a new key or permission to propagate
# Consumers that do not poll for 5 minutes leave their groups.
_WITHIN_POLL_INTERVAL = 180.0


@dataclass(frozen=True)
class DataKey:
    """A new data key, in plaintext (``key``) and wrapped."""

    key: bytes = field(repr=False)
    version: str  # of the wrapping key
    wrapped: bytes = field(repr=False)


class KeyProviderError(Exception):
    """A key service returned no data key. The message never quotes the service."""

    # How many seconds the failure must persist before it is acted on.
    reader_grace: ClassVar[float] = 0
    writer_grace: ClassVar[float] = 0


class UnavailableError(KeyProviderError):
    """The service did not answer, is temporarily unavailable, or accepts no credentials."""

    reader_grace = writer_grace = math.inf


class DeniedError(KeyProviderError):
    """The service denies access to the key, or knows no such key or version.

    A wrong policy, namespace or endpoint looks the same, so the record is not at fault and readers
    never skip it.
    """

    reader_grace = math.inf
    writer_grace = _PROPAGATION_TIME


class WrongIdentityError(DeniedError):
    """No age identity opens the data key. Identities are read once, so waiting cannot help."""


class DisabledError(KeyProviderError):
    """The key or this version was disabled on purpose, which may be undone."""

    reader_grace = _WITHIN_POLL_INTERVAL


class DamagedError(KeyProviderError):
    """The data key is damaged, or was wrapped by another key or for another context."""


class KeyProvider(Protocol):
    """A key provider. Each method may wait some seconds for a key service."""

    def new_key(self, key_id: str, domain: str, topic: str) -> DataKey:
        """Return a new data key for a topic, wrapped by the key *key_id*.

        :raises KeyProviderError:
        """

    def unwrap(self, header: SessionHeader) -> bytes:
        """Return the data key of a session header whose key, writer and signature were checked.

        :raises KeyProviderError:
        """
