"""The pyinfra operations for EBS volumes. The AWS requests that they make are in `reconcile`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.compat.arguments import formerly
from strongbox.engine.operations import (
    Commands,
    known,
    managed_paths,
    once,
    refuse,
    showing_changes,
)
from strongbox.engine.session import options
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.ebs import reconcile
from strongbox.roles.ebs.aws_client import Aws
from strongbox.roles.ebs.facts import ROOT, HostDisks, Seen, Succeeds, script
from strongbox.roles.ebs.host_config import EbsHost, verified_paths
from strongbox.roles.ebs.model import Instance, serial
from strongbox.roles.ebs.plan import EbsRefusal, resolve
from strongbox.roles.ebs.reencryption_plan import (
    OTHER,
    HostState,
    Step,
    Swap,
    plan_delete,
    remaining,
    swap,
)

T = TypeVar("T")
Hosts = Mapping[str, EbsHost]
# Timeout for the host's kernel to see a disk that AWS reports as attached.
_APPEAR_S = 60


@formerly("question", "more")
def asked(question: Callable[[], T]) -> T:
    """Return the result of a read-only query; if it fails, stop the run before any change."""
    try:
        return question()
    except OperatorError as error:
        raise OperationError(f"{error}\n    Nothing was changed.") from None


def client(hosts: Hosts) -> Aws:
    """Return the run's one AWS client. In a dry run it blocks all changes."""
    region = next(iter(hosts.values())).settings.region
    wait_s = max(node.settings.wait_s for node in hosts.values())
    return once("AWS client", lambda: Aws(region, dry=options().dry, wait_s=wait_s))


def instances_of(aws: Aws, hosts: Hosts) -> dict[str, Instance]:
    return aws.instances([node.settings.instance for node in hosts.values()])


def observe(name: str, node: EbsHost) -> Seen:
    """Return the disks and mounts of the named host, which need not be the current host."""
    targets = [mount.target for mount in node.mounts.values()]
    fact = inventory.get_host(name).get_fact(HostDisks, unit=node.unit, targets=targets)
    return known(fact, f"EBS volumes on {name}")


def _work(state: Any, host: Any, act: Callable[[], object]) -> bool:
    """Run an action for a FunctionCommand; on an `OperatorError`, log it and fail the operation."""
    try:
        act()
    except OperatorError as error:
        host.log(str(error), logger.error)
        return False
    return True


def _command(act: Callable[[], object]) -> FunctionCommand:
    return FunctionCommand(_work, (act,), {})


@operation()
def settled_key(hosts: Hosts) -> Commands:
    """Create the KMS key, or update its alias, policy and rotation to match the declaration."""
    node, aws = next(iter(hosts.values())), client(hosts)
    plan = reconcile.look_at_key(aws, node)
    if not plan.steps:
        host.noop(f"{plan.arn} is as declared")
        return
    if showing_changes():
        for step in plan.steps:
            host.log(f"{plan.alias}: {step.value}")
    log = host.log
    yield _command(lambda: reconcile.settle_key(aws, node, log))


def key_of(aws: Aws, node: EbsHost) -> str:
    """Return the ARN of the KMS key, or "", which matches no volume, if it does not exist yet."""
    return reconcile.look_at_key(aws, node).arn or ""


@operation()
def settled_volumes(hosts: Hosts) -> Commands:
    """Create and attach this host's missing EBS volumes, and wait until the host sees them."""
    node, aws = hosts[host.name], client(hosts)
    key, disks = reconcile.plan_host(aws, node)
    missing = {name: disk for name, disk in disks.items() if not (disk and disk.is_attached)}
    if not missing:
        host.noop("volumes are attached")
        return
    if showing_changes():
        for name, disk in missing.items():
            if disk is None:
                host.log(f"volume {name!r} (new): create the volume")
            host.log(f"volume {name!r} ({disk.id if disk else 'new'}): attach the volume")
    # During planning the key may not exist yet, but no command runs then.
    for name in missing:
        yield _command(partial(reconcile.settle_volume, aws, node, name, str(key), host.log))
        attached, _ = reconcile.look_at_volume(aws, node, name, str(key))
        assert attached
        yield script("wait.sh", ROOT, serial(attached.id), str(_APPEAR_S))


@operation()
def recorded(hosts: Hosts) -> Commands:
    """Write /etc/strongbox/ebs-verified, which the services' start guard reads.

    It lists the volumes that are now attached to this host, found on it by their serial number, and
    encrypted under the KMS key.
    """
    node, aws = hosts[host.name], client(hosts)
    key, disks = reconcile.plan_host(aws, node)
    volumes = {name: disk.id for name, disk in disks.items() if disk and disk.is_attached}
    if len(volumes) < len(disks):
        if state.is_executing:
            gone = ", ".join(repr(name) for name in disks if name not in volumes)
            raise refuse(
                f"volume {gone} is no longer attached to {node.settings.instance}: run again, and "
                "if it is detached again, look for DetachVolume in CloudTrail to see who detaches "
                "it"
            )
        if showing_changes():
            host.log("record the volumes as verified, once they are attached")
        yield StringCommand("true")
        return
    assert key
    observed = observe(host.name, node)
    for name, volume in volumes.items():
        resolve(node.place(name), volume, observed.disks)
    verified = dict.fromkeys(volumes.values(), key)
    yield from managed_paths._inner(wanted=verified_paths(verified))


# Re-encryption


@dataclass(frozen=True)
class Service:
    """The broker service that must be stopped while its volume is replaced, and how to restart it.

    :param gate: the health check, which raises if the broker cannot be stopped safely now.
    :param come_up: returns commands that start the broker and wait until it is in sync.
    :param in_sync: a shell command, run as root, that succeeds once the broker is in sync. It must
        not hang.
    """

    unit: str
    gate: Callable[[], None]
    come_up: Callable[[], Commands]
    in_sync: str


def swap_of(
    aws: Aws, name: str, node: EbsHost, volume: str, key: str, in_sync: Callable[[], bool]
) -> Swap | None:
    """Query AWS and the host for the state of a volume's re-encryption; None if it needs none.

    :param in_sync: slow, so it is called only when all other steps are done.
    """
    place = node.place(volume)
    if volume not in node.mounts:
        raise EbsRefusal(
            f"{place}: is in ebs_volumes but not in volumes_layout: declare it in both"
        )
    observed = observe(name, node)
    instance = aws.instances([node.settings.instance]).get(node.settings.instance)
    if instance is None or instance.state != "running":
        status = instance.state if instance else f"not found in {aws.region}"
        remedy = "start it" if instance else "check ebs_region and your AWS account"
        raise EbsRefusal(
            f"{place}: EC2 instance {node.settings.instance} is {status}: {remedy}, or correct "
            "ebs_instance"
        )
    tagged = aws.volumes(node.cluster).get(place, [])
    mount = node.mounts[volume]
    device = observed.mounted.get(mount.target)
    serials = {disk.serial for disk in observed.disks if f"/dev/{disk.name}" == device}
    at_mount = next((disk.id for disk in tagged if serial(disk.id) in serials), OTHER)
    recorded = frozenset(name for name, under in observed.verified.items() if under == key)
    host_state = HostState(observed.running, at_mount if device else "", recorded, in_sync)
    snapshots = aws.snapshots(node.cluster).get(place, [])
    size = node.settings.volumes[volume].size_gib
    reencryption = swap(place, key, instance, host_state, tagged, snapshots, size)
    if reencryption is not None and mount.luks:
        raise EbsRefusal(
            f"{place}: holds a LUKS volume, which is already encrypted, so "
            "deploys/ebs_reencrypt.py does not copy it: remove it from ebs_volumes to keep it as "
            "it is, or replace it with an empty volume under the KMS key (strongbox help aws)"
        )
    return reencryption


@formerly("hosts", "volume", "key", "service")
@operation()
def reencrypted(hosts: Hosts, volume: str, service: Service) -> Commands:
    """Replace one of this broker's volumes with an encrypted copy, resuming an interrupted run."""
    node, aws = hosts[host.name], client(hosts)
    key = key_of(aws, node)

    def in_sync() -> bool:
        return known(host.get_fact(Succeeds, what=service.in_sync), "whether the broker is in sync")

    def replan() -> tuple[Swap | None, list[Step]]:
        now = swap_of(aws, host.name, node, volume, key, in_sync)
        return now, list(remaining(now)) if now else []

    now, steps = replan()
    if not steps:
        host.noop(f"volume {volume!r} is encrypted under the key")
        return
    if showing_changes():
        for planned in steps:
            host.log(f"volume {volume!r}: {planned.value}")
    previous_step: Step | None = None
    while now and steps:
        step = steps[0]
        if step is previous_step:
            ids = " and ".join(disk.id for disk in (now.old, now.new) if disk)
            raise refuse(
                f"volume {volume!r}: the step '{step.value}' had no effect: check the state of "
                f"{ids} in EC2, and `lsblk -o NAME,SERIAL,MOUNTPOINT` and `systemctl status "
                f"{service.unit}` on the host, then run again"
            )
        previous_step = step
        if state.is_executing:
            host.log(step.value)
        yield from _commands(aws, node, now, step, service)
        now, steps = replan()


def _commands(aws: Aws, node: EbsHost, now: Swap, step: Step, service: Service) -> Commands:
    mount = node.mounts[now.place.volume]
    match step:
        case Step.STOP:
            if state.is_executing:
                service.gate()
            yield StringCommand(f"systemctl stop {service.unit}.service")
        case Step.UNMOUNT if now.old:
            old = serial(now.old.id)
            yield script("unmount.sh", ROOT, mount.target, old, service.unit)
        case Step.RECORD if now.new:
            yield script("wait.sh", ROOT, serial(now.new.id), str(_APPEAR_S))
            observed = observe(host.name, node)
            resolve(now.place, now.new.id, observed.disks)
            others = _still_right(aws, now, observed.verified)
            yield from managed_paths._inner(wanted=verified_paths({**others, now.new.id: now.key}))
        case Step.MOUNT if now.new:
            new = serial(now.new.id)
            yield script("mount.sh", ROOT, mount.target, new, mount.filesystem, service.unit)
        case Step.START if now.new:
            new, old_serial = serial(now.new.id), serial(now.new.copy_of)
            yield script("rename.sh", ROOT, mount.target, new, old_serial)
            yield from service.come_up()
        case _:
            yield _command(lambda: reconcile.take_swap_step(aws, node, now, step))


def _still_right(aws: Aws, now: Swap, recorded: Mapping[str, str]) -> dict[str, str]:
    """Return the host's recorded volumes that are still attached and under their recorded KMS key.

    That may be a previous key. The service starts only if all its volumes are recorded.
    """
    return {
        disk.id: disk.key
        for disks in aws.volumes(now.place.cluster).values()
        for disk in disks
        if disk.is_under(recorded.get(disk.id, "")) and disk.attached_to == (now.instance.id,)
    }


@formerly("hosts", "volume", "key")
@operation()
def old_deleted(hosts: Hosts, volume: str) -> Commands:
    """Delete a volume that re-encryption has replaced, and the snapshots used to copy it.

    + volume: the ID of the old volume, which the operator supplies
    """
    aws, node = client(hosts), next(iter(hosts.values()))
    instances = [node.settings.instance for node in hosts.values()]
    existing = aws.volumes(node.cluster), aws.snapshots(node.cluster)
    snapshots = plan_delete(volume, key_of(aws, node), instances, *existing)
    if showing_changes():
        host.log(f"delete {volume} and {', '.join(snapshots) or 'no snapshot'}")
    yield _command(lambda: reconcile.delete_old(aws, volume, snapshots))
