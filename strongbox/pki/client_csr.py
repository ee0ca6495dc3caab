"""Reads the public key from the CSR of an application or operator that keeps its private key.

The subject, SANs and attributes never reach the certificate.
"""

from __future__ import annotations

import re
from base64 import b64decode
from contextlib import suppress
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import MIB, read_file
from strongbox.operator_io.text import decode_text
from strongbox.pki.private_keys import PublicKey

_RSA_BITS, _RSA_EXPONENT = range(2048, 8193), 65537
_CURVES = (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
# SHA-1 is certreq's default. The signature only shows that the sender has the key.
_HASHES = (hashes.SHA256, hashes.SHA384, hashes.SHA512, hashes.SHA224, hashes.SHA1)
_REQUEST = re.compile(r"-+BEGIN (?:NEW )?CERTIFICATE REQUEST-+([^-]*)(-+END)?")
_BASE64 = re.compile(r"[A-Za-z0-9+/=\s]{40,}")

_HOW = "(see `strongbox help client-setup`)"
_ASK = f"give --csr the request that `openssl req`, `keytool -certreq` or certreq wrote {_HOW}"
_NEW_KEY = f"ask for a CSR for a P-256, P-384 or P-521 key, or RSA with 2048 to 8192 bits {_HOW}"
_PRIVATE = (
    "holds a private key, which must stay with its owner: if it was sent to you, have it replaced. "
    f"Then {_ASK}, without the key"
)
_BINARY = (
    "is neither one whole CSR in DER nor text in UTF-8 (a key or keystore must stay with its "
    f"owner): {_ASK}"
)
_INVALID = (
    "is incomplete, or not a valid PKCS#10 request: ask for a new CSR as a file, with a plain "
    "subject such as CN=billing; for certreq, with RequestType = PKCS10"
)
_OTHER_LABELS = {"CERTIFICATE": "a certificate", "PUBLIC KEY": "a public key", "PKCS7": "PKCS#7"}


class ClientCsrError(OperatorError):
    """A client's CSR cannot be used. The message is one line with the fix."""


def load_client_public_key(path: Path) -> PublicKey:
    """Return the public key of the CSR in a file: PEM, base64 or DER.

    :raises ClientCsrError: unless it is one CSR, signed by a key that clients and brokers support.
    """
    try:
        data = read_file(path, MIB)
    except OSError as error:
        raise ClientCsrError(f"{path}: {error.strerror}: {_ASK}") from None
    try:
        return _read_public_key(_load_request(data))
    except ClientCsrError as error:
        raise ClientCsrError(f"{path} {error}") from None


def _load_request(data: bytes) -> x509.CertificateSigningRequest:
    with suppress(ValueError, x509.InvalidVersion):
        return x509.load_der_x509_csr(data)
    try:
        text = decode_text(data, "replace")
    except ValueError:
        raise ClientCsrError(_BINARY) from None
    encoded = "".join(_find_base64(text).split())
    try:
        return x509.load_der_x509_csr(b64decode(encoded))
    except ValueError, x509.InvalidVersion:
        raise ClientCsrError(_INVALID) from None


def _find_base64(text: str) -> str:
    """Return the body of the text's one CSR in PEM, or the text if it is all base64."""
    if re.search(r"BEGIN [A-Z0-9 ]*PRIVATE KEY", text):
        raise ClientCsrError(_PRIVATE)
    blocks: list[tuple[str, str]] = _REQUEST.findall(text)
    if len(blocks) > 1:
        raise ClientCsrError(f"holds {len(blocks)} CSRs: give --csr a file with one")
    if blocks:
        body, end = blocks[0]
        if not end:
            raise ClientCsrError(_INVALID)
        if not _BASE64.fullmatch(body):
            raise ClientCsrError(f"has a CSR that is escaped, as in JSON, XML or a URL: {_ASK}")
        return body
    if _BASE64.fullmatch(text):
        return text
    for label, kind in _OTHER_LABELS.items():
        if re.search(rf"BEGIN [A-Z0-9 ]*{label}-", text):
            raise ClientCsrError(f"is {kind}, not a CSR: {_ASK}")
    raise ClientCsrError(f"holds no CSR as plain PEM, base64 or DER: {_ASK}")


def _read_public_key(request: x509.CertificateSigningRequest) -> PublicKey:
    key = _load_supported_key(request)
    if not _is_signed_by(key, request.signature, request.tbs_certrequest_bytes):
        raise ClientCsrError(
            "is not signed by its own key with SHA-1 or SHA-2, so it may have been changed: ask "
            "for a new CSR, signed with SHA-256"
        )
    return key


def _load_supported_key(request: x509.CertificateSigningRequest) -> PublicKey:
    try:
        key = request.public_key()
    except ValueError, UnsupportedAlgorithm:
        raise ClientCsrError(f"has a damaged or unsupported key: {_NEW_KEY}") from None
    if not isinstance(key, PublicKey):
        kind = type(key).__name__.removesuffix("PublicKey")
        raise ClientCsrError(f"has a key of the type {kind}: {_NEW_KEY}")
    if isinstance(key, rsa.RSAPublicKey):
        if key.key_size not in _RSA_BITS:
            raise ClientCsrError(f"has an RSA key of {key.key_size} bits: {_NEW_KEY}")
        if (exponent := key.public_numbers().e) < _RSA_EXPONENT:
            raise ClientCsrError(
                f"has an RSA key with the weak exponent {exponent}: ask for a CSR for a new key "
                f"with the usual {_RSA_EXPONENT}"
            )
    elif not isinstance(key.curve, _CURVES):
        raise ClientCsrError(f"has a key on the curve {key.curve.name}: {_NEW_KEY}")
    # The certificate would have the usual encoding, which such a private key may not match.
    encoded = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    if encoded not in request.tbs_certrequest_bytes:
        raise ClientCsrError(
            f"has an RSA-PSS key, a compressed point or explicit curve parameters: {_NEW_KEY}"
        )
    return key


def _is_signed_by(key: PublicKey, signature: bytes, signed: bytes) -> bool:
    """Try each algorithm: `is_signature_valid` refuses SHA-1, and Windows' own identifiers."""
    for digest in (make() for make in _HASHES):
        if isinstance(key, rsa.RSAPublicKey):
            for scheme in (padding.PKCS1v15(), padding.PSS(padding.MGF1(digest), padding.PSS.AUTO)):
                with suppress(InvalidSignature, UnsupportedAlgorithm):
                    key.verify(signature, signed, scheme, digest)
                    return True
        else:
            with suppress(InvalidSignature, UnsupportedAlgorithm):
                key.verify(signature, signed, ec.ECDSA(digest))
                return True
    return False
