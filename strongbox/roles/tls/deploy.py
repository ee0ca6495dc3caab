"""Deploy steps that validate and write a host's keystores and truststores, and remove old ones."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

from pyinfra.api.operation import operation

from strongbox.engine.commands import Commands
from strongbox.engine.run_options import get_run_options
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import cluster_cas
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import ClusterCas
from strongbox.pki.trust_anchor import TrustAnchor
from strongbox.roles.tls import ca_directory_authentication, trusted_issuers
from strongbox.roles.tls.csr import fail_on_unsigned_csrs
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.keystore_planning import (
    CertificateError,
    HostStorePlan,
    _HostRefusalError,
    find_ca_directory_mismatches,
    get_cached_keystore_plan,
    get_keystores_at_run_start,
    get_renewal_reference_time,
    plan_host_keystore_actions,
)
from strongbox.roles.tls.operations import (
    get_shared_ca_keyring,
    remove_obsolete_store_files,
    write_key_and_trust_stores,
)
from strongbox.roles.tls.plan import StoreDecision
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.tls.trust_anchor_update import (
    load_ca_directory,
    reject_outdated_conversion_outside_limit,
    update_trust_anchor,
)


def deploy_key_and_trust_stores(
    certificates: HostCertificates,
    all_hosts: Callable[[], Iterable[HostCertificates]] = tuple,
    renew: bool = False,
) -> None:
    """Write the host's keystores and truststores that are missing, incorrect or due for renewal.

    CA keys are opened before anything is changed on any host, and only if a certificate must be
    issued. So a dry run, and a run that changes nothing, need no passphrase.

    :param all_hosts: returns the certificates of every host, also of those outside ``--limit``.
    :param renew: also replace the certificates that are not due.
    """
    # 1. Inspect the host's stores, and decide on each.
    plan = get_cached_keystore_plan(certificates)
    if renew:
        cutoffs = dict.fromkeys(CaName, get_renewal_reference_time())
        plan = plan_host_keystore_actions(certificates, plan.observed, cutoffs)

    # 2. Refuse a CA directory or an external CA's certificate that does not fit the host.
    require_ca_dir_matches_host(certificates, plan.observed.stores)
    reject_outdated_conversion_outside_limit(certificates, all_hosts)
    reject_unusable_external_certs(certificates, plan.decisions)

    # 3. Open the keys of the CAs that must issue.
    issuers = {
        decision.desired.spec.ca_name
        for decision in plan.decisions.values()
        if decision.issue and not decision.desired.external
    }
    preload_ca_private_keys(certificates, issuers)

    # 4. Write. The steps above run while pyinfra plans, and these operations afterwards.
    update_trust_anchor(certificates)
    write_key_and_trust_stores(
        name="TLS: keys, certificates and truststores", certificates=certificates, read=lambda: plan
    )


def require_ca_dir_matches_host(
    certificates: HostCertificates, observed: Mapping[str, ObservedStore]
) -> None:
    """Check that the CA directory on the operator's machine matches the CAs that the host uses.

    :raises CertificateError: if the directory belongs to another cluster, is a copy from before a
        CA rotation, or fails authentication.
    """
    cas = cluster_cas.load_cluster_cas(certificates.settings.ca_dir, certificates.cluster)
    for base, mismatch in find_ca_directory_mismatches(
        certificates, observed, cas, get_renewal_reference_time()
    ).items():
        if mismatch:
            raise CertificateError(
                f"{certificates.name}: {base} {mismatch}: put the newest copy of this cluster's "
                f"CA directory into {cas.folder}, normally with `git pull`. If it is lost, "
                "or this host is moving here from another cluster, see `strongbox help "
                "certificate-rotation`. Nothing was changed on any host"
            )
    _authenticate_for_host(certificates, observed, cas)


def _authenticate_for_host(
    certificates: HostCertificates,
    observed: ca_directory_authentication.ObservedStoresByPath,
    cas: ClusterCas,
) -> TrustAnchor:
    now = get_renewal_reference_time()
    try:
        anchor = ca_directory_authentication.authenticate_host_cas(certificates, observed, cas, now)
        trusted_issuers.require_listed_issuers(certificates, observed, now)
    except OperatorError as error:
        message = f"{certificates.name}: {error}. Nothing was changed on any host"
        raise CertificateError(message) from None
    return anchor


def authenticate_ca_directory(certificates: HostCertificates) -> TrustAnchor:
    """Return the trust anchor, after comparing it with the CA directory and this host."""
    stores = get_keystores_at_run_start(certificates).stores
    return _authenticate_for_host(certificates, stores, load_ca_directory(certificates).cas)


def reject_unusable_external_certs(
    certificates: HostCertificates, due: Mapping[str, StoreDecision]
) -> None:
    """Raise CertificateError for an external CA's unusable certificate, or a forbidden name."""
    for base, decision in due.items():
        if decision.refused:
            raise _HostRefusalError(f"{certificates.name}: {base}: {decision.waits}")


def preload_ca_private_keys(
    certificates: HostCertificates,
    names: Collection[CaName],
    *,
    lost: Collection[str] = (),
) -> None:
    """Open the private keys of the named CAs, so that a failure comes before any host is changed.

    Does nothing in a dry run.

    :param lost: IDs of CA generations to skip, because their keys are lost.
    """
    if get_run_options().dry:
        return
    settings, cluster = certificates.settings, certificates.cluster
    try:
        cas = cluster_cas.load_cluster_cas(settings.ca_dir, cluster)
        for name in names:
            for ca in (
                cas.get_host_cert_issuer(name, get_renewal_reference_time()),
                cas.get_pending_successor(name),
            ):
                if ca and ca.id not in lost:
                    get_shared_ca_keyring(settings).get_private_key(ca)
    except OperatorError as error:
        raise CertificateError(f"{error}; nothing was changed on any host") from None


def clean_up_stores_and_check_csrs(certificates: HostCertificates) -> None:
    """Remove obsolete keystores and truststores, then fail if the external CA left a CSR unsigned.

    Obsolete files are those no longer declared, or in the format (PEM or PKCS#12) no longer used.
    Call this only when no process uses them: a running one reads them again whenever it reconnects.
    """
    before = get_cached_keystore_plan(certificates)
    remove_obsolete_keystores(
        name="TLS: remove old stores", certificates=certificates, before=before
    )
    fail_on_unsigned_csrs(name="TLS: every certificate was signed", certificates=certificates)


@operation()
def remove_obsolete_keystores(certificates: HostCertificates, before: HostStorePlan) -> Commands:
    """Remove the host's keystores and truststores that are no longer declared, or not in the
    declared format (PEM or PKCS#12).
    """
    decisions = before.decisions.items()
    old = {
        base: certificates.get_store_type(base)
        for base, decision in decisions
        if decision.has_wrong_format_files
    }
    yield from remove_obsolete_store_files(old, before.observed.unused)
