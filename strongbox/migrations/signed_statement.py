"""Reads the signed statements of data format 5: a type label and a set of text entries.

The file is JSON with ``type``, ``entries`` and ``signatures`` (base64). The signed bytes are the
line ``strongbox signed statement 1`` followed by ``[type, sorted entries]`` as compact ASCII JSON,
so no certificate or other statement has the same bytes. Signatures are ECDSA or RSA PKCS#1 v1.5,
with SHA-256.
"""

from __future__ import annotations

import base64
import json
from dataclasses import dataclass

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa

from strongbox.operator_io.text import decode_text

_PREFIX = b"strongbox signed statement 1\n"


@dataclass(frozen=True)
class SignedStatement:
    """A type label and a set of text entries, with the CA signatures over them."""

    type: str
    entries: frozenset[str]
    signatures: tuple[bytes, ...] = ()

    def is_signed_by(self, certificate: x509.Certificate) -> bool:
        """Whether the certificate's key made one of the signatures. Its expiry is ignored."""
        return any(
            _is_valid_signature(certificate, item, self._bytes_to_sign())
            for item in self.signatures
        )

    def _bytes_to_sign(self) -> bytes:
        content = [self.type, sorted(self.entries)]
        return _PREFIX + json.dumps(content, separators=(",", ":")).encode()


def parse_signed_statement(data: bytes) -> SignedStatement:
    """Read a statement without verifying it. Raises ValueError if it is malformed."""
    try:
        content = json.loads(decode_text(data))
        label, entries = content["type"], frozenset(content["entries"])
        signatures = tuple(base64.b64decode(item) for item in content["signatures"])
    except KeyError, TypeError, RecursionError:
        raise ValueError(
            "not a CA manifest: it needs a type, entries and signatures in JSON"
        ) from None
    if not all(isinstance(item, str) for item in (label, *entries)):
        raise ValueError("not a CA manifest: it needs a type, entries and signatures in JSON")
    return SignedStatement(label, entries, signatures)


def _is_valid_signature(certificate: x509.Certificate, signature: bytes, data: bytes) -> bool:
    key = certificate.public_key()
    try:
        if isinstance(key, rsa.RSAPublicKey):
            key.verify(signature, data, padding.PKCS1v15(), hashes.SHA256())
        elif isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(signature, data, ec.ECDSA(hashes.SHA256()))
        else:
            return False
    except InvalidSignature:
        return False
    return True
