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


class SigningKeyError(OperatorError):
    """A key or a record that cannot be used; one line with the remedy."""


def new() -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def record(folder: Path, writer: str, private: bytes) -> None:
    """Has readers accept a key, beside those that they accept already."""
    keys = _with(folder, writer, private)
    if len(keys) > len(_load(folder, writer)):
        folder.mkdir(mode=0o755, exist_ok=True)
        data = (_public(item, Encoding.PEM) for item in keys)
        files.write(_path(folder, writer), b"".join(data), 0o644)


def accepted(folder: Path, writer: str, coming: bytes | None = None) -> list[str]:
    """The public keys on record, as they stand in ``strongbox.writers``.

    :param coming: a private key; they are told as they will be once that is on record.
    """
    keys = _load(folder, writer) if coming is None else _with(folder, writer, coming)
    return [_text(key) for key in keys]


def _with(folder: Path, writer: str, private: bytes) -> Sequence[ec.EllipticCurvePublicKey]:
    try:
        key = load_pem_private_key(decode(private).encode(), None)
    except (ValueError, TypeError):
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.curve.name != "secp256r1":
        raise SigningKeyError(
            f"the signing key of {writer} is no private key on P-256 in PEM, without a password: "
            "restore it, or delete it to have a new one made"
        )
    known = _load(folder, writer)
    return known if _text(key.public_key()) in map(_text, known) else [key.public_key(), *known]


def _path(folder: Path, writer: str) -> Path:
    return folder / f"writer-{writer}.pem"


def _load(folder: Path, writer: str) -> Sequence[ec.EllipticCurvePublicKey]:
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
