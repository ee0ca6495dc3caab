"""Install the cluster, or apply changed settings or a Kafka upgrade with a rolling restart.

It can be run any number of times. Hosts wait for each other between stages, and a failure on any
host stops all later stages. See `strongbox help operations`.

Examples:
    strongbox run site --dry
    strongbox run site
"""

from functools import partial

from pyinfra import host

from strongbox.engine.deploy_needs import SITE_NEEDS
from strongbox.engine.fact_cache import register_prefetch_queries
from strongbox.engine.operations import barrier, once_per_run
from strongbox.inventory.cluster import Cluster
from strongbox.roles.access.deploy import (
    grant_service_acls,
    require_complete_revocation_list,
    restore_revocation_list_and_acls,
    store_revoked_certificates,
)
from strongbox.roles.common.deploy import (
    create_host_folders,
    install_packages_and_accounts,
    install_software_archive,
)
from strongbox.roles.connect import deploy as connect
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.roles.controller import deploy as controller
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.roles.hardening import deploy as hardening
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.migration import deploy as migration
from strongbox.roles.redaction import deploy as redaction
from strongbox.roles.tls.deploy import clean_up_stores_and_check_csrs, deploy_key_and_trust_stores
from strongbox.roles.tls.restore_gate import open_restore_gate
from strongbox.roles.tls.revocation_plan import RevocationPlan
from strongbox.roles.tls.revocation_sync import remove_undeclared_crls, sync_revoked_certificates
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.boot import deploy as boot
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.roles.volumes.operations import find_pending_header_writes
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.runtime.membership_steps import check_members_for_site
from strongbox.services.broker_confirmation import Confirmation, require_confirmations
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.access import (
    build_broker_connections,
    can_store_revocations,
    connect_worker_acls,
    has_absent_broker,
    has_scram_users,
    load_cluster_revocations,
)
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.departed_services import remove_departed_services, stop_departed_services
from strongbox.wiring.prechecks.all_hosts import run_prechecks
from strongbox.wiring.prechecks.host_self_test import self_test_new_host
from strongbox.wiring.prechecks.kafka_4_client_warnings import warn_of_incompatible_clients
from strongbox.wiring.scram_salt import save_missing_scram_salt
from strongbox.workflows.revoke.former_hosts import (
    list_host_certificates,
    note_replaced_host,
    revoke_former_certificates,
)

NEEDS = SITE_NEEDS


def site(cluster: Cluster | None = None) -> None:
    """Install the cluster, or bring its hosts to the declared state.

    Every host goes through the stages below, which ARCHITECTURE.md describes. pyinfra first
    calls this function for each host to plan its operations, and executes them afterwards.

    :param cluster: the cluster in the migration or takeover phase to move to. By default, the
        declared cluster in the hosts' current phase.
    """
    # 1. Validate: config.py has done so before pyinfra connected.

    # 2. Lock.
    cluster = cluster or begin_deploy(prefetch_all=True)
    context = get_host_context(cluster, host.name)
    _run_checks_before_any_change(cluster, context)

    # 3. Prepare hosts.
    _prepare_operating_system(context)
    _prepare_volumes(context)
    _install_software_and_roles(context)

    # 4. Write keystores and truststores.
    revocation_plan = _write_keystores_and_truststores(cluster, context)

    # 5. Start and restart, each service before those that depend on it.
    confirmations: list[Confirmation] = []  # asked of the brokers at the end of the run
    _start_and_restart_quorums(context)
    _start_and_restart_brokers(cluster, context)
    _apply_passwords_and_revoked_principals(cluster, context, confirmations)
    if can_store_revocations(cluster):
        connections = build_broker_connections(cluster)
        store_revoked_certificates(revocation_plan, connections, has_absent_broker(cluster))
    _start_and_restart_workers(cluster, context, confirmations)

    # 6. Clean up.
    _remove_what_is_no_longer_declared(context, revocation_plan)
    require_confirmations(confirmations)
    open_restore_gate("site", revocation_plan.scope, context.certificates)


def _run_checks_before_any_change(cluster: Cluster, context: HostContext) -> None:
    register_prefetch_queries(*context.host_queries)
    check_members_for_site(cluster)
    run_prechecks(cluster)


def _prepare_operating_system(context: HostContext) -> None:
    install_packages_and_accounts(context.host_prerequisites)
    self_test_new_host(context)
    hardening.harden_kernel(context.hardening)  # before any key is in memory


def _prepare_volumes(context: HostContext) -> None:
    """Format new volumes, unlock and mount all, and back up their keys."""
    if context.boot_unlock_config:
        boot.install_boot_unlock(context.boot_unlock_config)
    volumes.provision_volumes(context.volumes, context.volumes_of_all_hosts)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")
    keys.ensure_recovery_keys_and_backups(
        context.volumes, find_pending_header_writes(context.volumes)
    )


def _install_software_and_roles(context: HostContext) -> None:
    """Create the folders, install the services' software, and let each `HostRole` install."""
    stop_departed_services(context)
    create_host_folders(context.host_prerequisites)
    hardening.restrict_file_permissions(context.hardening)
    if not context.boot_unlock_config:
        boot.remove_boot_unlock()

    # Services on one host may share an archive or a log redactor.
    archives = {service.archive.directory: service.archive for service in context.services}
    for archive in host.loop(archives.values()):  # type: ignore[no-untyped-call]
        install_software_archive(archive)
    by_redactor = {service.redactor.directory: service for service in context.services}
    for service in host.loop(by_redactor.values()):  # type: ignore[no-untyped-call]
        redaction.install_log_redactor(
            service.redactor, service.java, service.archive.libs_directory
        )

    for role in host.loop(context.roles):  # type: ignore[no-untyped-call]
        role.install()
    hardening.record_software_checksums(context.hardening)
    barrier(name="wait for all hosts: hosts are prepared", label="hosts are prepared")


def _write_keystores_and_truststores(cluster: Cluster, context: HostContext) -> RevocationPlan:
    """Give the host its revocations and certificates, then start the roles that waited for them.

    `context.certificates` has the keystores that the host's roles declare. A broker's are in
    `wiring.broker_inputs.stores`.
    """
    revocation_plan = sync_revoked_certificates(
        build_revocation_scope(cluster), context.certificates, configures_services=True
    )
    note_replaced_host(context)
    deploy_key_and_trust_stores(context.certificates, context.list_certificates_of_all_hosts)
    list_host_certificates(context)
    for role in host.loop(context.roles):  # type: ignore[no-untyped-call]
        role.start()
    barrier(name="wait for all hosts: certificates are in place", label="certificates are in place")
    return revocation_plan


def _start_and_restart_quorums(context: HostContext) -> None:
    """Configure, start and restart ZooKeeper and the KRaft controllers.

    `zookeeper` and `controller` are set only on a host that runs that service. `ensemble` and
    `controllers` list all such hosts, and are the same on every host.
    """
    if context.zookeeper:
        zookeeper.configure(context.zookeeper)
    if context.controller:
        controller.configure(context.controller)
    if context.ensemble:
        barrier(name="wait for all hosts: ZooKeeper is configured", label="ZooKeeper is configured")
        zookeeper.start_and_roll_zookeepers(
            context.ensemble,
            lambda: kafka.has_any_data(context.brokers),
            partial(context.needs_new_keystores, unit=ZookeeperSettings.unit),
            context.find_served_cert_mismatch,
        )
    if context.controllers:
        barrier(
            name="wait for all hosts: controllers are configured",
            label="controllers are configured",
        )
        controller.roll_controllers(
            context.controllers,
            lambda: kafka.has_any_data(context.brokers),
            partial(context.needs_new_keystores, unit=ControllerSettings.unit),
        )
    if context.idle_controllers:  # before a migration to KRaft, or after its rollback
        controller.stop_and_wipe_controllers(
            context.idle_controllers, lambda: kafka.is_any_broker_configured(context.brokers)
        )
        migration.revert_to_zookeeper_controller(context.migration_zookeeper_access)


def _start_and_restart_brokers(cluster: Cluster, context: HostContext) -> None:
    """Configure brokers and Connect workers, then start and restart the brokers.

    `kafka.roll_brokers` says when a broker is restarted.
    """
    if context.broker:
        kafka.configure(context.broker)
    if context.worker:
        connect.configure(context.worker)
    barrier(name="wait for all hosts: Kafka is configured", label="Kafka is configured")
    warn_of_incompatible_clients(cluster)
    kafka.roll_brokers(
        context.brokers,
        stores_due=partial(context.needs_new_keystores, unit=KafkaSettings.unit),
        stores_usable=context.has_usable_keystores,
    )
    controller.set_min_isr_and_unregister_old(context.controllers)


def _apply_passwords_and_revoked_principals(
    cluster: Cluster, context: HostContext, confirmations: list[Confirmation]
) -> None:
    """Do this before a new Connect worker starts, which must know the revoked operators."""
    if cluster.kafka and cluster.kafka.users:
        save_missing_scram_salt(name="Kafka: SCRAM salt in the trust anchor", cluster=cluster)
    kafka.set_scram_passwords(context.brokers, confirmations, partial(has_scram_users, cluster))
    if not cluster.brokers:
        return
    revocations = once_per_run("revocations", lambda: load_cluster_revocations(cluster))
    restore_revocation_list_and_acls(
        revocations, build_broker_connections(cluster), deferred=confirmations
    )
    if context.worker:
        require_complete_revocation_list(revocations, build_broker_connections(cluster))


def _start_and_restart_workers(
    cluster: Cluster, context: HostContext, confirmations: list[Confirmation]
) -> None:
    if not context.workers:
        return
    grant_service_acls(
        "Connect's workers",
        connect_worker_acls(cluster),
        build_broker_connections(cluster),
        confirmations,
    )
    barrier(name="wait for all hosts: workers have their ACLs", label="workers have their ACLs")
    connect.roll_workers(
        context.workers, partial(context.needs_new_keystores, unit=ConnectSettings.unit)
    )


def _remove_what_is_no_longer_declared(
    context: HostContext, revocation_plan: RevocationPlan
) -> None:
    """Remove former services, CRLs and stores, and revoke former hosts, now that none is in use."""
    remove_departed_services(context)
    revoke_former_certificates(context)
    remove_undeclared_crls(revocation_plan, context.certificates)
    clean_up_stores_and_check_csrs(context.certificates)
