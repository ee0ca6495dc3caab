"""Derives a session's keys from its data key and header, and signs or verifies the header."""

from __future__ import annotations

from hashlib import sha256

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import constant_time, hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import (
    decode_dss_signature,
    encode_dss_signature,
)
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from strongbox_messages.session_header import ParsedHeader, SessionHeader

DATA_KEY = 32  # bytes
_LABEL = b"strongbox message 1"
_SIGNED_WITH = ec.ECDSA(hashes.SHA256())


def begin(
    header: SessionHeader, data_key: bytes, signer: ec.EllipticCurvePrivateKey
) -> tuple[bytes, AESGCM]:
    """Create a session, and return its header and the cipher for its records."""
    bound = header.pack()
    message_key, commitment = _derive(data_key, header.salt, bound)
    r, s = decode_dss_signature(signer.sign(bound + commitment, _signing()))
    return bound + commitment + r.to_bytes(32, "big") + s.to_bytes(32, "big"), AESGCM(message_key)


def _signing() -> ec.ECDSA:
    """RFC 6979, whose nonce needs no random generator: a snapshot also restores OpenSSL's."""
    try:
        return ec.ECDSA(hashes.SHA256(), deterministic_signing=True)
    except UnsupportedAlgorithm:
        # In FIPS mode, or before OpenSSL 3.2. OpenSSL hashes key and message into its nonce.
        return _SIGNED_WITH


def signed_by(parsed: ParsedHeader, writer: ec.EllipticCurvePublicKey) -> bool:
    """Return whether the session header's signature verifies with a writer's key."""
    r, s = parsed.signature[:32], parsed.signature[32:]
    signature = encode_dss_signature(int.from_bytes(r, "big"), int.from_bytes(s, "big"))
    try:
        writer.verify(signature, parsed.bound + parsed.commitment, _SIGNED_WITH)
    except InvalidSignature:
        return False
    return True


def cipher(parsed: ParsedHeader, data_key: bytes) -> AESGCM | None:
    """Return a session's cipher, or None if the data key does not match the commitment."""
    message_key, commitment = _derive(data_key, parsed.header.salt, parsed.bound)
    if not constant_time.bytes_eq(commitment, parsed.commitment):
        return None
    return AESGCM(message_key)


def _derive(data_key: bytes, salt: bytes, bound: bytes) -> tuple[bytes, bytes]:
    hkdf = HKDF(hashes.SHA256(), length=64, salt=salt, info=_LABEL + sha256(bound).digest())
    derived = hkdf.derive(data_key)
    return derived[:32], derived[32:]
