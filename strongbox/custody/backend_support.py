"""Validation, TLS setup and errors that the key-wrapping backends (age, AWS KMS, Vault, KMIP)
share. Also runs on hosts.
"""

from __future__ import annotations

import base64
import json
import ssl
from pathlib import Path

from strongbox.custody.protocol import CustodyError, KeyContext, WrappedKey
from strongbox.operator_io.text import normalize_text, strip_invisible

SHORTEST_KEY, LONGEST_KEY = 16, 512  # bytes
_LONGEST_CIPHERTEXT = 64 * 1024  # base64 characters: a thousand age recipients fit
#: Scheme -> (its `custody_kind`, the setting that keeps it able to unwrap). Empty on hosts.
KINDS: dict[str, tuple[str, str]] = {}
#: When a server closes a connection, timing decides which of these the client gets. They must give
#: one message, because the boot unlock service logs every change of message.
CONNECTION_CLOSED_ERRORS = (
    BrokenPipeError, ConnectionAbortedError, ConnectionResetError, ssl.SSLEOFError,
    ssl.SSLZeroReturnError,
)  # fmt: skip


def read_credential_file(path: str, what: str) -> str:
    """Return a credential file's text, without the byte order mark or whitespace that editors add.

    :raises CustodyError: if the file cannot be read.
    """
    try:
        data = Path(path).expanduser().read_bytes()
    except OSError as error:
        raise CustodyError(
            f"{what} {path}: {error.strerror}: the host's credential for the key service cannot "
            "be read; check the file in volumes_unlock_identity, and run `strongbox run site`"
        ) from None
    # A host seals the file as it was saved, perhaps in UTF-16, and has only the standard library.
    text = data.decode(json.detect_encoding(data), "replace")
    return strip_invisible(normalize_text(text))


def make_key_service_tls_context(ca: str, setting: str) -> ssl.SSLContext:
    """Return a TLS client context that verifies a key service the same way on every Python version.

    By default Python 3.13 rejects CA certificates without key usage, which ``openssl req -x509``
    creates, and older versions reject a trusted CA that is not a root.

    :param ca: CA certificates in PEM, or empty for the system's trust store.
    :param setting: the name of the setting that supplies *ca*, for error messages.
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


def check_key_length(value: bytes, context: KeyContext) -> bytes:
    """Return the key unchanged if its length is acceptable.

    :raises CustodyError: if it is too short to be secure or too long to be a key.
    """
    if not SHORTEST_KEY <= len(value) <= LONGEST_KEY:
        raise CustodyError(
            f"the {context} has {len(value)} bytes; a key must have {SHORTEST_KEY} to "
            f"{LONGEST_KEY}: strongbox creates no such key, so restore the key backup or the LUKS "
            "header (strongbox help volume-keys)"
        )
    return value


def decode_ciphertext(wrapped: WrappedKey, context: KeyContext) -> bytes:
    """Return the ciphertext of a wrapped key as bytes.

    :raises CustodyError: if it is not base64 or is far too long.
    """
    try:
        if len(wrapped.ciphertext) > _LONGEST_CIPHERTEXT:
            raise ValueError
        return base64.b64decode(wrapped.ciphertext, validate=True)
    except ValueError:
        raise damaged_key_error(context) from None


def damaged_key_error(context: KeyContext) -> CustodyError:
    return CustodyError(
        f"the wrapped {context} is damaged: restore the key backup or the LUKS header (strongbox "
        "help volume-keys)"
    )


def unknown_wrapping_key_error(
    context: KeyContext, under: str, setting: str, ours: str
) -> CustodyError:
    """Return the error for a wrapped key that names a wrapping key which the settings do not list.

    The wrapped key may come from a disk that an attacker can write to, so it must not be allowed to
    select the key that unwraps it.

    :param setting: the name of the setting for the current wrapping key.
    :param ours: the value of that setting.
    """
    return CustodyError(
        f"the {context} was wrapped under {under}, which is not {setting} ({ours or 'not set'}): "
        f"if that is the previous key, add it to {setting.removesuffix('key')}old_keys until all "
        "keys are rewrapped (strongbox help custody)"
    )


def check_wrapping_scheme(wrapped: WrappedKey, ours: str, context: KeyContext) -> None:
    """Raise `CustodyError` if a key was wrapped by another backend, such as age instead
    of Vault.
    """
    if wrapped.scheme != ours:
        kind, keep = KINDS.get(wrapped.scheme, (wrapped.scheme, "its settings"))
        raise CustodyError(
            f"the {context} was wrapped with custody_kind = {kind!r}: set {keep} until all keys "
            "are rewrapped (strongbox help custody)"
        )
