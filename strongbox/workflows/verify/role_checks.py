"""Gives each role's checks their input. Only a verification imports this module."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from types import ModuleType

from strongbox.compliance.check_types import (
    HostCheck,
    RoleCheck,
    bind_checks,
    collect_checks_from_modules,
)
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.operations import once_per_run
from strongbox.roles.access import checks as access
from strongbox.roles.audit import checks as audit
from strongbox.roles.audit.checkpoints import parse_checkpoints
from strongbox.roles.audit.evidence import make_logs_probe
from strongbox.roles.audit.host.log_status import AuditLogStatus
from strongbox.roles.audit.role import AuditHostRole
from strongbox.roles.common import checks as common
from strongbox.roles.connect import checks as connect
from strongbox.roles.connectors import checks as connectors
from strongbox.roles.controller import checks as controller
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
from strongbox.wiring.access import desired_access_state, load_cluster_revocations
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.former_hosts import describe_unrevoked_hosts
from strongbox.wiring.host_context import HostContext, check_ebs_volumes_in_aws
from strongbox.workflows.verify import checks as evidence
from strongbox.workflows.verify import cluster_members, host_identity_evidence
from strongbox.workflows.verify.deploy import get_inheritance
from strongbox.workflows.verify.per_service import combine_role_checks
from strongbox.workflows.verify.role_assets import list_role_assets
from strongbox.workflows.verify.topic_access import build_message_check_input


def _find_previous_evidence(context: HostContext, claim: str) -> Sequence[str]:
    """Return a check's baseline for a host from earlier reports.

    A host that was renamed in the inventory is recognized by the names of its audit logs.
    """
    folder = Path(context.cluster.evidence_dir) / context.cluster.name
    baselines = get_inheritance(folder, context.cluster.any_host.evidence.signing).state.baselines
    hostnames = (context.node.common.hostname, context.node.volumes_host)
    former = [
        name
        for name, lines in baselines.get("audit.chain", {}).items()
        if name not in context.cluster.nodes
        and any(
            checkpoint.log.split()[0] in hostnames
            for checkpoint in parse_checkpoints("\n".join(lines))
        )
    ]
    by_host = baselines.get(claim, {})
    return by_host.get(context.name, [line for name in former for line in by_host.get(name, ())])


def _for_common(context: HostContext) -> common.CheckInput:
    return common.CheckInput(
        name=context.name,
        unit=context.node.unit,
        lifecycle=context.service.lifecycle,
        hosts=context.hosts_of_same_service,
        list_accounts=lambda: context.host_prerequisites.accounts,
        list_forbidden_keys=partial(list_forbidden_keys, context.whole_host),
    )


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
            paths = [store.keystore for store in stores]
            owners |= {file: account for file in paths if file.startswith(f"{item.root}/{folder}/")}
    return {
        account: paths
        for account in here.host_prerequisites.accounts
        if (paths := [path for path, owner in owners.items() if owner != account])
    }


def _for_controller(context: HostContext) -> controller.CheckInput | None:
    server = context.controller or context.broker
    if server is None or server.quorum is None:
        return None
    return controller.CheckInput(context.name, context.node.unit, server.quorum)


def _for_connect(context: HostContext) -> connect.CheckInput | None:
    if context.worker is None:
        return None
    broker = context.choose_available_host(context.brokers)
    store = context.brokers[broker].stores.internal
    return connect.CheckInput(
        context.worker, broker, (store.keystore, store.truststore, store.password)
    )


def _for_volumes(context: HostContext) -> volumes.CheckInput:
    return volumes.CheckInput(
        name=context.name,
        hosts=context.volumes_of_all_hosts,
        ebs_kms_key=context.node.ebs.kms_key,
        ask_aws=partial(check_ebs_volumes_in_aws, context.cluster, context.node),
        key_test_days=context.node.custody.try_days,
    )


def _for_audit(context: HostContext) -> audit.CheckInput:
    role = context.get_role(AuditHostRole)
    find_risk = role.find_impersonation_risk if role.may_share_ca_with_brokers else None
    return audit.CheckInput(
        name=context.name,
        host=role.host,
        find_previous_evidence=partial(_find_previous_evidence, context),
        find_impersonation_risk=find_risk,
    )


def make_audit_logs_probe(here: HostContext) -> HostQuery[AuditLogStatus]:
    """Return the probe that the audit checks will run on a host."""
    declared = _for_audit(here)
    return make_logs_probe(declared.checkpoints, declared.written_baseline)


def _for_revocation(context: HostContext) -> revocation_check.CheckInput:
    def describe() -> list[str]:
        return once_per_run("unrevoked hosts", lambda: describe_unrevoked_hosts(context.cluster))

    return revocation_check.CheckInput(
        build_revocation_scope(context.cluster), context.certificates, describe
    )


def _for_messages(context: HostContext) -> messages.CheckInput | None:
    return build_message_check_input(context) if context.is_first_broker else None


def _for_access(context: HostContext) -> access.CheckInput | None:
    cluster, broker = context.cluster, context.broker
    if broker is None:
        return None
    return access.CheckInput(
        name=context.name,
        checks_cluster=context.is_first_broker,
        connection=context.broker_admin_connection,
        get_desired=partial(desired_access_state, cluster),
        get_revocations=partial(load_cluster_revocations, cluster),
        worker_topics=cluster.connect_topic_prefixes,
        principal_mapping_path=broker.principal_mapping_path,
        token_proofs={
            name: item.provider.required_app_token_claims
            for name, item in broker.settings.listeners.items()
            if item.provider and item.applications
        },
    )


def _for_connectors(context: HostContext) -> connectors.CheckInput | None:
    worker = context.connectors
    if worker is None or worker.connection is None:
        return None
    return connectors.CheckInput(context.name, worker.connection, worker.configs)


def _for_patches(context: HostContext) -> OverdueUpdatesCheck:
    previous = partial(_find_previous_evidence, context, patches.UPDATES_ID)
    days = context.node.patch.within_days
    other_units = [item.node.unit for item in context.other_services]
    return OverdueUpdatesCheck(
        context.name, context.java, context.node.unit, days, previous, other_units
    )


def _for_redaction(context: HostContext) -> redaction.CheckInput:
    logs = context.service_role_input.layout.logs
    previous = partial(_find_previous_evidence, context)
    return redaction.CheckInput(context.name, logs, context.node.redaction, previous)


def _for_evidence(context: HostContext) -> evidence.CheckInput:
    reports = Path(context.cluster.evidence_dir) / context.cluster.name
    inherit = partial(get_inheritance, signing=context.cluster.any_host.evidence.signing)
    return evidence.CheckInput(
        context.cryptoperiods, reports, partial(list_role_assets, context), inherit
    )


#: Each role's ``checks.py``, with the function that returns its input for a host, or None if its
#: checks are not made there.
CHECK_INPUTS: Mapping[ModuleType, Callable[[HostContext], object]] = {
    hardening: lambda context: hardening.CheckInput(context.name, context.node.hardening),
    common: _for_common,
    controller: _for_controller,
    connect: _for_connect,
    volumes: _for_volumes,
    metrics: lambda context: context.get_role(MetricsHostRole),
    audit: _for_audit,
    tls: lambda context: context.certificates,
    revocation_check: _for_revocation,
    messages: _for_messages,
    access: _for_access,
    connectors: _for_connectors,
    patches: _for_patches,
    redaction: _for_redaction,
    kafka: lambda context: (
        kafka.CheckInput(context.name, context.brokers) if context.is_first_broker else None
    ),
    evidence: _for_evidence,
    cluster_members: lambda context: context,
    host_identity_evidence: lambda context: context,
}
ROLE_CHECKS: tuple[HostCheck, ...] = collect_checks_from_modules(*map(vars, CHECK_INPUTS))
#: The checks that a shared host has once for each of its services.
_PER_SERVICE = (common.check_disk_space, controller.check_metadata, redaction.check_log_retention)


def _bind_module_checks(module: ModuleType, here: HostContext) -> list[RoleCheck]:
    def bind(checks: Sequence[HostCheck], context: HostContext) -> list[RoleCheck]:
        declared = CHECK_INPUTS[module](context) if checks else None
        return [] if declared is None else bind_checks(checks, declared)

    checks = collect_checks_from_modules(vars(module))
    repeated = [item for item in checks if item in _PER_SERVICE and here.other_services]
    by_unit = {item.node.unit: bind(repeated, item) for item in here.active_services}
    return combine_role_checks(by_unit) + bind(
        [check for check in checks if check not in repeated], here
    )


def list_role_checks(here: HostContext) -> list[RoleCheck]:
    """Return the roles' checks that apply to a host."""
    return [check for module in CHECK_INPUTS for check in _bind_module_checks(module, here)]
