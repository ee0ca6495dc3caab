"""Certificates of hosts, operators and clients: what each must say, and their issue.

Names are encoded from the organisation inwards, so that RFC 2253 text, which Kafka's principals
and ZooKeeper's ACL ids are made of, reads ``CN=…,OU=…,O=…``.
"""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.tls.keys import KeyType, PrivateKey, generate

# X.520 allows no longer common name; Java and OpenSSL refuse to encode one.
COMMON_NAME_LIMIT = 64
# A host's clock may be behind the operator's machine's.
CLOCK_SKEW = datetime.timedelta(minutes=5)
# Nor are the clocks of machines known on which applications run: public authorities do the same.
BACKDATED = datetime.timedelta(hours=1)
# Below this an authority cannot issue: what it signs would end before it has been rolled out.
LEAST_LIFETIME = datetime.timedelta(days=1)

SERVER_AUTH = ExtendedKeyUsageOID.SERVER_AUTH
CLIENT_AUTH = ExtendedKeyUsageOID.CLIENT_AUTH
# The SAN of every node_exporter. Prometheus takes one `server_name` for all targets of a job, and
# no host is reached by a name under .invalid (RFC 6761).
EXPORTER_NAME = "node-exporter.strongbox.invalid"


class AuthorityName(StrEnum):
    """``cluster`` signs brokers among themselves and operators, ``zookeeper`` the ensemble and the
    brokers as its clients, ``clients`` applications and the listener that they connect to."""

    CLUSTER = "cluster"
    ZOOKEEPER = "zookeeper"
    CLIENTS = "clients"


def subject(common_name: str, organization: str, unit: str = "") -> x509.Name:
    """``CN=common_name[,OU=unit],O=organization``."""
    parts = [(NameOID.ORGANIZATION_NAME, organization)]
    if unit:
        parts.append((NameOID.ORGANIZATIONAL_UNIT_NAME, unit))
    parts.append((NameOID.COMMON_NAME, common_name))
    return x509.Name([x509.NameAttribute(oid, value) for oid, value in parts])


def common_name(name: x509.Name) -> str:
    """Or all of it, when it has none."""
    found = name.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(found[0].value) if found else name.rfc4514_string()


def authority_subject(cluster: str, name: AuthorityName, generation: int) -> x509.Name:
    """The generation makes each one's subject distinct, so an issuer names exactly one key."""
    return subject(f"{cluster} {name} CA g{generation}", cluster)


class LeafError(OperatorError):
    """A certificate that cannot be issued; one line with the reason."""


@dataclass(frozen=True)
class LeafSpec:
    """What a certificate must say.

    ``usages`` are the extended key usages; ``dns_names`` and ``addresses`` the subject
    alternative names, which may be empty for a certificate that is only a client's.
    ``legacy_names`` are SANs of an earlier release that peers may still check: see `succeeding`.
    """

    authority: AuthorityName
    common_name: str
    unit: str
    organization: str
    usages: tuple[x509.ObjectIdentifier, ...]
    dns_names: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    key_type: KeyType = KeyType.EC_P256
    backdated: datetime.timedelta = CLOCK_SKEW
    legacy_names: tuple[str, ...] = ()

    @property
    def subject(self) -> x509.Name:
        return subject(self.common_name, self.organization, self.unit)

    @property
    def general_names(self) -> list[x509.GeneralName]:
        """An address is one wherever it was declared: no client looks for it among names."""
        return list(dict.fromkeys(map(general_name, (*self.dns_names, *self.addresses))))

    def succeeding(self, current: x509.Certificate | None) -> LeafSpec:
        """Return the spec for the successor of *current*, which keeps the legacy names only if
        *current* has one of them."""
        if current is None or not self.legacy_names or not sans_among(current, self.legacy_names):
            return self
        return replace(self, dns_names=(*self.dns_names, *self.legacy_names), legacy_names=())


def sans_among(certificate: x509.Certificate, names: Iterable[str]) -> list[str]:
    """Return those of the host names and IP addresses that are SANs of the certificate."""
    try:
        sans = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (ValueError, x509.ExtensionNotFound, x509.DuplicateExtension):
        return []
    return [name for name in names if general_name(name) in sans]


def general_name(text: str) -> x509.DNSName | x509.IPAddress:
    try:
        return x509.IPAddress(ipaddress.ip_address(text))
    except ValueError:
        return x509.DNSName(text)


@dataclass(frozen=True)
class Leaf:
    """A new certificate with its private key, which exists only here and on its way to a host."""

    key: PrivateKey = field(repr=False)
    certificate: x509.Certificate


def _of_host(
    authority: AuthorityName,
    unit: str,
    cluster: str,
    hostname: str,
    addresses: Iterable[str] = (),
    extra_names: Iterable[str] = (),
    logs_in: bool = True,
) -> LeafSpec:
    """
    :param extra_names: advertised names and load balancers.
    :param logs_in: it is shown to other servers too.
    """
    usages = (SERVER_AUTH, CLIENT_AUTH) if logs_in else (SERVER_AUTH,)
    names = (hostname, *extra_names)
    return LeafSpec(authority, hostname, unit, cluster, usages, names, tuple(addresses))


# An ensemble member: server for brokers, server and client for the other members.
zookeeper_server = partial(_of_host, AuthorityName.ZOOKEEPER, "zookeepers")
# A broker among brokers; its listener checks itself with both usages when it starts.
broker_internal = partial(_of_host, AuthorityName.CLUSTER, "brokers")
# Server for brokers, server and client for the other controllers.
controller = partial(_of_host, AuthorityName.CLUSTER, "controllers")
# A worker of Kafka Connect towards operators and the other workers. No rule of Kafka's knows the
# unit.
worker = partial(_of_host, AuthorityName.CLUSTER, "workers")
# A broker towards clients. It logs in where it tries users' passwords on itself, and they need a
# certificate.
broker_client_listener = partial(_of_host, AuthorityName.CLIENTS, "brokers", logs_in=False)


def exporter(
    cluster: str, hostname: str, addresses: Iterable[str] = (), keeps_host_sans: bool = False
) -> LeafSpec:
    """node_exporter as a server for Prometheus.

    It has none of the host's SANs: with them its key would pass as the host's broker or controller,
    whose peers check only the CA and the name. With a DNS SAN present, they ignore the common name.

    :param keeps_host_sans: a certificate that has them already is renewed with them.
    """
    legacy = (hostname, *addresses) if keeps_host_sans else ()
    return LeafSpec(
        AuthorityName.CLUSTER, hostname, "metrics", cluster, (SERVER_AUTH,), (EXPORTER_NAME,),
        legacy_names=legacy,
    )  # fmt: skip


def sender(cluster: str, hostname: str) -> LeafSpec:
    """The audit forwarder as a client of the SIEM, which may check the host name.

    Without serverAuth it cannot pass as a server, and no principal mapping rule matches its OU.
    """
    return LeafSpec(AuthorityName.CLUSTER, hostname, "audit", cluster, (CLIENT_AUTH,), (hostname,))


def broker_zookeeper_client(cluster: str) -> LeafSpec:
    """A broker as ZooKeeper's client.

    One subject for all brokers, as it is the owner in ZooKeeper's ACLs; no alternative name, so
    that it cannot pass for a member of the quorum.
    """
    return LeafSpec(AuthorityName.ZOOKEEPER, "brokers", "brokers", cluster, (CLIENT_AUTH,))


def _outside(authority: AuthorityName, unit: str, cluster: str, name: str) -> LeafSpec:
    return LeafSpec(authority, name, unit, cluster, (CLIENT_AUTH,), backdated=BACKDATED)


# An application that uses the CLIENT listener as ``User:<name>``.
client = partial(_outside, AuthorityName.CLIENTS, "clients")
# One that also logs in with a password: alone the certificate is nobody's.
user = partial(_outside, AuthorityName.CLIENTS, "users")
# A person or tool that administers the cluster through the INTERNAL listener.
operator = partial(_outside, AuthorityName.CLUSTER, "operators")
prometheus = partial(_outside, AuthorityName.CLUSTER, "metrics", name="prometheus")


def expiry(
    issuer: x509.Certificate, lifetime: datetime.timedelta, now: datetime.datetime
) -> datetime.datetime:
    """When a certificate issued now would end: never after its issuer."""
    end = min(now + lifetime, issuer.not_valid_after_utc)
    return end.replace(microsecond=0)


def issue(
    spec: LeafSpec,
    issuer: x509.Certificate,
    issuer_key: PrivateKey,
    lifetime: datetime.timedelta,
    now: datetime.datetime,
) -> Leaf:
    if len(spec.common_name) > COMMON_NAME_LIMIT:
        raise LeafError(
            f"{spec.common_name!r} is longer than {COMMON_NAME_LIMIT} characters, the most that a "
            "certificate's subject can hold: choose a shorter host or client name"
        )
    left = issuer.not_valid_after_utc - now
    if left < min(LEAST_LIFETIME, lifetime):
        raise LeafError(
            f"{issuer.subject.rfc4514_string()} expires on "
            f"{issuer.not_valid_after_utc:%Y-%m-%d %H:%M} UTC, too soon to issue anything: rotate "
            "the CA first, with pyinfra INVENTORY deploys/rotate_certs.py --data rotate=ca"
        )
    key = generate(spec.key_type)
    start = max(now - spec.backdated, issuer.not_valid_before_utc)
    extensions = [
        x509.BasicConstraints(ca=False, path_length=None),
        key_usage(spec.key_type),
        x509.ExtendedKeyUsage(spec.usages),
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(
            issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        ),
    ]
    if spec.general_names:
        extensions.append(x509.SubjectAlternativeName(spec.general_names))
    builder = certificate(spec.subject, key, start, expiry(issuer, lifetime, now), extensions)
    return Leaf(key, builder.issuer_name(issuer.subject).sign(issuer_key, hashes.SHA256()))


def certificate(
    subject: x509.Name,
    key: PrivateKey,
    start: datetime.datetime,
    end: datetime.datetime,
    extensions: Iterable[x509.ExtensionType],
) -> x509.CertificateBuilder:
    """What a certificate says, but for who signs it."""
    builder = x509.CertificateBuilder().subject_name(subject).public_key(key.public_key())
    builder = builder.serial_number(x509.random_serial_number())
    builder = builder.not_valid_before(start.replace(microsecond=0)).not_valid_after(end)
    for item in extensions:
        critical = isinstance(item, x509.BasicConstraints | x509.KeyUsage)
        builder = builder.add_extension(item, critical)
    return builder


def key_usage(key_type: KeyType | None) -> x509.KeyUsage:
    """Signatures; with RSA also key encipherment, which some verifiers ask for in servers.

    :param key_type: None for an authority, which signs certificates only.
    """
    authority = key_type is None
    return x509.KeyUsage(
        digital_signature=not authority,
        key_encipherment=key_type is KeyType.RSA_3072,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=authority,
        crl_sign=authority,
        encipher_only=False,
        decipher_only=False,
    )
