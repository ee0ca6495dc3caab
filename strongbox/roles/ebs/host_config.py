"""One host's EBS settings and mounts, and the file that lists its volumes whose encryption AWS has
confirmed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from pyinfra.api.command import StringCommand

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.roles.ebs.aws_resource_types import VolumeRef
from strongbox.roles.ebs.settings import EbsSettings

VERIFIED = "/etc/strongbox/ebs-verified"


@dataclass(frozen=True)
class VolumeMount:
    """A volume's device and mount point from volumes_layout; ``luks`` if it holds a LUKS volume.

    :param uuid: the UUID that its file system must have.
    """

    device: str
    target: str
    filesystem: str
    luks: bool
    uuid: str = ""


@dataclass(frozen=True)
class EbsHost:
    """One host's EBS settings, mounts and service.

    :param hostname: the name in the volumes' tags: volumes_host, by default common_hostname.
    :param unit: the systemd unit that uses the volumes.
    :param zero_new_disk: returns the command that makes a new disk, given by its device and serial
        number, pass as empty when it is to be formatted.
    :param node: its service and node ID, such as ``kafka-1``. A Connect worker has no ID.
    :param stop_order: all units that keep a shared host's volumes in use, as they are stopped.
    """

    cluster: str
    hostname: str
    settings: EbsSettings
    mounts: Mapping[str, VolumeMount]
    unit: str
    zero_new_disk: Callable[[str, str], StringCommand] | None = None
    node: str = ""
    stop_order: Sequence[str] = ()

    @property
    def units(self) -> Sequence[str]:
        return self.stop_order or (self.unit,)

    def volume_ref(self, volume: str) -> VolumeRef:
        return VolumeRef(self.cluster, self.hostname, volume)


def render_verified_volumes_file(
    verified: Mapping[str, str],
) -> list[ManagedDirectory | ManagedFile]:
    """Return the file, and its directory, that lists a host's encrypted EBS volumes.

    The start guard reads it, and keeps a service from starting on a volume that is not listed.

    :param verified: volume ID -> ARN of the KMS key under which AWS just reported it.
    """
    lines = "".join(f"{volume} {key}\n" for volume, key in sorted(verified.items()))
    return [
        ManagedDirectory("/etc/strongbox", "root", "root", "755"),
        ManagedFile(VERIFIED, lines.encode(), "root", "root", "600"),
    ]
