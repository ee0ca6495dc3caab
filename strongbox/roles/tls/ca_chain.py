"""Builds the CSR with which a company certifies a cluster's CA, and validates its response. Pure.

Servers present the resulting chain, but truststores keep the CA's self-signed certificate. So the
chain grants no access: it is validated for the clients that trust only the company's root.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Sequence
from functools import cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.pki.certificate_profiles import (
    CLIENT_AUTH,
    SERVER_AUTH,
    LeafSpec,
    make_certificate_builder,
)
from strongbox.pki.cluster_cas import CertificateAuthority
from strongbox.pki.external_ca import REISSUE_ROOT, Chain, ExternalCaError
from strongbox.pki.name_constraints import (
    ALL_ADDRESSES,
    ANY_DOMAIN,
    describe_forbidden_names,
    format_name,
    get_name_constraints,
    has_foreign_subjects,
    is_within_any,
    list_excluded_names,
    list_malformed_constraints,
    list_permitted_clients,
    list_permitted_names,
    list_subtrees,
    normalize_subject,
)
from strongbox.pki.private_keys import PrivateKey
from strongbox.pki.unsupported_algorithms import find_unsupported_algorithm
from strongbox.roles.tls.keystore_diff import find_extension, is_issued_by

REQUEST_AND_IMPORT = (
    "run `strongbox ca request -i INVENTORY`, have the CSR signed, and run `strongbox ca import -i "
    "INVENTORY FILE`"
)
FORBIDDEN_NAME_FIX = (
    f"choose a permitted name, or {REQUEST_AND_IMPORT}. In an emergency, see `strongbox help "
    "company-root`"
)
# No certificate can prevent this: hosts present one certificate as servers and as clients.
REMAINING_CLIENTS = (
    "Java ignores a CA's extended key usage. So Java servers that trust the root accept as clients "
    "the certificates of this cluster's servers, and any that the holder of a CA's key issues "
    "within the permitted names, with any common name. Such servers must authorize clients by "
    "issuer or whole subject."
)
_USAGE_NAMES = {SERVER_AUTH: "serverAuth", CLIENT_AUTH: "clientAuth"}
_GO_CONSTRAINTS = (x509.DNSName, x509.IPAddress, x509.RFC822Name, x509.UniformResourceIdentifier)
# The ASN.1 tags of UTF8String and PrintableString, which Java treats as equal, and of a type that
# Go cannot parse.
_INTERCHANGEABLE_STRINGS, _UNIVERSAL_STRING = {12, 19}, 28
# Java accepts 8 certificates from a client, in a handshake message of 32 KiB.
_MAX_LENGTH, _MAX_BYTES = 7, 24 * 1024
_MIN_RSA_BITS = 2048
# CAs that all certify each other have more paths than can be tried.
_MAX_SEARCH_STEPS = 1000
_CONSTRAINT_TYPES: dict[type, str] = {
    x509.DNSName: "DNS names",
    x509.RFC822Name: "email addresses",
    x509.UniformResourceIdentifier: "URIs",
}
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

    OpenSSL and Go enforce that extended key usage, and Java needs `add_subject_constraints`. Go
    rejects those in a critical extension. All three enforce what they know of a non-critical one.
    """
    builder = x509.CertificateSigningRequestBuilder().subject_name(own.subject)
    for extension in own.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    builder = builder.add_extension(x509.ExtendedKeyUsage([SERVER_AUTH]), False)
    is_critical = _is_supported_by_go(constraints)
    return builder.add_extension(constraints, is_critical).sign(key, hashes.SHA256())


def _is_supported_by_go(constraints: x509.NameConstraints) -> bool:
    names = (*(constraints.permitted_subtrees or ()), *(constraints.excluded_subtrees or ()))
    return all(isinstance(name, _GO_CONSTRAINTS) for name in names)


def has_same_key(one: x509.Certificate, other: x509.Certificate) -> bool:
    try:
        return one.public_key() == other.public_key()
    except ValueError, UnsupportedAlgorithm:
        return False


def is_cross_certificate(certificate: x509.Certificate, own: x509.Certificate) -> bool:
    """Whether another CA issued the certificate for the key of the CA certificate *own*."""
    return has_same_key(certificate, own) and not is_issued_by(certificate, own)


def list_paths_to_roots(
    certificate: x509.Certificate, others: Sequence[x509.Certificate], now: datetime.datetime
) -> list[Chain]:
    """Return the paths from a certificate to a root, the preferred one first.

    A CA may have several certificates, as after cross-signing, and CAs may share a name.

    :param others: in order of preference, among issuers that are equally suitable.
    :raises ExternalCaError: if each path lacks an issuer, or has a signature that cannot be used.
    """

    @cache
    def list_signers(below: x509.Certificate) -> list[x509.Certificate]:
        signers = [
            other
            for other in others
            if other.subject == below.issuer and is_issued_by(below, other)
        ]
        return sorted(
            signers, key=lambda signer: (not _is_valid(signer, now), not _is_root(signer))
        )

    paths: list[Chain] = []
    dead_ends: list[Chain] = []
    problems: list[str] = []
    pending: list[Chain] = [(certificate,)]
    for _ in range(_MAX_SEARCH_STEPS):
        if not pending:
            break
        path = pending.pop()
        if problem := find_unsupported_algorithm(path[-2:]):
            problems.append(problem)
        elif len(path) > 1 and _is_root(path[-1]):
            paths.append(path)
        elif signers := [signer for signer in list_signers(path[-1]) if not _is_loop(path, signer)]:
            pending += [(*path, signer) for signer in reversed(signers)]
        else:
            dead_ends.append(path)
    if paths:
        return paths
    if pending:
        raise ExternalCaError(
            "these CAs certify each other in too many ways: name only the certificates of one path "
            "to the root"
        )
    problems += (_describe_missing_issuer(dead_end, others) for dead_end in dead_ends[:_MAX_LENGTH])
    raise ExternalCaError(". On another path, ".join(dict.fromkeys(problems)))


def _is_loop(path: Chain, issuer: x509.Certificate) -> bool:
    """Whether the issuer's CA is in the path already. Its root certificate may end the path."""
    is_repeated = any(ca.subject == issuer.subject and has_same_key(ca, issuer) for ca in path)
    return is_repeated and not _is_root(issuer)


def _describe_missing_issuer(path: Chain, others: Sequence[x509.Certificate]) -> str:
    last = path[-1]
    name, subject = last.issuer.rfc4514_string(), last.subject.rfc4514_string()
    key_id = find_extension(last, x509.AuthorityKeyIdentifier)
    which = ""
    if key_id and key_id.key_identifier:
        which = f" (its key identifier is {key_id.key_identifier.hex(':')})"
    named = [other for other in others if other.subject == last.issuer and other not in path]
    if not named or any(is_issued_by(last, candidate) for candidate in named):
        return (
            f"the certificate of its CA {name} is missing{which}: name the files with all "
            "intermediate CAs and the self-signed root too"
        )
    if problem := find_unsupported_algorithm([last, named[0]]):
        return problem
    if all(candidate.subject.public_bytes() != last.issuer.public_bytes() for candidate in named):
        return (
            f"{subject} encodes its issuer {name} differently from that CA's certificate, which "
            f"not all clients accept: ask for the CA's certificate with that encoding{which}"
        )
    return (
        f"{name} did not sign {subject} with the key in this certificate, so that CA may have "
        f"several keys: ask for the certificate of the one that signed{which}"
    )


def needs_link(own: x509.Certificate, path: Chain) -> bool:
    """Whether the company gave the CA another subject, by which no client would find it."""
    return normalize_subject(path[0].subject) != normalize_subject(own.subject)


def issue_link(own: x509.Certificate, path: Chain, key: PrivateKey) -> x509.Certificate:
    """Have the CA, under the subject that the company gave it, certify its own subject."""
    extensions = [extension.value for extension in own.extensions]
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
    yield from _list_problems_of_each_ca(own, path, now, is_linked=is_linked)
    for ca in path[:-1]:
        for what in _list_unparsable_fields(ca):
            yield (
                f"{ca.subject.rfc4514_string()} has {what}, so Java or Go could not read the "
                "servers' certificates: ask for a certificate without it"
            )
    if not is_linked:
        yield from _list_issuer_match_problems(own, path[0])
    if forbidden := _describe_forbidden_names_with_fix(own, path, specs):
        yield forbidden
    size = sum(len(ca.public_bytes(Encoding.DER)) for ca in path)
    if len(path) > _MAX_LENGTH or size > _MAX_BYTES:
        yield (
            f"the chain has {len(path)} certificates with {size} bytes: ask for one with at most "
            f"{_MAX_LENGTH} and {_MAX_BYTES}, as Java limits its size"
        )


def _list_problems_of_each_ca(
    own: x509.Certificate, path: Chain, now: datetime.datetime, *, is_linked: bool
) -> Iterator[str]:
    """Yield each CA's own problems, and a path length that is too short for the CAs below it."""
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


def _list_issuer_match_problems(own: x509.Certificate, signed: x509.Certificate) -> Iterator[str]:
    """Yield why clients would not take *signed* for the issuer of the certificates from *own*."""
    if _list_string_types(signed.subject) - _INTERCHANGEABLE_STRINGS:
        yield (
            "the subject has a string type that Java does not match with the CSR's: ask for "
            "UTF8String or PrintableString"
        )
    ours = find_extension(own, x509.SubjectKeyIdentifier)
    theirs = find_extension(signed, x509.SubjectKeyIdentifier)
    if ours and theirs and ours != theirs:
        yield (
            f"the subject key identifier was changed to {theirs.digest.hex(':')}, so OpenSSL would "
            f"not find this CA: ask for the CSR's, {ours.digest.hex(':')}. If your company's "
            "CA always derives its own, ask for a different subject, with path length 1"
        )


def _describe_forbidden_names_with_fix(
    own: x509.Certificate, path: Chain, specs: Sequence[LeafSpec]
) -> str:
    link = (own,) if needs_link(own, path) else ()
    by_signed = describe_forbidden_names((*link, path[0]), specs)
    by_company = describe_forbidden_names((*link, *path[1:]), specs)
    if not by_signed and not by_company:  # this adds the subject that the company signed
        by_company = describe_forbidden_names(path, specs)
    if by_company:
        return (
            f"{by_company}. No CSR changes the constraints of your company's own CA: have the CSR "
            "signed by a CA that permits these names, or see `strongbox help external-ca`"
        )
    return by_signed and f"{by_signed}: ask for the constraints of a new `strongbox ca request`"


def _list_string_types(name: x509.Name) -> set[int]:
    """Return the ASN.1 tags of the values in `name`, for which cryptography has no accessor."""
    tags = set()
    for attribute in name:
        der = x509.Name([attribute]).public_bytes()
        for _ in ("name", "RDN", "attribute"):  # enter each; a long length takes further bytes
            der = der[2 + max(0, der[1] - 0x80) :]
        tags.add(der[2 + der[1]])  # after the OID
    return tags


def _list_unparsable_fields(ca: x509.Certificate) -> Iterator[str]:
    """Yield what would also stop servers and clients with a bundle, as they parse the chain."""
    if ca.serial_number < 0:
        yield "a negative serial number"
    if _UNIVERSAL_STRING in _list_string_types(ca.subject) | _list_string_types(ca.issuer):
        yield "a name in UniversalString"
    malformed = list_malformed_constraints(ca)
    for name in list_subtrees(ca):
        is_any_domain = name == ANY_DOMAIN
        if type(name) in _CONSTRAINT_TYPES and name.value in malformed and not is_any_domain:
            which = "the" if name.value else "the empty"
            yield f"{which} name constraint {name.value!r} for {_CONSTRAINT_TYPES[type(name)]}"


def _list_ca_problems(ca: x509.Certificate, now: datetime.datetime) -> Iterator[str]:
    if now > ca.not_valid_after_utc:
        yield f"expired on {ca.not_valid_after_utc:%Y-%m-%d %H:%M} UTC: ask for a current one"
    if now < ca.not_valid_before_utc:
        yield f"is not valid before {ca.not_valid_before_utc:%Y-%m-%d %H:%M} UTC: import it then"
    basic, usage = find_extension(ca, x509.BasicConstraints), find_extension(ca, x509.KeyUsage)
    if not (basic and basic.ca) or (usage and not usage.key_cert_sign):
        fix = REISSUE_ROOT if _is_root(ca) else "have it signed with a profile for subordinate CAs"
        yield f"lacks CA:TRUE or keyCertSign: {fix}"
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
        if any(has_same_key(ca, link) for link in path):
            return (
                f"{file} trusts {ca.subject.rfc4514_string()}, which is above this CA, so the "
                "listener would trust its certificates too: list only the CAs that sign your "
                "applications' certificates there, and have another CA sign this one"
            )
    return ""


def list_chain_warnings(
    own: x509.Certificate, path: Chain, requested: x509.NameConstraints | None = None
) -> Iterator[str]:
    """Yield what the operator should know about a usable chain.

    :param requested: the CSR's name constraints, if they are known.
    """
    yield from _list_excess_permissions(own, path, requested)
    if not needs_link(own, path) and path[0].subject.public_bytes() != own.subject.public_bytes():
        yield (
            "the subject was encoded differently, so Go clients need a bundle's truststore; Java "
            f"and OpenSSL accept the root alone. To avoid that, {_KEEP_SUBJECT}"
        )
    constraints = filter(None, map(get_name_constraints, path))
    subtrees = [subtree for item in constraints for subtree in item.permitted_subtrees or ()]
    domains = [subtree.value for subtree in subtrees if isinstance(subtree, x509.DNSName)]
    if any(
        extension.critical and not _is_supported_by_go(extension.value)
        for ca in path
        for extension in ca.extensions
        if isinstance(extension.value, x509.NameConstraints)
    ):
        yield (
            "the chain has critical name constraints on subjects or other names that Go does not "
            "support, so Go clients need a bundle's truststore: to avoid that, ask for them "
            "non-critical"
        )
    if dotted := [
        domain for domain in domains if domain.startswith(".") and domain[1:] not in domains
    ]:
        yield (
            f"older Java clients that trust only the root match no name against {dotted[0]}: ask "
            "for name constraints without a leading dot"
        )


def describe_chain_scope(path: Chain) -> str:
    """Say what a CA's key can issue for those who trust only the root.

    The root's own restrictions do not count, here and in the warnings, as Java ignores them.
    """
    cas, depth = _get_constraining_cas(path), _get_path_length(path)
    names = ", ".join(sorted(map(format_name, list_permitted_names(cas))))
    if excluded := list_excluded_names(cas):
        names += f", except {', '.join(map(format_name, excluded))}"
    return escape_unprintable(
        f"permits {_format_usages(_list_usages(cas))}; "
        f"{'any path length' if depth is None else f'path length {depth}'}; {names}"
    )


def list_stored_chain_warnings(ca: CertificateAuthority, now: datetime.datetime) -> Iterator[str]:
    """Yield what a CA's stored chains permit beyond any request."""
    if ca.chain and _is_unexpired(ca.chain, now):
        yield from map(escape_unprintable, _list_excess_permissions(ca.certificate, ca.chain))
    yield from list_replaced_chain_warnings(ca, now)


def list_replaced_chain_warnings(ca: CertificateAuthority, now: datetime.datetime) -> Iterator[str]:
    """Yield each replaced chain with which the CA's clients still pass elsewhere.

    Servers have presented it, so anyone may have a copy.
    """
    for number, chain in sorted(ca.chains.items())[:-1]:
        cas = _get_constraining_cas(chain)
        has_clients = list_permitted_clients(ca.certificate, cas) or _has_client_usage(cas)
        if has_clients and _is_unexpired(chain, now):
            end = min(ca.not_valid_after_utc for ca in chain)
            yield (
                f"with the replaced chain {ca.get_chain_path(number).name}, servers that trust the "
                f"root can accept this CA's clients until {end:%Y-%m-%d}: have the company revoke "
                f"serial {cas[0].serial_number:#x}, and rotate this CA, as few servers check for "
                "revocation; see `strongbox help company-root`"
            )


def _list_excess_permissions(
    own: x509.Certificate, path: Chain, requested: x509.NameConstraints | None = None
) -> Iterator[str]:
    cas = _get_constraining_cas(path)
    names = list_permitted_names(cas)
    excess = []
    if clients := list_permitted_clients(own, cas):
        excess.append(
            f"does not exclude {', '.join(map(format_name, clients))}, so Java servers that trust "
            "the root can accept such client certificates of this cluster"
        )
    if has_foreign_subjects(own, names):
        excess.append("permits subjects outside this cluster")
    usages = _list_usages(cas)
    if _has_client_usage(cas):
        excess.append(
            f"permits {_format_usages(usages)}, so also Go and OpenSSL servers that trust the root "
            "can accept this CA's certificates as clients"
        )
    elif usages != [SERVER_AUTH]:
        excess.append(f"permits {_format_usages(usages)}")
    # A link needs one level, with which the key can already create any number of CAs.
    if _get_path_length(path) != 0 and not needs_link(own, cas):
        excess.append("has no path length 0, so this CA's key can create further CAs")
    unrestricted = [name for name in names if name in (ANY_DOMAIN, *ALL_ADDRESSES)]
    if unrestricted:
        kinds = ("DNS names" if kind == ANY_DOMAIN else "IP addresses" for kind in unrestricted)
        excess.append(
            f"does not restrict {' or '.join(dict.fromkeys(kinds))}, so this CA's key can "
            "impersonate other servers to whoever trusts the root"
        )
    if excess:
        yield (
            f"the chain {'. It '.join(excess)}. To correct that, have a new `strongbox ca request` "
            "signed with all its extensions; see `strongbox help company-root`"
        )
    if requested:
        asked = [*unrestricted, *(requested.permitted_subtrees or ())]
        hosts = (name for name in names if not isinstance(name, x509.DirectoryName))
        if more := [format_name(host) for host in hosts if not is_within_any(host, asked)]:
            yield (
                f"the chain also permits {abbreviate(more)}, so this CA's key can impersonate "
                "servers there: unless you requested that, ask for the CSR's name constraints"
            )


def _get_constraining_cas(chain: Chain) -> Chain:
    """Return a chain without its root, and without a link, which the key's holder can replace."""
    is_linked = len(chain) > 2 and has_same_key(chain[0], chain[1])
    return chain[1:-1] if is_linked else chain[:-1]


def _get_path_length(chain: Chain) -> int | None:
    """Return how many levels of CAs may follow the cluster's; None if there is no limit."""
    limits = [
        basic.path_length - below
        for below, ca in enumerate(_get_constraining_cas(chain))
        if (basic := find_extension(ca, x509.BasicConstraints)) and basic.path_length is not None
    ]
    return min(limits, default=None)


def _list_usages(cas: Chain) -> list[x509.ObjectIdentifier] | None:
    """Return the extended key usages that all these CAs permit; None if none restricts them."""
    found = filter(None, (find_extension(ca, x509.ExtendedKeyUsage) for ca in cas))
    limits = [
        subtree for subtree in found if ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE not in subtree
    ]
    if not limits:
        return None
    return [usage for usage in limits[0] if all(usage in limit for limit in limits)]


def _has_client_usage(cas: Chain) -> bool:
    usages = _list_usages(cas)
    return usages is None or CLIENT_AUTH in usages


def _format_usages(usages: Sequence[x509.ObjectIdentifier] | None) -> str:
    if usages is None:
        return "any extended key usage"
    return " and ".join(_USAGE_NAMES.get(usage, usage.dotted_string) for usage in usages)


def _is_unexpired(chain: Chain, now: datetime.datetime) -> bool:
    return all(now <= ca.not_valid_after_utc for ca in chain)


def _is_valid(ca: x509.Certificate, now: datetime.datetime) -> bool:
    return ca.not_valid_before_utc <= now <= ca.not_valid_after_utc


def _is_root(ca: x509.Certificate) -> bool:
    """Whether a certificate is self-signed, and not signed by another key of the same name.

    A root's signature protects nothing and may use SHA-1, so it need not be valid.
    """
    if ca.subject != ca.issuer:
        return False
    is_other_key = False
    try:
        ca.verify_directly_issued_by(ca)
        return True
    except InvalidSignature:
        is_other_key = True
    except ValueError, TypeError, UnsupportedAlgorithm:
        pass
    signer = find_extension(ca, x509.AuthorityKeyIdentifier)
    own = find_extension(ca, x509.SubjectKeyIdentifier)
    if signer and own and signer.key_identifier:
        return signer.key_identifier == own.digest
    return not is_other_key
