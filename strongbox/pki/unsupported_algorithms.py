"""Explains which key or signature algorithm makes an external CA's chain unacceptable. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import PublicKeyAlgorithmOID

_CURVES = ec.SECP256R1, ec.SECP384R1, ec.SECP521R1
_KEYS = {
    PublicKeyAlgorithmOID.ED25519: "an Ed25519 key",
    PublicKeyAlgorithmOID.ED448: "an Ed448 key",
    PublicKeyAlgorithmOID.DSA: "a DSA key",
    PublicKeyAlgorithmOID.RSASSA_PSS: "a key that is restricted to RSA-PSS",
}
# A named curve follows the OID id-ecPublicKey as another OID, an explicit one as a SEQUENCE.
_EXPLICIT_CURVE = bytes.fromhex("06072a8648ce3d020130")


def explain_unsupported_algorithm(chain: Sequence[x509.Certificate]) -> str:
    """Return a message naming the certificate whose algorithm not all clients accept, and the fix.

    :param chain: from the leaf up to the root.
    """
    return find_unsupported_algorithm(chain) or (
        "its chain has a signature with unusual parameters; have it signed with ECDSA, RSA "
        "PKCS#1 v1.5, or RSA-PSS with a salt as long as the digest"
    )


def find_unsupported_algorithm(chain: Sequence[x509.Certificate]) -> str:
    """Describe the first unsupported key type or digest in the chain; empty if there is none."""
    for cert in chain[1:]:
        if key := _describe_unsupported_key(cert):
            return (
                f"the CA {cert.subject.rfc4514_string()} has {key}, which not all Kafka clients "
                "accept; use a CA with an RSA key or a named curve P-256, P-384 or P-521"
            )
    for cert in chain[:-1]:
        if (digest := _signature_hash_name(cert)) not in ("SHA256", "SHA384", "SHA512"):
            return (
                f"{cert.subject.rfc4514_string()} is signed with {digest}; have it signed with "
                "SHA-256, SHA-384 or SHA-512"
            )
    return ""


def _describe_unsupported_key(certificate: x509.Certificate) -> str:
    """Describe the certificate's key if not all clients accept it; otherwise return an empty
    string.
    """
    algorithm = certificate.public_key_algorithm_oid
    if algorithm == PublicKeyAlgorithmOID.RSAES_PKCS1_v1_5:
        return ""
    if algorithm != PublicKeyAlgorithmOID.EC_PUBLIC_KEY:
        return _KEYS.get(algorithm, f"a key of the algorithm {algorithm.dotted_string}")
    if _EXPLICIT_CURVE in certificate.tbs_certificate_bytes:
        return "explicit curve parameters"
    try:
        key = certificate.public_key()
    except ValueError, UnsupportedAlgorithm:
        return "a key on an unknown curve"
    assert isinstance(key, ec.EllipticCurvePublicKey)
    return "" if isinstance(key.curve, _CURVES) else f"a key on the curve {key.curve.name}"


def _signature_hash_name(certificate: x509.Certificate) -> str:
    try:
        digest = certificate.signature_hash_algorithm
    except UnsupportedAlgorithm:
        digest = None
    return digest.name.upper() if digest else certificate.signature_algorithm_oid.dotted_string
