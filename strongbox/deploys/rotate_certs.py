"""Renew certificates or rotate CAs in a running cluster.

By default, renews the certificates that are due. `rotate=leaf` renews all certificates, and
`rotate=ca` replaces the CAs; neither restarts a service, except ZooKeeper if a host was revoked
under its old CA. `rotate=recover` recovers a cluster whose certificates have expired, with
restarts. Each run also copies the listeners' CRLs to the brokers.
See `strongbox help certificate-rotation`.

Examples:
    pyinfra INVENTORY deploys/rotate_certs.py
    pyinfra INVENTORY deploys/rotate_certs.py --data rotate=ca --data rotate_ca=clients
"""

from collections.abc import Collection
from functools import partial

from pyinfra import host

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.operations import barrier, host_error, is_host_in_limit, once_per_run
from strongbox.engine.run_options import is_essential_run
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.tls.csr import fail_on_unsigned_csrs
from strongbox.roles.tls.host.revocation_file import RevocationEntry
from strongbox.roles.tls.revocation_sync import (
    remove_crls_of_former_cas,
    require_enforced_revocations,
    sync_revoked_certificates,
)
from strongbox.roles.tls.rotation import deploy as rotation
from strongbox.roles.tls.rotation import expiry_recovery
from strongbox.roles.tls.rotation.participants import (
    RotationHosts,
    replaces_compromised_zookeeper_ca,
)
from strongbox.roles.tls.rotation.plan import RotationStep
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.roles.zookeeper import restart_request
from strongbox.runtime._membership_steps import (
    check_members_for_renewal,
    check_members_for_rotation,
)
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import HostContext, build_rotation_hosts, get_host_context
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.host_context import CONNECT, CONTROLLER, KAFKA, ZOOKEEPER
from strongbox.wiring.stale_folder import record_commit_of_renewal

NEEDS = DeployNeeds(no_limit=True, is_essential=lambda data: data.get("rotate", "due") == "due")


def rotate_certs() -> None:
    cluster = begin_deploy()
    host_site, hosts = get_host_context(cluster, host.name), build_rotation_hosts(cluster)
    if not all(map(is_host_in_limit, hosts.hosts)):
        raise host_error("a rotation works on all hosts, so --limit and --exclude cannot be used")
    if not is_essential_run():
        check_members_for_rotation(cluster)
    revoked = sync_revoked_certificates(build_revocation_scope(cluster), host_site.certificates)
    if is_essential_run():
        barred, drained = check_members_for_renewal(cluster)
        hosts = rotation.leave_out_unrenewable_hosts(hosts, revoked.removed, barred, drained)
        if host.name not in hosts.hosts:
            return
        if rotation.applies_settings(host_site.certificates):
            record_commit_of_renewal(cluster)
    if hosts.is_expiry_recovery:
        _replace_expired_certificates(host_site, hosts)
    else:
        _rotate_without_restart(host_site, hosts, revoked.anchored)
    remove_crls_of_former_cas(revoked, host_site.certificates)
    # Last, so that a bad CRL delays no renewal.
    if (revoked.entries or revoked.crls or revoked.problems) and host.name == min(hosts.hosts):
        require_enforced_revocations(
            name="TLS: every revocation is enforced",
            plan=revoked,
            certificates=host_site.certificates,
        )


def _replace_expired_certificates(here: HostContext, hosts: RotationHosts) -> None:
    """Write new keystores and truststores and restart all services, for a cluster whose
    certificates have expired.
    """
    expiry_recovery.plan_expiry_recovery(hosts, lambda: _is_cluster_serving(here))
    expiry_recovery.replace_expired_cas_and_stores(hosts)
    zookeeper.restart_all(here.ensemble)
    controller.restart_all(here.controllers)
    kafka.restart_all(here.brokers)
    if here.workers:
        connect.restart_all(here.workers)
    fail_on_unsigned_csrs(name="TLS: every certificate was signed", certificates=here.certificates)


def _is_cluster_serving(here: HostContext) -> bool:
    has_leader = zookeeper.has_leader(here.ensemble) or controller.has_leader(here.controllers)
    return has_leader and kafka.is_cluster_serving(here.brokers, here.has_usable_keystores)


def _rotate_without_restart(
    here: HostContext, hosts: RotationHosts, revoked: Collection[RevocationEntry] = ()
) -> None:
    """Rotate in three steps: trust the new CAs, issue certificates host by host, then drop the old
    CAs.

    Only ZooKeeper is restarted, and only after a host was *revoked*: it keeps open connections.
    """
    plan = rotation.plan_cert_rotation(hosts)
    restarts_zookeeper = once_per_run(
        "restart of ZooKeeper",
        partial(replaces_compromised_zookeeper_ca, hosts, plan.announces, revoked),
    )
    if restarts_zookeeper:
        restart_request.request_restarts(here.ensemble)
    rotation.run_create_cas_step(hosts, plan)
    rotation.run_update_truststores_step(hosts, plan, RotationStep.TRUST)
    _reload_stores_and_advance_rotation(here, hosts, plan, RotationStep.TRUST)
    for name in host.loop(hosts.hosts_in_reissue_order):  # type: ignore[no-untyped-call]
        if host.name == name:
            rotation.run_issue_certificates_step(hosts, plan)
            is_due = partial(plan.make_changed_stores_host_filter, RotationStep.ISSUE)
            zookeeper.reload_on_current_host(
                here.ensemble, is_due(ZOOKEEPER.unit), here.find_served_cert_mismatch
            )
            controller.reload_on_current_host(here.controllers, is_due(CONTROLLER.unit))
            kafka.reload_on_current_host(here.brokers, is_due(KAFKA.unit))
            connect.reload_on_current_host(here.workers, is_due(CONNECT.unit))
        barrier(
            name=f"wait for all hosts: {name} has its certificates", label=f"certificates of {name}"
        )
    rotation.run_advance_ca_stages_step(hosts, RotationStep.ISSUE, plan)
    rotation.run_update_truststores_step(hosts, plan, RotationStep.DROP)
    _reload_stores_and_advance_rotation(here, hosts, plan, RotationStep.DROP)
    restart_request.restart_as_requested(here.ensemble, restarts_zookeeper)
    rotation.check_rotation_complete(hosts)


def _reload_stores_and_advance_rotation(
    here: HostContext, hosts: RotationHosts, plan: rotation.RotationPlan, step: RotationStep
) -> None:
    """Make all services reload the keystores and truststores that a stage of certificate rotation
    changed, then record that stage as done.
    """
    is_due = partial(plan.make_changed_stores_host_filter, step)
    zookeeper.reload_certificates(
        here.ensemble, is_due(ZOOKEEPER.unit), here.find_served_cert_mismatch
    )
    controller.reload_certificates(here.controllers, is_due(CONTROLLER.unit))
    kafka.reload_certificates(here.brokers, is_due(KAFKA.unit))
    connect.reload_certificates(here.workers, is_due(CONNECT.unit))
    rotation.run_advance_ca_stages_step(hosts, step, plan)
