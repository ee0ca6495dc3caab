"""Defines the certificate profiles of hosts, operators and clients, and issues such certificates.

Distinguished names are encoded with the organisation first, so that their RFC 2253 text, which
Kafka's principals and ZooKeeper's ACL ids use, reads ``CN=…,OU=…,O=…``.
"""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongbox.operator_io.errors import OperatorError
from strongbox.pki.private_keys import (
    KeyType,
    PrivateKey,
    PublicKey,
    generate_private_key,
)

# X.520 allows no longer common name; Java and OpenSSL refuse to encode one.
COMMON_NAME_LIMIT = 64
# A host's clock may be behind that of the operator's machine.
CLOCK_SKEW = datetime.timedelta(minutes=5)
# Client certificates are backdated further, as public CAs do: the clocks of applications are
# unknown.
BACKDATED = datetime.timedelta(hours=1)
# A CA with less time left cannot issue: its certificates would expire before they are rolled out.
LEAST_LIFETIME = datetime.timedelta(days=1)

SERVER_AUTH = ExtendedKeyUsageOID.SERVER_AUTH
CLIENT_AUTH = ExtendedKeyUsageOID.CLIENT_AUTH
# A SAN of every node_exporter, and the domain of each one's own: see `get_exporter_name`. No host
# is reached by a name under .invalid (RFC 6761).
EXPORTER_NAME = "node-exporter.strongbox.invalid"


class CaName(StrEnum):
    """The names of a cluster's three CAs.

    ``cluster`` signs for inter-broker traffic and operators, ``zookeeper`` for the ensemble and the
    brokers as its clients, and ``clients`` for applications and the listener that they connect to.
    """

    CLUSTER = "cluster"
    ZOOKEEPER = "zookeeper"
    CLIENTS = "clients"


def build_subject(common_name: str, organization: str, unit: str = "") -> x509.Name:
    """Build the distinguished name ``CN=common_name[,OU=unit],O=organization``."""
    parts = [(NameOID.ORGANIZATION_NAME, organization)]
    if unit:
        parts.append((NameOID.ORGANIZATIONAL_UNIT_NAME, unit))
    parts.append((NameOID.COMMON_NAME, common_name))
    return x509.Name([x509.NameAttribute(oid, value) for oid, value in parts])


def get_common_name(name: x509.Name) -> str:
    """Return the CN of a distinguished name, or the whole name if it has no CN."""
    found = name.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(found[0].value) if found else name.rfc4514_string()


def build_ca_subject(cluster: str, name: CaName, generation: int) -> x509.Name:
    """Build the subject of a CA certificate. It includes the generation, so that an issuer name
    identifies one key.
    """
    return build_subject(f"{cluster} {name} CA g{generation}", cluster)


class CertificateIssueError(OperatorError):
    """A certificate cannot be issued. The message is one line with the reason."""


@dataclass(frozen=True)
class LeafSpec:
    """The required contents of a leaf certificate, and the CA that issues it.

    ``usages`` are the extended key usages. ``dns_names`` and ``addresses`` are the SANs, which a
    client-only certificate may lack.
    """

    ca_name: CaName
    common_name: str
    unit: str
    organization: str
    usages: tuple[x509.ObjectIdentifier, ...]
    dns_names: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    key_type: KeyType = KeyType.EC_P256
    backdated: datetime.timedelta = CLOCK_SKEW

    @property
    def subject(self) -> x509.Name:
        return build_subject(self.common_name, self.organization, self.unit)

    @property
    def subject_alt_names(self) -> list[x509.GeneralName]:
        """The SANs, without duplicates.

        An IP address in ``dns_names`` becomes an IP SAN, as no client matches an address against
        DNS SANs.
        """
        return list(dict.fromkeys(map(parse_san, (*self.dns_names, *self.addresses))))


def find_matching_sans(certificate: x509.Certificate, names: Iterable[str]) -> list[str]:
    """Return those of the host names and IP addresses that are SANs of the certificate."""
    try:
        sans = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, x509.ExtensionNotFound, x509.DuplicateExtension:
        return []
    return [name for name in names if parse_san(name) in sans]


def parse_san(text: str) -> x509.DNSName | x509.IPAddress:
    try:
        return x509.IPAddress(ipaddress.ip_address(text))
    except ValueError:
        return x509.DNSName(text)


@dataclass(frozen=True)
class IssuedLeaf:
    """A newly issued certificate with its private key, which exists only in memory until it is
    delivered.
    """

    key: PrivateKey = field(repr=False)
    certificate: x509.Certificate


def _host_cert_spec(
    ca_name: CaName,
    unit: str,
    cluster: str,
    hostname: str,
    addresses: Iterable[str] = (),
    extra_names: Iterable[str] = (),
    logs_in: bool = True,
) -> LeafSpec:
    """Return the spec of a host's server certificate.

    :param extra_names: advertised names and load balancers.
    :param logs_in: whether the host also presents it as a client certificate to other servers.
    """
    usages = (SERVER_AUTH, CLIENT_AUTH) if logs_in else (SERVER_AUTH,)
    names = (hostname, *extra_names)
    return LeafSpec(ca_name, hostname, unit, cluster, usages, names, tuple(addresses))


# An ensemble member: server for brokers, server and client for the other members.
zookeeper_server = partial(_host_cert_spec, CaName.ZOOKEEPER, "zookeepers")
# A broker on the internal listener. Kafka tests the certificate with both usages at startup.
broker_internal = partial(_host_cert_spec, CaName.CLUSTER, "brokers")
# Server for brokers, server and client for the other controllers.
controller = partial(_host_cert_spec, CaName.CLUSTER, "controllers")
# A Kafka Connect worker, for operators and the other workers. No principal mapping rule matches its
# OU.
worker = partial(_host_cert_spec, CaName.CLUSTER, "workers")
# A broker on a client listener. `logs_in` adds clientAuth, as when the listener requires a
# certificate and the broker logs in to it to test users' passwords.
broker_client_listener = partial(_host_cert_spec, CaName.CLIENTS, "brokers", logs_in=False)


def get_exporter_name(hostname: str) -> str:
    """Return the SAN by which a scraper verifies a host's node_exporter."""
    return f"{hostname}.{EXPORTER_NAME}"


def node_exporter_cert_spec(cluster: str, hostname: str) -> LeafSpec:
    """Return the desired contents of the server certificate that node_exporter presents to
    Prometheus.

    It has none of the host's SANs: Kafka nodes check only the CA and the host name, so the
    exporter's key could otherwise impersonate the host's broker or controller. They ignore the
    common name, as the certificate has a DNS SAN.
    """
    return LeafSpec(
        ca_name=CaName.CLUSTER,
        common_name=hostname,
        unit="metrics",
        organization=cluster,
        usages=(SERVER_AUTH,),
        dns_names=(EXPORTER_NAME, get_exporter_name(hostname)),
    )


def audit_forwarder_cert_spec(cluster: str, hostname: str) -> LeafSpec:
    """Return the spec of the audit forwarder's client certificate for the SIEM, which may check the
    host name.

    Without serverAuth it cannot pass as a server, and no principal mapping rule matches its OU.
    """
    return LeafSpec(CaName.CLUSTER, hostname, "audit", cluster, (CLIENT_AUTH,), (hostname,))


def zookeeper_client_cert_spec(cluster: str) -> LeafSpec:
    """Return the spec of the client certificate that brokers present to ZooKeeper.

    All brokers share one subject, as it is the owner in ZooKeeper's ACLs. It has no SAN, so that it
    cannot pass as a member of the quorum.
    """
    return LeafSpec(CaName.ZOOKEEPER, "brokers", "brokers", cluster, (CLIENT_AUTH,))


def _client_cert_spec(ca_name: CaName, unit: str, cluster: str, name: str) -> LeafSpec:
    return LeafSpec(ca_name, name, unit, cluster, (CLIENT_AUTH,), backdated=BACKDATED)


# An application that uses the CLIENT listener as ``User:<name>``.
client = partial(_client_cert_spec, CaName.CLIENTS, "clients")
# An application that also logs in with a password: the certificate alone maps to no principal.
user = partial(_client_cert_spec, CaName.CLIENTS, "users")
# A person or tool that administers the cluster through the INTERNAL listener.
operator = partial(_client_cert_spec, CaName.CLUSTER, "operators")
prometheus = partial(_client_cert_spec, CaName.CLUSTER, "metrics", name="prometheus")


def compute_leaf_expiry(
    issuer: x509.Certificate, lifetime: datetime.timedelta, now: datetime.datetime
) -> datetime.datetime:
    """Return when a certificate issued at *now* would expire, which is never later than
    its issuer.
    """
    end = min(now + lifetime, issuer.not_valid_after_utc)
    return end.replace(microsecond=0)


def infer_backdating(validity_s: int, backdated: datetime.timedelta) -> datetime.timedelta:
    """Return how long after its notBefore the cluster issued a certificate.

    A lifetime is whole days, so the rest is the backdating. If the CA's expiry cut the lifetime
    short, the result may be too small.

    :param validity_s: its validity in seconds. A host may report more than a timedelta can hold.
    :param backdated: as in its profile. A CA that was younger than that backdated it less.
    """
    return min(datetime.timedelta(seconds=validity_s % 86400), backdated)


def issue_leaf_certificate(
    spec: LeafSpec,
    issuer: x509.Certificate,
    issuer_key: PrivateKey,
    lifetime: datetime.timedelta,
    now: datetime.datetime,
) -> IssuedLeaf:
    """Generate a private key, and issue a certificate for it according to *spec*."""
    key = generate_private_key(spec.key_type)
    certificate = issue_leaf_for_key(spec, key.public_key(), issuer, issuer_key, lifetime, now)
    return IssuedLeaf(key, certificate)


def issue_leaf_for_key(
    spec: LeafSpec,
    public_key: PublicKey,
    issuer: x509.Certificate,
    issuer_key: PrivateKey,
    lifetime: datetime.timedelta,
    now: datetime.datetime,
) -> x509.Certificate:
    """Issue a certificate according to *spec* for a key that was generated elsewhere.

    ``spec.key_type`` is ignored: the caller decides which curves and sizes it accepts.
    """
    if len(spec.common_name) > COMMON_NAME_LIMIT:
        raise CertificateIssueError(
            f"{spec.common_name!r} is longer than {COMMON_NAME_LIMIT} characters, the most that a "
            "certificate's subject can hold: choose a shorter host or client name"
        )
    ca_time_left = issuer.not_valid_after_utc - now
    if ca_time_left < min(LEAST_LIFETIME, lifetime):
        raise CertificateIssueError(
            f"{issuer.subject.rfc4514_string()} expires on "
            f"{issuer.not_valid_after_utc:%Y-%m-%d %H:%M} UTC, too soon to issue anything: rotate "
            "the CA first, with strongbox run rotate-certs --rotate ca"
        )
    is_rsa = isinstance(public_key, rsa.RSAPublicKey)
    start = max(now - spec.backdated, issuer.not_valid_before_utc)
    extensions = [
        x509.BasicConstraints(ca=False, path_length=None),
        build_key_usage(KeyType.RSA_3072 if is_rsa else KeyType.EC_P256),
        x509.ExtendedKeyUsage(spec.usages),
        x509.SubjectKeyIdentifier.from_public_key(public_key),
        x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(
            issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        ),
    ]
    if spec.subject_alt_names:
        extensions.append(x509.SubjectAlternativeName(spec.subject_alt_names))
    builder = make_certificate_builder(
        spec.subject, public_key, start, compute_leaf_expiry(issuer, lifetime, now), extensions
    )
    return builder.issuer_name(issuer.subject).sign(issuer_key, hashes.SHA256())


def make_certificate_builder(
    subject: x509.Name,
    key: PrivateKey | PublicKey,
    start: datetime.datetime,
    end: datetime.datetime,
    extensions: Iterable[x509.ExtensionType],
) -> x509.CertificateBuilder:
    """Return a certificate builder with everything set except the issuer."""
    public_key = key if isinstance(key, PublicKey) else key.public_key()
    builder = x509.CertificateBuilder().subject_name(subject).public_key(public_key)
    builder = builder.serial_number(x509.random_serial_number())
    builder = builder.not_valid_before(start.replace(microsecond=0)).not_valid_after(end)
    for extension in extensions:
        critical = isinstance(extension, x509.BasicConstraints | x509.KeyUsage)
        builder = builder.add_extension(extension, critical)
    return builder


def build_key_usage(key_type: KeyType | None) -> x509.KeyUsage:
    """Build the KeyUsage extension of a leaf or CA certificate.

    A leaf gets digitalSignature, and with RSA also keyEncipherment, which some verifiers require of
    servers.

    :param key_type: None for a CA, which gets only keyCertSign and cRLSign.
    """
    is_ca = key_type is None
    return x509.KeyUsage(
        digital_signature=not is_ca,
        key_encipherment=key_type is KeyType.RSA_3072,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        encipher_only=False,
        decipher_only=False,
    )
