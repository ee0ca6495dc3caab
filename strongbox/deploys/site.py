"""Install the cluster, or apply changed settings or a Kafka upgrade with a rolling restart.

It can be run any number of times. Hosts wait for each other between stages, and a failure on any
host stops all later stages. See `strongbox help operations`.

Examples:
    pyinfra INVENTORY deploys/site.py --dry
    pyinfra INVENTORY deploys/site.py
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
)
from strongbox.roles.common.deploy import (
    create_host_folders,
    install_packages_and_accounts,
    install_software_archive,
)
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.hardening import deploy as hardening
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.migration import deploy as migration
from strongbox.roles.redaction import deploy as redaction
from strongbox.roles.tls.deploy import clean_up_stores_and_check_csrs, deploy_key_and_trust_stores
from strongbox.roles.tls.revocation_sync import remove_undeclared_crls, sync_revoked_certificates
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.boot import deploy as boot
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.roles.volumes.operations import find_pending_header_writes
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.runtime._membership_steps import check_members_for_site
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.runtime.former_host_revocation import (
    anchor_client_revocations,
    list_host_certificates,
    note_replaced_host,
    revoke_former_certificates,
)
from strongbox.services.broker_confirmation import Confirmation, require_confirmations
from strongbox.wiring import get_host_context
from strongbox.wiring.access import (
    build_broker_connections,
    connect_worker_acls,
    load_cluster_revocations,
)
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.departed_services import remove_departed_services, stop_departed_services
from strongbox.wiring.host_context import CONNECT, CONTROLLER, KAFKA, ZOOKEEPER
from strongbox.wiring.host_self_test import self_test_new_host
from strongbox.wiring.kafka_4_client_warnings import warn_of_incompatible_clients
from strongbox.wiring.prechecks import run_prechecks

NEEDS = SITE_NEEDS


def site(cluster: Cluster | None = None) -> None:
    """Install the cluster, or bring its hosts to the declared state.

    :param cluster: the cluster in the migration or takeover phase to move to. By default, the
        declared cluster in the hosts' current phase.
    """
    cluster = cluster or begin_deploy(prefetch_all=True)
    host_site = get_host_context(cluster, host.name)
    register_prefetch_queries(*host_site.host_queries)
    check_members_for_site(cluster)
    run_prechecks(cluster)

    install_packages_and_accounts(host_site.host_prerequisites)
    self_test_new_host(host_site)
    hardening.harden_kernel(host_site.hardening)
    if host_site.boot_unlock_config:
        boot.install_boot_unlock(host_site.boot_unlock_config)
    volumes.provision_volumes(host_site.volumes, host_site.volumes_of_all_hosts)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")
    keys.ensure_recovery_keys_and_backups(
        host_site.keys, find_pending_header_writes(host_site.volumes)
    )
    stop_departed_services(host_site)
    create_host_folders(host_site.host_prerequisites)
    hardening.restrict_file_permissions(host_site.hardening)
    if not host_site.boot_unlock_config:
        boot.remove_boot_unlock()
    archives = {it.archive.directory: it.archive for it in host_site.services}
    for archive in host.loop(archives.values()):  # type: ignore[no-untyped-call]
        install_software_archive(archive)
    redactors = {it.redactor.directory: it for it in host_site.services}
    for it in host.loop(redactors.values()):  # type: ignore[no-untyped-call]
        redaction.install_log_redactor(it.redactor, it.java, it.archive.libs_directory)
    for role in host.loop(host_site.roles):  # type: ignore[no-untyped-call]
        role.install()
    hardening.record_software_checksums(host_site.hardening)
    barrier(name="wait for all hosts: hosts are prepared", label="hosts are prepared")

    revoked = sync_revoked_certificates(
        build_revocation_scope(cluster), host_site.certificates, configures_services=True
    )
    note_replaced_host(host_site)
    deploy_key_and_trust_stores(host_site.certificates, host_site.list_certificates_of_all_hosts)
    list_host_certificates(host_site)
    for role in host.loop(host_site.roles):  # type: ignore[no-untyped-call]
        role.start()
    barrier(name="wait for all hosts: certificates are in place", label="certificates are in place")

    if host_site.zookeeper:
        zookeeper.configure(host_site.zookeeper)
    if host_site.controller:
        controller.configure(host_site.controller)
    if host_site.ensemble:
        barrier(name="wait for all hosts: ZooKeeper is configured", label="ZooKeeper is configured")
        zookeeper.start_and_roll_zookeepers(
            host_site.ensemble,
            lambda: kafka.has_any_data(host_site.brokers),
            partial(host_site.needs_new_keystores, unit=ZOOKEEPER.unit),
            host_site.find_served_cert_mismatch,
        )
    if host_site.controllers:
        barrier(
            name="wait for all hosts: controllers are configured",
            label="controllers are configured",
        )
        controller.roll_controllers(
            host_site.controllers,
            lambda: kafka.has_any_data(host_site.brokers),
            partial(host_site.needs_new_keystores, unit=CONTROLLER.unit),
        )
    if host_site.idle_controllers:
        controller.stop_and_wipe_controllers(
            host_site.idle_controllers, lambda: kafka.is_any_broker_configured(host_site.brokers)
        )
        migration.revert_to_zookeeper_controller(host_site.migration_zookeeper_access)

    if host_site.broker:
        kafka.configure(host_site.broker)
    if host_site.worker:
        connect.configure(host_site.worker)
    barrier(name="wait for all hosts: Kafka is configured", label="Kafka is configured")
    warn_of_incompatible_clients(cluster)
    kafka.roll_brokers(
        host_site.brokers,
        partial(host_site.needs_new_keystores, unit=KAFKA.unit),
        host_site.has_usable_keystores,
    )
    controller.set_min_isr_and_unregister_old(host_site.controllers)
    deferred: list[Confirmation] = []
    kafka.set_scram_passwords(host_site.brokers, deferred)
    if cluster.brokers:  # before a new worker starts, which must know the revoked operators
        revocations = once_per_run("revocations", lambda: load_cluster_revocations(cluster))
        restore_revocation_list_and_acls(
            revocations, build_broker_connections(cluster), deferred=deferred
        )
        if host_site.worker:
            require_complete_revocation_list(revocations, build_broker_connections(cluster))
    if host_site.workers:
        grant_service_acls(
            "Connect's workers",
            connect_worker_acls(cluster),
            build_broker_connections(cluster),
            deferred,
        )
        barrier(name="wait for all hosts: workers have their ACLs", label="workers have their ACLs")
        connect.roll_workers(
            host_site.workers, partial(host_site.needs_new_keystores, unit=CONNECT.unit)
        )

    remove_departed_services(host_site)
    revoke_former_certificates(host_site)
    anchor_client_revocations(name="TLS: revocations in the trust anchor", plan=revoked)
    remove_undeclared_crls(revoked, host_site.certificates)
    clean_up_stores_and_check_csrs(host_site.certificates)
    require_confirmations(deferred)
