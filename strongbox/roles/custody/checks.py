"""What every custody checks before and after it asks whoever holds the keys."""

from __future__ import annotations

import base64
import ssl
from pathlib import Path

from strongbox.roles.common.text import decode, trim
from strongbox.roles.custody.protocol import CustodyError, KeyContext, WrappedKey

SHORTEST_KEY, LONGEST_KEY = 16, 512  # bytes
_LONGEST_CIPHERTEXT = 64 * 1024  # base64 characters: a thousand age recipients fit
#: For each scheme its `custody_kind`, and the setting that keeps it. A host knows none.
KINDS: dict[str, tuple[str, str]] = {}


def text(path: str, what: str) -> str:
    """What a file says, without what editors put around it.

    :raises CustodyError: when it cannot be read.
    """
    try:
        return trim(decode(Path(path).expanduser().read_bytes(), "replace"))
    except OSError as error:
        raise CustodyError(
            f"{what} {path}: {error.strerror}: the host's credential for the key service cannot be "
            "read; check the file in volumes_unlock_identity, and run deploys/site.py"
        ) from None
    except ValueError as error:
        raise CustodyError(f"{what} {path} {error}") from None


def trusting(ca: str, setting: str) -> ssl.SSLContext:
    """Judges servers alike on every machine. Python 3.13 would refuse authorities without key
    usage, as ``openssl req -x509`` makes them, and older ones those that are no root.

    :param ca: in PEM; empty for the system's.
    :param setting: that names it.
    """
    try:
        context = ssl.create_default_context(cadata=ca or None)
    except ssl.SSLError:
        raise CustodyError(
            f"{setting} contains no PEM certificates: set it to a file with the key service's CA "
            "certificates"
        ) from None
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_flags |= ssl.VerifyFlags(0x80000)  # PARTIAL_CHAIN, unnamed before Python 3.10
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def key(value: bytes, context: KeyContext) -> bytes:
    """The key as it is.

    :raises CustodyError: for one too short to protect anything or too long to be a key.
    """
    if not SHORTEST_KEY <= len(value) <= LONGEST_KEY:
        raise CustodyError(
            f"the {context} has {len(value)} bytes; a key must have {SHORTEST_KEY} to "
            f"{LONGEST_KEY}: strongbox creates no such key, so restore the key backup or the LUKS "
            "header (strongbox help volume-keys)"
        )
    return value


def ciphertext(wrapped: WrappedKey, context: KeyContext) -> bytes:
    """Its ciphertext in binary.

    :raises CustodyError: when it is not base64 or much too long.
    """
    try:
        if len(wrapped.ciphertext) > _LONGEST_CIPHERTEXT:
            raise ValueError
        return base64.b64decode(wrapped.ciphertext, validate=True)
    except ValueError:
        raise damaged(context) from None


def damaged(context: KeyContext) -> CustodyError:
    return CustodyError(
        f"the wrapped {context} is damaged: restore the key backup or the LUKS header (strongbox "
        "help volume-keys)"
    )


def other_key(context: KeyContext, under: str, setting: str, ours: str) -> CustodyError:
    """What was wrapped may come from a disk that others can write to, so it does not choose the key
    that unwraps it.

    :param setting: what names our key, which is *ours*.
    """
    return CustodyError(
        f"the {context} was wrapped under {under}, which is not {setting} ({ours or 'not set'}): "
        f"if that is the previous key, add it to {setting.removesuffix('key')}old_keys until all "
        "keys are rewrapped (strongbox help custody)"
    )


def scheme(wrapped: WrappedKey, ours: str, context: KeyContext) -> None:
    """:raises CustodyError: when another custody wrapped it."""
    if wrapped.scheme != ours:
        kind, keep = KINDS.get(wrapped.scheme, (wrapped.scheme, "its settings"))
        raise CustodyError(
            f"the {context} was wrapped with custody_kind = {kind!r}: set {keep} until all keys "
            "are rewrapped (strongbox help custody)"
        )
