"""Generates and encodes private keys, and computes the digest that ties one to a certificate."""

from __future__ import annotations

import hashlib
from enum import StrEnum

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey


class KeyType(StrEnum):
    EC_P256 = "ec-p256"
    RSA_3072 = "rsa-3072"


def generate_private_key(key_type: KeyType) -> PrivateKey:
    """Generate a private key. RSA takes about 0.2 s, EC far less than a millisecond."""
    if key_type is KeyType.RSA_3072:
        return rsa.generate_private_key(public_exponent=65537, key_size=3072)
    return ec.generate_private_key(ec.SECP256R1())


def detect_key_type(public_key: PublicKeyTypes) -> KeyType | None:
    """Return the type of a public key, or None for a type that strongbox does not issue."""
    if isinstance(public_key, ec.EllipticCurvePublicKey):
        return KeyType.EC_P256 if isinstance(public_key.curve, ec.SECP256R1) else None
    if isinstance(public_key, rsa.RSAPublicKey):
        return KeyType.RSA_3072 if public_key.key_size == 3072 else None
    return None


def private_key_to_pem(key: PrivateKey) -> bytes:
    """Encode a private key as unencrypted PKCS#8 PEM."""
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def private_key_from_pem(data: bytes) -> PrivateKey:
    """Parse an unencrypted EC or RSA private key in PEM. Raise ValueError for anything else."""
    try:
        key = load_pem_private_key(data, None)
    except TypeError:
        raise ValueError(
            "the key is encrypted: an unencrypted private key in PEM is required"
        ) from None
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise ValueError("the private key is neither an EC nor an RSA key: use one of these types")
    return key


def spki_sha256(owner: x509.Certificate | x509.CertificateSigningRequest | PrivateKey) -> str:
    """Return the SHA-256 digest (hex) of the owner's public key, encoded as SubjectPublicKeyInfo
    DER.

    On a host: ``openssl pkey -in KEY -pubout -outform DER | sha256sum``.
    """
    der = owner.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(der).hexdigest()
