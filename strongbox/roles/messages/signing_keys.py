"""Generates and records the keys with which writers sign their messages.

A private key is stored only in its writer's bundle. ``writer-NAME.pem`` on the operator's machine
lists the public keys that readers accept, newest first; it holds no secret and is committed. The
trust anchor authenticates these keys and their dates: callers add a key to it before
`add_accepted_public_key`, and check what `list_accepted_public_keys` returns against it.
"""

from __future__ import annotations

import datetime
import json
from collections.abc import Collection, Sequence
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)

from strongbox.operator_io import atomic_write
from strongbox.operator_io.text import decode_text
from strongbox.pki.producer_public_keys import (
    SigningKeyError,
    encode_writer_public_key,
    key_dates_file_path,
    load_writer_public_keys,
    read_signing_key_dates,
    signing_key_id,
    writer_public_keys_path,
)

_Keys = Sequence[ec.EllipticCurvePublicKey]


def generate_signing_key() -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def add_accepted_public_key(folder: Path, writer: str, private: bytes) -> None:
    """Add the public half of a writer's private key to the keys that readers accept."""
    recorded = load_writer_public_keys(folder, writer)
    if missing := _public_key_if_new(recorded, writer, private):
        folder.mkdir(mode=0o755, exist_ok=True)
        _write_public_keys(folder, writer, (*missing, *recorded))


def remove_accepted_public_keys(folder: Path, writer: str, keys: Collection[str]) -> None:
    """Remove some of a writer's public keys, given as `list_accepted_public_keys` returns them."""
    recorded = load_writer_public_keys(folder, writer)
    kept = [key for key in recorded if encode_writer_public_key(key) not in keys]
    _write_public_keys(folder, writer, kept)


def _write_public_keys(folder: Path, writer: str, keys: _Keys) -> None:
    data = (key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo) for key in keys)
    atomic_write.write_atomically(writer_public_keys_path(folder, writer), b"".join(data), 0o644)


def record_signing_key_date(
    folder: Path, writer: str, private: bytes, day: datetime.date | None
) -> None:
    """Record the creation date of a newly generated signing key; None forgets a key's date."""
    dates = read_signing_key_dates(folder, writer)
    key_id = signing_key_id(derive_public_signing_key(writer, private))
    if not (dates.pop(key_id, None) or day):
        return
    text = json.dumps(dates | ({key_id: day} if day else {}), indent=1, default=str)
    atomic_write.write_atomically(key_dates_file_path(folder, writer), f"{text}\n".encode(), 0o644)


def is_public_key_accepted(folder: Path, writer: str, private: bytes) -> bool:
    return not _public_key_if_new(load_writer_public_keys(folder, writer), writer, private)


def list_accepted_public_keys(folder: Path, writer: str, coming: bytes | None = None) -> list[str]:
    """Return a writer's recorded public keys, newest first, in the format of ``strongbox.writers``.

    :param coming: a private key that is about to be recorded. Its public key is included.
    """
    recorded = load_writer_public_keys(folder, writer)
    missing = () if coming is None else _public_key_if_new(recorded, writer, coming)
    return [encode_writer_public_key(key) for key in (*missing, *recorded)]


def derive_public_signing_key(writer: str, private: bytes) -> str:
    """Return the public half of a private signing key, in the format of ``strongbox.writers``."""
    return encode_writer_public_key(_public_key_if_new((), writer, private)[0])


def _public_key_if_new(known: _Keys, writer: str, private: bytes) -> _Keys:
    """Return a list with the public half of a private key, or an empty list if *known* has it."""
    try:
        key = load_pem_private_key(decode_text(private).encode(), None)
    except ValueError, TypeError:
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.curve.name != "secp256r1":
        raise SigningKeyError(
            f"the signing key of {writer} is not an unencrypted P-256 private key in PEM: "
            "restore its writer.pem (in its client bundle or, for a connector, on the workers), or "
            "delete that file to get a new key, for which its readers need new settings"
        )
    return (
        []
        if encode_writer_public_key(key.public_key()) in map(encode_writer_public_key, known)
        else [key.public_key()]
    )
