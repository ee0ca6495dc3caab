"""Encodes and parses a record's session header: the part that is readable without a key."""

from __future__ import annotations

import re
from dataclasses import dataclass

from strongbox_messages.errors import DecryptionError

MAGIC = b"\xf8SB"
NONCE, TAG = 12, 16
_START = MAGIC + b"\x01"  # with the version
_FLAGS_AT, _SALT_AT = 6, 7
SALT, COMMITMENT, SIGNATURE = 16, 32, 64
_MAX_WRAPPED_BYTES = 16384
_NAME, _ANY = rb"[A-Za-z0-9._-]", rb"[!-+\--~]"  # any: ASCII without space, comma and controls
# In the order of the session header's fields.
TEXTS = {
    "domain": re.compile(_NAME + rb"{1,64}"),
    "topic": re.compile(_NAME + rb"{1,249}"),
    "writer": re.compile(_NAME + rb"{1,64}"),
    "scheme": re.compile(_NAME + rb"{1,16}"),
    "key_id": re.compile(_ANY + rb"{1,255}"),
    "key_version": re.compile(_ANY + rb"{0,128}"),
}


@dataclass(frozen=True)
class SessionHeader:
    """A session header's fields: untrusted until its signature and commitment are verified."""

    salt: bytes
    domain: str
    topic: str
    writer: str
    scheme: str
    key_id: str
    key_version: str
    wrapped: bytes

    def pack(self) -> bytes:
        """Return all bytes before the commitment.

        :raises ValueError: when a field is longer than the format allows.
        """
        body = bytearray(b"\x00" + self.salt)
        for name, form in TEXTS.items():
            text = getattr(self, name).encode()
            if not form.fullmatch(text):
                raise ValueError(
                    f"{name} is too long for the record format, or has characters that it does "
                    "not allow: correct it in the writer's strongbox.* settings or the topic's "
                    "name"
                )
            body += bytes([len(text)]) + text
        if not 1 <= len(self.wrapped) <= _MAX_WRAPPED_BYTES:
            raise ValueError(
                f"a wrapped key has at most {_MAX_WRAPPED_BYTES} bytes: list fewer age recipients"
            )
        body += len(self.wrapped).to_bytes(2, "big") + self.wrapped
        length = _FLAGS_AT + len(body) + COMMITMENT + SIGNATURE
        return _START + length.to_bytes(2, "big") + body


@dataclass(frozen=True)
class ParsedHeader:
    """A parsed header."""

    header: SessionHeader
    bound: bytes  # the bytes before the commitment, to which the key is bound
    commitment: bytes
    signature: bytes


def split(value: bytes) -> bytes:
    """Return the session header of a record's value, without parsing it.

    :raises DecryptionError: when there is none.
    """
    if not value.startswith(MAGIC):
        raise DecryptionError(
            "clear",
            "the record is not encrypted: make its producer encrypt or, during a migration, set "
            "strongbox.clear.until.TOPIC",
        )
    if not value.startswith(_START):
        raise DecryptionError(
            "version",
            "the record is damaged, or has a newer format than version 1: upgrade "
            "kafka-strongbox-messages",
        )
    length = int.from_bytes(value[4:_FLAGS_AT], "big")
    if len(value) < _SALT_AT or length + NONCE + TAG > len(value):
        raise truncated_error()
    return value[:length]


def parse(data: bytes) -> ParsedHeader:
    """Return the fields of a session header.

    :param data: from `split`.
    :raises DecryptionError: when a flag is set, or the fields do not fill it exactly.
    """
    if len(data) <= _FLAGS_AT:
        raise _malformed()
    if data[_FLAGS_AT]:
        raise DecryptionError(
            "flags",
            "the record is damaged, or uses a newer feature of the format: upgrade "
            "kafka-strongbox-messages",
        )
    end = len(data) - COMMITMENT - SIGNATURE
    at = _SALT_AT + SALT
    texts = {}
    for name, form in TEXTS.items():
        field, at = _field(data, at, 1, end)
        if not form.fullmatch(field):
            raise _malformed()
        texts[name] = field.decode()
    wrapped, at = _field(data, at, 2, end)
    if at != end or not 1 <= len(wrapped) <= _MAX_WRAPPED_BYTES:
        raise _malformed()
    header = SessionHeader(salt=data[_SALT_AT : _SALT_AT + SALT], wrapped=wrapped, **texts)
    return ParsedHeader(header, data[:end], data[end:-SIGNATURE], data[-SIGNATURE:])


def _field(data: bytes, at: int, size: int, end: int) -> tuple[bytes, int]:
    """Return the length-prefixed field at an offset, and the offset of the next."""
    start = at + size
    stop = start + int.from_bytes(data[at:start], "big")
    if stop > end:
        raise _malformed()
    return data[start:stop], stop


def truncated_error() -> DecryptionError:
    return DecryptionError("malformed", "the record's value is truncated, and cannot be decrypted")


def _malformed() -> DecryptionError:
    return DecryptionError(
        "malformed",
        "the encryption metadata in the record's value is damaged, so it cannot be decrypted",
    )
