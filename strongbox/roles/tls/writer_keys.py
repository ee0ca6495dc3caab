"""Reads ``issued/writer-NAME.pem``: the public signing keys of a writer of encrypted messages."""

from __future__ import annotations

import base64
import re
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.text import decode

_PEM = re.compile(rb"-----BEGIN PUBLIC KEY-----[^-]+-----END PUBLIC KEY-----\n?")


class SigningKeyError(OperatorError):
    """A key or a record that cannot be used; one line with the remedy."""


def path_of(folder: Path, writer: str) -> Path:
    return folder / f"writer-{writer}.pem"


def writers(folder: Path) -> list[str]:
    """Return the names of the writers that have a file in the folder."""
    return sorted(path.stem.removeprefix("writer-") for path in folder.glob("writer-*.pem"))


def load(folder: Path, writer: str) -> list[ec.EllipticCurvePublicKey]:
    """Return the writer's keys, newest first, without authenticating them."""
    path = path_of(folder, writer)
    if not path.exists():
        return []
    try:
        data = decode(path.read_bytes()).encode()
        found = [load_pem_public_key(item) for item in _PEM.findall(data)]
    except (OSError, ValueError):
        found = []
    keys = [key for key in found if isinstance(key, ec.EllipticCurvePublicKey)]
    if not keys or len(keys) < len(found) or _PEM.sub(b"", data).strip():
        raise SigningKeyError(
            f"{path} is damaged: restore it from a backup (it holds the public signing keys of "
            f"the producer {writer})"
        )
    return keys


def as_text(key: ec.EllipticCurvePublicKey) -> str:
    """Return the key as the library setting ``strongbox.writers`` has it."""
    der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(der).decode()
