"""Checks CSRs, so that a host cannot choose what is signed. Pure.

An external CA signs with the operator's credentials, so it only gets a CSR that requests exactly
what was declared. The cluster's own CAs take nothing from a CSR but its public key.
"""

from __future__ import annotations

from collections.abc import Callable

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate, decode_text, escape_unprintable
from strongbox.pki.certificate_profiles import LeafSpec
from strongbox.pki.private_keys import PublicKey, detect_key_type

_EXTENSION_REQUEST = x509.ObjectIdentifier("1.2.840.113549.1.9.14")
_USAGES = (
    x509.KeyUsage(True, *[False] * 8),  # digitalSignature alone
    x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]),
)
_UNREADABLE = (
    ValueError,
    UnsupportedAlgorithm,
    x509.DuplicateExtension,
    x509.InvalidVersion,
    x509.UnsupportedGeneralNameType,
)
_MAX_PROBLEM_LENGTH = 300


class UndeclaredCsrError(OperatorError):
    """A CSR requests something that was not declared. The message follows the CSR's name."""


def parse_declared_csr(content: bytes, spec: LeafSpec) -> x509.CertificateSigningRequest:
    """Return the CSR in a PEM file, if it requests exactly *spec*.

    :raises UndeclaredCsrError: otherwise.
    """
    return _parse_csr(content, lambda request: _find_undeclared(request, spec))


def read_csr_public_key(content: bytes) -> PublicKey:
    """Return the EC or RSA public key of the CSR in a PEM file, whatever else it requests.

    :raises UndeclaredCsrError: unless the file has one such CSR, signed by that key.
    """
    public_key = _parse_csr(content, _find_unusable_key).public_key()
    assert isinstance(public_key, PublicKey)
    return public_key


def _find_unusable_key(request: x509.CertificateSigningRequest) -> str:
    if not isinstance(request.public_key(), PublicKey):
        return "is for neither an EC nor an RSA key"
    return "" if request.is_signature_valid else "is not signed by its own key"


def _parse_csr(
    content: bytes, find_problem: Callable[[x509.CertificateSigningRequest], str]
) -> x509.CertificateSigningRequest:
    try:
        text = decode_text(content, "replace")
        request = x509.load_pem_x509_csr(text.encode())
        problem = find_problem(request)
        if text.count("-----BEGIN") > 1:
            problem = "holds more than one PEM block"
    except _UNREADABLE:
        problem = "is not a valid PKCS#10 request"
    if problem:
        raise UndeclaredCsrError(escape_unprintable(problem[:_MAX_PROBLEM_LENGTH]))
    return request


def encode_declared_csr(content: bytes, spec: LeafSpec) -> bytes:
    """Return the checked CSR alone, in PEM, so that a CA's parser cannot find another around it.

    :raises UndeclaredCsrError: if it does not request exactly *spec*.
    """
    return parse_declared_csr(content, spec).public_bytes(Encoding.PEM)


def _find_undeclared(request: x509.CertificateSigningRequest, spec: LeafSpec) -> str:
    """Return the first difference between a CSR and *spec*, or an empty string."""
    if request.subject != spec.subject:
        return f"has the subject {request.subject.rfc4514_string()}"
    if detect_key_type(request.public_key()) is not spec.key_type:
        return f"is not for a key of the type {spec.key_type}"
    if not request.is_signature_valid:
        return "is not signed by its own key"
    # Some CAs read SANs and certificate templates from attributes, or from a second list of
    # extensions.
    attributes = [attribute.oid for attribute in request.attributes]
    if attributes not in ([], [_EXTENSION_REQUEST]):
        return f"has the attributes {abbreviate([oid.dotted_string for oid in attributes])}"
    names: set[x509.GeneralName] = set()
    for extension in request.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            names = {*extension.value}
        elif extension.value not in _USAGES:
            return f"requests the extension {extension.value}"
    declared = {*spec.subject_alt_names}
    for verb, different in (("requests", names - declared), ("lacks", declared - names)):
        if different:
            return f"{verb} the SANs {abbreviate(sorted(str(name.value) for name in different))}"
    return ""
