"""Keeps a replaced instance from getting empty volumes, or those of another node. Pure.

Volumes are found by a host name, but an instance's name follows its IP address: a replacement
usually has a new one, and may have another node's former one.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping, Sequence

from strongbox.roles.ebs.aws_resource_types import HOST, NODE, EbsDisk, ReencryptionStage, VolumeRef
from strongbox.roles.ebs.host_config import EbsHost

Volumes = Mapping[VolumeRef, Sequence[EbsDisk]]


def explain_wrong_volume(
    host: EbsHost, name: str, disk: EbsDisk | None, hosts: Collection[EbsHost], volumes: Volumes
) -> str:
    """Return why a host must not get the volume that it would get, or "" if it may.

    :param disk: the volume with the host's tags; None if a new one would be created.
    :param hosts: all hosts of the inventory.
    """
    if disk and (disk.attached_to or disk.node in ("", host.node)):
        return ""
    volume_ref, former = host.volume_ref(name), _find_former_volumes(host, name, hosts, volumes)
    found = " and ".join(f"{item.id} of {at}" for at, items in former.items() for item in items)
    if disk:
        problem = f"{volume_ref}: {disk.id} belongs to {disk.node}, not to {host.node}"
        if not former:
            return (
                f"{problem}. For new volumes, give the host an unused name: "
                f"{_format_renaming(host, 'NEW-NAME')}. If the node was renumbered, correct the "
                f"volume's tag {NODE} instead"
            )
        problem += f", and {found} may hold its data"
    elif former:
        problem = f"{volume_ref}: is not created, because {found} may hold its data"
    else:
        return ""
    is_certain = len(former) == 1 and all(item.node for items in former.values() for item in items)
    confirm = "" if is_certain else "first confirm that it was this same node, then "
    renaming = _format_renaming(host, next(iter(former)) if len(former) == 1 else "FORMER-NAME")
    return (
        f"{problem}. If {host.settings.instance} replaces that host, {confirm}{renaming}. "
        f"Otherwise remove the tag {HOST} from that host's volumes (strongbox help aws)"
    )


def _find_former_volumes(
    host: EbsHost, name: str, hosts: Collection[EbsHost], volumes: Volumes
) -> dict[str, list[EbsDisk]]:
    """Return the volumes that may be this node's under another host name, by that name.

    Volumes of earlier releases may have no node tag, and then count if no host has their name.
    """
    nodes = {item.hostname: item.node for item in hosts}
    found: dict[str, list[EbsDisk]] = {}
    for volume_ref, disks in sorted(volumes.items()):
        if (
            volume_ref.volume != name
            or not volume_ref.host
            or nodes.get(volume_ref.host) == host.node
        ):
            continue
        for disk in sorted(disks, key=lambda disk: disk.id):
            is_gone = disk.stage is ReencryptionStage.REPLACED or disk.state.startswith("delet")
            if not is_gone and (
                disk.node == host.node if disk.node else volume_ref.host not in nodes
            ):
                found.setdefault(volume_ref.host, []).append(disk)
    return found


def _format_renaming(host: EbsHost, name: str) -> str:
    return (
        f"run `aws ec2 create-tags --region {host.settings.region} --resources "
        f"{host.settings.instance} --tags {shlex.quote(f'Key={HOST},Value={name}')}`, or set "
        "volumes_host if your inventory does not read that tag"
    )
