"""Proposes and evaluates the name constraints of a CA certificate (RFC 5280, 4.2.1.10). Pure.

They are evaluated for a certificate that does not exist yet, so a dry run needs no CA key.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Sequence

from cryptography import x509

from strongbox.operator_io.text import abbreviate, escape_unprintable
from strongbox.roles.tls.pki.certificate_profiles import LeafSpec

_PREFIX_LENGTHS = {4: 24, 6: 64}
_DOMAIN = r"[\w-]+(\.[\w-]+)*"
_SYNTAX: dict[type, str] = {
    x509.DNSName: rf"(\.?{_DOMAIN})?",
    x509.RFC822Name: rf"([\w.+-]+@|\.)?{_DOMAIN}",
    x509.UniformResourceIdentifier: rf"(?![\d.]+$)\.?{_DOMAIN}",
}
_ALL_ADDRESSES = [x509.IPAddress(ipaddress.ip_network(it)) for it in ("0.0.0.0/0", "::/0")]


def propose_name_constraints(
    specs: Iterable[LeafSpec], more: Iterable[x509.GeneralName] = ()
) -> x509.NameConstraints:
    """Permit the servers' SANs, and further hosts in their domains and subnets."""
    wanted = {*more}
    for spec in specs:
        for name in spec.subject_alt_names:
            if isinstance(name, x509.IPAddress):
                network = (str(name.value), _PREFIX_LENGTHS[name.value.version])
                wanted.add(x509.IPAddress(ipaddress.ip_network(network, strict=False)))
            # Other names, such as a load balancer's, may be in a domain of someone else.
            elif name.value == spec.common_name and name.value.count(".") > 1:
                wanted.add(x509.DNSName(name.value.partition(".")[2].lower()))
            else:
                wanted.add(x509.DNSName(name.value.lower()))
    permitted = [it for it in wanted if not any(_is_within(it, other) for other in wanted - {it})]
    # A type of name that is not mentioned would be unrestricted.
    if not any(isinstance(it, x509.DNSName) for it in permitted):
        permitted.append(x509.DNSName("invalid"))
    has_addresses = any(isinstance(it, x509.IPAddress) for it in permitted)
    return x509.NameConstraints(
        sorted(permitted, key=format_name), None if has_addresses else _ALL_ADDRESSES
    )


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
        it.value
        for it in list_subtrees(ca)
        if type(it) in _SYNTAX and not re.fullmatch(_SYNTAX[type(it)], it.value, re.ASCII)
    ]


def describe_forbidden_names(chain: Sequence[x509.Certificate], specs: Iterable[LeafSpec]) -> str:
    """Say which names of these certificates a CA in the chain forbids; empty if none does."""
    names = [
        it for spec in specs for it in (*spec.subject_alt_names, x509.DirectoryName(spec.subject))
    ]
    for ca in chain:
        constraints = get_name_constraints(ca)
        if forbidden := [it for it in names if constraints and not _is_allowed(it, constraints)]:
            return escape_unprintable(
                f"the name constraints of {ca.subject.rfc4514_string()} do not permit "
                f"{abbreviate([*dict.fromkeys(map(format_name, forbidden))])}"
            )
        names.append(x509.DirectoryName(ca.subject))
    return ""


def format_name(name: x509.GeneralName) -> str:
    if isinstance(name, x509.DirectoryName):
        return f"the subject {name.value.rfc4514_string()}"
    return f"{'IP' if isinstance(name, x509.IPAddress) else 'DNS'}:{name.value}"


def normalize_subject(name: x509.Name) -> list[set[tuple[x509.ObjectIdentifier, str]]]:
    """Return a name as OpenSSL and Java compare it: without case, spacing and string types."""
    return [{(it.oid, " ".join(str(it.value).lower().split())) for it in rdn} for rdn in name.rdns]


def _is_allowed(name: x509.GeneralName, constraints: x509.NameConstraints) -> bool:
    if any(_is_within(name, it) for it in constraints.excluded_subtrees or ()):
        return False
    permitted = [it for it in constraints.permitted_subtrees or () if type(it) is type(name)]
    return not permitted or any(_is_within(name, it) for it in permitted)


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
