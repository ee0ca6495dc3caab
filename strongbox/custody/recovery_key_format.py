"""Generates and parses a volume's recovery key, in a format that people can write down and type.

32 random bytes and a 3-byte checksum become 56 letters and digits in 14 groups::

    ABCD-EFGH-…-2345

The LUKS passphrase is exactly this text, so it can be typed at a cryptsetup prompt without
strongbox. The checksum is CRC-24 (RFC 4880, section 6.1). It detects any change to one character or
to neighbouring ones, as those are within 24 bits.
"""

from __future__ import annotations

import base64
import re
import secrets

from strongbox.operator_io.secret_source import Secret

RANDOM_BYTES = 32
_CHECK_BYTES = 3
_GROUP = 4
_LENGTH = (RANDOM_BYTES + _CHECK_BYTES) * 8 // 5


class RecoveryKeyError(ValueError):
    """A text is not a valid recovery key. The message never includes the text."""


class RecoveryKey(Secret):
    """A recovery key in its canonical text form, which `reveal` returns."""

    @property
    def passphrase(self) -> bytes:
        """The key as the LUKS passphrase, which is also what gets wrapped: ASCII, without a
        newline.
        """
        return self.reveal().encode("ascii")


def generate_recovery_key() -> RecoveryKey:
    return encode_recovery_key(secrets.token_bytes(RANDOM_BYTES))


def encode_recovery_key(data: bytes) -> RecoveryKey:
    """Return the recovery key for 32 random bytes; raise `RecoveryKeyError` for another length."""
    if len(data) != RANDOM_BYTES:
        raise RecoveryKeyError(
            f"a recovery key has {RANDOM_BYTES} bytes, not {len(data)}; this is a bug in "
            "strongbox: report it"
        )
    text = base64.b32encode(data + _crc24(data)).decode()
    return RecoveryKey("-".join(re.findall("." * _GROUP, text)))


def parse_recovery_key(text: str) -> RecoveryKey:
    """Parse a typed recovery key and verify its checksum, ignoring case, whitespace and dashes."""
    plain = re.sub(r"[\s-]+", "", text).upper()
    if len(plain) != _LENGTH:
        raise RecoveryKeyError(
            f"a recovery key has {_LENGTH} letters and digits in groups of {_GROUP}; "
            f"this has {len(plain)}"
        )
    try:
        data = base64.b32decode(plain)
    except ValueError:
        raise RecoveryKeyError(
            "a recovery key has only the letters A to Z and the digits 2 to 7"
        ) from None
    if _crc24(data[:RANDOM_BYTES]) != data[RANDOM_BYTES:]:
        raise RecoveryKeyError("its checksum is wrong")
    return encode_recovery_key(data[:RANDOM_BYTES])


def _crc24(data: bytes) -> bytes:
    crc = 0xB704CE
    for byte in data:
        crc ^= byte << 16
        for _ in range(8):
            crc = (crc << 1) ^ (0x1864CFB if crc & 0x800000 else 0)
    return crc.to_bytes(_CHECK_BYTES, "big")
