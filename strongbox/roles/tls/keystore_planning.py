"""Reads a host's keystores and truststores, compares them with the desired state, and decides which
to rewrite.
"""

from __future__ import annotations

import datetime
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace

from cryptography import x509
from pyinfra import logger

from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import is_folder_outdated
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import cluster_cas, issued_client_certs, trusted_csrs
from strongbox.pki import external_ca as pki_external_ca
from strongbox.pki.certificate_profiles import CLOCK_SKEW, CaName
from strongbox.pki.cluster_cas import ClusterCas, RotationStage
from strongbox.pki.external_ca import Chain, ExternalCaError
from strongbox.roles.tls.ca_chain import describe_trusted_superior, is_cross_certificate
from strongbox.roles.tls.clock_offset import get_clock_offset
from strongbox.roles.tls.facts import (
    ObservedHostStores,
    make_keystores_probe,
    parse_host_keystore_report,
)
from strongbox.roles.tls.keystore_diff import DesiredStore, ObservedStore, is_issued_by
from strongbox.roles.tls.missed_renewals import get_missed_renewals
from strongbox.roles.tls.outdated_folder import keep_deployed_settings
from strongbox.roles.tls.plan import (
    StoreDecision,
    decide_keystore_action,
    describe_ca_directory_mismatch,
)
from strongbox.roles.tls.revoked_keystores import replace_revoked_certificates
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec

ZERO = datetime.timedelta()
# Smaller clock offsets get no warning: a busy host responds seconds late.
_CLOCK_WARNING_OFFSET = datetime.timedelta(seconds=30)


class CertificateError(OperatorError):
    """A host's certificates cannot be deployed or rotated. The message includes the fix."""


class _HostRefusalError(CertificateError):
    """One host's certificates stop the run before any change.

    A routine renewal goes on without that host, and reports only `problem`.
    """

    def __init__(self, problem: str, ending: str = ". Nothing was changed on any host") -> None:
        super().__init__(problem + ending)
        self.problem = problem


@dataclass(frozen=True)
class HostStorePlan:
    """The observed state of a host's keystores and truststores, and the planned action for each, by
    path without suffix.
    """

    observed: ObservedHostStores
    decisions: Mapping[str, StoreDecision]


def get_cached_keystore_plan(certificates: HostCertificates) -> HostStorePlan:
    """Return the host's keystores and truststores as they were at the start of the run, with the
    planned action for each.

    The result is computed once per run, as no other program may write these files.
    """
    name = f"stores of {certificates.name}"
    return once_per_run(
        name,
        lambda: plan_host_keystore_actions(certificates, get_keystores_at_run_start(certificates)),
    )


def get_keystores_at_run_start(certificates: HostCertificates) -> ObservedHostStores:
    """Return the host's keystores and truststores as they were before this run changed any.

    :raises CertificateError: if the host's clock is too far off for new certificates.
    """
    return once_per_run(
        f"found on {certificates.name}", lambda: _read_stores_and_check_clock(certificates)
    )


def _read_stores_and_check_clock(certificates: HostCertificates) -> ObservedHostStores:
    name = certificates.name
    report = require_fact(
        get_cached_or_query(make_keystores_probe(certificates), name), f"the keystores on {name}"
    )
    observed = parse_host_keystore_report(report)
    ahead_s = get_clock_offset(name, _CLOCK_WARNING_OFFSET.total_seconds())
    ahead = datetime.timedelta(seconds=round(ahead_s))
    if abs(ahead) < _CLOCK_WARNING_OFFSET:
        return observed
    text = (
        f"{name}: its clock is {abs(ahead)} {'ahead of' if ahead > ZERO else 'behind'} this "
        "machine's"
    )
    if abs(ahead) > CLOCK_SKEW:
        raise _HostRefusalError(
            f"{text}: certificates would become valid or expire at the wrong time there. Set both "
            "clocks (timedatectl), then run again",
            ending="; nothing was changed on any host",
        )
    logger.warning(f"{text}: keep both clocks synchronized (timedatectl)")
    return observed


def plan_host_keystore_actions(
    certificates: HostCertificates,
    observed: ObservedHostStores,
    renew_before: Mapping[CaName, datetime.datetime] | None = None,
) -> HostStorePlan:
    """Decide for each of a host's keystores and truststores whether to keep or rewrite it, given
    its observed state.

    :param renew_before: by CA, a time; certificates issued before it are renewed even if they are
        not due. A renewal that the host missed while it was skipped counts too.
    """
    now, cutoffs = get_renewal_reference_time(), dict(renew_before or {})
    for (hostname, ca), time in get_missed_renewals(certificates, now).items():
        if hostname == certificates.hostname:
            cutoffs[ca] = max(time, cutoffs.get(ca, time))
    desired = build_desired_stores(certificates, now, cutoffs)
    if is_folder_outdated():
        desired = {
            base: keep_deployed_settings(observed.stores[base], store, now)
            for base, store in desired.items()
        }
    decisions = {
        base: decide_keystore_action(
            observed.stores[base],
            desired_store,
            _validity_check_time(observed.stores[base].leaf_certificate),
        )
        for base, desired_store in desired.items()
    }
    return HostStorePlan(observed, replace_revoked_certificates(certificates, decisions, now))


def _validity_check_time(leaf: x509.Certificate | None) -> datetime.datetime:
    """Return the time at which to check a certificate's validity: normally the one fixed for all
    hosts of the run.

    For a certificate that became valid during the run it is its notBefore, as some external CAs do
    not backdate.
    """
    if leaf is None:
        return get_renewal_reference_time()
    return max(
        get_renewal_reference_time(),
        min(leaf.not_valid_before_utc, datetime.datetime.now(datetime.UTC)),
    )


def build_desired_stores(
    certificates: HostCertificates,
    now: datetime.datetime,
    renew_before: Mapping[CaName, datetime.datetime] | None = None,
) -> dict[str, DesiredStore]:
    """Return the desired state of each of a host's stores, based on the CA directory. Needs no
    passphrase.

    :param renew_before: by CA, a time; certificates issued before it are renewed even if they are
        not due.
    """
    settings = certificates.settings
    cas = cluster_cas.load_cluster_cas(settings.ca_dir, certificates.cluster)
    folder, external_ca = cas.folder, None
    if settings.client_issuer == "external":
        issued = issued_client_certs.load_issued_cert_records(folder)
        has_signer = settings.external_signer is not None
        external_ca = pki_external_ca.load_external_ca_csr_exchange(
            folder, certificates.hostname, issued, now, has_signer
        )
    # Externally signed certificates must still be recognised after a switch back to the cluster's
    # own CA.
    issuers = (
        *cas.all_certificates(),
        *(() if external_ca else pki_external_ca.read_external_roots(folder, now)),
    )
    chains = {ca.certificate: ca.chain for ca in cas.all_generations() if ca.chain}
    desired = {}
    for base, store in certificates.stores.items():
        spec, exchange = replace(store.spec, key_type=settings.key_type), None
        if external_ca and certificates.is_externally_signed(base):
            exchange = external_ca.load_csr_and_response(base.rpartition("/")[2])
            spec = exchange.make_csr_spec(spec)
            if not exchange.at_once and trusted_csrs.is_csr_changed(
                exchange.csr_path, exchange.request, settings.trust_dir
            ):
                exchange = replace(exchange, is_csr_changed=True)
        desired[base] = DesiredStore(
            spec=spec,
            issuer=cas.get_host_cert_issuer(store.spec.ca_name, now).certificate,
            known=issuers,
            trusted=_desired_trusted_cas(store, cas, now),
            lifetime=datetime.timedelta(days=settings.leaf_days),
            renew_fraction=jitter_renew_fraction(settings.renew_fraction, certificates.hostname),
            successors=cas.get_successor_certificates(store.spec.ca_name),
            renew_before=(renew_before or {}).get(store.spec.ca_name),
            external=exchange,
            chains=chains if certificates.presents_ca_chain(base) else {},
        )
    return desired


def _desired_trusted_cas(store: StoreSpec, cas: ClusterCas, now: datetime.datetime) -> Chain:
    """Return the CA certificates that a store's truststore should hold.

    :raises ExternalCaError: if a file of external CAs is unusable, or lists one of the cluster's
        own CAs.
    """
    if not store.issuers:
        roots = pki_external_ca.read_external_roots(cas.folder, now) if store.kafka_client else ()
        return (*cas.trusted_certificates(store.spec.ca_name, now), *roots)
    external_cas = pki_external_ca.read_external_client_cas(store.issuers)
    if own := [ca for ca in external_cas if ca in cas.all_certificates()]:
        raise ExternalCaError(
            f"{store.issuers}: {own[0].subject.rfc4514_string()} is this cluster's own CA, whose "
            "certificates other listeners accept: remove its certificate from that file"
        )
    for ca in cas.all_generations():
        for number, chain in ca.chains.items():  # a replaced chain is valid until it expires
            problem = describe_trusted_superior(store.issuers, external_cas, chain)
            if problem and now <= chain[0].not_valid_after_utc:
                raise ExternalCaError(f"{ca.get_chain_path(number)}: {problem}")
    # If all have expired, keep them: a late replacement must not block every other renewal.
    return tuple(ca for ca in external_cas if now <= ca.not_valid_after_utc) or external_cas


def jitter_renew_fraction(fraction: float, hostname: str) -> float:
    """Reduce the renewal fraction by up to a tenth, depending on the host name.

    Certificates that were issued on the same day are then renewed on different days.
    """
    share = int.from_bytes(hashlib.sha256(hostname.encode()).digest()[:4]) / 2**32
    return fraction * (1 - share / 10)


def get_renewal_reference_time() -> datetime.datetime:
    """Return the time by which renewals are decided, which is fixed for all hosts of a run."""
    return once_per_run("now", lambda: datetime.datetime.now(datetime.UTC))


def will_update_service_keystores(certificates: HostCertificates, *, unit: str = "") -> bool:
    """Return whether this run writes any store of one Java service, or of any on the host."""
    return any(item.writes_truststore for item in _java_keystore_decisions(certificates, unit))


def has_usable_service_keystores(certificates: HostCertificates) -> bool:
    """Return whether all stores of the host's main service work for connections before this run."""
    decisions = _java_keystore_decisions(certificates, certificates.owner)
    return all(item.is_current_store_usable for item in decisions)


def _java_keystore_decisions(certificates: HostCertificates, unit: str) -> list[StoreDecision]:
    decisions = get_cached_keystore_plan(certificates).decisions
    return [decisions[base] for base in certificates.list_service_stores(unit)]


def find_ca_directory_mismatches(
    certificates: HostCertificates,
    observed: Mapping[str, ObservedStore],
    cas: ClusterCas,
    now: datetime.datetime,
) -> dict[str, str]:
    """Return, by keystore, a message if its certificates show that the operator's CA directory is
    outdated or another cluster's.
    """
    # An external root may have signed a host's certificate directly, before a switch back to the
    # cluster's own CA.
    roots = pki_external_ca.read_external_roots(cas.folder, now)
    return {
        base: describe_ca_directory_mismatch(
            observed[base],
            cas.all_certificates(),
            cas.trusted_certificates(store.spec.ca_name, now),
            certificates.is_externally_signed(base)
            or any(is_issued_by(leaf, root) for leaf in observed[base].chain[:1] for root in roots),
        )
        or (
            _describe_unknown_chain(observed[base], cas)
            if certificates.presents_ca_chain(base)
            else ""
        )
        for base, store in certificates.stores.items()
    }


def _describe_unknown_chain(store: ObservedStore, cas: ClusterCas) -> str:
    """Name a host's chain to a company's root if an outdated clone would remove or replace it."""
    if len(store.chain) <= 1:
        return ""
    for ca in cas.all_generations():
        if (
            ca.stage is not RotationStage.RETIRED
            and is_cross_certificate(store.chain[1], ca.certificate)
            and not any({*store.chain[1:]} <= {*chain} for chain in ca.chains.values())
        ):
            return f"has a chain from {ca.id} to a company's root, which is not in the CA directory"
    return ""
