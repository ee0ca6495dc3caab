"""Builds the report of all the cluster's certificates, each with its problem and remedy. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial

from cryptography import x509

from strongbox.engine.tls_port_spec import Listener
from strongbox.pki.certificate_profiles import CaName, get_common_name
from strongbox.pki.cluster_cas import ClusterCas, RotationStage
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls.ca_chain import REQUEST_AND_IMPORT
from strongbox.roles.tls.certificates_in_use import CertificateInUse
from strongbox.roles.tls.facts import PortHandshake, describe_served_cert_mismatch
from strongbox.roles.tls.keystore_diff import ObservedStore, is_issued_by
from strongbox.roles.tls.renewal_due import renewal_due_time

SITE = "strongbox run site"
RENEW = "strongbox run rotate-certs"
RECOVER = f"{RENEW} --rotate recover"
# Restarting one broker needs a health check, which fails if all the others have expired too.
EXPIRED = f"{RENEW}, or when all have expired: --data rotate=recover"
_HAS_EXPIRED = "expired"
_CHAIN_RENEWAL_PERIOD = datetime.timedelta(days=90)  # as in the hosts' cert_expiry_metrics.py


class CertificateLocation(StrEnum):
    """Where a reported certificate was found: in a keystore, on a port, or as a CA's or a
    client's.
    """

    STORE = "store"
    PORT = "port"
    AUTHORITY = "authority"
    IDENTITY = "identity"


@dataclass(frozen=True)
class CertificateStatus:
    """One row of the certificate report: a certificate in one location.

    ``host`` is empty for a certificate on the operator's machine. ``renew_from`` is when its
    renewal is due. ``problem`` and ``remedy`` are empty if it is in order. ``is_prometheus`` marks
    the client that ``strongbox metrics`` renews.
    """

    kind: CertificateLocation
    host: str
    name: str
    certificate: x509.Certificate | None
    renew_from: datetime.datetime | None = None
    problem: str = ""
    remedy: str = ""
    is_prometheus: bool = False

    @property
    def has_expired(self) -> bool:
        return self.problem == _HAS_EXPIRED

    @property
    def issuer(self) -> str:
        """The common name of the certificate's issuer; empty if there is no certificate."""
        return get_common_name(self.certificate.issuer) if self.certificate else ""


@dataclass(frozen=True)
class CertificateReport:
    """The status of all of a cluster's certificates.

    ``unknown`` describes, by host, what could not be checked.
    """

    cluster: str
    at: datetime.datetime
    entries: tuple[CertificateStatus, ...] = ()
    unknown: Mapping[str, str] = field(default_factory=dict)
    in_use: Sequence[CertificateInUse] = ()

    @property
    def entries_with_problems(self) -> list[CertificateStatus]:
        return [entry for entry in self.entries if entry.problem]


def _describe_validity_problem(
    certificate: x509.Certificate, renew_from: datetime.datetime, now: datetime.datetime
) -> str:
    if now > certificate.not_valid_after_utc:
        return _HAS_EXPIRED
    if now < certificate.not_valid_before_utc:
        return "not valid yet"
    return "renewal is due" if now > renew_from else ""


def report_keystore_certificates(
    host: str,
    seen: Mapping[str, ObservedStore],
    fraction: float,
    now: datetime.datetime,
    strangers: Mapping[str, str],
    retired: Collection[x509.Certificate] = (),
) -> Iterator[CertificateStatus]:
    """Yield a report entry for the certificate in each of a host's keystores.

    :param fraction: renewal is due when less than this part of a certificate's lifetime remains.
    :param strangers: by keystore, a message if it shows that the operator's CA directory is
        outdated or another cluster's; otherwise empty.
    """
    for base, store in seen.items():
        name = base.rpartition("/")[2]
        leaf = store.leaf_certificate
        if leaf is None:
            problem = "cannot be read" if store.keystore else "there is none"
            remedy = SITE
            yield CertificateStatus(
                CertificateLocation.STORE, host, name, None, None, problem, remedy
            )
            continue
        due = renewal_due_time(leaf, fraction)
        problem = _describe_validity_problem(leaf, due, now)
        remedy = EXPIRED if problem == _HAS_EXPIRED else RENEW
        if problem != _HAS_EXPIRED and any(is_issued_by(leaf, item) for item in retired):
            problem = "its CA was replaced"
        if strangers[base]:
            problem = strangers[base]
            remedy = "get the newest copy of the CA directory: strongbox help certificate-rotation"
        yield CertificateStatus(
            CertificateLocation.STORE, host, name, leaf, due, problem, remedy if problem else ""
        )


def report_port_certificates(
    host: str,
    seen: Mapping[str, ObservedStore],
    listeners: Iterable[tuple[str, Listener]],
    served: Mapping[int, PortHandshake],
) -> Iterator[CertificateStatus]:
    """Yield a report entry for the certificate on each port that completed a TLS handshake.

    `find_unresponsive_ports` lists the other ports.

    :param listeners: each listener, paired with the path (without suffix) of its keystore.
    """
    for base, listener in listeners:
        handshake = served.get(listener.port)
        if handshake is not None and handshake.leaf is not None:
            problem = describe_served_cert_mismatch(served, listener, seen[base]).removeprefix(
                f"port {listener.port} "
            )
            name = f"{listener.port} {base.rpartition('/')[2]}"
            yield CertificateStatus(
                CertificateLocation.PORT,
                host,
                name,
                handshake.leaf,
                None,
                problem,
                RENEW if problem else "",
            )


def find_unresponsive_ports(
    listeners: Iterable[tuple[str, Listener]], served: Mapping[int, PortHandshake]
) -> list[int]:
    """Return the required ports that did not complete a TLS handshake."""
    responding = {port for port, handshake in served.items() if handshake.leaf}
    return [
        listener.port
        for _, listener in listeners
        if not listener.optional and listener.port not in responding
    ]


def report_ca_certificates(
    cas: ClusterCas, settings: TlsSettings, now: datetime.datetime
) -> Iterator[CertificateStatus]:
    """Yield a report entry for each generation of the cluster's CAs that is not retired, and for
    their chains to a company's root.
    """
    for ca in cas.all_generations():
        if ca.stage is RotationStage.RETIRED:
            continue
        name, certificate = ca.name, ca.certificate
        due = _ca_rotation_due_time(certificate, settings)
        problem = _describe_validity_problem(certificate, due, now)
        if ca in cas.list_superseded_generations(name):
            remedy = RENEW
        elif problem == _HAS_EXPIRED:
            remedy = RECOVER
        else:
            remedy = f"{RENEW} --rotate ca --rotate-ca {name}"
        label = f"{name} g{ca.generation}"
        yield CertificateStatus(
            CertificateLocation.AUTHORITY,
            "",
            label,
            certificate,
            due,
            problem,
            remedy if problem else "",
        )
    for name in cas.generations:
        yield from report_ca_chains(cas, name, settings, now)


def report_ca_chains(
    cas: ClusterCas, name: CaName, settings: TlsSettings, now: datetime.datetime
) -> Iterator[CertificateStatus]:
    """Yield an entry for the first certificate to expire in each chain, and for its root.

    Once a CA has had a chain, it is a problem if the generation that issues has none.
    """
    if not settings.uses_ca_chain(name):
        return
    issuing = cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING)
    entry = partial(CertificateStatus, CertificateLocation.AUTHORITY, "")
    remedy = f"{REQUEST_AND_IMPORT}, then {RENEW}"
    former = [ca for ca in cas.generations[name] if ca.generation < issuing.generation]
    if not issuing.chain and any(ca.chain for ca in former):
        since = issuing.certificate.not_valid_before_utc
        problem = "there is none, so clients that trust only the company's root cannot connect"
        yield entry(f"{name} g{issuing.generation} chain", None, since, problem, remedy)
    for ca in (
        generation
        for generation in cas.generations[name]
        if generation.chain and generation not in former
    ):
        # In reverse, so that the company's certificate is shown and not a link with its dates.
        first = min(reversed(ca.chain[:-1]), key=lambda link: link.not_valid_after_utc)
        for part, certificate in (("chain", first), ("root", ca.chain[-1])):
            due = max(
                renewal_due_time(certificate, settings.renew_fraction),
                certificate.not_valid_after_utc - _CHAIN_RENEWAL_PERIOD,
            )
            problem = _describe_validity_problem(certificate, due, now)
            label = f"{name} g{ca.generation} {part}"
            yield entry(label, certificate, due, problem, remedy if problem else "")


def report_trusted_external_cas(
    file: str, issuers: Sequence[x509.Certificate], settings: TlsSettings, now: datetime.datetime
) -> Iterator[CertificateStatus]:
    """Yield a report entry for each external CA that a listener trusts."""
    valid = any(now <= item.not_valid_after_utc for item in issuers)
    for certificate in issuers:
        name, due = (
            get_common_name(certificate.subject),
            _ca_rotation_due_time(certificate, settings),
        )
        problem = _describe_validity_problem(certificate, due, now)
        remedy = (
            f"put its successor into {file} beside it, then {SITE}; remove the old one once all "
            "applications have switched"
        )
        if problem == _HAS_EXPIRED:
            action = "remove it from" if valid else "replace it by its successor in"
            remedy = f"{action} {file}, then {SITE}"
        yield CertificateStatus(
            CertificateLocation.AUTHORITY,
            "",
            name,
            certificate,
            due,
            problem,
            remedy if problem else "",
        )


def _ca_rotation_due_time(
    certificate: x509.Certificate, settings: TlsSettings
) -> datetime.datetime:
    """Return when a CA should be replaced.

    That is once it is due for renewal, and expires too soon to issue certificates of the full
    lifetime.
    """
    shortens = certificate.not_valid_after_utc - datetime.timedelta(days=settings.leaf_days)
    return max(shortens, renewal_due_time(certificate, settings.renew_fraction))


def report_client_certificates(
    issued: Sequence[ClientIdentity],
    cas: ClusterCas,
    fraction: float,
    now: datetime.datetime,
) -> Iterator[CertificateStatus]:
    """Yield a report entry for each client in the list of issued certificates."""
    for identity in issued:
        name = f"{identity.principal} {identity.listener}".rstrip()
        certificate = identity.certificate
        # A client without a certificate has the CA's in its record, which no renewal extends.
        due = renewal_due_time(certificate, fraction) if identity.has_certificate else None
        problem = _describe_validity_problem(certificate, due, now) if due else ""
        issuing = cas.get_newest_at_rotation_stage(
            identity.ca_name, RotationStage.OFFERED, RotationStage.ISSUING
        )
        if not problem and not is_issued_by(certificate, issuing.certificate):
            problem = "its CA is being replaced, or was replaced"
        forget = "`forget` in place of `renew`" + (
            ", without --csr," if identity.options.key else ""
        )
        remedy = f"{identity.command}, or {forget} when it is no longer used"
        yield CertificateStatus(
            CertificateLocation.IDENTITY,
            "",
            name,
            certificate,
            due,
            problem,
            remedy if problem else "",
            is_prometheus=identity.is_prometheus,
        )
