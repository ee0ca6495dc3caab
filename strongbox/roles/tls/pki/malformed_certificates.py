"""Names the field of a certificate that `cryptography` cannot parse, for the CA's owner. Pure."""

from __future__ import annotations

import ipaddress
import warnings
from collections.abc import Iterator
from contextlib import suppress

from cryptography import x509

from strongbox.roles.tls.pki.keystores import certificate_fingerprint

_PARSE_ERRORS = (ValueError, TypeError, KeyError, x509.UnsupportedGeneralNameType)
# The DER tags of a certificate's extensions and of GeneralName, and the OID 2.5.29.30.
_EXTENSIONS, _ADDRESS = 0xA3, 0x87
_NAME_TYPES = {
    0xA0: "other names",
    0x81: "email addresses",
    0x82: "DNS names",
    0xA4: "subjects",
    0x86: "URIs",
    _ADDRESS: "IP addresses",
    0x88: "registered IDs",
}
_NAME_CONSTRAINTS = bytes.fromhex("551d1e")


def describe_malformed_certificate(certificate: x509.Certificate) -> str:
    """Say which field is unreadable, and what to ask for; empty if all are readable."""
    name = f"the certificate with sha256 {certificate_fingerprint(certificate)}"
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # of lengths that clients do not enforce
        try:  # the fields are parsed on first use
            name = certificate.subject.rfc4514_string()
            _ = certificate.issuer, certificate.extensions
            _ = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        except x509.DuplicateExtension as error:
            return f"{name} has the extension {error.oid.dotted_string} twice: ask for it once"
        except _PARSE_ERRORS:
            return f"{name} has {_describe_cause(certificate)}"
    return ""


def _describe_cause(certificate: x509.Certificate) -> str:
    with suppress(ValueError, IndexError):
        constraints = [*_list_name_constraints(certificate)]
        empty = [_NAME_TYPES[tag] for tag, value in constraints if tag in _NAME_TYPES and not value]
        if empty:
            return (
                f"empty name constraints for {', '.join(dict.fromkeys(empty))}, which clients "
                "cannot read: ask for a certificate without them. AD CS adds one for each type of "
                "name that its policy file leaves out"
            )
        for tag, value in constraints:
            if tag == _ADDRESS and not _is_network(value):
                return (
                    f"the name constraint {_format_address(value)}, which is not a network's "
                    "first address with its mask: ask for one such as 10.8.0.0/255.255.0.0"
                )
    return (
        "a malformed name or extension: ask for a certificate that follows RFC 5280, and show your "
        "PKI team the output of `openssl x509 -text` for this one"
    )


def _is_network(value: bytes) -> bool:
    half = len(value) // 2
    try:
        address, mask = ipaddress.ip_address(value[:half]), ipaddress.ip_address(value[half:])
        return ipaddress.ip_network((address, int(mask).bit_count())).netmask == mask
    except ValueError:
        return False


def _format_address(value: bytes) -> str:
    half = len(value) // 2
    parts = (value[:half], value[half:]) if len(value) in (8, 32) else (value,)
    return "IP:" + "/".join(
        str(ipaddress.ip_address(part)) if len(part) in (4, 16) else part.hex(":") for part in parts
    )


def _list_name_constraints(certificate: x509.Certificate) -> Iterator[tuple[int, bytes]]:
    """Yield the tag and content of each permitted or excluded name."""
    fields = dict(_split_der(_unwrap_der(certificate.tbs_certificate_bytes)))
    for _, extension in _split_der(_unwrap_der(fields.get(_EXTENSIONS, b""))):
        (_, oid), *_, (_, value) = _split_der(extension)
        if oid == _NAME_CONSTRAINTS:
            for _, subtrees in _split_der(_unwrap_der(value)):
                yield from (_split_der(subtree)[0] for _, subtree in _split_der(subtrees))


def _unwrap_der(data: bytes) -> bytes:
    return _split_der(data)[0][1]


def _split_der(data: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and content of each of several consecutive elements."""
    elements, at = [], 0
    while at < len(data):
        tag, size, start = data[at], data[at + 1], at + 2
        if size > 0x7F:
            start += size & 0x7F
            size = int.from_bytes(data[at + 2 : start])
        at = start + size
        elements.append((tag, data[start:at]))
    return elements
