"""Builds the CSR with which a company certifies a cluster's CA, and validates its response. Pure.

Servers present the resulting chain, but truststores keep the CA's self-signed certificate. So the
chain grants no access: it is validated for the clients that trust only the company's root.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtensionOID

from strongbox.roles.tls.keystore_diff import find_extension, is_issued_by
from strongbox.roles.tls.pki.certificate_profiles import (
    SERVER_AUTH,
    LeafSpec,
    make_certificate_builder,
)
from strongbox.roles.tls.pki.external_ca import Chain, ExternalCaError
from strongbox.roles.tls.pki.name_constraints import (
    describe_forbidden_names,
    get_name_constraints,
    list_malformed_constraints,
    list_subtrees,
    normalize_subject,
)
from strongbox.roles.tls.pki.private_keys import PrivateKey
from strongbox.roles.tls.pki.unsupported_algorithms import find_unsupported_algorithm

REQUEST_AND_IMPORT = (
    "run `strongbox ca request -i INVENTORY`, have the CSR signed, and run `strongbox ca import -i "
    "INVENTORY FILE`"
)
FORBIDDEN_NAME_FIX = (
    f"choose a permitted name, or {REQUEST_AND_IMPORT}. In an emergency, see `strongbox help "
    "company-root`"
)
# The ASN.1 tags of UTF8String and PrintableString, which Java treats as equal, and of a type that
# Go cannot parse.
_INTERCHANGEABLE_STRINGS, _UNIVERSAL_STRING = {12, 19}, 28
# Java accepts 8 certificates from a client, in a handshake message of 32 KiB.
_MAX_LENGTH, _MAX_BYTES = 7, 24 * 1024
_MIN_RSA_BITS = 2048
_KEEP_SUBJECT = "see `strongbox help company-root` for the CA's options"
# Clients reject a chain in which any other extension is critical.
_UNDERSTOOD = {
    ExtensionOID.BASIC_CONSTRAINTS,
    ExtensionOID.CERTIFICATE_POLICIES,
    ExtensionOID.EXTENDED_KEY_USAGE,
    ExtensionOID.INHIBIT_ANY_POLICY,
    ExtensionOID.KEY_USAGE,
    ExtensionOID.NAME_CONSTRAINTS,
    ExtensionOID.POLICY_CONSTRAINTS,
    ExtensionOID.POLICY_MAPPINGS,
    ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
}


def build_ca_request(
    own: x509.Certificate, key: PrivateKey, constraints: x509.NameConstraints
) -> x509.CertificateSigningRequest:
    """Request the subject and extensions of a CA's own certificate, restricted to TLS servers.

    With clientAuth, its key could issue any client identity for whoever trusts the root.
    """
    builder = x509.CertificateSigningRequestBuilder().subject_name(own.subject)
    for extension in own.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    builder = builder.add_extension(x509.ExtendedKeyUsage([SERVER_AUTH]), False)
    return builder.add_extension(constraints, True).sign(key, hashes.SHA256())


def has_same_key(one: x509.Certificate, other: x509.Certificate) -> bool:
    try:
        return one.public_key() == other.public_key()
    except (ValueError, UnsupportedAlgorithm):
        return False


def is_cross_certificate(certificate: x509.Certificate, own: x509.Certificate) -> bool:
    """Whether another CA issued the certificate for the key of the CA certificate *own*."""
    return has_same_key(certificate, own) and not is_issued_by(certificate, own)


def build_path_to_root(
    certificate: x509.Certificate, others: Sequence[x509.Certificate], now: datetime.datetime
) -> Chain:
    """Return the certificate and its issuers, up to a root.

    :param others: in order of preference, among issuers that are equally suitable.
    :raises ExternalCaError: if an issuer is missing, or its signature cannot be used.
    """
    path = [certificate]
    while len(path) == 1 or not _is_root(path[-1]):
        name = path[-1].issuer
        named = [it for it in others if it.subject == name and it not in path]
        if not named:
            raise ExternalCaError(
                f"the certificate of its CA {name.rfc4514_string()} is missing: name the files "
                "with all intermediate CAs and the root too"
            )
        signers = [it for it in named if is_issued_by(path[-1], it)]
        signers.sort(key=lambda it: (not _is_valid(it, now), not _is_root(it)))
        if problem := find_unsupported_algorithm([path[-1], (signers or named)[0]]):
            raise ExternalCaError(problem)
        if not signers:
            raise ExternalCaError(
                f"{name.rfc4514_string()} did not sign {path[-1].subject.rfc4514_string()} with "
                "the key in this certificate: ask for that CA's current certificate"
            )
        path.append(signers[0])
    return tuple(path)


def needs_link(own: x509.Certificate, path: Chain) -> bool:
    """Whether the company gave the CA another subject, by which no client would find it."""
    return normalize_subject(path[0].subject) != normalize_subject(own.subject)


def issue_link(own: x509.Certificate, path: Chain, key: PrivateKey) -> x509.Certificate:
    """Have the CA, under the subject that the company gave it, certify its own subject."""
    extensions = [it.value for it in own.extensions]
    if key_id := find_extension(path[0], x509.SubjectKeyIdentifier):
        extensions.append(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_id))
    builder = make_certificate_builder(
        own.subject, key, path[0].not_valid_before_utc, path[0].not_valid_after_utc, extensions
    )
    return builder.issuer_name(path[0].subject).sign(key, hashes.SHA256())


def list_chain_problems(
    own: x509.Certificate, path: Chain, specs: Sequence[LeafSpec], now: datetime.datetime
) -> Iterator[str]:
    """Yield each reason why clients would reject the servers' certificates, with its fix."""
    is_linked = needs_link(own, path)
    for below, ca in enumerate(path):
        name = ca.subject.rfc4514_string()
        yield from (f"{name} {problem}" for problem in _list_ca_problems(ca, now))
        basic = find_extension(ca, x509.BasicConstraints)
        limit = basic.path_length if basic else None
        if limit is not None and limit < below:
            yield (
                f"{name} has path length {limit}, but needs {below}: have the CSR signed by a CA "
                "that may issue subordinate CAs"
            )
        elif limit == below and is_linked:
            yield (
                f"the subject was changed to {path[0].subject.rfc4514_string()}, for which {name} "
                f"needs path length {below + 1}: ask for that, or for the CSR's subject "
                f"{own.subject.rfc4514_string()}; {_KEEP_SUBJECT}"
            )
    for ca in path[:-1]:
        for what in _list_unparsable_fields(ca):
            yield (
                f"{ca.subject.rfc4514_string()} has {what}, so Java or Go could not read the "
                "servers' certificates: ask for a certificate without it"
            )
    if not is_linked and _list_string_types(path[0].subject) - _INTERCHANGEABLE_STRINGS:
        yield (
            "the subject has a string type that Java does not match with the CSR's: ask for "
            "UTF8String or PrintableString"
        )
    ours, theirs = (find_extension(it, x509.SubjectKeyIdentifier) for it in (own, path[0]))
    if ours and theirs and ours != theirs and not is_linked:
        yield (
            f"the subject key identifier was changed to {theirs.digest.hex(':')}, so OpenSSL would "
            f"not find this CA: ask for the CSR's, {ours.digest.hex(':')}"
        )
    if forbidden := describe_forbidden_names((own, *path) if is_linked else path, specs):
        yield f"{forbidden}: ask for the constraints of a new `strongbox ca request`"
    size = sum(len(it.public_bytes(Encoding.DER)) for it in path)
    if len(path) > _MAX_LENGTH or size > _MAX_BYTES:
        yield (
            f"the chain has {len(path)} certificates with {size} bytes: ask for one with at most "
            f"{_MAX_LENGTH} and {_MAX_BYTES}, as Java limits its size"
        )


def _list_string_types(name: x509.Name) -> set[int]:
    return {it._type.value for it in name}  # cryptography has no public accessor


def _list_unparsable_fields(ca: x509.Certificate) -> Iterator[str]:
    """Yield what would also stop servers and clients with a bundle, as they parse the chain."""
    if ca.serial_number < 0:
        yield "a negative serial number"
    if _UNIVERSAL_STRING in _list_string_types(ca.subject) | _list_string_types(ca.issuer):
        yield "a name in UniversalString"
    yield from (f"the name constraint {it!r}" for it in list_malformed_constraints(ca))


def _list_ca_problems(ca: x509.Certificate, now: datetime.datetime) -> Iterator[str]:
    if now > ca.not_valid_after_utc:
        yield f"expired on {ca.not_valid_after_utc:%Y-%m-%d %H:%M} UTC: ask for a current one"
    if now < ca.not_valid_before_utc:
        yield f"is not valid before {ca.not_valid_before_utc:%Y-%m-%d %H:%M} UTC: import it then"
    basic, usage = find_extension(ca, x509.BasicConstraints), find_extension(ca, x509.KeyUsage)
    if not (basic and basic.ca) or (usage and not usage.key_cert_sign):
        yield "lacks CA:TRUE or keyCertSign: have it signed with a profile for subordinate CAs"
    if (usages := find_extension(ca, x509.ExtendedKeyUsage)) and SERVER_AUTH not in usages:
        yield "lacks the extended key usage serverAuth: ask for a CA that may issue for TLS servers"
    key = ca.public_key()
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < _MIN_RSA_BITS:
        yield f"has an RSA key of {key.key_size} bits: use a CA with at least {_MIN_RSA_BITS}"
    policy = find_extension(ca, x509.PolicyConstraints)
    if policy and policy.require_explicit_policy is not None and not _is_root(ca):
        yield "requires a policy, which hosts' certificates lack: ask for no requireExplicitPolicy"
    for extension in ca.extensions:
        if extension.critical and extension.oid not in _UNDERSTOOD:
            oid = extension.oid.dotted_string
            yield f"has the critical extension {oid}, which clients reject: ask for it non-critical"


def describe_trusted_superior(file: str, issuers: Chain, path: Chain) -> str:
    """Refuse a listener's CA through which the cluster's own certificates would be valid there."""
    for ca in issuers:
        if any(has_same_key(ca, it) for it in path):
            return (
                f"{file} trusts {ca.subject.rfc4514_string()}, which is above this CA, so the "
                "listener would trust its certificates too: list only the CAs that sign your "
                "applications' certificates there, and have another CA sign this one"
            )
    return ""


def list_chain_warnings(own: x509.Certificate, path: Chain) -> Iterator[str]:
    """Yield what the operator should know about a usable chain."""
    if not needs_link(own, path) and path[0].subject.public_bytes() != own.subject.public_bytes():
        yield (
            "the subject was encoded differently, so Go clients need a bundle's truststore; Java "
            f"and OpenSSL accept the root alone. To avoid that, {_KEEP_SUBJECT}"
        )
    constraints = filter(None, map(get_name_constraints, path))
    subtrees = [it for item in constraints for it in item.permitted_subtrees or ()]
    domains = [it.value for it in subtrees if isinstance(it, x509.DNSName)]
    kinds = {type(it) for ca in path for it in list_subtrees(ca)}
    if not any(domains) or x509.IPAddress not in kinds:
        yield (
            f"the chain does not restrict {'IP addresses' if any(domains) else 'DNS names'}, so "
            "this CA's key can impersonate other servers to whoever trusts the root: ask for the "
            "name constraints in the CSR"
        )
    if kinds & {x509.DirectoryName, x509.OtherName, x509.RegisteredID}:
        yield (
            "the chain constrains subjects or other names that Go does not support: if that "
            "extension is critical, Go clients need a bundle's truststore"
        )
    if dotted := [it for it in domains if it.startswith(".") and it[1:] not in domains]:
        yield (
            f"older Java clients that trust only the root match no name against {dotted[0]}: ask "
            "for name constraints without a leading dot"
        )


def _is_valid(ca: x509.Certificate, now: datetime.datetime) -> bool:
    return ca.not_valid_before_utc <= now <= ca.not_valid_after_utc


def _is_root(ca: x509.Certificate) -> bool:
    """A root's signature is not verified, as it protects nothing and may use SHA-1."""
    signer, own = (
        find_extension(ca, x509.AuthorityKeyIdentifier),
        find_extension(ca, x509.SubjectKeyIdentifier),
    )
    is_key_rollover = signer and own and signer.key_identifier not in (None, own.digest)
    return ca.subject == ca.issuer and not is_key_rollover
