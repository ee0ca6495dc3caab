"""Reads certificates in the formats in which CAs and their tools hand them out. Pure."""

from __future__ import annotations

import re
import warnings
from base64 import b64decode
from collections.abc import Iterator
from contextlib import suppress

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization.pkcs7 import load_der_pkcs7_certificates

from strongbox.operator_io.text import decode_text

# Some CAs put PKCS#7 between the PEM markers of a certificate.
_PEM_BLOCK = re.compile(
    r"-----BEGIN ((?:X509 |TRUSTED )?CERTIFICATE|PKCS7|PKCS #7 SIGNED DATA|CMS)-----"
    r"([^-]*)-----END"
)
# A block without PEM markers: DER with a two-byte length, in base64.
_BARE = re.compile(r"\bMII[A-Za-z0-9+/]{5}(?=[A-Za-z0-9+/=]{55})")
_ESCAPED = re.compile(r"\\(?:u([0-9A-Fa-f]{4})|(.))")  # in JSON
_PKCS12 = re.compile(rb"\x30(?:\x80|\x82..|\x83...)\x02\x01\x03\x30", re.DOTALL)
# PEM that was encoded in base64 once more, as in Kubernetes' objects.
_ENCODED_PEM = re.compile(r"LS0tLS1CRUdJTi[A-Za-z0-9+/\s]*=*")


class CertificateFileError(Exception):
    """No certificate could be read from a file. The message continues a sentence about the file."""


class NoCertificateError(CertificateFileError):
    """The file is readable, but has no certificate."""


def read_certificates(data: bytes) -> tuple[x509.Certificate, ...]:
    """Return the certificates in PEM, DER or PKCS#7, also within JSON, in any text encoding."""
    if data.startswith(b"PK\x03\x04"):
        raise CertificateFileError("is a ZIP archive, which must be unpacked first")
    if _PKCS12.match(data):
        raise CertificateFileError("is PKCS#12 (a keystore), not PEM or PKCS#7")
    in_der = data.startswith(b"\x30") and b"-----BEGIN" not in data
    try:
        text = "" if in_der else _ESCAPED.sub(_unescape_json, decode_text(data, "replace"))
    except ValueError as error:
        raise CertificateFileError(str(error)) from None
    text = _ENCODED_PEM.sub(_decode_base64_pem, text)
    try:
        blocks = [data] if in_der else _extract_der_blocks(text)
        certificates = tuple(
            dict.fromkeys(item for block in blocks for item in _load_der_certificates(block))
        )
    except (ValueError, UnsupportedAlgorithm):
        raise CertificateFileError("holds a damaged certificate") from None
    if not certificates:
        is_csr = "CERTIFICATE REQUEST-----" in text
        raise NoCertificateError(f"holds {'a CSR and ' if is_csr else ''}no certificate")
    return certificates


def _decode_base64_pem(found: re.Match[str]) -> str:
    """Decode a regular expression match that holds a PEM file encoded in base64 once more.

    Without base64 padding, the match may include following text, which decodes to junk after the
    PEM's last line.
    """
    encoded = "".join(found[0].split())
    return f"{b64decode(encoded[: len(encoded) // 4 * 4] + '==').decode('latin-1')}\n"


def _extract_der_blocks(text: str) -> Iterator[bytes]:
    """Return the DER of each certificate or PKCS#7 bundle."""
    if "-----BEGIN" not in text:
        yield from map(b64decode, _find_bare_base64(text))
    for label, body in _PEM_BLOCK.findall(text):
        der = b64decode(body)
        # `openssl x509 -trustout` appends OpenSSL's own trust settings.
        yield _first_der_sequence(der) if label.startswith("TRUSTED") else der


def _first_der_sequence(der: bytes) -> bytes:
    start = 2 + (int.from_bytes(der[1:2]) & 0x7F)  # a certificate's length has the long form
    return der[: start + int.from_bytes(der[2:start])]


def _find_bare_base64(text: str) -> Iterator[str]:
    """Yield base64 blocks that lack PEM markers. Each is cut at its DER length, as another may
    follow.
    """
    at = 0
    while match := _BARE.search(text, at):
        size = 4 + int.from_bytes(b64decode(match[0])[2:4])
        in_base64 = (size + 2) // 3 * 4
        block = re.compile(rf"(?:[A-Za-z0-9+/=]\s*){{1,{in_base64}}}").match(text, match.start())
        assert block is not None
        yield block[0]
        at = block.end()


def _unescape_json(found: re.Match[str]) -> str:
    if found[1]:
        return chr(int(found[1], 16))
    return "\n" if found[2] in "nr" else found[2]


def _load_der_certificates(data: bytes) -> list[x509.Certificate]:
    with suppress(ValueError):
        return [x509.load_der_x509_certificate(data)]
    with warnings.catch_warnings():
        # Some CAs encode them in BER, which the operator cannot change.
        warnings.simplefilter("ignore")
        return load_der_pkcs7_certificates(data)
