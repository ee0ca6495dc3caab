"""Determines a rotation's hosts and clients, and which CA generations each uses and trusts."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from cryptography import x509

from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.pki import authority, issued_certificates
from strongbox.roles.tls.pki.authority import Authorities, Authority, Stage
from strongbox.roles.tls.pki.issued_certificates import Identity
from strongbox.roles.tls.pki.profiles import AuthorityName, sender
from strongbox.roles.tls.rotation.plan import ELSEWHERE, SIEM, Member, Place, Succession
from strongbox.roles.tls.rotation.settings import Rotate, RotateSettings
from strongbox.roles.tls.store_diff import StoreObservation, signed_by
from strongbox.roles.tls.store_state import now
from strongbox.services.systemd import Service


@dataclass(frozen=True)
class Fleet:
    """The hosts of a rotation with their declared stores, the skipped hosts, and the rotation's
    settings.

    ``service`` returns the state of a host's service, including whether it has loaded its stores.
    ``former`` returns whether an older release or other settings started that service, so that it
    would need a restart to load new stores.
    """

    hosts: Mapping[str, HostCertificates]
    absent: Mapping[str, HostCertificates]
    settings: RotateSettings
    service: Callable[[str], Service]
    former: Callable[[str], bool]

    @property
    def first(self) -> HostCertificates:
        """The first host's declared stores, which also give the cluster-wide TLS settings."""
        return next(iter(self.hosts.values()))

    @property
    def order(self) -> list[str]:
        """The host names in the order in which they get new certificates: as given, ZooKeeper
        first.
        """
        return list(self.hosts)

    @property
    def recovers(self) -> bool:
        return self.settings.rotate is Rotate.RECOVER

    def renew_before(self) -> dict[AuthorityName, datetime.datetime]:
        """Return, by CA, the time before which certificates were issued that ``rotate=leaf``
        renews.
        """
        if self.settings.rotate is not Rotate.LEAF:
            return {}
        return dict.fromkeys(self.settings.authority, now() - self.settings.fresh)


def load(fleet: Fleet) -> tuple[Authorities, Sequence[Identity]]:
    """Read the current CAs and client records from the CA directory, without the clients in
    ``rotate_cut_off``.
    """
    certificates = fleet.first
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    issued = issued_certificates.load(authorities.folder)
    cut_off = {issued_certificates.named(issued, name).principal for name in fleet.settings.cut_off}
    return authorities, [item for item in issued if item.principal not in cut_off]


def successions(
    authorities: Authorities,
    hosts: Mapping[str, HostCertificates],
    seen: Mapping[str, Mapping[str, StoreObservation]],
    identities: Sequence[Identity],
    now: datetime.datetime,
    siem_trusts: str = "",
) -> dict[AuthorityName, Succession]:
    """Return each CA's rotation state: its generations, and the stores and clients that rely on
    them.

    :param siem_trusts: the value of ``rotate_siem_trusts``.
    """
    stores: dict[AuthorityName, dict[Place, Member]] = {name: {} for name in AuthorityName}
    for host, certificates in hosts.items():
        for base, store in certificates.stores.items():
            name, observed = store.spec.authority, seen[host][base]
            member = _member(observed.leaf, observed.trusted, authorities.generations[name])
            if not member.issued_by and certificates.signed_outside(base):
                member = replace(member, issued_by=ELSEWHERE)
            stores[name][host, base] = replace(member, elsewhere=bool(store.issuers))
    return {
        name: Succession(
            stages={ca.generation: ca.stage for ca in generations},
            expired=frozenset(
                ca.generation for ca in generations if now > ca.certificate.not_valid_after_utc
            ),
            stores=stores[name],
            identities={
                identity.command: _member(identity.certificate, identity.trusts, generations)
                for identity in identities
                if identity.authority is name and not identity.ended(now)
            }
            | _siem(hosts, name, generations, siem_trusts),
        )
        for name, generations in authorities.generations.items()
    }


def forwards_to_siem(hosts: Mapping[str, HostCertificates]) -> bool:
    """Whether a host presents a certificate from the cluster CA to a SIEM."""
    return any(
        store.spec == sender(item.cluster, item.hostname)
        for item in hosts.values()
        for store in item.stores.values()
    )


def _siem(
    hosts: Mapping[str, HostCertificates],
    name: AuthorityName,
    generations: Sequence[Authority],
    confirmed: str,
) -> dict[str, Member]:
    """Return the SIEM as a participant in this CA's rotation; empty if it does not rely on the CA.

    Its truststore cannot be read, so it is assumed to trust the issuing generations, and the one
    that the operator confirms.
    """
    if name is not AuthorityName.CLUSTER or not forwards_to_siem(hosts):
        return {}
    trusts = {
        item.generation
        for item in generations
        if item.stage is Stage.ISSUING or confirmed == f"{name}-g{item.generation}"
    }
    return {SIEM: Member(ELSEWHERE, frozenset(trusts))}


def _member(
    leaf: x509.Certificate | None,
    trusted: Sequence[x509.Certificate],
    generations: Sequence[Authority],
) -> Member:
    issuers = [ca.generation for ca in generations if leaf and signed_by(leaf, ca.certificate)]
    accepted = {ca.generation for ca in generations if ca.certificate in trusted}
    return Member(issuers[0] if issuers else 0, frozenset(accepted))
