"""Derives the state of each service and quorum from the hosts' replies to ``strongbox status``."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.problem import Problem
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.roles.kafka.deploy import describe_pending_record_limit
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.tls.host.keystore_probe import HostStoresReport
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedDisk, ObservedVolumes
from strongbox.roles.volumes.host.volume_setup import is_substituted
from strongbox.roles.volumes.keys.operations import find_header_deviations
from strongbox.roles.volumes.keys.reencrypt import (
    is_reencryption_in_progress,
    needs_recovery_key_readded,
)
from strongbox.roles.volumes.keys.rotation_requests import list_unrotated_keys
from strongbox.roles.volumes.operations import (
    StepsOrRefusal,
    find_size_deviations,
    plan_or_refuse_volumes,
)
from strongbox.roles.volumes.plan import (
    VolumeAction,
    VolumeStep,
    is_open_with_other_key,
    needs_unlocking,
)
from strongbox.roles.volumes.token import Purpose
from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.roles.zookeeper.restart_safety import ServerMode, parse_server_state
from strongbox.services.host.service_state import ServiceState
from strongbox.wiring import HostContext, get_host_context
from strongbox.workflows.status.findings import HostStatus, QuorumStatus

#: The values of ``volumes_rotate``.
_KEY_KINDS = {Purpose.VOLUME: "machine", Purpose.RECOVERY: "recovery"}


@dataclass(frozen=True)
class ObservedHost:
    """One host's reply.

    :param services: by unit.
    :param absent_units: those that have no unit file.
    """

    volumes: ObservedVolumes
    services: Mapping[str, ServiceState]
    stores: HostStoresReport
    disk_percent: Mapping[str, int]
    absent_units: Collection[str]
    clock_ahead_s: int


def describe_service(
    context: HostContext, observed: ObservedHost, partitions: Sequence[PartitionStatus] = ()
) -> HostStatus:
    """Return the state of one service, and of its host's volumes.

    :param partitions: those of the cluster, which show if a broker has the only replica.
    """
    volumes = context.volumes
    state = observed.services[context.node.unit]
    plans = _plan_volumes(context, observed.volumes, partitions)
    reencrypting = [
        volume
        for volume in volumes.luks_volumes
        if _is_reencrypting(volume, observed.volumes.get_disk(volume.volume))
    ]
    for volume in reencrypting:
        if observed.volumes.get_disk(volume.volume).mount_point.state == "mounted":
            del plans[volume.volume]  # runs refuse it, but it works
    unrotated_keys = _list_unrotated_key_kinds(volumes, observed.volumes)
    steps = {name: plan for name, plan in plans.items() if not isinstance(plan, str)}
    refusals = [plan for plan in plans.values() if isinstance(plan, str)]
    locked = [name for name, plan in steps.items() if needs_unlocking(plan)]
    return HostStatus(
        context.name,
        context.node.unit,
        service=_name_service_state(context, observed, has_closed_volume=bool(locked or refusals)),
        locked_volumes=locked,
        volume_problems=refusals,
        key_problems=_find_key_problems(volumes, observed.volumes, steps),
        disk_percent=observed.disk_percent,
        has_old_keystores=has_unloaded_stores(state),
        volume_mounts=[volume.mount for volume in volumes.desired_volumes],
        size_problems=find_size_deviations(volumes, observed.volumes),
        reencrypting=[volume.name for volume in reencrypting],
        unrotated_keys=unrotated_keys,
        clock_ahead_s=observed.clock_ahead_s,
        pending_change=_describe_pending_change(context, state),
        has_data=state.has_data,
        disk_failures=state.disk_failures,
    )


def has_unloaded_stores(state: ServiceState) -> bool:
    """A missing file also changes the stores' digest, but is nothing to load."""
    return state.is_queryable and not state.has_current_keystores


def _plan_volumes(
    context: HostContext, disks: ObservedVolumes, partitions: Sequence[PartitionStatus]
) -> dict[str, StepsOrRefusal]:
    volumes = context.volumes
    broker = context.whole_host.broker
    if broker and any(item.replicas == (broker.settings.broker_id,) for item in partitions):
        volumes = replace(volumes, has_only_copy=True)
    return plan_or_refuse_volumes(volumes, disks)


def _is_reencrypting(volume: LuksVolume, disk: ObservedDisk) -> bool:
    """Return whether the disk is this volume's own, and has an unfinished re-encryption."""
    header = disk.header
    if header.claimed != {volume.uuid}:
        return False
    if not (is_reencryption_in_progress(header) or needs_recovery_key_readded(header)):
        return False
    return not (is_substituted(disk, volume.uuid) or is_open_with_other_key(volume.uuid, disk))


def _list_unrotated_key_kinds(volumes: VolumesHost, disks: ObservedVolumes) -> list[str]:
    unrotated: set[Purpose] = set()
    for volume in volumes.luks_volumes:
        unrotated.update(list_unrotated_keys(volume, disks.get_disk(volume.volume).header))
    return [kind for purpose, kind in _KEY_KINDS.items() if purpose in unrotated]


def _name_service_state(
    context: HostContext, observed: ObservedHost, *, has_closed_volume: bool
) -> str:
    """Return the value of `HostStatus.service`."""
    state = observed.services[context.node.unit]
    if state.silent:
        return "not responding"
    if context.is_idle:
        return "idle"
    if state.running:
        return "running"
    if state.under_way:
        return "restarting"
    if context.node.unit in observed.absent_units:
        return "not installed"
    # What a closed volume holds is unknown.
    if state.enabled or state.has_data or has_closed_volume:
        return "stopped"
    return "not installed"


def _find_key_problems(
    volumes: VolumesHost, disks: ObservedVolumes, steps: Mapping[str, list[VolumeStep]]
) -> list[str]:
    """Return the first problem with each open volume's keys, then the unauthenticated mappings."""
    problems: list[str] = []
    for volume in volumes.luks_volumes:
        if steps.get(volume.volume) != []:
            continue
        header = disks.get_disk(volume.volume).header
        deviations = [*map(Problem.of, find_header_deviations(volume, header, volumes))]
        if deviations:
            # A note must not hide a warning.
            first = min(deviations, key=lambda problem: problem.can_wait)
            problems.append(first.with_prefix(f"volume {volume.volume!r}: "))
    for name, plan in steps.items():
        problems += [
            f"volume {name!r}: its open mapping is not authenticated, as {step.why.value}"
            for step in plan
            if step.action is VolumeAction.AUTHENTICATE
        ]
    return problems


def _describe_pending_change(context: HostContext, state: ServiceState) -> str:
    node = context.service_role_input
    if context.is_idle or not state.running:
        return ""
    if isinstance(state, ObservedBroker):
        pending_limit = describe_pending_record_limit(state, node)
        if pending_limit:
            return pending_limit
    if not context.service.lifecycle.needs_restart(state, node):
        return ""
    return f"{context.node.unit} runs with other settings or software than the folder declares"


def describe_quorums(
    cluster: Cluster, observed: Mapping[str, ObservedHost], unread: Collection[str]
) -> list[QuorumStatus]:
    """Return the state of each quorum.

    :param unread: hosts that may be up, but could not be inspected.
    """
    services = [
        (name, state) for name, host in observed.items() for state in host.services.values()
    ]
    quorums = []
    if cluster.zookeepers:
        quorums.append(_describe_zookeeper(cluster, services))
    if cluster.controllers and not cluster.are_controllers_idle:
        quorums.append(_describe_kraft(cluster, [state for _, state in services]))
    return [replace(quorum, is_known=_is_quorum_known(quorum, unread)) for quorum in quorums]


def _describe_zookeeper(
    cluster: Cluster, services: Sequence[tuple[str, ServiceState]]
) -> QuorumStatus:
    servers = {
        name: parse_server_state(state.answer)
        for name, state in services
        if isinstance(state, ObservedZookeeper)
    }
    leading = (ServerMode.LEADER, ServerMode.STANDALONE)
    leader = next((name for name, server in servers.items() if server.role in leading), "")
    in_sync = [name for name, server in servers.items() if server.synced]
    if in_sync and not leader:  # a follower is only in sync while it has a leader
        leader = "a host that could not be read"
    return QuorumStatus("ZooKeeper", [*cluster.zookeepers], in_sync, leader)


def _describe_kraft(cluster: Cluster, services: Sequence[ServiceState]) -> QuorumStatus:
    members = [*cluster.controllers]
    controllers = get_host_context(cluster, members[0]).controllers
    names = {node.settings.id: name for name, node in controllers.items()}
    views = (state.quorum for state in services if isinstance(state, ObservedController))
    view = next(filter(None, views), None)
    if not view:
        return QuorumStatus("KRaft", members, in_sync=[], leader="")
    in_sync = [name for node_id, name in names.items() if view.is_node_caught_up(node_id, True)]
    leader = names.get(view.leader, f"node {view.leader}")
    return QuorumStatus("KRaft", members, in_sync, leader)


def _is_quorum_known(quorum: QuorumStatus, unread: Collection[str]) -> bool:
    """Return False if no leader was found, but the members that were not read could have one."""
    unread_members = {*quorum.members} & {*unread}
    return bool(quorum.leader) or 2 * len(unread_members) <= len(quorum.members)
