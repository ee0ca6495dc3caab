"""Gives each role's checks their input. Only a verification imports this module."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from types import ModuleType

from strongbox.compat_support.former_roles import select_former_roles
from strongbox.compliance.check_types import (
    HostCheck,
    RoleCheck,
    bind_checks,
    collect_checks_from_modules,
)
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access import checks as access
from strongbox.roles.access.settings import AccessSettings
from strongbox.roles.audit import checks as audit
from strongbox.roles.audit.evidence import make_logs_probe
from strongbox.roles.audit.host.log_status import AuditLogStatus
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.common import checks as common
from strongbox.roles.connect import checks as connect
from strongbox.roles.connectors import checks as connectors
from strongbox.roles.controller import checks as controller
from strongbox.roles.evidence import checks as evidence
from strongbox.roles.evidence.deploy import get_inheritance
from strongbox.roles.evidence.per_service import combine_role_checks
from strongbox.roles.hardening import checks as hardening
from strongbox.roles.kafka import checks as kafka
from strongbox.roles.messages import checks as messages
from strongbox.roles.metrics import checks as metrics
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.patches import checks as patches
from strongbox.roles.patches.evidence import OverdueUpdatesCheck
from strongbox.roles.redaction import checks as redaction
from strongbox.roles.tls import checks as tls
from strongbox.roles.tls import revocation_check
from strongbox.roles.volumes import checks as volumes
from strongbox.wiring import cluster_members, host_identity_evidence
from strongbox.wiring.access import desired_access_state, load_cluster_revocations
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.former_hosts import describe_unrevoked_hosts
from strongbox.wiring.host_context import HostContext, check_ebs_volumes_in_aws


def _for_common(here: HostContext) -> common.CheckInput:
    return common.CheckInput(
        here.name, here.node.unit, here.service.life, here.hosts_of_same_service,
        lambda: here.host_prerequisites.accounts, partial(list_forbidden_keys, here.whole_host),
    )  # fmt: skip


def list_forbidden_keys(here: HostContext) -> dict[str, list[str]]:
    """Return, for each account of a host, the keystores and password files of other services."""
    stores = [*map(here.certificates.get_store_paths, here.certificates.stores)]
    owners = {
        path: item.node.unit
        for item in here.services
        for store in stores
        for path in (store.keystore, store.password)
        if path.startswith(f"{item.root}/tls/")
    }
    for item in here.services:
        for folder, account in (("exporter", "host-metrics"), ("host-audit-tls", "host-audit")):
            paths = [it.keystore for it in stores]
            owners |= {it: account for it in paths if it.startswith(f"{item.root}/{folder}/")}
    return {
        account: paths
        for account in here.host_prerequisites.accounts
        if (paths := [path for path, owner in owners.items() if owner != account])
    }


def _for_controller(here: HostContext) -> controller.CheckInput | None:
    server = here.controller or here.broker
    if server is None or server.quorum is None:
        return None
    return controller.CheckInput(here.name, here.node.unit, server.quorum)


def _for_connect(here: HostContext) -> connect.CheckInput | None:
    if here.worker is None:
        return None
    broker = here.choose_available_host(here.brokers)
    store = here.brokers[broker].stores.internal
    return connect.CheckInput(
        here.worker, broker, (store.keystore, store.truststore, store.password)
    )


def _for_volumes(here: HostContext) -> volumes.CheckInput:
    return volumes.CheckInput(
        here.name, here.volumes_of_all_hosts, here.node.ebs.kms_key,
        partial(check_ebs_volumes_in_aws, here.cluster, here.node),
        here.node.custody.try_days,
    )  # fmt: skip


def _for_audit(here: HostContext) -> audit.CheckInput:
    role = here.get_role(AuditHostRole)
    find_risk = role.find_impersonation_risk if role.may_share_ca_with_brokers else None
    return audit.CheckInput(
        here.name, role.host, here.find_previous_check_evidence, find_risk,
        lambda: get_run_options().inventory,
    )  # fmt: skip


def make_audit_logs_probe(here: HostContext) -> HostQuery[AuditLogStatus]:
    """Return the probe that the audit checks will run on a host."""
    declared = _for_audit(here)
    return make_logs_probe(declared.checkpoints, declared.written_baseline)


def _for_revocation(here: HostContext) -> revocation_check.CheckInput:
    def describe() -> list[str]:
        return once_per_run("unrevoked hosts", lambda: describe_unrevoked_hosts(here.cluster))

    return revocation_check.CheckInput(
        build_revocation_scope(here.cluster), here.certificates, describe
    )


def _for_messages(here: HostContext) -> messages.CheckInput | None:
    if not here.is_first_broker:
        return None
    return messages.CheckInput(
        here.name, here.cluster.message_encryption_settings, here.service_role_input.layout.tmp,
        here.cluster.access_settings.topics, ServerConnection.of(here.broker_admin_connection),
    )  # fmt: skip


def _for_access(here: HostContext) -> access.CheckInput | None:
    cluster, broker, settings = here.cluster, here.broker, here.node.access
    if broker is None:
        return None
    is_declared = settings != AccessSettings() or cluster.all_connectors
    return access.CheckInput(
        name=here.name,
        checks_cluster=here.is_first_broker,
        connection=here.broker_admin_connection,
        complete=settings.complete if is_declared else None,
        get_desired=partial(desired_access_state, cluster),
        get_revocations=partial(load_cluster_revocations, cluster),
        worker_topics=cluster.connect_topic_prefixes,
        principal_mapping_path=broker.principal_mapping_path,
        token_proofs={
            name: item.provider.required_app_token_claims
            for name, item in broker.settings.listeners.items()
            if item.provider and item.applications
        },
        unproven_listeners=broker.settings.oidc_impersonation_warnings,
    )


def _for_connectors(here: HostContext) -> connectors.CheckInput | None:
    worker = here.connectors
    if worker is None or worker.question is None:
        return None
    return connectors.CheckInput(here.name, worker.question, worker.configs)


def _for_patches(here: HostContext) -> OverdueUpdatesCheck:
    previous = partial(here.find_previous_check_evidence, patches.UPDATES_ID)
    days = here.node.patch.within_days
    further = [item.node.unit for item in here.further_services]
    return OverdueUpdatesCheck(here.name, here.java, here.node.unit, days, previous, further)


def _for_redaction(here: HostContext) -> redaction.CheckInput:
    logs, previous = here.service_role_input.layout.logs, here.find_previous_check_evidence
    return redaction.CheckInput(here.name, logs, here.node.redaction, previous)


def _for_evidence(here: HostContext) -> evidence.CheckInput:
    reports = Path(here.cluster.evidence_dir) / here.cluster.name
    inherit = partial(get_inheritance, signing=here.cluster.any_host.evidence.signing)
    return evidence.CheckInput(here.cryptoperiods, reports, lambda: here.crypto_assets, inherit)


#: Each role's ``checks.py``, with the function that returns its input for a host, or None if its
#: checks are not made there.
CHECK_INPUTS: Mapping[ModuleType, Callable[[HostContext], object]] = {
    hardening: lambda here: hardening.CheckInput(here.name, here.node.hardening),
    common: _for_common,
    controller: _for_controller,
    connect: _for_connect,
    volumes: _for_volumes,
    metrics: lambda here: here.get_role(MetricsHostRole),
    audit: _for_audit,
    tls: lambda here: here.certificates,
    revocation_check: _for_revocation,
    messages: _for_messages,
    access: _for_access,
    connectors: _for_connectors,
    patches: _for_patches,
    redaction: _for_redaction,
    kafka: lambda here: kafka.CheckInput(here.name, here.brokers) if here.is_first_broker else None,
    evidence: _for_evidence,
    cluster_members: lambda here: here,
    host_identity_evidence: lambda here: here,
}
ROLE_CHECKS: tuple[HostCheck, ...] = collect_checks_from_modules(*map(vars, CHECK_INPUTS))
#: The checks that a shared host has once for each of its services.
_PER_SERVICE = (common.check_disk_space, controller.check_metadata, redaction.check_log_retention)


def _bind_module_checks(module: ModuleType, here: HostContext) -> list[RoleCheck]:
    def bind(checks: Sequence[HostCheck], context: HostContext) -> list[RoleCheck]:
        declared = CHECK_INPUTS[module](context) if checks else None
        return [] if declared is None else bind_checks(checks, declared)

    checks = collect_checks_from_modules(vars(module))
    repeated = [item for item in checks if item in _PER_SERVICE and here.further_services]
    by_unit = {item.node.unit: bind(repeated, item) for item in here.active_services}
    return combine_role_checks(by_unit) + bind([it for it in checks if it not in repeated], here)


def list_role_checks(here: HostContext) -> list[RoleCheck]:
    """Return the roles' checks that apply to a host."""
    former = [check for role in select_former_roles(here.roles) for check in role.role_checks]
    return former + [
        check for module in CHECK_INPUTS for check in _bind_module_checks(module, here)
    ]
