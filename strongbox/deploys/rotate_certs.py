"""Renew certificates or rotate CAs in a running cluster.

By default, renews the certificates that are due. `--rotate leaf` renews all certificates, and
`--rotate ca` replaces the CAs; neither restarts a service, except ZooKeeper if a host was revoked
under its old CA. `--rotate recover` recovers a cluster whose certificates have expired, with
restarts. Each run also copies the listeners' CRLs to the brokers.
See `strongbox help certificate-rotation`.

Examples:
    strongbox run rotate-certs
    strongbox run rotate-certs --rotate ca --rotate-ca clients
"""

from collections.abc import Collection
from contextlib import suppress
from functools import partial

from pyinfra import host

from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.fact_cache import register_prefetch_queries
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.run_options import is_essential_run
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.access.deploy import store_revoked_certificates
from strongbox.roles.connect import deploy as connect
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.roles.controller import deploy as controller
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.tls.clock_offset import LEAST_OFFSET
from strongbox.roles.tls.csr import fail_on_unsigned_csrs
from strongbox.roles.tls.renewal_schedule import note_renewal_attempt
from strongbox.roles.tls.revocation_plan import RevocationPlan
from strongbox.roles.tls.revocation_sync import (
    remove_crls_of_former_cas,
    require_enforced_revocations,
    sync_revoked_certificates,
)
from strongbox.roles.tls.rotation import deploy as rotation
from strongbox.roles.tls.rotation import expiry_recovery
from strongbox.roles.tls.rotation.ca_plan import RotationStep
from strongbox.roles.tls.rotation.participants import (
    RotationHosts,
    replaces_compromised_zookeeper_ca,
)
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.roles.zookeeper import restart_request
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.runtime.membership_steps import (
    check_members_for_renewal,
    check_members_for_rotation,
    report_unrenewed_voters,
)
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.access import (
    build_broker_connections,
    can_store_revocations,
    has_absent_broker,
)
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.host_context import build_rotation_hosts
from strongbox.wiring.prechecks.stale_folder import record_commit_of_renewal

# A routine renewal is *essential*, like an unlock: it must not be stopped by unrelated problems.
NEEDS = DeployNeeds(no_limit=True, is_essential=lambda data: data.get("rotate", "due") == "due")


def rotate_certs() -> None:
    """Renew certificates or rotate CAs. Every host goes through the stages below."""
    # 1. Lock, and check the hosts.
    cluster = begin_deploy()
    note_renewal_attempt()
    context = get_host_context(cluster, host.name)
    _prefetch_clock_and_services(context)
    hosts = build_rotation_hosts(cluster)
    is_routine_renewal = is_essential_run()  # see NEEDS
    if not all(map(is_host_in_limit, hosts.hosts)):
        raise host_error("a rotation works on all hosts, so --limit and --exclude cannot be used")
    if not is_routine_renewal:
        check_members_for_rotation(cluster)

    # 2. Deliver revocations and CRLs.
    revocations = sync_revoked_certificates(build_revocation_scope(cluster), context.certificates)
    if revocations.crls and has_absent_broker(cluster) and can_store_revocations(cluster):
        connections = build_broker_connections(cluster)
        store_revoked_certificates(revocations, connections, has_absent_broker=True)

    # 3. In a routine renewal, leave out the hosts that would stop it for all.
    if is_routine_renewal:
        hosts = _select_renewable_hosts(cluster, hosts, revocations)
        if host.name not in hosts.hosts:
            return
        report_unrenewed_voters(cluster)
        if rotation.applies_settings(context.certificates):
            record_commit_of_renewal(cluster)

    # 4. Replace certificates and CAs.
    if hosts.is_expiry_recovery:
        _replace_expired_certificates_and_restart(context, hosts)
    else:
        _rotate_while_serving(context, hosts, revocations.anchored)

    # 5. Clean up, and check the revocations: last, so that a bad CRL delays no renewal.
    remove_crls_of_former_cas(revocations, context.certificates)
    _check_revocations_are_enforced(context, hosts, revocations)


def _prefetch_clock_and_services(context: HostContext) -> None:
    probes = (it.service.lifecycle.make_probe(it.service_role_input) for it in context.services)
    with suppress(OperatorError):  # the plan reports it, and a routine renewal leaves the host out
        register_prefetch_queries(*probes, LEAST_OFFSET)


def _rotate_while_serving(
    context: HostContext, hosts: RotationHosts, revoked: Collection[RevocationEntry]
) -> None:
    """Rotate in three steps, after each of which the services reload their stores.

    A renewal takes the first two, with no CA to add. Only ZooKeeper may be restarted.
    """
    plan = rotation.plan_cert_rotation(hosts)
    # ZooKeeper checks no revocations, so only a restart disconnects a revoked host.
    restarts_zookeeper = once_per_run(
        "restart of ZooKeeper",
        partial(replaces_compromised_zookeeper_ca, hosts, plan.announces, revoked),
    )
    if restarts_zookeeper:
        restart_request.request_restarts(context.ensemble)

    # Trust: create the new CAs, and add them to all truststores.
    rotation.run_create_cas_step(hosts, plan)
    _update_truststores(context, hosts, plan, RotationStep.TRUST)
    # Issue: replace keys and certificates, one host at a time.
    _issue_certificates(context, hosts, plan)
    # Drop: remove the old CAs from all truststores.
    if plan.may_write_in(RotationStep.DROP):
        _update_truststores(context, hosts, plan, RotationStep.DROP)

    restart_request.restart_as_requested(context.ensemble, restarts_zookeeper)
    rotation.check_rotation_complete(hosts)


def _update_truststores(
    context: HostContext, hosts: RotationHosts, plan: rotation.RotationPlan, step: RotationStep
) -> None:
    """Write all hosts' truststores, have the services reload them, and advance the CAs."""
    rotation.run_update_truststores_step(hosts, plan, step)
    is_due = partial(plan.make_changed_stores_host_filter, step)
    zookeeper.reload_certificates(
        context.ensemble, is_due(ZookeeperSettings.unit), context.find_served_cert_mismatch
    )
    controller.reload_certificates(context.controllers, is_due(ControllerSettings.unit))
    kafka.reload_certificates(context.brokers, is_due(KafkaSettings.unit))
    connect.reload_certificates(context.workers, is_due(ConnectSettings.unit))
    rotation.run_advance_ca_stages_step(hosts, step, plan)


def _issue_certificates(
    context: HostContext, hosts: RotationHosts, plan: rotation.RotationPlan
) -> None:
    """Write each host's keystores in turn, have its services reload them, and advance the CAs."""
    is_due = partial(plan.make_changed_stores_host_filter, RotationStep.ISSUE)
    for name in host.loop(hosts.hosts_in_reissue_order):  # type: ignore[no-untyped-call]
        if host.name == name:
            rotation.run_issue_certificates_step(hosts, plan)
            zookeeper.reload_on_current_host(
                context.ensemble, is_due(ZookeeperSettings.unit), context.find_served_cert_mismatch
            )
            controller.reload_on_current_host(context.controllers, is_due(ControllerSettings.unit))
            kafka.reload_on_current_host(context.brokers, is_due(KafkaSettings.unit))
            connect.reload_on_current_host(context.workers, is_due(ConnectSettings.unit))
        barrier(
            name=f"wait for all hosts: {name} has its certificates", label=f"certificates of {name}"
        )
    rotation.run_advance_ca_stages_step(hosts, RotationStep.ISSUE, plan)


def _replace_expired_certificates_and_restart(context: HostContext, hosts: RotationHosts) -> None:
    """Recover a cluster whose certificates have expired: write new stores, and restart all."""
    expiry_recovery.plan_expiry_recovery(hosts, lambda: _is_cluster_serving(context))
    expiry_recovery.replace_expired_cas_and_stores(hosts)
    zookeeper.restart_all(context.ensemble)
    controller.restart_all(context.controllers)
    kafka.restart_all(context.brokers)
    if context.workers:
        connect.restart_all(context.workers)
    fail_on_unsigned_csrs(
        name="TLS: every certificate was signed", certificates=context.certificates
    )


def _is_cluster_serving(context: HostContext) -> bool:
    if not (zookeeper.has_leader(context.ensemble) or controller.has_leader(context.controllers)):
        return False
    return kafka.is_cluster_serving(context.brokers, context.has_usable_keystores)


def _select_renewable_hosts(
    cluster: Cluster, hosts: RotationHosts, revocations: RevocationPlan
) -> RotationHosts:
    barred, drained = check_members_for_renewal(cluster)
    return rotation.leave_out_unrenewable_hosts(hosts, revocations.removed, barred, drained)


def _check_revocations_are_enforced(
    context: HostContext, hosts: RotationHosts, revocations: RevocationPlan
) -> None:
    has_any = revocations.entries or revocations.crls or revocations.problems
    if has_any and host.name == min(hosts.hosts):  # one host checks for all
        require_enforced_revocations(
            name="TLS: every revocation is enforced",
            plan=revocations,
            certificates=context.certificates,
        )
