"""The interface for wrapping and unwrapping keys (`Custody`), with its data types and errors.

A wrapped key is safe to print and to store anywhere: in a LUKS2 token on the disk that it opens, or
in a key backup on the operator's machine. Pure: no pyinfra, no host access.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Protocol

KEY_BYTES = 64  # the size of a 512-bit aes-xts-plain64 key
_BASE64 = re.compile(r"[A-Za-z0-9+/]+={0,2}")


class CustodyError(Exception):
    """A key could not be wrapped or unwrapped. The one-line message names the fix, never
    the key.
    """


class CustodyAway(CustodyError):
    """The key service is unreachable or temporarily unavailable; retrying later may help."""


class LoginRefused(CustodyError):
    """The key service refused the login. Retrying soon may lock the account out."""


class WrappedForOthers(CustodyError):
    """The operator can wrap keys but has no age identity that is allowed to unwrap them."""


@dataclass(frozen=True)
class KeyContext:
    """Identifies a key by cluster, host, volume and purpose. Unwrapping requires the same context.

    :param purpose: ``volume`` (the machine key, which normally opens the volume), ``recovery`` (the
        key for emergencies) or ``header`` (encrypts backups of the LUKS header).
    """

    cluster: str
    host: str
    volume: str
    purpose: str

    def as_dict(self) -> dict[str, str]:
        """Return the fields as an AWS KMS encryption context. AWS logs them in clear text."""
        return {f"strongbox:{field}": value for field, value in vars(self).items()}

    @classmethod
    def from_dict(cls, data: Any) -> KeyContext:
        """Parse the output of `as_dict`; raise ValueError for anything else."""
        if isinstance(data, dict) and all(isinstance(item, str) for item in data.values()):
            fields = (data.get(f"strongbox:{field}", "") for field in cls.__dataclass_fields__)
            context = cls(*fields)
            if context.as_dict() == data:
                return context
        raise ValueError("the key's context does not name a cluster, host, volume and purpose")

    def __str__(self) -> str:
        kind = "machine" if self.purpose == "volume" else self.purpose
        return f"{kind} key of volume {self.volume!r} on {self.host} ({self.cluster})"


@dataclass(frozen=True)
class WrappedKey:
    """An encrypted key, with the scheme and the ID of the key that wrapped it.

    :param scheme: the implementation that wrapped it: ``age``, ``aws-kms``, ``kmip`` or ``vault``.
    :param key_id: the key service's wrapping key, or a digest of the age recipients.
    :param ciphertext: base64.
    """

    scheme: str
    key_id: str
    ciphertext: str

    def as_dict(self) -> dict[str, str]:
        """Return the fields as they are stored in a LUKS2 token or a key backup."""
        return {"scheme": self.scheme, "key_id": self.key_id, "ciphertext": self.ciphertext}

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> WrappedKey:
        """Parse a wrapped key from a LUKS2 token or a key backup.

        :raises CustodyError: if the fields are invalid. The caller adds the fix to the message.
        """
        values = [data.get(field) for field in ("scheme", "key_id", "ciphertext")]
        if not all(isinstance(value, str) and value for value in values):
            raise CustodyError("its wrapped key lacks scheme, key_id or ciphertext")
        scheme, key_id, ciphertext = map(str, values)
        if not _BASE64.fullmatch(ciphertext) or len(ciphertext) % 4:
            raise CustodyError("its wrapped key is not valid base64")
        return cls(scheme, key_id, ciphertext)


class Custody(Protocol):
    """The interface for wrapping and unwrapping keys.

    Methods may prompt the operator or contact a key service, so they must not be called while a run
    is only being planned. `describe` and `is_current` do neither and are always safe.
    """

    def new_key(self, context: KeyContext) -> tuple[bytes, WrappedKey]:
        """Generate a random key of `KEY_BYTES` bytes, and return it both plain and wrapped."""
        key = secrets.token_bytes(KEY_BYTES)
        return key, self.wrap(key, context)

    def wrap(self, key: bytes, context: KeyContext) -> WrappedKey:
        """Encrypt an existing key, such as a recovery key, and bind it to its context."""

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        """Decrypt a wrapped key and return it.

        :raises CustodyAway: if the key service is temporarily unavailable.
        :raises CustodyError: if the key was wrapped for another context, or unwrapping is not
            permitted.
        """

    def rotate(self, wrapped: WrappedKey, context: KeyContext) -> WrappedKey:
        """Rewrap a key under the current age recipients or wrapping key. The key itself is
        unchanged.
        """
        return self.wrap(self.unwrap(wrapped, context), context)

    def is_current(self, wrapped: WrappedKey) -> bool:
        """Return whether a key is already wrapped under the current age recipients or
        wrapping key.
        """

    def needs_rewrap(self, wrapped: WrappedKey, context: KeyContext) -> bool:
        """The opposite of `is_current`, but it may unwrap the key to test what its label says."""
        return not self.is_current(wrapped)

    def describe(self) -> str:
        """Return a description of who can unwrap keys, without any secret.

        Do not reword the text: by default the name of the recovery drill log in ``custody/tried/``
        is derived from it.
        """

    def holders(self) -> tuple[str, ...]:
        """Return a unique name for each party that can unwrap keys alone, such as an age recipient
        or a key service. Contacts no service.
        """
        return (self.describe(),)

    def opened_as(self) -> tuple[str, ...]:
        """Return the names of the key holders (see `holders`) whose credentials are in use for
        unwrapping, such as the operator's age recipient.
        """
        return self.holders()
