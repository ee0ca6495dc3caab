"""Data types for AWS resources: KMS keys, EBS volumes, snapshots and EC2 instances."""

from __future__ import annotations

import datetime
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from strongbox.roles.ebs.settings import TAG_PREFIX

CLUSTER = f"{TAG_PREFIX}cluster"
HOST = f"{TAG_PREFIX}host"
VOLUME = f"{TAG_PREFIX}volume"
#: Tag of a volume: the service and node ID whose data it holds, such as ``kafka-1``. Unlike a host
#: name, these cannot pass to another node with an IP address.
NODE = f"{TAG_PREFIX}node"
STATE = f"{TAG_PREFIX}state"
#: Tag of a snapshot or volume: the ID of the volume that it was copied from.
COPY_OF = f"{TAG_PREFIX}copy-of"
DELETED_STATES = ("deleting", "deleted")
#: Tag of a volume: the token of the `VolumeRequest` that created it.
REQUEST = f"{TAG_PREFIX}request"
DEVICE_LINK = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_"


class ReencryptionStage(Enum):
    """The value of a volume's ``strongbox:state`` tag; a volume without the tag is `CURRENT`.

    Re-encryption takes the old volume from CURRENT to REPLACED, and the new one from COPY (created
    but not yet in use) through SWAPPED (it has taken the old one's place) to CURRENT.
    """

    CURRENT = "current"
    COPY = "copy"
    SWAPPED = "swapped"
    REPLACED = "replaced"


class SnapshotPurpose(Enum):
    """Why strongbox made a snapshot. It ends the description, which unlike a tag cannot change."""

    TRIAL = "trial while in use"
    FINAL = "to be encrypted"
    #: A copy of the final snapshot under the KMS key, as earlier releases made.
    ENCRYPTED_COPY = "encrypted"


@dataclass(frozen=True, order=True)
class VolumeRef:
    """Identifies a declared volume by cluster, host and volume name, as its EBS tags do."""

    cluster: str
    host: str
    volume: str

    def tags(self) -> dict[str, str]:
        return {CLUSTER: self.cluster, HOST: self.host, VOLUME: self.volume}

    def __str__(self) -> str:
        return f"{self.host}: volume {self.volume!r}"


@dataclass(frozen=True)
class KmsKeyState:
    """The observed state of a KMS key.

    :param is_managed: the key has this cluster's tag, so strongbox manages its policy and rotation.
    :param rotation_days: None if rotation is off.
    """

    arn: str
    state: str = "Enabled"
    manager: str = "CUSTOMER"
    spec: str = "SYMMETRIC_DEFAULT"
    usage: str = "ENCRYPT_DECRYPT"
    is_managed: bool = True
    rotation_days: int | None = None
    policy: Mapping[str, object] = field(default_factory=dict)


@dataclass(frozen=True)
class EbsDisk:
    """An EBS volume as ``describe_volumes`` reports it.

    :param attached_to: instance IDs; more than one only with Multi-Attach.
    :param stage: None if the ``strongbox:state`` tag has an unknown value.
    :param source: the snapshot or volume that AWS filled it from; empty if it was created empty.
    :param created: when AWS created it, in seconds since the epoch.
    """

    id: str
    state: str
    zone: str
    encrypted: bool
    key: str
    size_gib: int
    type: str
    iops: int
    throughput_mib: int
    attached_to: tuple[str, ...] = ()
    attachment: str = ""
    device: str = ""
    stage: ReencryptionStage | None = ReencryptionStage.CURRENT
    copy_of: str = ""
    request: str = ""
    source: str = ""
    created: float = 0.0
    node: str = ""

    def is_encrypted_with(self, key: str) -> bool:
        """Return whether the volume is encrypted under exactly this KMS key (an ARN)."""
        return self.encrypted and self.key != "" and self.key == key

    @property
    def is_created(self) -> bool:
        return self.state in ("available", "in-use")

    @property
    def is_attached(self) -> bool:
        return (self.state, self.attachment) == ("in-use", "attached")

    @property
    def is_detach_accepted(self) -> bool:
        """Whether the volume is detaching, or has no attachment, whatever its state."""
        return self.attachment in ("detaching", "")

    def is_attached_elsewhere(self, instance: Ec2Instance) -> bool:
        return any(name != instance.id for name in self.attached_to)


@dataclass(frozen=True)
class EbsModification:
    """A volume's latest modification, as ``describe_volumes_modifications`` reports it.

    :param state: ``modifying``, ``optimizing``, ``completed`` or ``failed``.
    :param size_gib: the target size.
    :param started: in seconds since the epoch.
    """

    state: str
    size_gib: int
    started: float
    progress: int = 0
    reason: str = ""

    def provides(self, size_gib: int) -> bool:
        """Return whether it gives the volume at least this size, now or soon."""
        return self.state != "failed" and self.size_gib >= size_gib

    def delays(self, size_gib: int) -> bool:
        """Return whether it has to complete before this size can be requested."""
        return self.state in ("modifying", "optimizing") and self.size_gib < size_gib


@dataclass(frozen=True)
class EbsSnapshot:
    """An EBS snapshot as ``describe_snapshots`` reports it.

    :param copy_of: the volume that strongbox made it from; empty for anyone else's snapshot,
        whatever its tags say.
    :param volume: the source volume according to AWS, which is arbitrary for a copied snapshot.
    :param reason: AWS's reason for the state ``error``.
    :param cluster: the value of its cluster tag, if any.
    :param region: empty in the cluster's own region.
    """

    id: str
    state: str
    copy_of: str
    encrypted: bool
    key: str
    progress: str = ""
    purpose: SnapshotPurpose = SnapshotPurpose.FINAL
    volume: str = ""
    reason: str = ""
    description: str = ""
    size_gib: int = 0
    cluster: str = ""
    region: str = ""


@dataclass(frozen=True)
class Ec2Instance:
    """An EC2 instance. ``address`` and ``dns`` are its private IP address and DNS name.

    :param root_volume: the ID of the EBS volume that it boots from, if any.
    """

    id: str
    state: str
    zone: str
    devices: tuple[str, ...] = ()
    tags: Mapping[str, str] = field(default_factory=dict)
    address: str = ""
    dns: str = ""
    root_volume: str = ""


def nvme_serial(volume: str) -> str:
    """Return the NVMe serial number that an EBS volume has on the host."""
    return volume.replace("-", "", 1)


def ebs_device_path(volume: str) -> str:
    """Return an EBS volume's udev link in /dev/disk/by-id, which does not depend on disk order."""
    return f"{DEVICE_LINK}{nvme_serial(volume)}"


def make_idempotency_token(
    place: VolumeRef, made_from: str, wanted: object, now: datetime.datetime
) -> str:
    """Return the ClientToken with which a repeated CreateVolume request returns the same volume.

    AWS also remembers the tokens of volumes that are gone, even those that failed because of their
    key. The token changes every ten minutes, so that a run after the fix soon gets a new volume
    instead of the failed one.
    """
    time = f"{now:%Y%m%d%H%M}"[:-1]
    text = f"{place.cluster}/{place.host}/{place.volume}/{made_from}/{wanted!r}/{time}"
    return hashlib.sha256(text.encode()).hexdigest()[:48]


@dataclass(frozen=True)
class RecycledResource:
    """A deleted snapshot or volume in the Recycle Bin, which shows neither tags nor encryption.

    :param sources: the volumes and snapshots whose data it may have, a volume's own ID included.
    :param expires: when AWS deletes it for good.
    """

    id: str
    sources: frozenset[str]
    expires: datetime.datetime
