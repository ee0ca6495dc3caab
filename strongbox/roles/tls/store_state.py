"""Gathers the observed and desired state of a host's stores, and decides the action for each."""

from __future__ import annotations

import datetime
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace

from cryptography import x509
from pyinfra import logger

from strongbox.compat.arguments import formerly
from strongbox.engine.fact_cache import recall
from strongbox.engine.operations import known, once
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls.certificates import HostCertificates, Store
from strongbox.roles.tls.facts import CLOCK, HostStores, read_stores, stores_question
from strongbox.roles.tls.pki import authority, issued_certificates
from strongbox.roles.tls.pki import external_ca as pki_external_ca
from strongbox.roles.tls.pki.authority import Authorities
from strongbox.roles.tls.pki.external_ca import Chain, ExternalError
from strongbox.roles.tls.pki.profiles import CLOCK_SKEW, AuthorityName
from strongbox.roles.tls.plan import Decision, decide, stranger_of
from strongbox.roles.tls.store_diff import StoreObservation, StoreWanted, signed_by

ZERO = datetime.timedelta()
# Smaller clock offsets get no warning: a busy host responds seconds late.
_TELL_CLOCK = datetime.timedelta(seconds=30)


class CertificateError(OperatorError):
    """A host's certificates cannot be deployed or rotated. The message includes the fix."""


@dataclass(frozen=True)
class Reading:
    """The observed state of a host's stores, and the decision for each, by base path."""

    seen: HostStores
    decisions: Mapping[str, Decision]


@formerly("name", "certificates")
def reading(certificates: HostCertificates) -> Reading:
    """Return the state of the host's stores before this run changed any, with the decision for
    each.

    It is computed once per run, as nothing else may write the stores.
    """
    name = f"stores of {certificates.name}"
    return once(name, lambda: decided(certificates, found(certificates)))


@formerly("name", "certificates")
def found(certificates: HostCertificates) -> HostStores:
    """Return the host's keystores and truststores as they were before this run changed any.

    :raises CertificateError: if the host's clock is too far off for new certificates.
    """
    return once(f"found on {certificates.name}", lambda: _found(certificates))


def _found(certificates: HostCertificates) -> HostStores:
    name = certificates.name
    report = known(recall(stores_question(certificates), name), f"the keystores on {name}")
    observed = read_stores(report)
    ahead = datetime.timedelta(seconds=round(known(recall(CLOCK, name), f"the clock of {name}")))
    if abs(ahead) < _TELL_CLOCK:
        return observed
    text = (
        f"{name}: its clock is {abs(ahead)} {'ahead of' if ahead > ZERO else 'behind'} this "
        "machine's"
    )
    if abs(ahead) > CLOCK_SKEW:
        raise CertificateError(
            f"{text}: certificates would become valid or expire at the wrong time there. Set both "
            "clocks (timedatectl), then run again; nothing was changed on any host"
        )
    logger.warning(f"{text}: keep both clocks synchronized (timedatectl)")
    return observed


def decided(
    certificates: HostCertificates,
    seen: HostStores,
    renew_before: Mapping[AuthorityName, datetime.datetime] | None = None,
) -> Reading:
    """Decide the action for each of a host's stores, given their observed state.

    :param renew_before: see `wanted_stores`.
    """
    desired = wanted_stores(certificates, now(), renew_before).items()
    return Reading(
        seen,
        {
            base: decide(seen.stores[base], desired_store, _moment(seen.stores[base].leaf))
            for base, desired_store in desired
        },
    )


def _moment(leaf: x509.Certificate | None) -> datetime.datetime:
    """Return the time at which to check a certificate's validity.

    This is the run's `now`, unless the certificate became valid since: some external signers do not
    backdate.
    """
    if leaf is None:
        return now()
    return max(now(), min(leaf.not_valid_before_utc, datetime.datetime.now(datetime.UTC)))


def wanted_stores(
    certificates: HostCertificates,
    now: datetime.datetime,
    renew_before: Mapping[AuthorityName, datetime.datetime] | None = None,
) -> dict[str, StoreWanted]:
    """Return the desired state of each of a host's stores, based on the CA directory. Needs no
    passphrase.

    :param renew_before: by CA, a time; certificates issued before it are renewed even if they are
        not due.
    """
    settings = certificates.settings
    authorities = authority.load(settings.authority_dir, certificates.cluster)
    folder, external_ca = authorities.folder, None
    if settings.client_issuer == "external":
        issued = issued_certificates.load(folder)
        has_signer = settings.external_signer is not None
        external_ca = pki_external_ca.load(folder, certificates.hostname, issued, now, has_signer)
    # Externally signed certificates must still be recognised after a switch back to the cluster's
    # own CA.
    issuers = (*authorities.known(), *(() if external_ca else pki_external_ca.roots(folder, now)))
    desired = {}
    for base, store in certificates.stores.items():
        spec, exchange = replace(store.spec, key_type=settings.key_type), None
        if external_ca and certificates.signed_outside(base):
            exchange = external_ca.of(base.rpartition("/")[2])
            spec = exchange.asked_for(spec)
        desired[base] = StoreWanted(
            spec=spec,
            issuer=authorities.current(store.spec.authority, now).certificate,
            known=issuers,
            trusted=_trusted(store, authorities, now),
            lifetime=datetime.timedelta(days=settings.leaf_days),
            renew_fraction=spread(settings.renew_fraction, certificates.hostname),
            successors=authorities.successors(store.spec.authority),
            renew_before=(renew_before or {}).get(store.spec.authority),
            external=exchange,
        )
    return desired


def _trusted(store: Store, authorities: Authorities, now: datetime.datetime) -> Chain:
    """Return the CA certificates that a store's truststore should hold.

    :raises ExternalError: if a file of external CAs is unusable, or lists one of the cluster's own
        CAs.
    """
    if not store.issuers:
        roots = pki_external_ca.roots(authorities.folder, now) if store.kafka_client else ()
        return (*authorities.trusted(store.spec.authority, now), *roots)
    external_cas = pki_external_ca.issuers(store.issuers)
    if own := [ca for ca in external_cas if ca in authorities.known()]:
        raise ExternalError(
            f"{store.issuers}: {own[0].subject.rfc4514_string()} is this cluster's own CA, whose "
            "certificates other listeners accept: remove its certificate from that file"
        )
    # If all have expired, keep them: a late replacement must not block every other renewal.
    return tuple(ca for ca in external_cas if now <= ca.not_valid_after_utc) or external_cas


def spread(fraction: float, hostname: str) -> float:
    """Reduce the renewal fraction by up to a tenth, depending on the host name.

    Certificates that were issued on the same day are then renewed on different days.
    """
    share = int.from_bytes(hashlib.sha256(hostname.encode()).digest()[:4]) / 2**32
    return fraction * (1 - share / 10)


def now() -> datetime.datetime:
    """Return the time by which renewals are decided, which is fixed for all hosts of a run."""
    return once("now", lambda: datetime.datetime.now(datetime.UTC))


@formerly("name", "certificates", "among")
def stores_due(certificates: HostCertificates) -> bool:
    """Return whether this run writes any store of the host's Java service."""
    return any(item.writes for item in _of_service(certificates))


@formerly("name", "certificates")
def stores_usable(certificates: HostCertificates) -> bool:
    """Return whether all stores of the host's Java service work for connections before this run."""
    return all(item.usable for item in _of_service(certificates))


def _of_service(certificates: HostCertificates) -> list[Decision]:
    """Return the decisions for the stores of the host's Java service, leaving out other
    processes.
    """
    decisions = reading(certificates).decisions.items()
    return [item for base, item in decisions if base not in certificates.pem]


def strangers(
    certificates: HostCertificates,
    seen: Mapping[str, StoreObservation],
    authorities: Authorities,
    now: datetime.datetime,
) -> dict[str, str]:
    """Return, for each store, any sign that the CA directory is another cluster's or outdated: see
    `stranger_of`.
    """
    # An external root may have signed a host's certificate directly, before a switch back to the
    # cluster's own CA.
    roots = pki_external_ca.roots(authorities.folder, now)
    return {
        base: stranger_of(
            seen[base],
            authorities.known(),
            authorities.trusted(store.spec.authority, now),
            certificates.signed_outside(base)
            or any(signed_by(leaf, root) for leaf in seen[base].chain[:1] for root in roots),
        )
        for base, store in certificates.stores.items()
    }
