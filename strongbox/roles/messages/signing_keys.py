"""Keys with which applications sign what they write: made here, private in their bundles only.

``writer-NAME.pem`` in a folder of the operator's has the public halves that readers accept, the
newest first. No secret; committed with the rest of it.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Sequence
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
    load_pem_public_key,
)

from strongbox.roles.common import files
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.text import decode

_PEM = re.compile(rb"-----BEGIN PUBLIC KEY-----[^-]+-----END PUBLIC KEY-----\n?")
_Keys = Sequence[ec.EllipticCurvePublicKey]


class SigningKeyError(OperatorError):
    """A key or a record that cannot be used; one line with the remedy."""


def new() -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def record(folder: Path, writer: str, private: bytes) -> None:
    """Has readers accept a key, beside those that they accept already."""
    known = _load(folder, writer)
    if missing := _missing(known, writer, private):
        folder.mkdir(mode=0o755, exist_ok=True)
        data = (_public(item, Encoding.PEM) for item in (*missing, *known))
        files.write(_path(folder, writer), b"".join(data), 0o644)


def is_recorded(folder: Path, writer: str, private: bytes) -> bool:
    return not _missing(_load(folder, writer), writer, private)


def accepted(folder: Path, writer: str, coming: bytes | None = None) -> list[str]:
    """The public keys on record, as they stand in ``strongbox.writers``.

    :param coming: a private key; they are told as they will be once that is on record.
    """
    known = _load(folder, writer)
    missing = () if coming is None else _missing(known, writer, coming)
    return [_text(key) for key in (*missing, *known)]


def _missing(known: _Keys, writer: str, private: bytes) -> _Keys:
    """Its public half, unless that is among them."""
    try:
        key = load_pem_private_key(decode(private).encode(), None)
    except (ValueError, TypeError):
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.curve.name != "secp256r1":
        raise SigningKeyError(
            f"the signing key of {writer} is no private key on P-256 in PEM, without a password: "
            "restore it, or delete it to have a new one made"
        )
    return [] if _text(key.public_key()) in map(_text, known) else [key.public_key()]


def _path(folder: Path, writer: str) -> Path:
    return folder / f"writer-{writer}.pem"


def _load(folder: Path, writer: str) -> _Keys:
    path = _path(folder, writer)
    if not path.exists():
        return []
    try:
        data = decode(path.read_bytes()).encode()
        found = [load_pem_public_key(item) for item in _PEM.findall(data)]
    except (OSError, ValueError):
        found = []
    keys = [key for key in found if isinstance(key, ec.EllipticCurvePublicKey)]
    if not keys or len(keys) < len(found) or _PEM.sub(b"", data).strip():
        raise SigningKeyError(f"{path} is damaged: restore it from a backup")
    return keys


def _text(key: ec.EllipticCurvePublicKey) -> str:
    return base64.b64encode(_public(key, Encoding.DER)).decode()


def _public(key: ec.EllipticCurvePublicKey, encoding: Encoding) -> bytes:
    return key.public_bytes(encoding, PublicFormat.SubjectPublicKeyInfo)
