"""Checks that an age file is well-formed, without any identity.

Libraries for age differ in which files they report as damaged and which as meant for another
recipient. A reader refuses the former and stops at the latter, so the message format defines
the rule.
"""

from __future__ import annotations

import base64
import re

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

_VERSION = b"age-encryption.org/v1"
_PAYLOAD = 64  # bytes: a nonce, the data key and a tag
_ARGUMENTS = re.compile(rb"->( [!-~]+)+")
_COLUMNS = 64
_KEY = 32  # bytes of a share, of a wrapped file key and of the MAC


def is_well_formed(file: bytes) -> bool:
    """Return whether the file has the form of a data key that was wrapped to some recipients."""
    lines = file[:-_PAYLOAD].split(b"\n")
    if len(lines) < 4 or lines[0] != _VERSION or lines[-1] or not lines[-2].startswith(b"--- "):
        return False
    stanzas = iter(lines[1:-2])
    try:
        for arguments in stanzas:
            body = [next(stanzas)]
            while len(body[-1]) == _COLUMNS:
                body.append(next(stanzas))
            if len(body[-1]) > _COLUMNS or not _is_stanza(arguments, _decode(b"".join(body))):
                return False
        return len(_decode(lines[-2][4:])) == _KEY
    except StopIteration, ValueError:
        return False


def _is_stanza(line: bytes, body: bytes) -> bool:
    """
    :raises ValueError: for a share that is no usable X25519 key.
    """
    if not _ARGUMENTS.fullmatch(line):
        return False
    kind, *arguments = line.split(b" ")[1:]
    if kind != b"X25519":
        return kind != b"scrypt"
    if len(arguments) != 1 or len(body) != _KEY:
        return False
    # With a point of low order the exchange fails, whatever the private key is.
    share = X25519PublicKey.from_public_bytes(_decode(arguments[0]))
    X25519PrivateKey.from_private_bytes(bytes(_KEY)).exchange(share)
    return True


def _decode(text: bytes) -> bytes:
    """
    :raises ValueError: unless it is canonical base64 without padding.
    """
    data = base64.b64decode(text + b"=" * (-len(text) % 4))
    if base64.b64encode(data).rstrip(b"=") != text:
        raise ValueError("the record's age header is damaged: it is not canonical base64")
    return data
