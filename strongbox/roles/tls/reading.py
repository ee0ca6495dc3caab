"""What a host has, what it must have, and what is therefore to be done with each store."""

from __future__ import annotations

import datetime
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace

from cryptography import x509
from pyinfra import logger

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.former import formerly
from strongbox.roles.common.operations import known, once
from strongbox.roles.common.readings import recall
from strongbox.roles.tls import authority, external, identities
from strongbox.roles.tls.authority import Authorities
from strongbox.roles.tls.certificates import HostCertificates, Store
from strongbox.roles.tls.external import Chain, ExternalError
from strongbox.roles.tls.facts import CLOCK, HostStores, read_stores, stores_question
from strongbox.roles.tls.findings import StoreObservation, StoreWanted, signed_by
from strongbox.roles.tls.leaf import CLOCK_SKEW, AuthorityName
from strongbox.roles.tls.plan import Decision, decide, stranger_of

ZERO = datetime.timedelta()
# A busy host answers seconds late.
_TELL_CLOCK = datetime.timedelta(seconds=30)


class CertificateError(OperatorError):
    """An authority that cannot be used; the message says what to do."""


@dataclass(frozen=True)
class Reading:
    """What a host's stores hold, and what is to be done with each, by path without ending."""

    seen: HostStores
    decisions: Mapping[str, Decision]


@formerly("name", "certificates")
def reading(certificates: HostCertificates) -> Reading:
    """The host's stores as they were before the run changed any; read once, as nobody else may
    write them."""
    name = f"stores of {certificates.name}"
    return once(name, lambda: decided(certificates, found(certificates)))


@formerly("name", "certificates")
def found(certificates: HostCertificates) -> HostStores:
    """The host's stores as they were before the run changed any.

    :raises CertificateError: when its clock would not accept new certificates.
    """
    return once(f"found on {certificates.name}", lambda: _found(certificates))


def _found(certificates: HostCertificates) -> HostStores:
    name = certificates.name
    there = known(recall(stores_question(certificates), name), f"the keystores on {name}")
    seen = read_stores(there)
    ahead = datetime.timedelta(seconds=round(known(recall(CLOCK, name), f"the clock of {name}")))
    if abs(ahead) < _TELL_CLOCK:
        return seen
    said = (
        f"{name}: its clock is {abs(ahead)} {'ahead of' if ahead > ZERO else 'behind'} this "
        "machine's"
    )
    if abs(ahead) > CLOCK_SKEW:
        raise CertificateError(
            f"{said}: certificates would become valid or expire at the wrong time there. Set both "
            "clocks (timedatectl), then run again; nothing was changed on any host"
        )
    logger.warning(f"{said}: keep both clocks synchronized (timedatectl)")
    return seen


def decided(
    certificates: HostCertificates,
    seen: HostStores,
    renew_before: Mapping[AuthorityName, datetime.datetime] | None = None,
) -> Reading:
    """What is to be done with a host's stores; see `wanted_stores`."""
    wanted = wanted_stores(certificates, now(), renew_before).items()
    return Reading(
        seen,
        {
            base: decide(seen.stores[base], item, _moment(seen.stores[base].leaf))
            for base, item in wanted
        },
    )


def _moment(leaf: x509.Certificate | None) -> datetime.datetime:
    """`now`, but for what a signer has signed since: some begin at that very moment."""
    if leaf is None:
        return now()
    return max(now(), min(leaf.not_valid_before_utc, datetime.datetime.now(datetime.UTC)))


def wanted_stores(
    certificates: HostCertificates,
    now: datetime.datetime,
    renew_before: Mapping[AuthorityName, datetime.datetime] | None = None,
) -> dict[str, StoreWanted]:
    """What each store must hold, from the authorities on this machine; needs no passphrase.

    :param renew_before: certificates issued earlier are renewed though they are not due.
    """
    settings = certificates.settings
    authorities = authority.load(settings.authority_dir, certificates.cluster)
    folder, outside = authorities.folder, None
    if settings.client_issuer == "external":
        issued = identities.load(folder)
        at_once = settings.external_signer is not None
        outside = external.load(folder, certificates.hostname, issued, now, at_once)
    # Certificates from outside are known still when our own authority takes over again.
    issuers = (*authorities.known(), *(() if outside else external.roots(folder, now)))
    wanted = {}
    for base, store in certificates.stores.items():
        spec, signs = replace(store.spec, key_type=settings.key_type), None
        if outside and certificates.signed_outside(base):
            signs = outside.of(base.rpartition("/")[2])
            spec = signs.asked_for(spec)
        wanted[base] = StoreWanted(
            spec=spec,
            issuer=authorities.current(store.spec.authority, now).certificate,
            known=issuers,
            trusted=_trusted(store, authorities, now),
            lifetime=datetime.timedelta(days=settings.leaf_days),
            renew_fraction=spread(settings.renew_fraction, certificates.hostname),
            successors=authorities.successors(store.spec.authority),
            renew_before=(renew_before or {}).get(store.spec.authority),
            external=signs,
        )
    return wanted


def _trusted(store: Store, authorities: Authorities, now: datetime.datetime) -> Chain:
    """:raises ExternalError: when an authority outside cannot be trusted."""
    if not store.issuers:
        roots = external.roots(authorities.folder, now) if store.kafka_client else ()
        return (*authorities.trusted(store.spec.authority, now), *roots)
    found = external.issuers(store.issuers)
    if own := [item for item in found if item in authorities.known()]:
        raise ExternalError(
            f"{store.issuers}: {own[0].subject.rfc4514_string()} is this cluster's own CA, whose "
            "certificates other listeners accept: remove its certificate from that file"
        )
    # A company that is late with a new one shall not stop the renewal of everything else.
    return tuple(item for item in found if now <= item.not_valid_after_utc) or found


def spread(fraction: float, hostname: str) -> float:
    """Up to a tenth less, by host: what was issued on one day is not renewed on one day."""
    share = int.from_bytes(hashlib.sha256(hostname.encode()).digest()[:4]) / 2**32
    return fraction * (1 - share / 10)


def now() -> datetime.datetime:
    """The time that decides what is due, the same for all hosts of a run."""
    return once("now", lambda: datetime.datetime.now(datetime.UTC))


@formerly("name", "certificates", "among")
def stores_due(certificates: HostCertificates) -> bool:
    return any(item.writes for item in _of_service(certificates))


@formerly("name", "certificates")
def stores_usable(certificates: HostCertificates) -> bool:
    """Whether the host can use its stores for connections now, before this run."""
    return all(item.usable for item in _of_service(certificates))


def _of_service(certificates: HostCertificates) -> list[Decision]:
    """What is to be done with the stores of the process that others connect to."""
    decisions = reading(certificates).decisions.items()
    return [item for base, item in decisions if base not in certificates.pem]


def strangers(
    certificates: HostCertificates,
    seen: Mapping[str, StoreObservation],
    authorities: Authorities,
    now: datetime.datetime,
) -> dict[str, str]:
    """What `stranger_of` says of each store."""
    # A root outside may have signed a host's certificate itself, before our own took over again.
    roots = external.roots(authorities.folder, now)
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
