"""Maps external certificate subjects and OIDC token claims to principals. Pure.

Holds the settings of these applications, and renders the mapping file that brokers read.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Annotated

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID
from pydantic import AfterValidator, BeforeValidator, Field

from strongbox.engine.settings import Settings

# OpenSSL's names for the attributes that RFC 2253 lacks. ClientCertificate.java has them too.
ATTRIBUTES = {
    x509.ObjectIdentifier(number): name
    for number, name in (
        ("1.2.840.113549.1.9.1", "emailAddress"),
        ("1.2.840.113549.1.9.2", "unstructuredName"),
        ("1.3.6.1.4.1.311.60.2.1.1", "jurisdictionL"),
        ("1.3.6.1.4.1.311.60.2.1.2", "jurisdictionST"),
        ("1.3.6.1.4.1.311.60.2.1.3", "jurisdictionC"),
        ("2.5.4.4", "SN"),
        ("2.5.4.5", "serialNumber"),
        ("2.5.4.12", "title"),
        ("2.5.4.13", "description"),
        ("2.5.4.15", "businessCategory"),
        ("2.5.4.17", "postalCode"),
        ("2.5.4.18", "postOfficeBox"),
        ("2.5.4.20", "telephoneNumber"),
        ("2.5.4.41", "name"),
        ("2.5.4.42", "GN"),
        ("2.5.4.43", "initials"),
        ("2.5.4.44", "generationQualifier"),
        ("2.5.4.46", "dnQualifier"),
        ("2.5.4.65", "pseudonym"),
        ("2.5.4.72", "role"),
        ("2.5.4.97", "organizationIdentifier"),
    )
}
_OID_BY_NAME = {name: number for number, name in ATTRIBUTES.items()} | {
    "street": NameOID.STREET_ADDRESS
}
_ESCAPED = re.compile(r'[,=+<>#;"\\]|^ +| +$')
_SUPPORTED_ATTRIBUTES = {"CN", "OU", "O", "L", "ST", "C", "STREET", "DC", "UID", *_OID_BY_NAME}
# Matches an attribute name, or an escaped character: that is no separator, and may be a backslash.
_ATTRIBUTE_NAME = re.compile(r"(?:^|[,+])([A-Za-z][A-Za-z0-9-]*|[0-9.]+)=|\\.")


def _normalize_subjects(values: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(map(_normalize_subject, values or ("",)))


def _normalize_subject(text: str) -> str:
    """Validate a subject DN and return it as Java formats it, with Java's additional escapes."""
    excerpt, text = text[:80], text.removeprefix("subject=")
    if unsupported := [
        name for name in _ATTRIBUTE_NAME.findall(text) if name and name not in _SUPPORTED_ATTRIBUTES
    ]:
        raise ValueError(
            f"{excerpt!r} has the attribute {unsupported[0]}, which is not supported: write the "
            "subject as `openssl x509 -noout -subject -nameopt RFC2253 -in FILE` prints it. If "
            "that shows the same attribute, request a certificate without it"
        )
    try:
        name = x509.Name.from_rfc4514_string(text, _OID_BY_NAME)
    except ValueError as error:
        if reason := str(error):  # the DN was parsed, but a value is invalid
            raise ValueError(
                f"{excerpt!r} is not a valid subject ({reason}): write it as `openssl x509 -noout "
                "-subject -nameopt RFC2253 -in FILE` prints it. If that is the same, request a "
                "certificate with a valid subject"
            ) from None
        name = x509.Name([])
    if not name.rdns:
        raise ValueError(
            f"{excerpt!r} is not a certificate's subject: write it as `openssl x509 -noout "
            "-subject -nameopt RFC2253 -in FILE` prints it"
        )
    if not all(str(part.value).isprintable() for part in name):
        raise ValueError(
            f"{excerpt!r} has non-printable characters: request a certificate without them"
        )
    return ",".join(_format_rdn(part) for part in reversed(name.rdns))


def _format_rdn(part: x509.RelativeDistinguishedName) -> str:
    # The attributes of a multi-valued RDN are ordered by their DER encoding.
    items = sorted(part, key=lambda item: x509.Name([item]).public_bytes())
    return "+".join(
        f"{ATTRIBUTES.get(item.oid, item.rfc4514_attribute_name)}="
        f"{_escape_dn_value(str(item.value))}"
        for item in items
    )


def _escape_dn_value(value: str) -> str:
    return _ESCAPED.sub(lambda found: "".join(f"\\{sign}" for sign in found[0]), value)


def _expand_subject_shorthand(value: object) -> object:
    return value if isinstance(value, dict) else {"subject": value}


def _validate_token_claim_values(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        if not value.isprintable() or value != value.strip() or not value:
            raise ValueError(
                f"{value[:80]!r} is empty, or has surrounding spaces or non-printable characters: "
                "write the claim's value as `check.py` in the application's bundle prints it"
            )
    return values


class ExternalApplication(Settings):
    """An application that an external CA or an identity provider authenticates."""

    subject: Annotated[tuple[str, ...], AfterValidator(_normalize_subjects)] = Field(
        default=(),
        strict=False,
        description="Subject (DN) of the application's certificate, in RFC 2253 form. List "
        "several while one replaces another.",
    )
    value: Annotated[tuple[str, ...], AfterValidator(_validate_token_claim_values)] = Field(
        default=(),
        strict=False,
        description="Value of the provider's `claim` in the application's tokens. List several "
        "while one replaces another.",
    )
    same_as_certificate: bool = Field(
        default=False,
        description="Confirms that this is the application that has a client certificate with the "
        "same name. Both have the same ACLs.",
    )

    @property
    def subjects_or_token_claims(self) -> tuple[str, ...]:
        """The certificate subjects or token claim values that identify the application."""
        return self.subject or self.value


Applications = dict[str, Annotated[ExternalApplication, BeforeValidator(_expand_subject_shorthand)]]


def render_principal_mapping(
    listeners: Mapping[str, Mapping[str, ExternalApplication]],
    issuers: Mapping[str, Sequence[x509.Certificate]],
    people: Mapping[str, Mapping[str, str]] = MappingProxyType({}),
) -> bytes:
    """Render the principal mapping file that ListedNames.java and TokenNames.java read.

    :param issuers: the external CAs that may sign application certificates, by listener.
    :param people: by listener, the users' e-mail domains, each with the token claim that holds the
        address. An empty domain matches no user.
    """
    lines = [
        f"{listener} {base64.b64encode(item.public_bytes(Encoding.DER)).decode()}\n"
        for listener, certificates in sorted(issuers.items())
        for item in certificates
    ]
    lines += [
        f"{listener} {name} {subject}\n"
        for listener, applications in sorted(listeners.items())
        for name, item in sorted(applications.items())
        for subject in item.subjects_or_token_claims
    ]
    lines += [
        f"{listener} @{domain} {claim}\n"
        for listener, domains in sorted(people.items())
        for domain, claim in sorted(domains.items())
    ]
    return "".join(lines).encode()
