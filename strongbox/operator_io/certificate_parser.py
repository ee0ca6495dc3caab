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
# The start of a certificate, CRL or PKCS#7 in DER. BER's length 0x80 means "up to an end mark".
_DER = re.compile(
    rb"\x30(?:\x80|\x81.|\x82..|\x83...)"
    rb"(?:\x30(?:\x81.|\x82..)[\xa0\x02]|\x30(?:[\0-\x7f]|\x83...)\x02\x01\x01\x30"
    rb"|\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02)",
    re.DOTALL,
)
_UTF_16_PEM = "-----BEGIN".encode("utf-16-le")[:-1]  # in either byte order
_OTHER_FORMATS = {
    b"PK\x03\x04": "is a ZIP archive, which must be unpacked first",
    b"\0\0\0\0CERT": "is a Windows certificate store (.sst), not PEM or PKCS#7 (.p7b)",
    b"\xfe\xed\xfe\xed": "is a Java keystore (JKS), not PEM or PKCS#7",
}


class CertificateFileError(Exception):
    """No certificate could be read from a file. The message continues a sentence about the file."""


class NoCertificateError(CertificateFileError):
    """The file is readable, but has no certificate."""


def read_certificates(data: bytes) -> tuple[x509.Certificate, ...]:
    """Return the certificates in PEM, DER or PKCS#7, also within JSON, in any text encoding.

    The data may be several such files, joined.
    """
    for start, problem in _OTHER_FORMATS.items():
        if data.startswith(start):
            raise CertificateFileError(problem)
    if _PKCS12.match(data):
        raise CertificateFileError("is PKCS#12 (a keystore), not PEM or PKCS#7")
    blocks: list[bytes] = []
    is_csr = is_crl = False
    try:
        for part in _split_joined_files(data):
            if part.startswith(b"\x30") and b"-----BEGIN" not in part:
                blocks.append(part)
            else:
                text = _decode_pem_text(part)
                is_csr |= "CERTIFICATE REQUEST-----" in text
                is_crl |= "X509 CRL-----" in text
                blocks += _extract_der_blocks(text)
        crls = [*filter(_is_crl, blocks)]
        is_crl |= bool(crls)
        blocks = [block for block in blocks if block not in crls]
        certificates = tuple(
            dict.fromkeys(item for block in blocks for item in _load_der_certificates(block))
        )
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion):
        raise CertificateFileError("holds a damaged certificate") from None
    if not certificates:
        other = "a CSR and " if is_csr else "a CRL and " if is_crl else ""
        raise NoCertificateError(f"holds {other}no certificate")
    return certificates


def _is_crl(der: bytes) -> bool:
    try:
        x509.load_der_x509_crl(der[: _find_element_end(der, 0)])
    except (ValueError, x509.InvalidVersion):
        return False
    return True


def _split_joined_files(data: bytes) -> Iterator[bytes]:
    """Yield each certificate or PKCS#7 bundle in DER, and whatever is between them."""
    at = 0
    while True:
        match = _DER.search(data, at)
        between = data[at : match.start() if match else None]
        if not at or between.strip(b"\0"):  # some tools pad DER
            yield between
        if not match:
            return
        at = _find_element_end(data, match.start())
        yield data[match.start() : at]


def _find_element_end(data: bytes, at: int) -> int:
    """Return the end of the DER or BER element that starts at an offset."""
    unclosed = 0
    while at + 1 < len(data):
        tag, size = data[at : at + 2]
        at += 2
        if size == 0x80:
            unclosed += 1
        elif size > 0x80:
            digits = size & 0x7F
            at += digits + int.from_bytes(data[at : at + digits])
        elif (tag, size) == (0, 0):
            unclosed -= 1
        else:
            at += size
        if not unclosed:
            break
    return min(at, len(data))


def unescape_json(text: str) -> str:
    """Resolve the escapes of JSON strings in a text, as far as PEM and base64 need it."""
    return _ESCAPED.sub(_unescape_json, text)


def _decode_pem_text(data: bytes) -> str:
    if b"-----BEGIN" in data and _UTF_16_PEM in data:  # joined files; only their ASCII matters
        data = data.translate(None, b"\0\xfe\xff")
    try:
        text = unescape_json(decode_text(data, "replace"))
    except ValueError as error:
        raise CertificateFileError(str(error)) from None
    return _ENCODED_PEM.sub(_decode_base64_pem, text)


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
        der = b64decode("".join(body.split()))  # mail programs insert no-break spaces
        # `openssl x509 -trustout` appends OpenSSL's own trust settings.
        yield der[: _find_element_end(der, 0)] if label.startswith("TRUSTED") else der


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
        return load_der_pkcs7_certificates(data)
