"""Checks whether the audit forwarder's client certificate could also impersonate a server.

That certificate is the one in ``audit_identity``.
"""

from __future__ import annotations

from collections.abc import Iterable

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from strongbox.pki.certificate_profiles import (
    SERVER_AUTH,
    find_matching_sans,
    get_common_name,
)

_FOR_SERVERS = {SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}


def server_names_cert_is_valid_for(
    certificate: x509.Certificate, names: Iterable[str]
) -> list[str]:
    """Return those of *names* for which a TLS client that trusts its CA accepts the certificate."""
    values = [item.value for item in certificate.extensions]
    # Without extended key usages a certificate is valid for every purpose.
    if any(isinstance(it, x509.ExtendedKeyUsage) and not _FOR_SERVERS & {*it} for it in values):
        return []
    patterns = {
        name.lower()
        for item in values
        if isinstance(item, x509.SubjectAlternativeName)
        for name in item.get_values_for_type(x509.DNSName)
    } or {get_common_name(certificate.subject).lower()}
    return [
        name
        for name in dict.fromkeys(names)
        if {name, f"*.{name.partition('.')[2]}"} & patterns
        or find_matching_sans(certificate, [name])
    ]
