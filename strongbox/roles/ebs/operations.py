"""Steps of EBS volumes as pyinfra operations; the requests themselves are in `work`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from pyinfra import host, inventory, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.former import formerly
from strongbox.roles.common.operations import (
    Commands,
    known,
    managed_paths,
    once,
    refuse,
    showing_changes,
)
from strongbox.roles.common.session import options
from strongbox.roles.ebs import work
from strongbox.roles.ebs.aws import Aws
from strongbox.roles.ebs.facts import ROOT, HostDisks, Seen, Succeeds, script
from strongbox.roles.ebs.host import EbsHost, verified_paths
from strongbox.roles.ebs.model import Instance, serial
from strongbox.roles.ebs.plan import EbsRefusal, resolve
from strongbox.roles.ebs.swap import (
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
# Until a disk that AWS calls attached is seen by the host's kernel.
_APPEAR_S = 60


@formerly("question", "more")
def asked(question: Callable[[], T]) -> T:
    """The answer, or an error that stops the run before anything is changed."""
    try:
        return question()
    except OperatorError as error:
        raise OperationError(f"{error}\n    Nothing was changed.") from None


def client(hosts: Hosts) -> Aws:
    """One client for the whole run; in a dry run it lets no change through."""
    region = next(iter(hosts.values())).settings.region
    wait_s = max(node.settings.wait_s for node in hosts.values())
    return once("AWS client", lambda: Aws(region, dry=options().dry, wait_s=wait_s))


def instances_of(aws: Aws, hosts: Hosts) -> dict[str, Instance]:
    return aws.instances([node.settings.instance for node in hosts.values()])


def observe(name: str, node: EbsHost) -> Seen:
    """What the host of that name has, whichever host this runs for."""
    targets = [mount.target for mount in node.mounts.values()]
    found = inventory.get_host(name).get_fact(HostDisks, unit=node.unit, targets=targets)
    return known(found, f"EBS volumes on {name}")


def _work(state: Any, host: Any, act: Callable[[], object]) -> bool:
    """For FunctionCommand: a request's error is one line, and fails the operation here."""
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
    """Makes the KMS key with its alias, policy and rotation, or brings them to what is declared."""
    node, aws = next(iter(hosts.values())), client(hosts)
    plan = work.look_at_key(aws, node)
    if not plan.steps:
        host.noop(f"{plan.arn} is as declared")
        return
    if showing_changes():
        for step in plan.steps:
            host.log(f"{plan.alias}: {step.value}")
    say = host.log
    yield _command(lambda: work.settle_key(aws, node, say))


def key_of(aws: Aws, node: EbsHost) -> str:
    """Its ARN; empty while it is yet to be made, so that nothing is under it."""
    return work.look_at_key(aws, node).arn or ""


@operation()
def settled_volumes(hosts: Hosts) -> Commands:
    """Makes and attaches this host's volumes that are missing, and waits until the host has
    them."""
    node, aws = hosts[host.name], client(hosts)
    key, disks = work.plan_host(aws, node)
    missing = {name: disk for name, disk in disks.items() if not (disk and disk.is_attached)}
    if not missing:
        host.noop("volumes are attached")
        return
    if showing_changes():
        for name, disk in missing.items():
            if disk is None:
                host.log(f"volume {name!r} (new): create the volume")
            host.log(f"volume {name!r} ({disk.id if disk else 'new'}): attach the volume")
    # While the run is only planned the key may be yet to come; no command is run then.
    for name in missing:
        yield _command(partial(work.settle_volume, aws, node, name, str(key), host.log))
        made, _ = work.look_at_volume(aws, node, name, str(key))
        assert made
        yield script("wait.sh", ROOT, serial(made.id), str(_APPEAR_S))


@operation()
def recorded(hosts: Hosts) -> Commands:
    """Writes /etc/strongbox/ebs-verified: the volumes that are, now, attached to this host, found
    on it by their serial, and encrypted under the key. The start guard of the services reads it."""
    node, aws = hosts[host.name], client(hosts)
    key, disks = work.plan_host(aws, node)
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
    seen = observe(host.name, node)
    for name, volume in volumes.items():
        resolve(node.place(name), volume, seen.disks)
    verified = dict.fromkeys(volumes.values(), key)
    yield from managed_paths._inner(wanted=verified_paths(verified))


# Re-encryption


@dataclass(frozen=True)
class Service:
    """The service that must be stopped while its volume is exchanged, as its own role has it.

    :param gate: raises when the cluster cannot spare this host now.
    :param come_up: commands that start it and wait until it is in sync.
    :param in_sync: shell command, for root, that succeeds once it is; it must not hang.
    """

    unit: str
    gate: Callable[[], None]
    come_up: Callable[[], Commands]
    in_sync: str


def swap_of(
    aws: Aws, name: str, node: EbsHost, volume: str, key: str, in_sync: Callable[[], bool]
) -> Swap | None:
    """What there is to a re-encryption of that volume, as AWS and the host have it now.

    :param in_sync: asked only when all else is done, as asking is slow.
    """
    place = node.place(volume)
    if volume not in node.mounts:
        raise EbsRefusal(
            f"{place}: is in ebs_volumes but not in volumes_layout: declare it in both"
        )
    seen = observe(name, node)
    instance = aws.instances([node.settings.instance]).get(node.settings.instance)
    if instance is None or instance.state != "running":
        what = instance.state if instance else f"not found in {aws.region}"
        remedy = "start it" if instance else "check ebs_region and your AWS account"
        raise EbsRefusal(
            f"{place}: EC2 instance {node.settings.instance} is {what}: {remedy}, or correct "
            "ebs_instance"
        )
    tagged = aws.volumes(node.cluster).get(place, [])
    mount = node.mounts[volume]
    device = seen.mounted.get(mount.target)
    serials = {disk.serial for disk in seen.disks if f"/dev/{disk.name}" == device}
    at_mount = next((disk.id for disk in tagged if serial(disk.id) in serials), OTHER)
    recorded = frozenset(name for name, under in seen.verified.items() if under == key)
    host_now = HostState(seen.running, at_mount if device else "", recorded, in_sync)
    snapshots = aws.snapshots(node.cluster).get(place, [])
    size = node.settings.volumes[volume].size_gib
    found = swap(place, key, instance, host_now, tagged, snapshots, size)
    if found is not None and mount.luks:
        raise EbsRefusal(
            f"{place}: holds a LUKS volume, which is already encrypted, so "
            "deploys/ebs_reencrypt.py does not copy it: remove it from ebs_volumes to keep it as "
            "it is, or replace it with an empty volume under the KMS key (strongbox help aws)"
        )
    return found


@formerly("hosts", "volume", "key", "service")
@operation()
def reencrypted(hosts: Hosts, volume: str, service: Service) -> Commands:
    """Moves one volume of this broker onto an encrypted one, from wherever an earlier run left
    it."""
    node, aws = hosts[host.name], client(hosts)
    key = key_of(aws, node)

    def in_sync() -> bool:
        return known(host.get_fact(Succeeds, what=service.in_sync), "whether the broker is in sync")

    def look() -> tuple[Swap | None, list[Step]]:
        now = swap_of(aws, host.name, node, volume, key, in_sync)
        return now, list(remaining(now)) if now else []

    now, steps = look()
    if not steps:
        host.noop(f"volume {volume!r} is encrypted under the key")
        return
    if showing_changes():
        for planned in steps:
            host.log(f"volume {volume!r}: {planned.value}")
    before: Step | None = None
    while now and steps:
        step = steps[0]
        if step is before:
            ids = " and ".join(disk.id for disk in (now.old, now.new) if disk)
            raise refuse(
                f"volume {volume!r}: the step '{step.value}' had no effect: check the state of "
                f"{ids} in EC2, and `lsblk -o NAME,SERIAL,MOUNTPOINT` and `systemctl status "
                f"{service.unit}` on the host, then run again"
            )
        before = step
        if state.is_executing:
            host.log(step.value)
        yield from _commands(aws, node, now, step, service)
        now, steps = look()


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
            seen = observe(host.name, node)
            resolve(now.place, now.new.id, seen.disks)
            others = _still_right(aws, now, seen.verified)
            yield from managed_paths._inner(wanted=verified_paths({**others, now.new.id: now.key}))
        case Step.MOUNT if now.new:
            new = serial(now.new.id)
            yield script("mount.sh", ROOT, mount.target, new, mount.filesystem, service.unit)
        case Step.START if now.new:
            new, before = serial(now.new.id), serial(now.new.copy_of)
            yield script("rename.sh", ROOT, mount.target, new, before)
            yield from service.come_up()
        case _:
            yield _command(lambda: work.take_swap_step(aws, node, now, step))


def _still_right(aws: Aws, now: Swap, recorded: Mapping[str, str]) -> dict[str, str]:
    """Of the host's other volumes those that are still under the key that was recorded, though that
    may be a former one: without all of them the service does not start."""
    return {
        disk.id: disk.key
        for disks in aws.volumes(now.place.cluster).values()
        for disk in disks
        if disk.is_under(recorded.get(disk.id, "")) and disk.attached_to == (now.instance.id,)
    }


@formerly("hosts", "volume", "key")
@operation()
def old_deleted(hosts: Hosts, volume: str) -> Commands:
    """
    Deletes a volume that a re-encryption has replaced, and the snapshots it was copied through.

    + volume: id of the old volume, which is named by the operator
    """
    aws, node = client(hosts), next(iter(hosts.values()))
    instances = [node.settings.instance for node in hosts.values()]
    there = aws.volumes(node.cluster), aws.snapshots(node.cluster)
    snapshots = plan_delete(volume, key_of(aws, node), instances, *there)
    if showing_changes():
        host.log(f"delete {volume} and {', '.join(snapshots) or 'no snapshot'}")
    yield _command(lambda: work.delete_old(aws, volume, snapshots))
