"""The pyinfra operations for EBS volumes. The AWS requests that they make are in `reconcile`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.call_format import HostCallError
from strongbox.engine.changes import (
    count_changes,
    report_change,
    report_changes,
    should_print_changes,
)
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.host_calls import HostCall
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.engine.package_operations import ensure_packages_and_accounts
from strongbox.engine.run_options import get_run_options
from strongbox.operator_io.change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.ebs import reconcile
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_resource_types import (
    NODE,
    EbsDisk,
    Ec2Instance,
    VolumeRef,
    nvme_serial,
)
from strongbox.roles.ebs.enlargement import enlarge_volume
from strongbox.roles.ebs.facts import (
    ROOT,
    ebs_script_command,
    make_host_disks_probe,
    record_request_command,
)
from strongbox.roles.ebs.host.disk_probe import ObservedHostDisks
from strongbox.roles.ebs.host_config import EbsHost, render_verified_volumes_file
from strongbox.roles.ebs.plan import EBS_MODEL, EbsRefusedError, find_nvme_device
from strongbox.roles.ebs.reencryption_plan import (
    OTHER,
    ReencryptionHostState,
    ReencryptionState,
    ReencryptionStep,
    derive_reencryption_state,
    plan_old_volume_deletion,
    plan_reencryption_steps,
)
from strongbox.roles.ebs.reencryption_trial import TRIAL, try_reencryption
from strongbox.roles.ebs.volume_request import VolumeRequest, repeat_or_begin_request
from strongbox.system.distros import PackageNeed

Hosts = Mapping[str, EbsHost]
# Timeout for the host's kernel to see a disk that AWS reports as attached.
_APPEAR_S = 60
# Timeout for the kernel to release a disk that was unmounted.
_RELEASE_S = 20
_GIB = 1 << 30


def run_query_or_abort_deploy[T](query: Callable[[], T]) -> T:
    """Return the result of a read-only query; if it fails, stop the run before any change."""
    try:
        return query()
    except OperatorError as error:
        raise OperationError(f"{error}\n    Nothing was changed.") from None


def get_shared_aws_client(hosts: Hosts) -> EbsAwsClient:
    """Return the run's one AWS client. In a dry run it blocks all changes."""
    region = next(iter(hosts.values())).settings.region
    wait_s = max(node.settings.wait_s for node in hosts.values())
    return once_per_run(
        "AWS client", lambda: EbsAwsClient(region, dry=get_run_options().dry, wait_s=wait_s)
    )


def observe_host_disks(name: str, node: EbsHost) -> ObservedHostDisks:
    """Return the disks and mounts of the named host, which need not be the current host."""
    targets = [mount.target for mount in node.mounts.values()]
    fact = make_host_disks_probe(" ".join(node.units), targets).run_on(inventory.get_host(name))
    return require_fact(fact, f"EBS volumes on {name}")


def _run_logging_errors(state: Any, host: Any, act: Callable[[], object]) -> bool:
    """Run an action for a FunctionCommand; on an `OperatorError`, log it and fail the operation."""
    try:
        act()
    except OperatorError as error:
        host.log(str(error), logger.error)
        return False
    return True


def _as_function_command(act: Callable[[], object]) -> FunctionCommand:
    return FunctionCommand(_run_logging_errors, (act,), {})


@operation()
def ensure_ebs_kms_key(hosts: Hosts) -> Commands:
    """Create the KMS key, or update its alias, policy and rotation to match the declaration."""
    node, aws = next(iter(hosts.values())), get_shared_aws_client(hosts)
    plan = reconcile.inspect_kms_key(aws, node)
    for line in reconcile.list_kms_key_warnings(aws, plan):
        once_per_run(line, partial(host.log, line, logger.warning))
    if not plan.steps:
        host.noop(f"{plan.arn} is as declared")
        return
    report_changes([Change(f"{plan.alias}: {step.value}") for step in plan.steps])
    log = host.log
    yield _as_function_command(lambda: reconcile.reconcile_kms_key(aws, node, log))


def get_ebs_key_arn(aws: EbsAwsClient, node: EbsHost) -> str:
    """Return the ARN of the KMS key, or "", which matches no volume, if it does not exist yet."""
    return reconcile.inspect_kms_key(aws, node).arn or ""


@operation()
def ensure_volumes_attached(hosts: Hosts) -> Commands:
    """Create and attach this host's missing EBS volumes, wait until the host sees them, and prepare
    the new ones for formatting.
    """
    node, aws = hosts[host.name], get_shared_aws_client(hosts)
    key, disks = reconcile.inspect_host_volumes(aws, node)
    try:
        observed = observe_host_disks(host.name, node)
    except HostCallError:  # a new host may lack Python; any other error is raised again
        yield from _ensure_python()
        observed = observe_host_disks(host.name, node)
    requests = observed.requests
    if None in disks.values():
        # AWS may not list a volume of a run that has just ended, but the host has it.
        serials = [disk.serial for disk in observed.disks if disk.model == EBS_MODEL]
        aws.expect_volumes(node.cluster, [serial.replace("vol", "vol-") for serial in serials])
        key, disks = reconcile.inspect_host_volumes(aws, node)
    pending = {
        name: disk
        for name, disk in disks.items()
        if name in requests or not (disk and disk.is_attached)
    }
    if not pending and not observed.blind:
        host.noop("volumes are attached")
        return
    for name, disk in pending.items():
        if disk is None:
            report_change(f"volume {name!r} (new): create the volume")
        step = "finish its setup" if disk and disk.is_attached else "attach the volume"
        report_change(f"volume {name!r} ({disk.id if disk else 'new'}): {step}")
    yield from _ensure_python()
    # During planning the key may not exist yet, but no command runs then.
    for name, disk in pending.items():
        yield from _volume_setup_commands(aws, node, name, str(key), disk, requests.get(name))


def _ensure_python() -> Commands:
    yield from ensure_packages_and_accounts._inner(packages=[PackageNeed.PYTHON], accounts=())


def _volume_setup_commands(
    aws: EbsAwsClient,
    node: EbsHost,
    name: str,
    key: str,
    disk: EbsDisk | None,
    request: VolumeRequest | None,
) -> Commands:
    """Yield the commands that create a volume if *disk* is None, attach it, and prepare it if the
    host's *request* shows that it is new. Each command runs before the next is planned.
    """
    volume_ref, created = node.volume_ref(name), [disk.id] if disk else []
    if disk is None:
        request = repeat_or_begin_request(request)
        yield record_request_command(name, request)
        zone = aws.describe_instances([node.settings.instance])[node.settings.instance].zone
        create = partial(
            aws.create_volume, volume_ref, node.settings, key, zone, request=request, node=node.node
        )
        yield _as_function_command(lambda: created.append(create()))
        request = replace(request, volume=created[0])
        yield record_request_command(name, request)
        host.log(f"{volume_ref}: {request.volume} was created")
    elif request and not request.volume and request.has_created(disk):
        request = replace(request, volume=disk.id)
        yield record_request_command(name, request)
    yield _as_function_command(
        partial(reconcile.create_and_attach_volume, aws, node, name, key, host.log, *created)
    )
    attached, _ = reconcile.inspect_ebs_volume(aws, node, name, key)
    assert attached
    serial = nvme_serial(attached.id)
    yield ebs_script_command("wait.sh", ROOT, serial, str(_APPEAR_S))
    if request is None:
        return
    if node.zero_new_disk and request.has_created(attached):
        device = find_nvme_device(
            volume_ref, attached.id, observe_host_disks(host.name, node).disks
        )
        yield node.zero_new_disk(f"/dev/{device}", serial)
    yield record_request_command(name, None)


@operation()
def record_verified_volumes(hosts: Hosts) -> Commands:
    """Write /etc/strongbox/ebs-verified, which a service's pre-start encryption check reads.

    It lists the volumes that are now attached to this host, found on it by their serial number, and
    encrypted under the KMS key.
    """
    node, aws = hosts[host.name], get_shared_aws_client(hosts)
    key, disks = reconcile.inspect_host_volumes(aws, node)
    volumes = {name: disk.id for name, disk in disks.items() if disk and disk.is_attached}
    if len(volumes) < len(disks):
        if state.is_executing:
            gone = ", ".join(repr(name) for name in disks if name not in volumes)
            raise host_error(
                f"volume {gone} is no longer attached to {node.settings.instance}: run again, and "
                "if it is detached again, look for DetachVolume in CloudTrail to see who detaches "
                "it"
            )
        text = "record the volumes as verified, once they are attached"
        report_change(Change(text, depends_on_run=True))
        yield StringCommand("true")
        return
    assert key
    observed = observe_host_disks(host.name, node)
    if not observed.blind:  # only in a plan, before Python is installed
        for name, volume in volumes.items():
            find_nvme_device(node.volume_ref(name), volume, observed.disks)
    verified = dict.fromkeys(volumes.values(), key)
    yield from ensure_files_and_folders._inner(wanted=render_verified_volumes_file(verified))


@operation()
def ensure_node_tags(hosts: Hosts) -> Commands:
    """Tag this host's volumes with its node, if an earlier release created them or the node's ID
    has changed. Only a running service shows that the data is this node's.
    """
    node, aws = hosts[host.name], get_shared_aws_client(hosts)
    disks = reconcile.inspect_host_volumes(aws, node)[1].values()
    untagged = [disk.id for disk in disks if disk and disk.is_attached and disk.node != node.node]
    main_service = replace(node, stop_order=())  # the others run whichever broker's data is there
    if not untagged or not observe_host_disks(host.name, main_service).running:
        host.noop("no volume needs its node's tag")
        return
    log = host.log
    report_change(f"tag {', '.join(untagged)} with {NODE}={node.node}")

    def tag(volume: str) -> None:
        if not aws.set_node_tag(volume, node.node):
            log(
                f"{volume} could not be tagged with {NODE}={node.node}, which keeps it from other "
                "nodes: allow ec2:CreateTags on it",
                logger.warning,
            )

    for volume in untagged:
        yield _as_function_command(partial(tag, volume))


@operation()
def ensure_volumes_enlarged(hosts: Hosts) -> Commands:
    """Enlarge this host's EBS volumes to their declared size, and wait until the host sees it."""
    node, aws = hosts[host.name], get_shared_aws_client(hosts)
    disks = reconcile.inspect_host_volumes(aws, node)[1]
    observed, due, changes = observe_host_disks(host.name, node), [], []
    for name, disk in disks.items():
        size = node.settings.volumes[name].size_gib
        if disk is None:
            continue
        # The host may see a size before AWS lists it, or after.
        size_on_host = _find_size_on_host(observed, disk.id) or disk.size_gib * _GIB
        if size_on_host < size * _GIB:
            due.append((disk, size))
            line = f"enlarge it from {size_on_host // _GIB} to {size} GiB, which cannot be undone"
            changes.append(Change(f"volume {name!r} ({disk.id}): {line}", is_destructive=True))
        elif disk.size_gib > size and should_print_changes():
            line = f"it has {disk.size_gib} GiB, and never shrinks: raise size_gib ({size}) to that"
            host.log(f"volume {name!r} ({disk.id}): {line}", logger.warning)
    if not due:
        host.noop("no volume has to be enlarged")
        return
    report_changes(changes)
    for disk, size in due:
        yield _as_function_command(partial(enlarge_volume, aws, disk, size))
        _wait_for_size_on_host(aws, node, disk.id, size)
        add_next_step("grow the enlarged volumes' file systems: strongbox run site")


def _find_size_on_host(observed: ObservedHostDisks, volume: str) -> int | None:
    return next((disk.size for disk in observed.disks if disk.serial == nvme_serial(volume)), None)


def _wait_for_size_on_host(aws: EbsAwsClient, node: EbsHost, volume: str, size_gib: int) -> None:
    def has_size() -> bool:
        size_on_host = _find_size_on_host(observe_host_disks(host.name, node), volume)
        return (size_on_host or 0) >= size_gib * _GIB

    if not aws.poll_until(has_size, bool):
        raise host_error(
            f"{volume} has {size_gib} GiB in AWS, but the host does not see that size after "
            f"{aws.wait_s:g} s: run again to wait for longer; if it never does, reboot the host"
        )


# Re-encryption


@dataclass(frozen=True)
class BrokerControl:
    """The broker service that must be stopped while its volume is replaced, and how to restart it.

    :param gate: the health check, which raises if the host's services cannot be stopped safely.
    :param come_up: returns commands that start the host's services and wait until they are ready.
    :param in_sync: the call that returns whether the broker is in sync.
    """

    unit: str
    gate: Callable[[], None]
    come_up: Callable[[], Commands]
    in_sync: HostCall[bool]

    def is_in_sync(self) -> bool:
        """Ask the current host whether its broker is in sync."""
        return self.in_sync.run_on(host)


def fetch_reencryption_state(
    aws: EbsAwsClient, name: str, node: EbsHost, volume: str, key: str, in_sync: Callable[[], bool]
) -> ReencryptionState | None:
    """Query AWS and the host for the state of a volume's re-encryption; None if it needs none.

    :param in_sync: returns whether the broker is back in all its ISRs. It is slow, so it is called
        only once the volume has been replaced.
    """
    volume_ref = node.volume_ref(volume)
    if volume not in node.mounts:
        raise EbsRefusedError(
            f"{volume_ref}: is in ebs_volumes but not in volumes_layout: declare it in both"
        )
    observed = observe_host_disks(name, node)
    if observed.blind:
        raise EbsRefusedError(
            f"{volume_ref}: {name} has no python3, so its disks cannot be inspected: install it, "
            "then run again"
        )
    instance = _describe_running_instance(aws, node, volume_ref)
    mount, size_gib = node.mounts[volume], node.settings.volumes[volume].size_gib

    def read_state() -> ReencryptionState | None:
        tagged = aws.list_volumes(node.cluster).get(volume_ref, [])
        host_state = ReencryptionHostState(
            running=observed.running,
            mounted=_identify_mounted_volume(observed, mount.target, tagged),
            recorded=_list_volumes_verified_under(observed, key),
            in_sync=in_sync,
            expected=observed.expected.get(mount.target, ""),
        )
        snapshots = aws.list_reencryption_snapshots()
        return derive_reencryption_state(
            volume_ref, key, instance, host_state, tagged, snapshots, size_gib
        )

    def is_consistent(candidate: ReencryptionState | None) -> bool:
        if candidate is None:
            return True
        return not candidate.outdated_copies and not _find_volume_missing_on_host(
            candidate, observed
        )

    # Right after a killed run, AWS may still report the old volume as attached.
    reencryption = aws.read_until_consistent(read_state, is_consistent)
    if reencryption is None:
        return None
    if missing := _find_volume_missing_on_host(reencryption, observed):
        find_nvme_device(volume_ref, missing, observed.disks)  # raises the refusal
    if mount.luks:
        raise EbsRefusedError(
            f"{volume_ref}: holds a LUKS volume, which is already encrypted, so `strongbox run "
            "ebs-reencrypt` does not copy it: remove it from ebs_volumes to keep it as it is, or "
            "replace it with an empty volume under the KMS key (strongbox help aws)"
        )
    return reencryption


def _describe_running_instance(
    aws: EbsAwsClient, node: EbsHost, volume_ref: VolumeRef
) -> Ec2Instance:
    """Return the host's EC2 instance. Refuse the volume if that is not running."""
    instance_id = node.settings.instance
    instance = aws.describe_instances([instance_id]).get(instance_id)
    if instance is None:
        status, remedy = f"not found in {aws.region}", "check ebs_region and your AWS account"
    elif instance.state != "running":
        status, remedy = instance.state, "start it"
    else:
        return instance
    raise EbsRefusedError(
        f"{volume_ref}: EC2 instance {instance_id} is {status}: {remedy}, or correct ebs_instance"
    )


def _identify_mounted_volume(
    observed: ObservedHostDisks, mount_point: str, tagged: Sequence[EbsDisk]
) -> str:
    """Return the ID of the tagged volume at a mount point, `OTHER` for another device, or "" if
    nothing is mounted.
    """
    device = observed.mounted.get(mount_point)
    if not device:
        return ""
    serials = {disk.serial for disk in observed.disks if f"/dev/{disk.name}" == device}
    return next((disk.id for disk in tagged if nvme_serial(disk.id) in serials), OTHER)


def _list_volumes_verified_under(observed: ObservedHostDisks, key: str) -> frozenset[str]:
    """Return the IDs of the volumes that the host records as encrypted under this KMS key."""
    return frozenset(volume for volume, its_key in observed.verified.items() if its_key == key)


def _find_volume_missing_on_host(
    reencryption: ReencryptionState, observed: ObservedHostDisks
) -> str:
    """Return the old volume's ID if AWS reports it as attached to the host, which lacks it."""
    old = reencryption.old
    if old is None or not old.is_attached or old.is_attached_elsewhere(reencryption.instance):
        return ""
    is_on_host = any(disk.serial == nvme_serial(old.id) for disk in observed.disks)
    return "" if is_on_host else old.id


@operation()
def reencrypt_volume(hosts: Hosts, volume: str, service: BrokerControl) -> Commands:
    """Replace one of this broker's volumes with an encrypted copy, resuming an interrupted run."""
    node, aws = hosts[host.name], get_shared_aws_client(hosts)
    key = get_ebs_key_arn(aws, node)

    def replan() -> tuple[ReencryptionState | None, list[ReencryptionStep]]:
        now = fetch_reencryption_state(aws, host.name, node, volume, key, service.is_in_sync)
        return now, list(plan_reencryption_steps(now)) if now else []

    now, steps = replan()
    if not steps:
        host.noop(f"volume {volume!r} is encrypted under the key")
        return
    is_tried = bool(now and now.old and now.old.is_attached and ReencryptionStep.DETACH in steps)
    planned = ([TRIAL] if is_tried else []) + [step.value for step in steps]
    report_changes([Change(f"volume {volume!r}: {text}") for text in planned])
    count_changes(restarts=ReencryptionStep.STOP in steps)
    if now and is_tried:
        if state.is_executing:
            if now.host.running:
                service.gate()  # again before the stop, as the trial can take hours
            host.log(TRIAL)
        yield _as_function_command(partial(try_reencryption, aws, node, now, host.log))
        now, steps = replan()
    previous_step: ReencryptionStep | None = None
    while now and steps:
        step = steps[0]
        if step is previous_step:
            ids = " and ".join(disk.id for disk in (now.old, now.new) if disk)
            raise host_error(
                f"volume {volume!r}: the step '{step.value}' had no effect: check the state of "
                f"{ids} in EC2, and `lsblk -o NAME,SERIAL,MOUNTPOINT` and `systemctl status "
                f"{service.unit}` on the host, then run again"
            )
        previous_step = step
        if state.is_executing:
            host.log(step.value)
        yield from _reencryption_step_commands(aws, node, now, step, service)
        now, steps = replan()


def _reencryption_step_commands(
    aws: EbsAwsClient,
    node: EbsHost,
    now: ReencryptionState,
    step: ReencryptionStep,
    service: BrokerControl,
) -> Commands:
    mount, units = node.mounts[now.place.volume], node.stop_order or (service.unit,)
    match step:
        case ReencryptionStep.STOP:
            if state.is_executing:
                service.gate()
            for unit in units:
                yield StringCommand(f"systemctl stop {unit}.service")
        case ReencryptionStep.UNMOUNT if now.old:
            old = nvme_serial(now.old.id)
            yield ebs_script_command("unmount.sh", ROOT, mount.target, old, " ".join(units))
        case ReencryptionStep.RECORD if now.new:
            yield ebs_script_command("wait.sh", ROOT, nvme_serial(now.new.id), str(_APPEAR_S))
            observed = observe_host_disks(host.name, node)
            find_nvme_device(now.place, now.new.id, observed.disks)
            others = _still_verified_volumes(aws, now, observed.verified)
            yield from ensure_files_and_folders._inner(
                wanted=render_verified_volumes_file({**others, now.new.id: now.key})
            )
        case ReencryptionStep.MOUNT if now.new:
            new, old = nvme_serial(now.new.id), nvme_serial(now.new.copy_of)
            yield ebs_script_command(
                "mount.sh",
                ROOT,
                mount.target,
                new,
                mount.filesystem,
                " ".join(units),
                old,
                mount.uuid,
            )
        case ReencryptionStep.START if now.new:
            new, old_serial = nvme_serial(now.new.id), nvme_serial(now.new.copy_of)
            yield ebs_script_command("rename.sh", ROOT, mount.target, new, old_serial)
            yield from service.come_up()
        case _:
            if step is ReencryptionStep.DETACH and now.old and not now.old.is_detach_accepted:
                # Not part of unmounting, which a resumed run skips.
                old = nvme_serial(now.old.id)
                yield ebs_script_command("unused.sh", ROOT, old, str(_RELEASE_S))
            yield _as_function_command(
                lambda: reconcile.apply_reencryption_step(aws, node, now, step)
            )


def _still_verified_volumes(
    aws: EbsAwsClient, now: ReencryptionState, recorded: Mapping[str, str]
) -> dict[str, str]:
    """Return the volumes in /etc/strongbox/ebs-verified that are still attached and under the KMS
    key listed there.

    That may be a previous key. The service starts only if all its volumes are in that file.
    """
    return {
        disk.id: disk.key
        for disks in aws.list_volumes(now.place.cluster).values()
        for disk in disks
        if disk.is_encrypted_with(recorded.get(disk.id, ""))
        and disk.attached_to == (now.instance.id,)
    }


@operation()
def delete_replaced_volume(hosts: Hosts, volume: str) -> Commands:
    """Delete a volume that re-encryption has replaced, and the snapshots used to copy it.

    + volume: the ID of the old volume, which the operator supplies
    """
    aws, node = get_shared_aws_client(hosts), next(iter(hosts.values()))
    instances = [node.settings.instance for node in hosts.values()]
    existing = aws.list_volumes(node.cluster), aws.list_snapshots(node.cluster)
    snapshots = plan_old_volume_deletion(volume, get_ebs_key_arn(aws, node), instances, *existing)
    text = f"delete {volume} and {', '.join(snapshots) or 'no snapshot'}"
    option = f"ebs_delete_old={volume}"
    report_change(Change(text, is_destructive=True, is_cluster_wide=True, approved_by=(option,)))
    yield _as_function_command(
        lambda: reconcile.delete_volume_and_snapshots(aws, volume, snapshots)
    )
