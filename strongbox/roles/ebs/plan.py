"""From what AWS has to what is declared: steps, or a refusal with the way out, which is raised.

Pure: no AWS client, no pyinfra. Nothing here ever takes a volume away or writes over one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import TypeVar

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.custody.kms import as_option
from strongbox.roles.ebs.model import DEVICE_LINK, EbsDisk, Instance, Key, Place, Stage, serial
from strongbox.roles.ebs.policy import same
from strongbox.roles.ebs.settings import EbsSettings, EbsVolume

K = TypeVar("K")
V = TypeVar("V")
EBS_MODEL = "Amazon Elastic Block Store"
# What automatic rotation has when AWS does not say, as for a key that was set up without a period.
DEFAULT_ROTATION_DAYS = 365


class EbsRefusal(OperatorError):
    """What there is must not be used or changed; one line for each reason, with the way out."""


def each(items: Iterable[K], plan: Callable[[K], V]) -> dict[K, V]:
    """What is planned for each of them.

    :raises EbsRefusal: when any is refused, with the reasons of all that are.
    """
    found, refused = {}, []
    for item in items:
        try:
            found[item] = plan(item)
        except EbsRefusal as refusal:
            refused.append(str(refusal))
    if refused:
        raise EbsRefusal("\n".join(refused))
    return found


class KeyStep(Enum):
    CREATE = "create the KMS key"
    ALIAS = "give the KMS key its alias"
    POLICY = "set the KMS key's policy"
    ROTATION = "set the rotation of the KMS key"
    DEFAULT_KEY = "make the KMS key this account's default for EBS in this region"
    DEFAULT_ON = "turn on EBS encryption by default for this account in this region"


@dataclass(frozen=True)
class KeysSeen:
    """
    :param by_alias: None when there is no such alias.
    :param orphans: keys with this cluster's tag and no alias, as a run leaves that was killed
        between the two; only looked for when there is no alias.
    :param by_pin: the key with the declared ARN, None when none is declared.
    :param default_on, default_key: the account's; only looked for when that is declared.
    """

    by_alias: Key | None
    orphans: tuple[Key, ...] = ()
    by_pin: Key | None = None
    default_on: bool = False
    default_key: str = ""

    @property
    def found(self) -> Key | None:
        """The key that is meant, None when it is yet to be made."""
        return self.by_pin or self.by_alias or next(iter(self.orphans), None)


def plan_key(
    settings: EbsSettings, alias: str, policy: Mapping[str, object], seen: KeysSeen
) -> list[KeyStep]:
    """Steps, in order, to a key that is enabled, has the alias, and rotates.

    :raises EbsRefusal: when the key is not to be used, or it is not plain which one is meant.
    """
    found, named = seen.found, seen.by_alias
    if settings.kms_key and named is not None and named.arn != settings.kms_key:
        raise EbsRefusal(
            f"ebs_kms_key: {alias} refers to {named.arn}, but {settings.kms_key} is declared: "
            "set ebs_kms_key to the alias's key, or point the alias at the declared key"
        )
    if len(seen.orphans) > 1:
        raise EbsRefusal(
            f"ebs_kms_alias: {alias} does not exist, and {len(seen.orphans)} keys have this "
            f"cluster's tag ({', '.join(sorted(key.arn for key in seen.orphans))}): give the right "
            "one's ARN as ebs_kms_key"
        )
    steps: list[KeyStep] = []
    if found is None:
        steps = [KeyStep.CREATE, KeyStep.ALIAS]
        if settings.rotation_days:
            steps.append(KeyStep.ROTATION)
    elif reason := unusable(found):
        raise EbsRefusal(reason)
    elif found.ours:
        if named is None:
            steps.append(KeyStep.ALIAS)
        if not same(policy, found.policy):
            steps.append(KeyStep.POLICY)
        if settings.rotation_days and found.rotation_days != settings.rotation_days:
            steps.append(KeyStep.ROTATION)
    elif settings.rotation_days and found.rotation_days is None:
        # Its policy and rotation are whoever made it responsible for; rotation only has to be on.
        raise EbsRefusal(
            f"{found.arn} does not rotate, or its rotation status is not readable. It lacks this "
            "cluster's tag, so strongbox does not change it: run aws kms enable-key-rotation "
            f"{as_option(found.arn)}, or set ebs_rotation_days = 0"
        )
    if not settings.key_users and {KeyStep.CREATE, KeyStep.POLICY} & set(steps):
        raise EbsRefusal(
            "ebs_key_users: is empty, so no one could create or attach volumes with the KMS key: "
            "list the IAM roles that need to"
        )
    if settings.encryption_by_default:
        if found is None or seen.default_key != found.arn:
            steps.append(KeyStep.DEFAULT_KEY)
        if not seen.default_on:
            steps.append(KeyStep.DEFAULT_ON)
    return steps


def unusable(key: Key) -> str:
    """Why volumes cannot be encrypted under this key; empty when they can."""
    if key.manager != "CUSTOMER":
        return (
            f"{key.arn} is an AWS managed key, whose policy cannot be set: use a customer managed "
            "key as ebs_kms_key"
        )
    if key.state == "PendingDeletion":
        return (
            f"{key.arn} is pending deletion, which will make everything encrypted under it "
            f"unreadable: run aws kms cancel-key-deletion {as_option(key.arn)}, then enable-key, "
            "or use another key"
        )
    if key.state == "Disabled":
        return (
            f"{key.arn} is disabled, so no volume under it can be attached: find out why, then "
            f"aws kms enable-key {as_option(key.arn)}"
        )
    if key.state != "Enabled":
        return (
            f"{key.arn} is in state {key.state}: it must be Enabled; see `aws kms describe-key "
            f"{as_option(key.arn)}`, or set ebs_kms_key to another key"
        )
    if key.spec != "SYMMETRIC_DEFAULT" or key.usage != "ENCRYPT_DECRYPT":
        return (
            f"{key.arn} is a key for {key.usage} ({key.spec}): EBS needs a symmetric encryption "
            "key; set ebs_kms_key to one"
        )
    return ""


def plan_volume(
    place: Place,
    settings: EbsSettings,
    key: str | None,
    instances: Mapping[str, Instance],
    volumes: Mapping[Place, Sequence[EbsDisk]],
) -> EbsDisk | None:
    """The volume that is there, attached or not; None when it is to be made.

    :param key: ARN of the key; None when it is yet to be made, so nothing can be under it.
    :param volumes: every volume with a place's tags, in whatever state.
    :raises EbsRefusal: when there is one that must not be used, or no host for it.
    """
    instance, tagged = instances.get(settings.instance), volumes.get(place, [])
    if instance is None:
        raise EbsRefusal(
            f"{place.host}: ebs_instance: there is no {settings.instance} in {settings.region} in "
            "this AWS account: check ebs_instance, ebs_region and the account (`aws sts "
            "get-caller-identity`)"
        )
    if instance.state not in ("running", "stopped", "stopping", "pending"):
        raise EbsRefusal(
            f"{place.host}: ebs_instance: {instance.id} is {instance.state}: set ebs_instance to "
            "the instance that replaces it, or remove the host from the inventory"
        )
    if not tagged:
        return None
    if any(disk.stage not in (Stage.CURRENT, Stage.REPLACED) for disk in tagged):
        raise EbsRefusal(
            f"{place}: a re-encryption is not finished ({_ids(tagged)}): run "
            "deploys/ebs_reencrypt.py"
        )
    disk = only(place, tagged, Stage.CURRENT)
    if disk is None:
        raise EbsRefusal(
            f"{place}: {_ids(tagged)} is marked as replaced but its replacement no longer exists: "
            "set its tag strongbox:state to current to use it, or remove its strongbox tags to "
            "get a new, empty volume"
        )
    if reason := disk_problem(place, settings.volumes[place.volume], key, instance, disk):
        raise EbsRefusal(reason)
    return disk


def only(place: Place, tagged: Sequence[EbsDisk], *stages: Stage) -> EbsDisk | None:
    """The volume in one of these stages.

    :raises EbsRefusal: when there are several.
    """
    found = [disk for disk in tagged if disk.stage in stages]
    if len(found) > 1:
        raise EbsRefusal(
            f"{place}: {_ids(found)} all have this volume's tags: remove the tags from the wrong "
            "ones (every tag that starts with strongbox:), and keep them on the volume with the "
            "current data"
        )
    return found[0] if found else None


def _ids(disks: Sequence[EbsDisk]) -> str:
    return ", ".join(sorted(disk.id for disk in disks))


def disk_problem(
    place: Place, wanted: EbsVolume, key: str | None, instance: Instance, disk: EbsDisk
) -> str:
    """Why that volume is not used as it is; empty when it is right."""
    way_out = (
        "it is not used; deploys/ebs_reencrypt.py moves a broker's data to a volume under the key "
        "(strongbox help aws)"
    )
    if disk.state == "error":
        return (
            f"{place}: {disk.id} is in state error, as when its key could not be used: check "
            "CloudTrail for the cause, delete the volume or remove its strongbox tags, then run "
            "again"
        )
    if disk.state not in ("creating", "available", "in-use"):
        return f"{place}: {disk.id} is {disk.state}: run again once it is gone"
    if not disk.encrypted:
        return f"{place}: {disk.id} is not encrypted: {way_out}"
    if key is None or not disk.is_under(key):
        under = disk.key or "an unknown key"
        than = key or "the KMS key, which does not exist yet"
        return f"{place}: {disk.id} is encrypted under {under}, not under {than}: {way_out}"
    if disk.is_elsewhere(instance):
        return (
            f"{place}: {disk.id} is attached to {', '.join(disk.attached_to)}, not to "
            f"{instance.id}: detach it there once nothing uses it, or correct its tags"
        )
    if disk.zone != instance.zone:
        return (
            f"{place}: {disk.id} is in {disk.zone}, {instance.id} is in {instance.zone}: an EBS "
            "volume cannot leave its zone; create one there from a snapshot, or let the broker "
            "replicate its data to a new one"
        )
    names = ["size_gib", "type", "iops", *(["throughput_mib"] if wanted.type == "gp3" else [])]
    differing = [
        f"{name} is {getattr(disk, name)}, declared {getattr(wanted, name)}"
        for name in names
        if getattr(disk, name) != getattr(wanted, name)
    ]
    if differing:
        return (
            f"{place}: {disk.id}: {'; '.join(differing)}: change it with `aws ec2 modify-volume "
            f"--volume-id {disk.id} …` (it can grow and not shrink), or correct ebs_volumes"
        )
    return ""


def free_device(taken: Sequence[str]) -> str | None:
    """A name for an attachment. It is a label only: a Nitro host has the volume as an NVMe disk,
    whose name says nothing."""
    names = (f"/dev/sd{letter}" for letter in "fghijklmnop")
    used = {name.replace("/dev/xvd", "/dev/sd") for name in taken}
    return next((name for name in names if name not in used), None)


@dataclass(frozen=True)
class NvmeDisk:
    """A namespace of the host's NVMe controllers, as /sys has it."""

    name: str
    serial: str
    model: str


def resolve(place: Place, volume: str, disks: Sequence[NvmeDisk]) -> str:
    """Device name on the host, such as ``nvme1n1``, found by the volume's serial alone."""
    found = [disk for disk in disks if disk.serial == serial(volume)]
    if not found:
        raise EbsRefusal(
            f"{place}: {volume} is attached, and the host has no NVMe disk with the serial "
            f"{serial(volume)}: check that ebs_instance is this host's instance and of a Nitro "
            "type"
        )
    if len(found) > 1:
        names = ", ".join(disk.name for disk in found)
        raise EbsRefusal(
            f"{place}: {names} all have the serial of {volume}, so strongbox cannot tell which "
            "disk is the EBS volume: find the duplicate with `lsblk -o "
            "NAME,SERIAL,MODEL,MOUNTPOINT` on the host, and run again once only one disk has that "
            "serial"
        )
    if found[0].model != EBS_MODEL:
        raise EbsRefusal(
            f"{place}: {found[0].name} has the serial of {volume} and is a {found[0].model!r}: "
            "not an EBS volume: check that ebs_instance is this host's instance"
        )
    return found[0].name


def declared_device_problem(place: Place, volume: str, declared: str) -> str:
    """Whether volumes_layout means another disk than the one that was verified."""
    if declared.startswith(DEVICE_LINK) and declared != f"{DEVICE_LINK}{serial(volume)}":
        return (
            f"{place}: volumes_layout has the device {declared}, but the tagged volume is "
            f"{volume}: run again if the inventory is read from AWS, otherwise correct the device"
        )
    return ""
