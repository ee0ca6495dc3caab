"""Discovers a cluster's hosts and volumes by their EC2 tags, for inventories/aws.py.

An instance has the tags ``strongbox:cluster``, ``strongbox:role`` (``broker``, ``controller``,
``zookeeper``, or ``worker`` for Kafka Connect) and ``strongbox:number``. One that replaces another
also has ``strongbox:host``, the name in the tags of the volumes that it takes over. A broker
whose host also runs a ``controller`` or ``zookeeper`` names them in ``strongbox:also``.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from strongbox.operator_io.text import abbreviate
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import AwsError
from strongbox.roles.ebs.aws_resource_types import (
    HOST,
    EbsDisk,
    Ec2Instance,
    ReencryptionStage,
    ebs_device_path,
)
from strongbox.roles.ebs.settings import TAG_PREFIX

ROLE, NUMBER = f"{TAG_PREFIX}role", f"{TAG_PREFIX}number"
ALSO = f"{TAG_PREFIX}also"
_NAMES = {"broker": "kafka", "controller": "controller", "zookeeper": "zk", "worker": "connect"}


@dataclass(frozen=True)
class DiscoveredHost:
    """A cluster host that was found by the tags of its EC2 instance.

    :param name: such as ``kafka1`` or ``zk3``.
    :param address, dns: the private IP address and DNS name.
    :param former_name: the host whose volumes it has taken over, if any.
    :param also: the roles that share a broker's host, with the broker's number.
    """

    name: str
    role: str
    number: int
    instance: str
    address: str
    dns: str
    zone: str = ""
    former_name: str = ""
    also: tuple[str, ...] = ()

    @property
    def volumes_host(self) -> str:
        """The host name that identifies its volumes."""
        return self.former_name or self.dns


def hosts_from_instances(cluster: str, instances: Sequence[Ec2Instance]) -> list[DiscoveredHost]:
    """Return the hosts that the role and number tags of EC2 instances describe.

    :raises AwsError: if there are no instances, or with one line for each invalid or duplicate tag.
    """
    if not instances:
        raise AwsError(
            f"AWS: no instance has the tag strongbox:cluster={cluster} in this region and account: "
            "check the cluster's name, the region and the account (STRONGBOX_CLUSTER, "
            "AWS_REGION, AWS_PROFILE), or tag the instances (strongbox help aws)"
        )
    problems, discovered = [], []
    for item in sorted(instances, key=lambda item: item.id):
        role, number = item.tags.get(ROLE, ""), item.tags.get(NUMBER, "")
        also = tuple(sorted({*item.tags.get(ALSO, "").replace(",", " ").split()}))
        if role not in _NAMES or not number.isascii() or not number.isdigit():
            problems.append(
                f"{item.id}: its tags {ROLE}={role!r} and {NUMBER}={number!r} must be broker, "
                "controller, zookeeper or worker, and a number: correct the instance's tags in EC2"
            )
        elif also and (role != "broker" or not {*also} <= {"controller", "zookeeper"}):
            problems.append(
                f"{item.id}: its tag {ALSO}={item.tags[ALSO]!r} must name controller, zookeeper or "
                "both, and only a broker can have it: correct the instance's tags in EC2"
            )
        else:
            name = f"{_NAMES[role]}{int(number)}"
            where = (item.id, item.address, item.dns, item.zone, item.tags.get(HOST, ""))
            discovered.append(DiscoveredHost(name, role, int(number), *where, also))
    owner: dict[str, str] = {}
    for host in discovered:
        if host.name in owner:
            problems.append(
                f"{owner[host.name]} and {host.instance} are both {host.name}: remove the "
                "strongbox tags from the wrong one"
            )
        owner.setdefault(host.name, host.instance)
    if problems:
        raise AwsError("\n".join(problems))
    return sorted(discovered, key=lambda host: (host.role, host.number))


def placeholder_volume_id(number: int) -> str:
    """Return a made-up ID, matching no disk, for a volume that deploys/ebs.py has yet to create."""
    return f"vol-{number:017x}"


def find_active_volume_id(disks: Sequence[EbsDisk]) -> str | None:
    """Return the ID of the EBS volume that is in use or about to be, or None if there is none."""
    for stage in (ReencryptionStage.SWAPPED, ReencryptionStage.CURRENT, ReencryptionStage.COPY):
        if found := [disk.id for disk in disks if disk.stage is stage]:
            return min(found)
    return None


def build_volumes_layout(
    sizes: Mapping[str, int], tagged: Callable[[str], Sequence[EbsDisk]], **more: Any
) -> dict[str, dict[str, Any]]:
    """Return a host's volumes_layout, with each device named by its EBS serial number.

    :param sizes: volume name -> size in GiB.
    :param tagged: returns the EBS volumes that are tagged as this host's volume of a given name.
    """
    volumes = {}
    for number, (name, size) in enumerate(sorted(sizes.items())):
        volume = find_active_volume_id(tagged(name)) or placeholder_volume_id(number)
        volumes[name] = {
            "device": ebs_device_path(volume),
            "ebs_volume": volume,
            "encryption": "ebs",
            "min_gib": size * 0.99,
            "max_gib": size * 1.01,
            **more,
        }
    return volumes


def discover_cluster_hosts(
    aws: EbsAwsClient, cluster: str, instances: Mapping[str, str]
) -> list[DiscoveredHost]:
    """Query EC2 for the cluster's hosts; raise `AwsError` if that fails or their tags are wrong.

    :param instances: the instance ID of each host, by its name. Any other instance with the
        cluster's tags is refused, as whoever sets tags could otherwise make it a super user.
    """
    found = hosts_from_instances(cluster, aws.list_cluster_instances(cluster))
    unlisted = {it.name: it.instance for it in found if instances.get(it.name) != it.instance}
    if unlisted:
        names = abbreviate([f"{instance} as {name}" for name, instance in unlisted.items()])
        complete = json.dumps({**instances, **unlisted})
        raise AwsError(
            f"AWS: tags alone make no host, and the inventory does not list {names}: remove the "
            "strongbox tags from any instance that does not belong to the cluster. If all do, "
            f"replace the inventory's list with: _INSTANCES = {complete}"
        )
    return found
