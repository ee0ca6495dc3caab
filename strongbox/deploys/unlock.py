"""Unlock and mount the volumes after a reboot, then start the stopped services.

Run it for any host that returns, also without LUKS: it delivers the revocations that the host
has missed, waits until the services serve, and ends with the next step if the host lacks more.
Formats nothing. Keys are passed on the standard input of the command that opens the volume, and are
not stored on the host. skip_hosts skips a host that is unreachable. A new host that has taken
over volumes first gets its packages and kernel settings; starting services is then left to
deploys/site.py. See `strongbox help volumes` and, for disks that were restored from snapshots,
`strongbox help backup`.

Examples:
    pyinfra INVENTORY deploys/unlock.py
    pyinfra INVENTORY deploys/unlock.py --data skip_hosts=kafka3
"""

from pyinfra import host, logger

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import barrier
from strongbox.roles.common.deploy import install_packages_and_accounts
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.hardening.deploy import harden_kernel
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.tls.revocation_sync import sync_revoked_certificates
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.keys.snapshot_restore import (
    are_disks_restored,
    open_restored_volumes,
)
from strongbox.roles.volumes.operations import has_volume_to_set_up
from strongbox.roles.volumes.plan import format_wipe_option
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.runtime._membership_steps import check_members_for_unlock, find_drained_brokers
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.services.lifecycle import require_services_checked
from strongbox.services.restored_metadata import keep_newest_metadata
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.missed_work import advise_on_missed_work, prefetch_missed_work
from strongbox.wiring.replaced_hosts import find_replaced_hosts
from strongbox.wiring.restored_quorums import list_restored_quorums

NEEDS = DeployNeeds(is_essential=lambda data: not data.get("volumes_snapshot_confirm"))


def unlock(*, reports_missed_work: bool = True) -> None:
    cluster = begin_deploy()
    host_site = get_host_context(cluster, host.name)
    check_members_for_unlock(cluster)
    if are_disks_restored(host_site.volumes):
        install_packages_and_accounts(host_site.host_prerequisites)
        harden_kernel(host_site.hardening)
        open_restored_volumes(host_site.volumes)
        for quorum in host.loop(list_restored_quorums(host_site)):  # type: ignore[no-untyped-call]
            keep_newest_metadata(quorum)
        return
    replaced = find_replaced_hosts(host_site)
    # A controller that waits for a migration has no unit either, and nothing to start.
    not_installed = {name for name in replaced if not get_host_context(cluster, name).is_idle}

    if host.name in replaced:
        install_packages_and_accounts(host_site.host_prerequisites)
        harden_kernel(host_site.hardening)
    if host.name in not_installed:
        host.log(
            f"{' or '.join(host_site.node.units)} is not installed on this host, so this run "
            "starts no service: run deploys/site.py next",
            logger.warning,
        )
        add_next_step("install and start the services: pyinfra INVENTORY deploys/site.py")
    # A service cannot start without the volume that deploys/site.py is about to replace.
    all_volumes = host_site.volumes_of_all_hosts
    wipe = host_site.volumes.settings.wipe_confirm
    awaits_wipe = wipe and any(has_volume_to_set_up(name, all_volumes) for name in all_volumes)
    if awaits_wipe:
        add_next_step(
            "format the disk and start the services: pyinfra INVENTORY deploys/site.py "
            f"{format_wipe_option(wipe)}"
        )
    reports_missed_work &= not (host_site.is_idle or not_installed or awaits_wipe)
    if reports_missed_work:
        prefetch_missed_work(host_site)
    drained = find_drained_brokers(cluster)
    sync_revoked_certificates(build_revocation_scope(cluster), host_site.certificates)
    # A drained broker's volumes are needed to save its audit log, until they are erased.
    if not (host.name in drained and has_volume_to_set_up(host.name, all_volumes)):
        volumes.unlock_volumes(host_site.volumes)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")
    if not_installed or awaits_wipe:
        return
    if host_site.worker:
        connect.block_revoked_operators(host_site.worker)
    for role, hosts in ((zookeeper, host_site.ensemble), (controller, host_site.controllers)):
        if hosts:
            role.start_stopped(
                hosts, lambda: _brokers_have_data(host_site), host_site.had_locked_volume
            )
    brokers = {name: it for name, it in host_site.brokers.items() if name not in drained}
    kafka.start_stopped_brokers(
        brokers, lambda _: False, lambda _: True, host_site.had_locked_volume
    )
    if host_site.workers:
        connect.start_stopped_workers(host_site.workers, host_site.had_locked_volume)
    if reports_missed_work and not drained:  # its advice, site.py, would undo a removal
        advise_on_missed_work(name="Compare with the declaration", here=host_site)
    require_services_checked(name="Check that the services were waited for")


def _brokers_have_data(here: HostContext) -> bool:
    """Count a broker that is locked, or that the run has left out by itself, as having data."""
    if here.cluster.lost.intersection(here.cluster.brokers):
        return True
    return kafka.has_any_data(here.brokers) or any(map(here.had_locked_volume, here.brokers))
