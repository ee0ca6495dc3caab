"""Who can unwrap a key: what every custody implementation offers, and the shape of what it makes.

A wrapped key is safe to show and to keep anywhere: in a LUKS2 token on the disk that it opens, or
in a record on the operator's machine. Pure: no pyinfra, no host.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Protocol

KEY_BYTES = 64  # of a volume key: as many as aes-xts-plain64 with 512 bits has
_BASE64 = re.compile(r"[A-Za-z0-9+/]+={0,2}")


class CustodyError(Exception):
    """A key that cannot be wrapped or unwrapped; one line with what to do, and never the key."""


class CustodyAway(CustodyError):
    """The key service did not answer or cannot serve now: trying later may help."""


class LoginRefused(CustodyError):
    """The service does not let in who asks, and may lock out who soon tries again."""


class WrappedForOthers(CustodyError):
    """Whoever asks may wrap, and can unwrap nothing."""


@dataclass(frozen=True)
class KeyContext:
    """What a key is for. A wrapped key can be unwrapped only under the context it was made for.

    :param purpose: ``volume`` (opens it at boot or for the operator), ``recovery`` (opens it when
        all else fails), ``header`` (seals backups of the volume's header).
    """

    cluster: str
    host: str
    volume: str
    purpose: str

    def as_dict(self) -> dict[str, str]:
        """As AWS KMS takes it for an encryption context; it is logged there in clear."""
        return {f"strongbox:{field}": value for field, value in vars(self).items()}

    @classmethod
    def from_dict(cls, data: Any) -> KeyContext:
        """:raises ValueError: for anything but what `as_dict` makes."""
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
    """A key that only custody can open.

    :param scheme: which implementation made it: ``age``, ``aws-kms``, ``kmip`` or ``vault``.
    :param key_id: under what: a key service's key, or a digest of the age recipients.
    :param ciphertext: base64.
    """

    scheme: str
    key_id: str
    ciphertext: str

    def as_dict(self) -> dict[str, str]:
        """As it lies in a LUKS2 token or a record."""
        return {"scheme": self.scheme, "key_id": self.key_id, "ciphertext": self.ciphertext}

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> WrappedKey:
        """:raises CustodyError: for what is not a wrapped key; the caller adds what to do."""
        values = [data.get(field) for field in ("scheme", "key_id", "ciphertext")]
        if not all(isinstance(value, str) and value for value in values):
            raise CustodyError("its wrapped key lacks scheme, key_id or ciphertext")
        scheme, key_id, ciphertext = map(str, values)
        if not _BASE64.fullmatch(ciphertext) or len(ciphertext) % 4:
            raise CustodyError("its wrapped key is not valid base64")
        return cls(scheme, key_id, ciphertext)


class Custody(Protocol):
    """Wraps and unwraps keys. Every method may ask a person or a service, so none is called while
    a run is only planned, except `describe` and `is_current`, which ask nobody."""

    def new_key(self, context: KeyContext) -> tuple[bytes, WrappedKey]:
        """A new random key of `KEY_BYTES` bytes, and the same wrapped."""
        key = secrets.token_bytes(KEY_BYTES)
        return key, self.wrap(key, context)

    def wrap(self, key: bytes, context: KeyContext) -> WrappedKey:
        """Wraps a key that exists, such as a recovery key."""

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        """
        :raises CustodyAway: when the service cannot be asked now.
        :raises CustodyError: when it was wrapped for another context, or may not be unwrapped.
        """

    def rotate(self, wrapped: WrappedKey, context: KeyContext) -> WrappedKey:
        """The same key wrapped under the present recipients or KMS key."""
        return self.wrap(self.unwrap(wrapped, context), context)

    def is_current(self, wrapped: WrappedKey) -> bool:
        """Whether `rotate` would wrap it under what it is wrapped under already."""

    def describe(self) -> str:
        """Say who can unwrap, without any secret.

        Do not reword it: by default it also names the holder's file in ``custody/tried/``.
        """

    def holders(self) -> tuple[str, ...]:
        """Each who can unwrap alone, by a name that nobody else has. Asks nobody."""
        return (self.describe(),)

    def opened_as(self) -> tuple[str, ...]:
        """Those of them as whom this one unwraps."""
        return self.holders()
