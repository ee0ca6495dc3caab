"""Install the cluster, or apply changed settings or a Kafka upgrade with a rolling restart.

It can be run any number of times. Hosts wait for each other between stages, and a failure on any
host stops all later stages. See `strongbox help operations`.

Examples:
    pyinfra INVENTORY deploys/site.py --dry
    pyinfra INVENTORY deploys/site.py
"""

from pyinfra import host

from strongbox.declared.cluster import Cluster
from strongbox.roles.access.deploy import allow, restore_revocations
from strongbox.roles.common.deploy import install_software, make_folders, prepare_host
from strongbox.roles.common.operations import barrier, once
from strongbox.roles.common.readings import expect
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
from strongbox.running.session import begin
from strongbox.site import site as declared
from strongbox.site.access import of_workers, questions, revocations
from strongbox.site.obstacles import refuse_obstacles
from strongbox.site.trial import try_new_host
from strongbox.site.upgrade import warn_of_locked_out


def site(cluster: Cluster | None = None) -> None:
    """
    :param cluster: in another phase of its migration than its hosts are in.
    """
    cluster = cluster or begin()
    here = declared(cluster, host.name)
    expect(*here.questions)
    refuse_obstacles(cluster)

    prepare_host(here.base)
    try_new_host(here)
    hardening.protect(here.hardening)
    if here.key_service:
        boot.install(here.key_service)
    volumes.provision(here.volumes, here.all_volumes)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")
    keys.complete(here.keys, being_set_up(here.volumes))
    make_folders(here.base)
    hardening.keep_private(here.hardening)
    if not here.key_service:
        boot.remove()
    install_software(here.archive)
    redaction.install(here.redactor, here.java, here.archive.libs)
    for part in host.loop(here.parts):  # type: ignore[no-untyped-call]
        part.install()
    hardening.record_software(here.hardening)
    barrier(name="wait for all hosts: hosts are prepared", label="hosts are prepared")

    distribute_stores(here.certificates)
    for part in host.loop(here.parts):  # type: ignore[no-untyped-call]
        part.start()
    barrier(name="wait for all hosts: certificates are in place", label="certificates are in place")

    if here.zookeeper:
        zookeeper.configure(here.zookeeper)
    if here.controller:
        controller.configure(here.controller)
    if here.ensemble:
        barrier(name="wait for all hosts: ZooKeeper is configured", label="ZooKeeper is configured")
        zookeeper.roll(
            here.ensemble, lambda: kafka.have_data(here.brokers), here.stores_due, here.differs
        )
    if here.controllers:
        barrier(
            name="wait for all hosts: controllers are configured",
            label="controllers are configured",
        )
        controller.roll(here.controllers, lambda: kafka.have_data(here.brokers), here.stores_due)
    if here.idle:
        controller.dismiss(here.idle, lambda: kafka.are_configured(here.brokers))
        migration.leave(here.asks_zookeeper)

    if here.broker:
        kafka.configure(here.broker)
    if here.worker:
        connect.configure(here.worker)
    barrier(name="wait for all hosts: Kafka is configured", label="Kafka is configured")
    warn_of_locked_out(cluster)
    kafka.roll(here.brokers, here.stores_due, here.stores_usable)
    controller.settle_min_isr(here.controllers)
    kafka.set_passwords(here.brokers)
    if here.workers:
        allow("Connect's workers", of_workers(cluster), questions(cluster))
        barrier(name="wait for all hosts: workers have their ACLs", label="workers have their ACLs")
        connect.roll(here.workers, here.stores_due)

    if cluster.brokers:
        restore_revocations(once("revocations", lambda: revocations(cluster)), questions(cluster))
    remove_old_stores(here.certificates)
