"""Describes a certificate that `cryptography` cannot parse, for the CA's owner. Pure."""

from __future__ import annotations

import warnings

from cryptography import x509

from strongbox.pki.keystores import certificate_fingerprint

_PARSE_ERRORS = (ValueError, TypeError, KeyError, x509.UnsupportedGeneralNameType)
_MALFORMED = (
    "a malformed name or extension: ask for a certificate that follows RFC 5280, and show your PKI "
    "team the output of `openssl x509 -text` for this one. Common causes are empty name "
    "constraints, which AD CS adds for each type of name that its policy file leaves out, and an "
    "IP constraint that is not a network such as 10.8.0.0/255.255.0.0"
)


def describe_malformed_certificate(certificate: x509.Certificate) -> str:
    """Say what to ask for if a field is unreadable; empty if all are readable."""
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
            return f"{name} has {_MALFORMED}"
    return ""
