"""Orders the EBS operations: the KMS key, then each host's volumes; and volume re-encryption."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.run_options import require_all_hosts
from strongbox.roles.ebs import reconcile
from strongbox.roles.ebs.enlargement import check_can_enlarge
from strongbox.roles.ebs.operations import (
    BrokerControl,
    Hosts,
    delete_replaced_volume,
    ensure_ebs_kms_key,
    ensure_node_tags,
    ensure_volumes_attached,
    ensure_volumes_enlarged,
    fetch_reencryption_state,
    get_ebs_key_arn,
    get_shared_aws_client,
    record_verified_volumes,
    reencrypt_volume,
    run_query_or_abort_deploy,
)
from strongbox.roles.ebs.plan import (
    EbsRefusedError,
    explain_device_mismatch,
    find_usable_volume,
    plan_each_collecting_errors,
)
from strongbox.roles.ebs.reencryption_plan import ReencryptionStep, next_reencryption_step
from strongbox.roles.ebs.volume_ownership import explain_wrong_volume
from strongbox.services.lifecycle import loop_with_barriers
from strongbox.services.restart_order import TurnCandidate, predict_restart_sequence


def provision_ebs_volumes(hosts: Hosts) -> None:
    """Create the KMS key, then create, attach and enlarge the EBS volumes. Call on every host.

    An unusable key or volume is refused before anything is changed.
    """
    _require_ebs_hosts(hosts)
    once_per_run(
        "EBS refusals",
        lambda: run_query_or_abort_deploy(lambda: _refuse_unusable_key_or_volumes(hosts)),
    )
    _ensure_kms_key_with_barrier(hosts)
    if host.name in hosts:
        ensure_volumes_attached(name="EBS: volumes", hosts=hosts)
        record_verified_volumes(name="EBS: record verified volumes", hosts=hosts)
        ensure_node_tags(name="EBS: tag the volumes with their node", hosts=hosts)
        ensure_volumes_enlarged(name="EBS: enlarge the volumes", hosts=hosts)


def reencrypt_ebs_volumes(
    hosts: Hosts,
    services: Mapping[str, BrokerControl],
    delete_old: str,
    leader: Callable[[], str | None] = lambda: None,
) -> None:
    """Replace EBS volumes that are not encrypted under the KMS key, one broker at a time. Call on
    every host.

    :param services: by host, the service that uses its volumes. A host without one is refused.
    :param delete_old: a volume that an earlier re-encryption replaced. If set, delete it and its
        snapshots instead of re-encrypting.
    :param leader: returns the host that leads the cluster, if there is one.
    """
    _require_ebs_hosts(hosts)
    if delete_old:
        if host.name == _first_host_in_run(hosts):
            delete_replaced_volume(
                name="EBS: delete the old volume", hosts=hosts, volume=delete_old
            )
        return
    turns = once_per_run(
        "EBS order",
        lambda: run_query_or_abort_deploy(
            lambda: _plan_reencryption_order(hosts, services, leader)
        ),
    )
    _ensure_kms_key_with_barrier(hosts)
    for name, volume in loop_with_barriers(turns, lambda turn: f"{turn[0]} is in sync ({turn[1]})"):
        if host.name == name:
            reencrypt_volume(
                name=f"EBS: encrypt volume {volume} of {name}",
                hosts=hosts,
                volume=volume,
                service=services[name],
            )


def _require_ebs_hosts(hosts: Hosts) -> None:
    require_all_hosts("it must first see which volumes each of them uses")
    if not hosts:
        raise OperationError(
            "no host has ebs_instance set: this deploy is for hosts on AWS (strongbox help aws)"
        )


def _ensure_kms_key_with_barrier(hosts: Hosts) -> None:
    """Reconcile the KMS key on the first host, while all other hosts wait."""
    if host.name == _first_host_in_run(hosts):
        ensure_ebs_kms_key(name="EBS: KMS key", hosts=hosts)
    barrier(name="wait for all hosts: the KMS key is there", label="the KMS key is there")


def _first_host_in_run(hosts: Hosts) -> str:
    return next((name for name in sorted(hosts) if is_host_in_limit(name)), "")


def _volumes_in_run(hosts: Hosts) -> list[tuple[str, str]]:
    """Return (host, volume) for each declared EBS volume of the hosts in this run."""
    return [
        (name, volume)
        for name, node in sorted(hosts.items())
        if is_host_in_limit(name)
        for volume in node.settings.volumes
    ]


def _refuse_unusable_key_or_volumes(hosts: Hosts) -> None:
    """Raise `EbsRefusedError` if the existing KMS key or any existing volume must not be used, or
    if a host would get an empty volume or another node's instead of its own.
    """
    aws, any_node = get_shared_aws_client(hosts), next(iter(hosts.values()))
    key = reconcile.inspect_kms_key(aws, any_node).arn
    volumes = aws.list_volumes(any_node.cluster)
    instances = aws.describe_instances([node.settings.instance for node in hosts.values()])

    def check(at: tuple[str, str]) -> None:
        node, volume = hosts[at[0]], at[1]
        volume_ref, mount = node.volume_ref(volume), node.mounts.get(volume)
        disk = find_usable_volume(volume_ref, node.settings, key, instances, volumes)
        if (
            disk
            and mount
            and (problem := explain_device_mismatch(volume_ref, disk.id, mount.device))
        ):
            raise EbsRefusedError(problem)
        if problem := explain_wrong_volume(node, volume, disk, hosts.values(), volumes):
            raise EbsRefusedError(problem)
        if disk:
            check_can_enlarge(aws, volume_ref, disk, node.settings.volumes[volume].size_gib)

    plan_each_collecting_errors(_volumes_in_run(hosts), check)


def _plan_reencryption_order(
    hosts: Hosts, services: Collection[str], leader: Callable[[], str | None] = lambda: None
) -> Sequence[tuple[str, str]]:
    """Return the (host, volume) pairs that need re-encryption, in the order to process them."""
    aws = get_shared_aws_client(hosts)
    key = get_ebs_key_arn(aws, next(iter(hosts.values())))

    def first_step(at: tuple[str, str]) -> ReencryptionStep | None:
        name, volume = at
        reencryption = fetch_reencryption_state(aws, name, hosts[name], volume, key, lambda: False)
        step = next_reencryption_step(reencryption) if reencryption else None
        if step is not None and name not in services:
            raise EbsRefusedError(
                f"{hosts[name].volume_ref(volume)}: only brokers' volumes can be re-encrypted. To "
                "replace this one with an empty volume, stop the service, remove the strongbox "
                "tags from the EBS volume, detach it, and run `strongbox run ebs` and "
                f"`strongbox run site`, both with --limit {name}. The node then restores its data "
                "from the others (strongbox help aws)"
            )
        return step

    steps = {
        at: step
        for at, step in plan_each_collecting_errors(_volumes_in_run(hosts), first_step).items()
        if step
    }
    leader_host = leader() if len(steps) > 1 else None
    turns = predict_restart_sequence(
        TurnCandidate(
            at,
            begun=step not in (ReencryptionStep.UNMOUNT, ReencryptionStep.STOP),
            serves=step is ReencryptionStep.STOP,
            leads=at[0] == leader_host,
        )
        for at, step in steps.items()
    )
    return [at for (at,) in turns]
