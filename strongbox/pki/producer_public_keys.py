"""Reads the public keys that verify the signatures of producers of encrypted messages.

Each such producer ("writer") has a file ``issued/writer-NAME.pem`` in the CA directory.
"""

from __future__ import annotations

import base64
import datetime
import re
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key
from pydantic_core import from_json

from strongbox.compliance.crypto_assets import make_asset_id
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text

_PEM = re.compile(rb"-----BEGIN PUBLIC KEY-----[^-]+-----END PUBLIC KEY-----\n?")


class SigningKeyError(OperatorError):
    """A writer's signing key, or the record of it, cannot be used. The message is one line with the
    fix.
    """


def writer_public_keys_path(folder: Path, writer: str) -> Path:
    return folder / f"writer-{writer}.pem"


def list_writers_with_public_keys(folder: Path) -> list[str]:
    """Return the names of the message writers that have a public key file in the folder."""
    return sorted(path.stem.removeprefix("writer-") for path in folder.glob("writer-*.pem"))


def load_writer_public_keys(folder: Path, writer: str) -> list[ec.EllipticCurvePublicKey]:
    """Return a message writer's public signing keys, newest first, without authenticating them."""
    path = writer_public_keys_path(folder, writer)
    if not path.exists():
        return []
    try:
        data = decode_text(read_file(path)).encode()
        parsed = [load_pem_public_key(item) for item in _PEM.findall(data)]
    except OSError, ValueError:
        parsed = []
    keys = [key for key in parsed if isinstance(key, ec.EllipticCurvePublicKey)]
    if not keys or len(keys) < len(parsed) or _PEM.sub(b"", data).strip():
        raise SigningKeyError(
            f"{path} is damaged: restore it from a backup (it holds the public signing keys of "
            f"the producer {writer})"
        )
    return keys


def encode_writer_public_key(key: ec.EllipticCurvePublicKey) -> str:
    """Encode a public key as base64 DER, the form used in the library setting
    ``strongbox.writers``.
    """
    der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(der).decode()


def signing_key_id(public: str) -> str:
    """Return the key inventory's ID for a public key from `encode_writer_public_key`."""
    return make_asset_id("signing", public)


def key_dates_file_path(folder: Path, writer: str) -> Path:
    return folder / f"dates-{writer}.json"


def read_signing_key_dates(folder: Path, writer: str) -> dict[str, datetime.date]:
    """Return the recorded creation date of each of a writer's keys, by `signing_key_id`."""
    try:
        stored = from_json(read_file(key_dates_file_path(folder, writer)))
        return {key: datetime.date.fromisoformat(day) for key, day in stored.items()}
    except OSError, ValueError, TypeError, AttributeError:
        return {}  # the keys are then of unknown age
