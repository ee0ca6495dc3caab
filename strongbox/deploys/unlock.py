"""Unlock and mount the volumes after a reboot, then start the stopped services.

Run it for any host that returns, also without LUKS: it delivers the revocations that the host
has missed, waits until the services serve, and ends with the next step if the host lacks more.
Formats nothing. Keys are passed on the standard input of the command that opens the volume, and are
not stored on the host. For a locked host without a TPM, it asks for the fingerprint on that host's
console. --skip-hosts skips a host that is unreachable. A new host that has taken over volumes first
gets its packages and kernel settings; starting services is then left to `strongbox run site`. See
`strongbox help volumes` and, for disks that were restored from snapshots, `strongbox help backup`.

Examples:
    strongbox run unlock
    strongbox run unlock --skip-hosts kafka3
"""

from collections.abc import Collection

from pyinfra import host, logger

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import barrier
from strongbox.inventory.cluster import Cluster
from strongbox.roles.common.deploy import install_packages_and_accounts
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.hardening.deploy import harden_kernel
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.tls.restore_gate import close_restore_gate
from strongbox.roles.tls.revocation_sync import sync_revoked_certificates
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.volumes.keys.snapshot_restore import (
    are_disks_restored,
    open_restored_volumes,
)
from strongbox.roles.volumes.operations import has_volume_to_set_up
from strongbox.roles.volumes.plan import format_wipe_option
from strongbox.roles.volumes.unlock_precheck import require_age_identity
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.runtime.membership_steps import find_drained_brokers
from strongbox.services.awaited_services import require_services_checked
from strongbox.services.restored_metadata import keep_newest_metadata
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.client_certificates import build_revocation_scope
from strongbox.wiring.missed_work import advise_on_missed_work, prefetch_missed_work
from strongbox.wiring.replaced_hosts import find_replaced_hosts
from strongbox.wiring.restored_quorums import list_restored_quorums

NEEDS = DeployNeeds(is_essential=lambda data: not data.get("volumes_snapshot_confirm"))


def unlock(*, reports_missed_work: bool = True) -> None:
    """Unlock the volumes, and start the stopped services. Every host goes through these stages.

    A host gets its disk keys only if all of this holds:

    - Its SSH host key is known (`runtime.preflight`, before pyinfra connects).
    - It proves its pin, or the fingerprint on its console (`engine.host_identity`, in
      `begin_deploy`). In that case, no other host reaches its services (`wiring.live_hosts`).
    - The folder has the hosts' current key backups (`wiring.prechecks.stale_folder`, there too).
    - It is not revoked (`runtime.membership_steps`, there too).
    - Its LUKS headers are authentic (`roles.volumes.keys.header_authentication`, when unlocking).
    """
    cluster = begin_deploy()
    context = get_host_context(cluster, host.name)
    if are_disks_restored(context.volumes):
        _open_restored_disks(context)
        return

    # 1. Find out whether starting the services must be left to deploys/site.py.
    not_installed = _prepare_replaced_hosts(cluster, context)
    awaits_wipe = _advise_on_pending_wipe(context)
    starts_services = not not_installed and not awaits_wipe
    reports_missed_work = reports_missed_work and starts_services and not context.is_idle
    if reports_missed_work:
        prefetch_missed_work(context)

    # 2. Deliver missed revocations, and unlock.
    drained = find_drained_brokers(cluster)
    sync_revoked_certificates(build_revocation_scope(cluster), context.certificates)
    _unlock_volumes(context, drained)
    if not starts_services:
        return

    # 3. Start the services, and report what else the host has missed.
    _start_stopped_services(context, drained)
    if reports_missed_work and not drained:  # its advice, site.py, would undo a removal
        advise_on_missed_work(name="Compare with the declaration", here=context)
    require_services_checked(name="Check that the services were waited for")


def _open_restored_disks(context: HostContext) -> None:
    """Open disks that were restored from snapshots, and make each quorum agree on its metadata."""
    install_packages_and_accounts(context.host_prerequisites)
    harden_kernel(context.hardening)
    close_restore_gate(build_revocation_scope(context.cluster))
    open_restored_volumes(context.volumes)
    volumes.pin_host(context.volumes, is_unlock=True)
    for quorum in host.loop(list_restored_quorums(context)):  # type: ignore[no-untyped-call]
        keep_newest_metadata(quorum)


def _prepare_replaced_hosts(cluster: Cluster, context: HostContext) -> set[str]:
    """Prepare a new host that has taken over volumes. Return the hosts that lack their service."""
    replaced = find_replaced_hosts(context)
    # A controller that waits for a migration has no unit either, and nothing to start.
    not_installed = {name for name in replaced if not get_host_context(cluster, name).is_idle}
    if host.name in replaced:
        install_packages_and_accounts(context.host_prerequisites)
        harden_kernel(context.hardening)
    if host.name in not_installed:
        host.log(
            f"{' or '.join(context.node.units)} is not installed on this host, so this run starts "
            "no service: run `strongbox run site` next",
            logger.warning,
        )
        add_next_step("install and start the services: strongbox run site")
    return not_installed


def _advise_on_pending_wipe(context: HostContext) -> bool:
    """Return whether deploys/site.py is about to replace a volume, and make that the next step.

    A service cannot start without that volume.
    """
    all_volumes = context.volumes_of_all_hosts
    wipe = context.volumes.settings.wipe_confirm
    if not wipe or not any(has_volume_to_set_up(name, all_volumes) for name in all_volumes):
        return False
    add_next_step(
        f"format the disk and start the services: strongbox run site {format_wipe_option(wipe)}"
    )
    return True


def _unlock_volumes(context: HostContext, drained: Collection[str]) -> None:
    # A drained broker's volumes are needed to save its audit log, until they are erased.
    all_volumes = context.volumes_of_all_hosts
    is_erased = host.name in drained and has_volume_to_set_up(host.name, all_volumes)
    if not is_erased:
        require_age_identity(context.volumes, context.node.custody)
        volumes.unlock_volumes(context.volumes)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")


def _start_stopped_services(context: HostContext, drained: Collection[str]) -> None:
    """Start each service before those that depend on it. Drained brokers stay stopped."""
    if context.worker:
        connect.block_revoked_operators(context.worker)
    for role, hosts in ((zookeeper, context.ensemble), (controller, context.controllers)):
        if hosts:
            role.start_stopped(
                hosts, lambda: _brokers_have_data(context), context.had_locked_volume
            )
    brokers = {name: broker for name, broker in context.brokers.items() if name not in drained}
    kafka.start_stopped_brokers(
        brokers,
        stores_due=lambda _: False,
        stores_usable=lambda _: True,
        closed=context.had_locked_volume,
    )
    if context.workers:
        connect.start_stopped_workers(context.workers, context.had_locked_volume)


def _brokers_have_data(context: HostContext) -> bool:
    """Count a broker that is locked, or that the run has left out by itself, as having data."""
    if context.cluster.lost.intersection(context.cluster.brokers):
        return True
    if kafka.has_any_data(context.brokers):
        return True
    return any(map(context.had_locked_volume, context.brokers))
