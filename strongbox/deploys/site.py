"""Install the cluster, or apply changed settings or a Kafka upgrade with a rolling restart.

It can be run any number of times. Hosts wait for each other between stages, and a failure on any
host stops all later stages. See `strongbox help operations`.

Examples:
    pyinfra INVENTORY deploys/site.py --dry
    pyinfra INVENTORY deploys/site.py
"""

from pyinfra import host

from strongbox.engine.fact_cache import expect
from strongbox.engine.operations import barrier, once
from strongbox.inventory.cluster import Cluster
from strongbox.roles.access.deploy import allow, restore_revocations
from strongbox.roles.common.deploy import install_software, make_folders, prepare_host
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.hardening import deploy as hardening
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.migration import deploy as migration
from strongbox.roles.redaction import deploy as redaction
from strongbox.roles.tls.deploy import distribute_stores, remove_old_stores
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.boot import deploy as boot
from strongbox.roles.volumes.keys import deploy as keys
from strongbox.roles.volumes.operations import being_set_up
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.runtime.session import begin
from strongbox.wiring import site as declared
from strongbox.wiring.access import of_workers, questions, revocations
from strongbox.wiring.host_self_test import try_new_host
from strongbox.wiring.kafka_upgrade import warn_of_locked_out
from strongbox.wiring.prechecks import refuse_obstacles


def site(cluster: Cluster | None = None) -> None:
    """Install the cluster, or bring its hosts to the declared state.

    :param cluster: the cluster in the migration or takeover phase to move to. By default, the
        declared cluster in the hosts' current phase.
    """
    cluster = cluster or begin()
    host_site = declared(cluster, host.name)
    expect(*host_site.questions)
    refuse_obstacles(cluster)

    prepare_host(host_site.base)
    try_new_host(host_site)
    hardening.protect(host_site.hardening)
    if host_site.key_service:
        boot.install(host_site.key_service)
    volumes.provision(host_site.volumes, host_site.all_volumes)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")
    keys.complete(host_site.keys, being_set_up(host_site.volumes))
    make_folders(host_site.base)
    hardening.keep_private(host_site.hardening)
    if not host_site.key_service:
        boot.remove()
    install_software(host_site.archive)
    redaction.install(host_site.redactor, host_site.java, host_site.archive.libs)
    for part in host.loop(host_site.parts):  # type: ignore[no-untyped-call]
        part.install()
    hardening.record_software(host_site.hardening)
    barrier(name="wait for all hosts: hosts are prepared", label="hosts are prepared")

    distribute_stores(host_site.certificates)
    for part in host.loop(host_site.parts):  # type: ignore[no-untyped-call]
        part.start()
    barrier(name="wait for all hosts: certificates are in place", label="certificates are in place")

    if host_site.zookeeper:
        zookeeper.configure(host_site.zookeeper)
    if host_site.controller:
        controller.configure(host_site.controller)
    if host_site.ensemble:
        barrier(name="wait for all hosts: ZooKeeper is configured", label="ZooKeeper is configured")
        zookeeper.roll(
            host_site.ensemble,
            lambda: kafka.have_data(host_site.brokers),
            host_site.stores_due,
            host_site.differs,
        )
    if host_site.controllers:
        barrier(
            name="wait for all hosts: controllers are configured",
            label="controllers are configured",
        )
        controller.roll(
            host_site.controllers, lambda: kafka.have_data(host_site.brokers), host_site.stores_due
        )
    if host_site.idle:
        controller.dismiss(host_site.idle, lambda: kafka.are_configured(host_site.brokers))
        migration.leave(host_site.asks_zookeeper)

    if host_site.broker:
        kafka.configure(host_site.broker)
    if host_site.worker:
        connect.configure(host_site.worker)
    barrier(name="wait for all hosts: Kafka is configured", label="Kafka is configured")
    warn_of_locked_out(cluster)
    kafka.roll(host_site.brokers, host_site.stores_due, host_site.stores_usable)
    controller.settle_min_isr(host_site.controllers)
    kafka.set_passwords(host_site.brokers)
    if host_site.workers:
        allow("Connect's workers", of_workers(cluster), questions(cluster))
        barrier(name="wait for all hosts: workers have their ACLs", label="workers have their ACLs")
        connect.roll(host_site.workers, host_site.stores_due)

    if cluster.brokers:
        restore_revocations(once("revocations", lambda: revocations(cluster)), questions(cluster))
    remove_old_stores(host_site.certificates)
