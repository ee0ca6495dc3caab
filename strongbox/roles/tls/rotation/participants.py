"""Determines a rotation's hosts and clients, and which CA generations each uses and trusts."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from cryptography import x509

from strongbox.engine.run_options import is_essential_run
from strongbox.pki import cluster_cas, issued_client_certs
from strongbox.pki.certificate_profiles import (
    CaName,
    audit_forwarder_cert_spec,
    get_common_name,
)
from strongbox.pki.cluster_cas import CertificateAuthority, ClusterCas, RotationStage
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.revoked_certificates import (
    RevokedCertificatesError,
    is_certificate_revoked,
    list_known_revocations,
)
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.roles.tls.keystore_diff import ObservedStore, is_issued_by
from strongbox.roles.tls.keystore_planning import get_renewal_reference_time
from strongbox.roles.tls.rotation.ca_plan import (
    COMPANY_ROOT,
    EXTERNAL_GENERATION,
    SIEM,
    STILL_CONNECTED,
    CaRotationState,
    RotationParticipant,
    StoreRef,
)
from strongbox.roles.tls.rotation.settings import CertRotationMode, RotateSettings
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.tls.trusted_issuers import locate_anchor
from strongbox.services.host.service_state import ServiceState


@dataclass(frozen=True)
class RotationHosts:
    """The hosts of a certificate rotation with their declared keystores, the skipped hosts, and the
    rotation's settings.

    ``service`` returns the state of a host's service, including whether it has loaded its current
    keystores. ``needs_restart_to_load_keystores`` is true for a host whose service was started by
    an older release or with other settings. ``may_skip_in_ca_rotation`` is whether the skipped
    hosts were named with ``rotate_without``. ``untouched`` are the stores that the run leaves as
    they are.
    """

    hosts: Mapping[str, HostCertificates]
    absent: Mapping[str, HostCertificates]
    settings: RotateSettings
    service: Callable[[str], ServiceState]
    needs_restart_to_load_keystores: Callable[[str], bool]
    may_skip_in_ca_rotation: bool = True
    untouched: frozenset[StoreRef] = frozenset()

    @property
    def first(self) -> HostCertificates:
        """The first host's certificate configuration, from which the cluster-wide TLS settings are
        read.
        """
        return next(iter(self.hosts.values()))

    @property
    def hosts_in_reissue_order(self) -> list[str]:
        """The host names in the order in which they get new certificates: as given, ZooKeeper
        first.
        """
        return list(self.hosts)

    @property
    def uses_zookeeper_ca(self) -> bool:
        """Whether any host, skipped or not, is declared to have a certificate of that CA."""
        return any(
            store.spec.ca_name is CaName.ZOOKEEPER
            for item in (*self.hosts.values(), *self.absent.values())
            for store in item.stores.values()
        )

    @property
    def is_expiry_recovery(self) -> bool:
        return self.settings.rotate is CertRotationMode.RECOVER

    def renew_if_issued_before_by_ca(self) -> dict[CaName, datetime.datetime]:
        """Return, by CA, a cutoff time: host certificates issued before it are renewed even if not
        due. Empty unless ``rotate=leaf`` is set.
        """
        if self.settings.rotate is not CertRotationMode.LEAF:
            return {}
        return dict.fromkeys(
            self.settings.ca, get_renewal_reference_time() - self.settings.min_rotation_age
        )


def _load_cas(rotation: RotationHosts) -> ClusterCas:
    return cluster_cas.load_cluster_cas(rotation.first.settings.ca_dir, rotation.first.cluster)


def list_unused_ca_generations(rotation: RotationHosts) -> list[CertificateAuthority]:
    """Return the generations of the ``zookeeper`` CA that remain to be retired after a migration to
    KRaft. The issuing ones come last, so that the CA directory is valid after each.
    """
    found = (
        ()
        if rotation.uses_zookeeper_ca
        else _load_cas(rotation).generations.get(CaName.ZOOKEEPER, ())
    )
    active = (item for item in found if item.stage is not RotationStage.RETIRED)
    return sorted(active, key=lambda item: item.stage is RotationStage.ISSUING)


def load_cas_and_clients(rotation: RotationHosts) -> tuple[ClusterCas, Sequence[ClientIdentity]]:
    """Read the cluster's CAs and the records of issued client certificates from the CA directory.

    Clients named in ``rotate_cut_off`` are left out, so that the rotation does not wait for their
    renewal. So are revoked certificates, and a ``zookeeper`` CA that no host uses.
    """
    cas = _load_cas(rotation)
    if not rotation.uses_zookeeper_ca:
        used = dict(cas.generations)
        used.pop(CaName.ZOOKEEPER, None)
        cas = replace(cas, generations=used)
    if is_essential_run() and not any(map(cas.is_rotating, cas.generations)):
        return cas, []  # nothing waits for a client, so a damaged record stops nothing
    issued = issued_client_certs.load_issued_cert_records(cas.folder)
    cut_off = {
        issued_client_certs.get_client_by_principal(issued, name).principal
        for name in rotation.settings.cut_off
    }
    issued = [item for item in issued if item.principal not in cut_off]
    with suppress(RevokedCertificatesError):  # the run reports it at its end
        revoked = list_known_revocations(cas.folder, locate_anchor(rotation.first))
        issued = [item for item in issued if not is_certificate_revoked(item.certificate, revoked)]
    return cas, issued


def load_rotation_participants(
    rotation: RotationHosts,
) -> tuple[ClusterCas, Sequence[ClientIdentity]]:
    """Like `load_cas_and_clients`, without the chains that ``rotate_without_chain`` gives up.

    The result only decides stages: a trust anchor written from it would lose those chains.
    """
    cas, issued = load_cas_and_clients(rotation)
    if rotation.settings.without_chain:
        unchained = {
            name: tuple(replace(ca, chains={}) for ca in generations)
            for name, generations in cas.generations.items()
        }
        cas = replace(cas, generations=unchained)
    return cas, issued


def build_ca_rotation_states(
    cas: ClusterCas,
    hosts: Mapping[str, HostCertificates],
    observed_stores: Mapping[str, Mapping[str, ObservedStore]],
    identities: Sequence[ClientIdentity],
    now: datetime.datetime,
    siem_trusts: str = "",
    uses: Sequence[CertificateUse] = (),
) -> dict[CaName, CaRotationState]:
    """Return each CA's rotation state: its generations, and the stores and clients that rely on
    them.

    :param siem_trusts: the value of ``rotate_siem_trusts``.
    :param uses: the client certificates that the hosts have seen.
    """
    stores: dict[CaName, dict[StoreRef, RotationParticipant]] = {name: {} for name in CaName}
    for host, certificates in hosts.items():
        for base, store in certificates.stores.items():
            name, observed = store.spec.ca_name, observed_stores[host][base]
            member = _find_used_ca_generations(
                observed.leaf_certificate, observed.trusted, cas.generations[name]
            )
            if not member.issued_by and certificates.is_externally_signed(base):
                member = replace(member, issued_by=EXTERNAL_GENERATION)
            stores[name][host, base] = replace(member, elsewhere=bool(store.issuers))
    return {
        name: CaRotationState(
            stages={ca.generation: ca.stage for ca in generations},
            expired=frozenset(
                ca.generation for ca in generations if now > ca.certificate.not_valid_after_utc
            ),
            stores=stores[name],
            identities={
                identity.command: _find_used_ca_generations(
                    identity.certificate, identity.trusts, generations
                )
                for identity in identities
                if identity.ca_name is name and not identity.is_expired(now)
            }
            | _find_unswitched_clients(uses, identities, generations)
            | _find_siem_ca_generations(hosts, name, generations, siem_trusts)
            | _find_chained_generations(hosts, cas, name, now),
        )
        for name, generations in cas.generations.items()
    }


def _find_unswitched_clients(
    uses: Sequence[CertificateUse],
    identities: Sequence[ClientIdentity],
    generations: Sequence[CertificateAuthority],
) -> dict[str, RotationParticipant]:
    """Return the recorded clients that have a connection open with a superseded certificate.

    Its bundle is assumed to trust only the generation that issued it.
    """
    principals = {
        identity.certificate.subject.rfc4514_string(): identity.principal for identity in identities
    }
    current = {f"{identity.certificate.serial_number:x}" for identity in identities}
    return {
        f"{STILL_CONNECTED}{principals[use.subject]} from {use.address} (g{ca.generation})": (
            RotationParticipant(ca.generation, frozenset({ca.generation}), is_connection=True)
        )
        for use in uses
        if use.connections and use.subject in principals and use.serial not in current
        for ca in generations
        # Java and Python format other attributes differently.
        if f"CN={get_common_name(ca.certificate.subject)}" in use.issuer.split(",")
        and ca.stage is not RotationStage.RETIRED
    }


def _find_chained_generations(
    hosts: Mapping[str, HostCertificates], cas: ClusterCas, name: CaName, now: datetime.datetime
) -> dict[str, RotationParticipant]:
    """Return the generations that chain to a company's root; empty if servers present no chain."""
    issuing = cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING)
    if not issuing.chain or not any(
        certificates.settings.uses_ca_chain(name) for certificates in hosts.values()
    ):
        return {}
    chained = frozenset(
        ca.generation
        for ca in cas.generations[name]
        if ca.chain and all(now <= link.not_valid_after_utc for link in ca.chain)
    )
    return {COMPANY_ROOT: RotationParticipant(EXTERNAL_GENERATION, chained)}


def forwards_to_siem(hosts: Mapping[str, HostCertificates]) -> bool:
    """Whether a host presents a certificate from the cluster CA to a SIEM."""
    return any(
        store.spec == audit_forwarder_cert_spec(item.cluster, item.hostname)
        for item in hosts.values()
        for store in item.stores.values()
    )


def _find_siem_ca_generations(
    hosts: Mapping[str, HostCertificates],
    name: CaName,
    generations: Sequence[CertificateAuthority],
    confirmed: str,
) -> dict[str, RotationParticipant]:
    """Return the generations of this CA that the SIEM, which receives the audit logs, trusts; empty
    if it does not rely on the CA.

    The SIEM's truststore cannot be read. It is assumed to trust the CA generations that issue
    certificates, and the one that the operator names in ``rotate_siem_trusts``.
    """
    if name is not CaName.CLUSTER or not forwards_to_siem(hosts):
        return {}
    trusts = {
        item.generation
        for item in generations
        if item.stage is RotationStage.ISSUING or confirmed == f"{name}-g{item.generation}"
    }
    return {SIEM: RotationParticipant(EXTERNAL_GENERATION, frozenset(trusts))}


def _find_used_ca_generations(
    leaf: x509.Certificate | None,
    trusted: Sequence[x509.Certificate],
    generations: Sequence[CertificateAuthority],
) -> RotationParticipant:
    issuers = [ca.generation for ca in generations if leaf and is_issued_by(leaf, ca.certificate)]
    accepted = {ca.generation for ca in generations if ca.certificate in trusted}
    return RotationParticipant(issuers[0] if issuers else 0, frozenset(accepted))


def replaces_compromised_zookeeper_ca(
    rotation: RotationHosts, announces: Collection[CaName], revoked: Iterable[RevocationEntry]
) -> bool:
    """Return whether this run replaces a ``zookeeper`` CA under which a host was revoked.

    ZooKeeper checks no revocations, so that host may still be connected to it.

    :param announces: the CAs that get a new generation in this run.
    :param revoked: the trust anchor's entries for hosts.
    """
    # A host's revocation names its subject as a broker, whichever services it ran.
    entries = [entry for entry in revoked if ",OU=brokers," in entry.subject]
    if not (entries and rotation.uses_zookeeper_ca):
        return False
    cas, name = _load_cas(rotation), CaName.ZOOKEEPER
    if name not in announces and not cas.is_rotating(name):
        return False
    since = min(
        item.certificate.not_valid_before_utc.timestamp()
        for item in cas.generations[name]
        if item.stage is not RotationStage.RETIRED
    )
    return any(entry.serial or entry.before > since for entry in entries)
