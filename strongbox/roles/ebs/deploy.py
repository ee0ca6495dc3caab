"""Orders the EBS operations: the KMS key, then each host's volumes; and volume re-encryption."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from pyinfra import host
from pyinfra.api.exceptions import OperationError

from strongbox.engine.operations import barrier, in_run, once
from strongbox.roles.ebs import reconcile
from strongbox.roles.ebs.operations import (
    Hosts,
    Service,
    asked,
    client,
    key_of,
    old_deleted,
    recorded,
    reencrypted,
    settled_key,
    settled_volumes,
    swap_of,
)
from strongbox.roles.ebs.plan import EbsRefusal, declared_device_problem, each, plan_volume
from strongbox.roles.ebs.reencryption_plan import Step, next_step
from strongbox.services.lifecycle import turn_by_turn
from strongbox.services.restart_order import Server, foretold


def provision(hosts: Hosts) -> None:
    """Create the KMS key, then create and attach the missing EBS volumes. Call on every host.

    An unusable key or volume is refused before anything is changed.
    """
    _require(hosts)
    once("EBS refusals", lambda: asked(lambda: _refuse(hosts)))
    _settle_key(hosts)
    if host.name in hosts:
        settled_volumes(name="EBS: volumes", hosts=hosts)
        recorded(name="EBS: record verified volumes", hosts=hosts)


def reencrypt(
    hosts: Hosts,
    services: Mapping[str, Service],
    delete_old: str,
    leader: Callable[[], str | None] = lambda: None,
) -> None:
    """Replace volumes that are not encrypted under the KMS key, one broker at a time.

    Call on every host. With *delete_old*, delete that replaced volume and its snapshots instead.

    :param services: by host, the service that uses its volumes. A host without one is refused.
    :param leader: returns the host that leads the cluster, if there is one.
    """
    _require(hosts)
    if delete_old:
        if host.name == _first(hosts):
            old_deleted(name="EBS: delete the old volume", hosts=hosts, volume=delete_old)
        return
    turns = once("EBS order", lambda: asked(lambda: _order(hosts, services, leader)))
    _settle_key(hosts)
    for name, volume in turn_by_turn(turns, lambda turn: f"{turn[0]} is in sync ({turn[1]})"):
        if host.name == name:
            reencrypted(
                name=f"EBS: encrypt volume {volume} of {name}",
                hosts=hosts,
                volume=volume,
                service=services[name],
            )


def _require(hosts: Hosts) -> None:
    if not hosts:
        raise OperationError(
            "no host has ebs_instance set: this deploy is for hosts on AWS (strongbox help aws)"
        )


def _settle_key(hosts: Hosts) -> None:
    """Reconcile the KMS key on the first host, while all other hosts wait."""
    if host.name == _first(hosts):
        settled_key(name="EBS: KMS key", hosts=hosts)
    barrier(name="wait for all hosts: the KMS key is there", label="the KMS key is there")


def _first(hosts: Hosts) -> str:
    return next((name for name in sorted(hosts) if in_run(name)), "")


def _volumes(hosts: Hosts) -> list[tuple[str, str]]:
    """Return (host, volume) for each declared EBS volume of the hosts in this run."""
    return [
        (name, volume)
        for name, node in sorted(hosts.items())
        if in_run(name)
        for volume in node.settings.volumes
    ]


def _refuse(hosts: Hosts) -> None:
    """Raise `EbsRefusal` if the existing KMS key or any existing volume must not be used."""
    aws, any_node = client(hosts), next(iter(hosts.values()))
    key = reconcile.look_at_key(aws, any_node).arn
    volumes = aws.volumes(any_node.cluster)
    instances = aws.instances([node.settings.instance for node in hosts.values()])

    def check(at: tuple[str, str]) -> None:
        node, volume = hosts[at[0]], at[1]
        place, mount = node.place(volume), node.mounts.get(volume)
        disk = plan_volume(place, node.settings, key, instances, volumes)
        if disk and mount and (problem := declared_device_problem(place, disk.id, mount.device)):
            raise EbsRefusal(problem)

    each(_volumes(hosts), check)


def _order(
    hosts: Hosts, services: Collection[str], leader: Callable[[], str | None] = lambda: None
) -> Sequence[tuple[str, str]]:
    """Return the (host, volume) pairs that need re-encryption, in the order to process them."""
    aws = client(hosts)
    key = key_of(aws, next(iter(hosts.values())))

    def first_step(at: tuple[str, str]) -> Step | None:
        name, volume = at
        reencryption = swap_of(aws, name, hosts[name], volume, key, lambda: False)
        step = next_step(reencryption) if reencryption else None
        if step is not None and name not in services:
            raise EbsRefusal(
                f"{hosts[name].place(volume)}: only brokers' volumes can be re-encrypted. To "
                "replace this one with an empty volume, stop the service, remove the strongbox "
                "tags from the EBS volume, detach it, and run deploys/ebs.py and deploys/site.py "
                f"with --limit {name}; the node then restores its data from the others (strongbox "
                "help aws)"
            )
        return step

    steps = {at: step for at, step in each(_volumes(hosts), first_step).items() if step}
    leader_host = leader() if len(steps) > 1 else None
    turns = foretold(
        Server(
            at,
            begun=step not in (Step.UNMOUNT, Step.STOP),
            serves=step is Step.STOP,
            leads=at[0] == leader_host,
        )
        for at, step in steps.items()
    )
    return [at for (at,) in turns]
