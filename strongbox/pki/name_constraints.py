"""Proposes and evaluates the name constraints of a CA certificate (RFC 5280, 4.2.1.10). Pure.

They are evaluated for a certificate that does not exist yet, so a dry run needs no CA key.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Sequence

from cryptography import x509
from cryptography.x509.oid import NameOID

from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki.certificate_profiles import LeafSpec

_PREFIX_LENGTHS = {4: 24, 6: 64}
_DOMAIN = r"[\w-]+(\.[\w-]+)*"
_SYNTAX: dict[type, str] = {
    x509.DNSName: rf"(\.?{_DOMAIN})?",
    x509.RFC822Name: rf"([\w.+-]+@|\.)?{_DOMAIN}",
    x509.UniformResourceIdentifier: rf"(?![\d.]+$)\.?{_DOMAIN}",
}
ALL_ADDRESSES = [x509.IPAddress(ipaddress.ip_network(network)) for network in ("0.0.0.0/0", "::/0")]
ANY_DOMAIN, _ANY_SUBJECT = x509.DNSName(""), x509.DirectoryName(x509.Name([]))


def propose_name_constraints(
    specs: Iterable[LeafSpec], more: Iterable[x509.GeneralName] = ()
) -> x509.NameConstraints:
    """Permit the servers' SANs, and further hosts in their domains and subnets."""
    desired = {*more}
    for spec in specs:
        for name in spec.subject_alt_names:
            if isinstance(name, x509.IPAddress):
                network = (str(name.value), _PREFIX_LENGTHS[name.value.version])
                desired.add(x509.IPAddress(ipaddress.ip_network(network, strict=False)))
            # Other names, such as a load balancer's, may be in a domain of someone else.
            elif name.value == spec.common_name and name.value.count(".") > 1:
                desired.add(x509.DNSName(name.value.partition(".")[2].lower()))
            else:
                desired.add(x509.DNSName(name.value.lower()))
    permitted = [
        subtree
        for subtree in desired
        if not any(_is_within(subtree, other) for other in desired - {subtree})
    ]
    # A type of name that is not mentioned would be unrestricted.
    if not any(isinstance(subtree, x509.DNSName) for subtree in permitted):
        permitted.append(x509.DNSName("invalid"))
    has_addresses = any(isinstance(subtree, x509.IPAddress) for subtree in permitted)
    return x509.NameConstraints(
        sorted(permitted, key=format_name), None if has_addresses else ALL_ADDRESSES
    )


def add_subject_constraints(
    constraints: x509.NameConstraints, own: x509.Certificate, specs: Iterable[LeafSpec]
) -> x509.NameConstraints:
    """Also permit only the cluster's subjects, and exclude those of the CA *own*'s clients.

    Java ignores a CA's extended key usage, so only this makes it refuse those clients. The servers'
    units are not listed as permitted: below another constrained CA, Java would keep only the first.
    """
    servers = [x509.DirectoryName(spec.subject) for spec in specs]
    clients = [
        subtree for subtree in _list_client_subtrees(own) if not is_within_any(subtree, servers)
    ]
    return x509.NameConstraints(
        [*(constraints.permitted_subtrees or ()), _get_cluster_subtree(own)],
        [*(constraints.excluded_subtrees or ()), *clients] or None,
    )


def _get_cluster_subtree(own: x509.Certificate) -> x509.DirectoryName:
    return x509.DirectoryName(
        x509.Name(own.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME))
    )


def _list_client_subtrees(own: x509.Certificate) -> list[x509.DirectoryName]:
    """Return the subtrees with the subjects of the client-only certificates that a CA signs."""
    cluster = str(own.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)[0].value)
    with_any_name = (
        profiles.client,
        profiles.user,
        profiles.operator,
        profiles.audit_forwarder_cert_spec,
    )
    specs = [profile(cluster, "any") for profile in with_any_name]
    subtrees = {spec: x509.Name(spec.subject.rdns[:-1]) for spec in specs}
    # These share their unit with servers.
    for spec in (profiles.prometheus(cluster), profiles.zookeeper_client_cert_spec(cluster)):
        subtrees[spec] = spec.subject
    ca_name = profiles.get_common_name(own.subject)
    return [
        x509.DirectoryName(name)
        for spec, name in subtrees.items()
        if ca_name.startswith(f"{cluster} {spec.ca_name} ")
    ]


def list_permitted_names(chain: Sequence[x509.Certificate]) -> list[x509.GeneralName]:
    """Return the domains, networks and subjects that all these CAs permit, in whole or in part."""
    names: list[x509.GeneralName] = [ANY_DOMAIN, *ALL_ADDRESSES, _ANY_SUBJECT]
    for constraints in filter(None, map(get_name_constraints, chain)):
        permitted = constraints.permitted_subtrees or ()
        narrower = [subtree for subtree in permitted if is_within_any(subtree, names)]
        kept = [name for name in names if _is_allowed(name, constraints)]
        names = [*dict.fromkeys((*kept, *narrower))]
    excluded = list_excluded_names(chain)
    return [name for name in names if not is_within_any(name, excluded)]


def list_excluded_names(chain: Sequence[x509.Certificate]) -> list[x509.GeneralName]:
    """Return the domains, networks and subjects that any of these CAs excludes."""
    constraints = filter(None, map(get_name_constraints, chain))
    names = dict.fromkeys(
        subtree for item in constraints for subtree in item.excluded_subtrees or ()
    )
    return [
        name
        for name in names
        if isinstance(name, x509.DNSName | x509.IPAddress | x509.DirectoryName)
    ]


def list_permitted_clients(
    own: x509.Certificate, chain: Sequence[x509.Certificate]
) -> list[x509.DirectoryName]:
    """Return the subtrees of the CA *own*'s clients that these CAs permit, in whole or in part."""
    permitted, excluded = list_permitted_names(chain), list_excluded_names(chain)
    return [
        subtree
        for subtree in _list_client_subtrees(own)
        if any(_is_within(subtree, other) or _is_within(other, subtree) for other in permitted)
        and not is_within_any(subtree, excluded)
    ]


def has_foreign_subjects(own: x509.Certificate, names: Iterable[x509.GeneralName]) -> bool:
    """Whether the names include subjects outside the cluster of the CA *own*."""
    subjects = (name for name in names if isinstance(name, x509.DirectoryName))
    return not all(_is_within(subject, _get_cluster_subtree(own)) for subject in subjects)


def is_within_any(name: x509.GeneralName, subtrees: Iterable[x509.GeneralName]) -> bool:
    return any(_is_within(name, subtree) for subtree in subtrees)


def get_name_constraints(ca: x509.Certificate) -> x509.NameConstraints | None:
    try:
        return ca.extensions.get_extension_for_class(x509.NameConstraints).value
    except x509.ExtensionNotFound:
        return None


def list_subtrees(ca: x509.Certificate) -> list[x509.GeneralName]:
    """Return both the permitted and the excluded names."""
    found = get_name_constraints(ca)
    return [*(found.permitted_subtrees or ()), *(found.excluded_subtrees or ())] if found else []


def list_malformed_constraints(ca: x509.Certificate) -> list[str]:
    """Return the constraints that are not in the syntax of RFC 5280."""
    return [
        subtree.value
        for subtree in list_subtrees(ca)
        if type(subtree) in _SYNTAX
        and not re.fullmatch(_SYNTAX[type(subtree)], subtree.value, re.ASCII)
    ]


def describe_forbidden_names(chain: Sequence[x509.Certificate], specs: Iterable[LeafSpec]) -> str:
    """Say which names of these certificates a CA in the chain forbids; empty if none does."""
    names = [
        name
        for spec in specs
        for name in (*spec.subject_alt_names, x509.DirectoryName(spec.subject))
    ]
    for ca in chain:
        constraints = get_name_constraints(ca)
        if forbidden := [
            name for name in names if constraints and not _is_allowed(name, constraints)
        ]:
            return escape_unprintable(
                f"the name constraints of {ca.subject.rfc4514_string()} do not permit "
                f"{abbreviate([*dict.fromkeys(map(format_name, forbidden))])}"
            )
        names.append(x509.DirectoryName(ca.subject))
    return ""


def format_name(name: x509.GeneralName) -> str:
    if name in (ANY_DOMAIN, _ANY_SUBJECT):
        return "any DNS name" if name == ANY_DOMAIN else "any subject"
    if isinstance(name, x509.DirectoryName):
        return f"the subject {name.value.rfc4514_string()}"
    return f"{'IP' if isinstance(name, x509.IPAddress) else 'DNS'}:{name.value}"


def normalize_subject(name: x509.Name) -> list[set[tuple[x509.ObjectIdentifier, str]]]:
    """Return a name as OpenSSL and Java compare it: without case, spacing and string types."""
    return [
        {(attribute.oid, " ".join(str(attribute.value).lower().split())) for attribute in rdn}
        for rdn in name.rdns
    ]


def _is_allowed(name: x509.GeneralName, constraints: x509.NameConstraints) -> bool:
    if is_within_any(name, constraints.excluded_subtrees or ()):
        return False
    permitted = [
        subtree for subtree in constraints.permitted_subtrees or () if type(subtree) is type(name)
    ]
    return not permitted or is_within_any(name, permitted)


def _is_within(name: x509.GeneralName, subtree: x509.GeneralName) -> bool:
    match name, subtree:
        case x509.DNSName(), x509.DNSName():
            host, domain = name.value.lower(), subtree.value.lower()
            return domain in ("", host) or host.endswith(f".{domain.removeprefix('.')}")
        case x509.IPAddress(), x509.IPAddress():
            inner, outer = ipaddress.ip_network(name.value), ipaddress.ip_network(subtree.value)
            return inner[0] in outer and inner[-1] in outer
        case x509.DirectoryName(), x509.DirectoryName():
            prefix = normalize_subject(subtree.value)
            return normalize_subject(name.value)[: len(prefix)] == prefix
    return False
