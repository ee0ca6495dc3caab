"""Reads the public key from the CSR of an application or operator that keeps its private key.

Only the key and the signature are parsed. The subject, SANs and attributes never reach the
certificate, so a tool that encodes them unusually is not refused.
"""

from __future__ import annotations

import html
import re
from base64 import b64decode
from contextlib import suppress
from pathlib import Path
from urllib.parse import unquote

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_der_public_key

from strongbox.operator_io.certificate_parser import unescape_json
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls.pki.private_keys import PublicKey

_MAX_BYTES = 1 << 20
_RSA_BITS, _RSA_EXPONENT = range(2048, 8193), 65537
_CURVES = (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
# SHA-1 is certreq's default. The signature only shows that the sender has the key.
_HASHES = (hashes.SHA256, hashes.SHA384, hashes.SHA512, hashes.SHA224, hashes.SHA1)
_INTEGER, _BITS, _OCTETS, _OID, _SEQUENCE = 0x02, 0x03, 0x04, 0x06, 0x30
_REQUEST = re.compile(r"-+BEGIN (?:NEW )?CERTIFICATE REQUEST-+([^-]*)(-+END)?")
_BARE = re.compile(r"\s*M[A-Za-z0-9+/=\s]{40,}")
_ANY_PEM = re.compile(r"-----BEGIN [A-Z0-9 ]+-----[^-]*+")
# Lines of base64 or base64url, of which the last may be short.
_BASE64 = re.compile(r"(?:[\w+/-]{40,}+\s*+)++[\w+/-]*+", re.ASCII)
_XML_ESCAPE = re.compile(r"&#(?:\d{1,3}|x[0-9A-Fa-f]{1,2});")
_DER = re.compile(rb"(?s)\x30(?:[\x80-\x83]|.[\x02\x30])")
_MAX_WRAPPINGS = 3
_PKCS12_VERSION = b"\x02\x01\x03"
_KEY_VERSIONS = ([b"\x02\x01\x00"], [b"\x02\x01\x01"])

_HOW = "(see `strongbox help client-setup`)"
_ASK = f"give --csr the request that `openssl req`, `keytool -certreq` or certreq wrote {_HOW}"
_NEW_KEY = f"ask for a CSR for a P-256, P-384 or P-521 key, or RSA with 2048 to 8192 bits {_HOW}"
_PRIVATE = (
    "holds a private key, which must stay with its owner: if it was sent to you, have it replaced. "
    f"Then {_ASK}, without the key"
)
_KEYSTORE = f"is a keystore, which must stay with its owner: {_ASK}"
_CERTIFICATE = f"is a certificate, not a CSR: {_ASK}"
_PUBLIC = f"is a public key, not a CSR: {_ASK}"
_WRAPPED = (
    "is PKCS#7 or CMC, not a PKCS#10 request: for certreq, set RequestType = PKCS10 and create it "
    "again"
)
_DAMAGED = "is damaged or incomplete: ask for the CSR again, as a file"
_OTHER_LABELS = {"CERTIFICATE": _CERTIFICATE, "PUBLIC KEY": _PUBLIC, "PKCS7": _WRAPPED}


class ClientCsrError(OperatorError):
    """A client's CSR cannot be used. The message is one line with the fix."""


def load_client_public_key(path: Path) -> PublicKey:
    """Return the public key of the CSR in a file: PEM or base64, however wrapped, or DER.

    :raises ClientCsrError: unless it is one CSR, signed by a key that clients and brokers support.
    """
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_BYTES + 1)
    except OSError as error:
        raise ClientCsrError(f"{path}: {error.strerror}: {_ASK}") from None
    try:
        return _read_public_key(_extract_der(data))
    except ClientCsrError as error:
        raise ClientCsrError(f"{path} {error}") from None
    except (ValueError, IndexError):
        raise ClientCsrError(f"{path} {_DAMAGED}") from None


def _extract_der(data: bytes) -> bytes:
    if len(data) > _MAX_BYTES:
        raise ClientCsrError(f"is too large for a CSR: {_ASK}")
    if data.startswith((b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce")):  # JKS and JCEKS
        raise ClientCsrError(_KEYSTORE)
    texts, bare = _unwrap(data)
    text = "\n".join(texts)
    if re.search(r"BEGIN [A-Z0-9 ]*PRIVATE KEY", text) or any(map(_is_private_key, bare)):
        raise ClientCsrError(_PRIVATE)
    if any(_list_parts(der)[:1] == [_PKCS12_VERSION] for der in bare):
        raise ClientCsrError(_KEYSTORE)
    blocks = _REQUEST.findall(texts[0])
    # A Kubernetes object repeats its request in an annotation.
    blocks = blocks or [*dict.fromkeys(_REQUEST.findall(text))]
    requests = [*dict.fromkeys(filter(_is_request, bare))]
    if (count := len(blocks or requests)) > 1:
        raise ClientCsrError(f"holds {count} CSRs: give --csr a file with one")
    if blocks:
        body, end = blocks[0]
        if not end:
            raise ClientCsrError(_DAMAGED)
        return b64decode(body)
    if requests:
        return requests[0]
    if _BARE.fullmatch(text):
        return b64decode(text)
    if _DER.match(data):
        return data
    for label, problem in _OTHER_LABELS.items():
        if re.search(rf"BEGIN [A-Z0-9 ]*{label}-", text):
            raise ClientCsrError(problem)
    if bare:
        return bare[0]  # reading it shows what it is
    raise ClientCsrError(f"holds no CSR: {_ASK}")


def _unwrap(data: bytes, depth: int = 0) -> tuple[list[str], list[bytes]]:
    """Return the file's text and each text that it has in base64, and the DER that lacks markers.

    Tools hand out a CSR in JSON, YAML, XML or a URL, and Kubernetes encodes PEM once more.
    """
    # Only ASCII matters, so this reads UTF-16 too, with or without a byte-order mark.
    text = data.replace(b"\0", b"").decode("ascii", "ignore")
    text = unescape_json(re.sub(r"\\+", r"\\", text))  # also JSON within JSON
    text = unquote(_XML_ESCAPE.sub(lambda found: html.unescape(found[0]), text))
    texts, bare = [text], []
    for run in _BASE64.findall(_ANY_PEM.sub(",", text)):
        encoded = "".join(run.split()).replace("-", "+").replace("_", "/")
        # The run may end with a word of the text that follows.
        decoded = b64decode(encoded[: -1 if len(encoded) % 4 == 1 else None] + "==")
        if _DER.match(decoded) and b"-----BEGIN" not in decoded:
            bare.append(decoded)
        elif depth < _MAX_WRAPPINGS:
            inner_texts, inner_bare = _unwrap(decoded, depth + 1)
            texts += [inner_text for inner_text in inner_texts if "-----BEGIN" in inner_text]
            bare += inner_bare
    return texts, bare


def _list_parts(der: bytes) -> list[bytes]:
    """Like `_split_sequence`, but return nothing for what is not DER."""
    try:
        return _split_sequence(der)
    except (ValueError, IndexError):
        return []


def _is_private_key(der: bytes) -> bool:
    parts = _list_parts(der)
    return parts[:1] in _KEY_VERSIONS or [part[0] for part in parts] == [_SEQUENCE, _OCTETS]


def _is_request(der: bytes) -> bool:
    parts = _list_parts(der)
    is_signed = [part[0] for part in parts] == [_SEQUENCE, _SEQUENCE, _BITS]
    return is_signed and len(_list_parts(parts[0])) <= 4  # a certificate has more fields


def _locate_content(der: bytes, at: int = 0) -> tuple[int, int]:
    """Return where the content of the element at an offset starts and ends."""
    start, size = at + 2, der[at + 1]
    if size == 0x80:  # BER's "up to an end mark", as in some keystores
        return start, len(der)
    if size > 0x80:
        start += size & 0x7F
        size = int.from_bytes(der[at + 2 : start])
    if start + size > len(der):
        raise ValueError("the element is cut short")
    return start, start + size


def _split_sequence(der: bytes) -> list[bytes]:
    """Return the encoded elements of a SEQUENCE."""
    (at, end), elements = _locate_content(der), []
    while at < end:
        after = _locate_content(der, at)[1]
        elements.append(der[at:after])
        at = after
    return elements


def _read_public_key(der: bytes) -> PublicKey:
    parts = _split_sequence(der)
    tags = [part[0] for part in parts]
    if parts[0] == _PKCS12_VERSION:
        raise ClientCsrError(_KEYSTORE)
    if tags[0] == _INTEGER or tags == [_SEQUENCE, _OCTETS]:
        raise ClientCsrError(_PRIVATE)
    if tags[0] == _OID:
        raise ClientCsrError(_WRAPPED)
    if tags == [_SEQUENCE, _BITS]:
        raise ClientCsrError(_PUBLIC)
    if tags != [_SEQUENCE, _SEQUENCE, _BITS]:
        raise ClientCsrError(_DAMAGED)
    signed, _, signature = parts
    fields = _split_sequence(signed)  # version, subject, key and attributes
    if len(fields) > 4:
        raise ClientCsrError(_CERTIFICATE)
    key = _load_supported_key(fields[2])
    if not _is_signed_by(key, signature[_locate_content(signature)[0] + 1 :], signed):
        raise ClientCsrError(
            "is not signed by its own key with SHA-1 or SHA-2, so it may have been changed: ask "
            "for a new CSR, signed with SHA-256"
        )
    return key


def _load_supported_key(encoded: bytes) -> PublicKey:
    try:
        key = load_der_public_key(encoded)
    except (ValueError, UnsupportedAlgorithm):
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
    if key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo) != encoded:
        raise ClientCsrError(
            f"has an RSA-PSS key, a compressed point or explicit curve parameters: {_NEW_KEY}"
        )
    return key


def _is_signed_by(key: PublicKey, signature: bytes, signed: bytes) -> bool:
    """Try each algorithm, as Windows has identifiers of its own for some."""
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
