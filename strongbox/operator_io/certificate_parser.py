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
    r"-----BEGIN (?:(?:X509 |TRUSTED )?CERTIFICATE|PKCS7|PKCS #7 SIGNED DATA|CMS)-----"
    r"([^-]*)(-----END)?"
)
# A block without PEM markers: DER with a two-byte length, in base64.
_BARE = re.compile(r"\bMII[A-Za-z0-9+/]{5}(?=[A-Za-z0-9+/=]{55})")
_ESCAPED = re.compile(r"\\(?:u([0-9A-Fa-f]{4})|(.))")  # in JSON
# PEM that was encoded in base64 once more, as in Kubernetes' objects.
_ENCODED_PEM = re.compile(r"LS0tLS1CRUdJTi[A-Za-z0-9+/\s]*=*")
_PARSE_ERRORS = (ValueError, UnsupportedAlgorithm, x509.InvalidVersion)
_TRUST_SETTINGS = ", or trust settings (`openssl x509` writes a certificate without them)"
_OTHER_FORMAT = (
    "is neither PEM in UTF-8 nor one whole certificate or PKCS#7 bundle in DER (an archive, a "
    "keystore or joined DER files must be converted to PEM first)"
)


class CertificateFileError(Exception):
    """No certificate could be read from a file. The message continues a sentence about the file."""


class NoCertificateError(CertificateFileError):
    """The file is readable, but has no certificate."""


def read_certificates(data: bytes) -> tuple[x509.Certificate, ...]:
    """Return the certificates in one DER file, or in a text with PEM or base64, such as JSON.

    Each may be a certificate or a PKCS#7 bundle.
    """
    with suppress(*_PARSE_ERRORS):
        return tuple(_load_der_certificates(data))
    if _is_crl(data):
        raise NoCertificateError("holds a CRL and no certificate")
    try:
        text = decode_text(data, "replace")
    except ValueError:
        raise CertificateFileError(_OTHER_FORMAT) from None
    if b"-----BEGIN" in data and b"\0" in data:
        raise CertificateFileError("joins UTF-16 and other text (save each part as UTF-8 first)")
    text = _ESCAPED.sub(_unescape_json, text)
    try:
        return _read_text_certificates(_ENCODED_PEM.sub(_decode_base64_pem, text))
    except _PARSE_ERRORS:
        other = _TRUST_SETTINGS if "BEGIN TRUSTED CERTIFICATE" in text else ""
        raise CertificateFileError(f"holds a damaged certificate{other}") from None


def _read_text_certificates(text: str) -> tuple[x509.Certificate, ...]:
    blocks = [*_extract_der_blocks(text)]
    crls = [*filter(_is_crl, blocks)]
    certificates = [
        certificate
        for block in blocks
        if block not in crls
        for certificate in _load_der_certificates(block)
    ]
    if certificates:
        return tuple(dict.fromkeys(certificates))
    if "CERTIFICATE REQUEST-----" in text:
        raise NoCertificateError("holds a CSR and no certificate")
    if crls or "X509 CRL-----" in text:
        raise NoCertificateError("holds a CRL and no certificate")
    raise NoCertificateError("holds no certificate")


def _is_crl(der: bytes) -> bool:
    try:
        x509.load_der_x509_crl(der)
    except _PARSE_ERRORS:
        return False
    return True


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
    for body, end in _PEM_BLOCK.findall(text):
        if not end:
            raise ValueError("the block is cut short")
        yield b64decode("".join(body.split()))  # mail programs insert no-break spaces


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
    with warnings.catch_warnings():
        # Some CAs use BER, or the serial number 0, which the operator cannot change.
        warnings.simplefilter("ignore")
        with suppress(ValueError):
            return [x509.load_der_x509_certificate(data)]
        certificates = load_der_pkcs7_certificates(data)
        # cryptography ignores what follows a bundle, such as a second one. A lone bundle needs its
        # last byte.
        try:
            load_der_pkcs7_certificates(data[:-1])
        except ValueError:
            return certificates
        raise ValueError("other data follows the bundle")
