"""Builds the input for revoking client certificates, and for reporting those in use."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Mapping
from dataclasses import replace

from strongbox.inventory.cluster import Cluster
from strongbox.pki import issued_client_certs
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.roles.connect.worker_access import PRINCIPAL
from strongbox.roles.tls.certificates_in_use import CertificateInUse, judge_certificates_in_use
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.roles.tls.revocation_plan import RevocationScope, plan_revocations
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.shared_role_inputs import external_auth_apps_by_listener


def format_worker_subject(cluster: Cluster, principal: str) -> str:
    """Return the subject with which all workers use Kafka, for themselves or for a connector."""
    return f"CN={principal},OU=clients,O={cluster.name}"


def build_revocation_scope(cluster: Cluster) -> RevocationScope:
    servers = {*cluster.brokers, *cluster.controllers}
    listeners = cluster.kafka.listeners if cluster.kafka else {}
    worker = format_worker_subject(cluster, PRINCIPAL)
    crls = {
        name: (item.issuers, item.crl)
        for name, item in listeners.items()
        if item.issuers and (item.crl or "crl" not in item.model_fields_set)
    }
    return RevocationScope(
        cluster=cluster.name,
        folder=cluster.ca_folder,
        hosts=sorted({*servers, *cluster.connect_workers}),
        sources=servers,
        brokers=cluster.brokers.keys(),
        crls=crls,
        worker_subject=worker if cluster.connect_workers else "",
        complete_crl_urls={name: item.complete_crl_urls for name, item in listeners.items()},
        anchor=locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir),
        connector_subjects={
            format_worker_subject(cluster, name) for name in cluster.all_connectors
        },
    )


def list_host_subjects(cluster: Cluster) -> set[str]:
    """Return the subjects in the hosts' keystores, which include those of connectors."""
    return {
        store.spec.subject.rfc4514_string()
        for name in cluster.nodes
        for store in get_host_context(cluster, name).certificates.stores.values()
    }


def list_external_subjects(cluster: Cluster) -> list[tuple[str, str]]:
    """Return each subject that a listener with ``issuers`` accepts, with its principal."""
    return [
        (subject, name)
        for applications in external_auth_apps_by_listener(cluster).values()
        for name, application in applications.items()
        for subject in application.subject
    ]


def list_certificates_in_use(
    cluster: Cluster,
    uses: Mapping[str, tuple[CertificateUse, ...]],
    now: datetime.datetime,
    revoked: Collection[RevocationEntry] | None = None,
) -> list[CertificateInUse]:
    """:param revoked: the cluster's revocations; by default, those in the folder."""
    if revoked is None:
        scope = replace(build_revocation_scope(cluster), crls={})
        revoked = plan_revocations(scope, {}, now).entries
    issued = issued_client_certs.load_issued_cert_records(cluster.ca_folder)
    external = dict(list_external_subjects(cluster))
    own = list_host_subjects(cluster)
    return judge_certificates_in_use(uses, issued, external, own, now, revoked)
