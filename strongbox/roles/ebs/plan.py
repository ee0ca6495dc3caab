"""Plans the AWS changes that make the KMS key and EBS volumes match the settings, or refuses unsafe
ones.

Pure: no AWS client, no pyinfra. No plan here removes or overwrites a volume.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from strongbox.custody.kms_requests import format_kms_cli_options
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.ebs.aws_resource_types import (
    DEVICE_LINK,
    EbsDisk,
    Ec2Instance,
    KmsKeyState,
    ReencryptionStage,
    VolumeRef,
    nvme_serial,
)
from strongbox.roles.ebs.host.disk_probe import NvmeDisk
from strongbox.roles.ebs.kms_key_policy import is_same_policy
from strongbox.roles.ebs.settings import EbsSettings, EbsVolume

EBS_MODEL = "Amazon Elastic Block Store"
# The rotation period if AWS reports none, as for a key that was set up without one.
DEFAULT_ROTATION_DAYS = 365


class EbsRefusedError(OperatorError):
    """An existing key or volume must not be used or changed. One line per reason, with the fix."""


def plan_each_collecting_errors[K, V](items: Iterable[K], plan: Callable[[K], V]) -> dict[K, V]:
    """Call *plan* for every item, and return the results by item.

    :raises EbsRefusedError: if any item is refused, with the reasons for all refused items.
    """
    plans, refused = {}, []
    for item in items:
        try:
            plans[item] = plan(item)
        except EbsRefusedError as refusal:
            refused.append(str(refusal))
    if refused:
        raise EbsRefusedError("\n".join(refused))
    return plans


class KmsKeyStep(Enum):
    CREATE = "create the KMS key"
    ALIAS = "give the KMS key its alias"
    POLICY = "set the KMS key's policy"
    ROTATION = "set the rotation of the KMS key"
    DEFAULT_ON = "turn on EBS encryption by default for this account in this region"


@dataclass(frozen=True)
class ObservedKmsKeys:
    """The KMS keys in AWS that could be the cluster's EBS key, and the account's EBS defaults.

    :param by_alias: the key that the alias points to; None if the alias does not exist.
    :param orphans: keys with this cluster's tag but no alias, left by a run that was killed between
        creating the two. Only looked up if there is no alias.
    :param by_pin: the key with the declared ARN; None if none is declared.
    :param default_on, default_key: the account's EBS encryption by default. Only looked up if that
        is declared.
    """

    by_alias: KmsKeyState | None
    orphans: tuple[KmsKeyState, ...] = ()
    by_pin: KmsKeyState | None = None
    default_on: bool = False
    default_key: str = ""

    @property
    def found(self) -> KmsKeyState | None:
        """The existing KMS key to encrypt EBS volumes with, or None if it has yet to be created."""
        return self.by_pin or self.by_alias or next(iter(self.orphans), None)


def plan_kms_key(
    settings: EbsSettings, alias: str, policy: Mapping[str, object], seen: ObservedKmsKeys
) -> list[KmsKeyStep]:
    """Return the ordered steps that give the cluster an enabled KMS key with its alias and
    rotation.

    :raises EbsRefusedError: if the key must not be used, or it is unclear which key is meant.
    """
    _check_key_is_unambiguous(settings, alias, seen)
    key = seen.found
    if key is None:
        steps = _plan_new_key(settings)
    elif reason := explain_unusable_kms_key(key):
        raise EbsRefusedError(reason)
    elif key.is_managed:
        steps = _plan_own_key(settings, policy, key, has_alias=seen.by_alias is not None)
    else:
        _check_foreign_key_rotates(settings, key)
        steps = []

    sets_policy = KmsKeyStep.CREATE in steps or KmsKeyStep.POLICY in steps
    if sets_policy and not settings.key_users:
        raise EbsRefusedError(
            "ebs_key_users: is empty, so no one could create or attach volumes with the KMS key: "
            "list the IAM roles that need to"
        )
    if settings.encryption_by_default and not seen.default_on:
        problem = explain_harmful_default(key, alias, seen.default_key) if key else ""
        if problem:
            raise EbsRefusedError(f"ebs_encryption_by_default: is not turned on, as {problem}")
        steps.append(KmsKeyStep.DEFAULT_ON)
    return steps


def _check_key_is_unambiguous(settings: EbsSettings, alias: str, observed: ObservedKmsKeys) -> None:
    aliased = observed.by_alias
    if settings.kms_key and aliased is not None and aliased.arn != settings.kms_key:
        raise EbsRefusedError(
            f"ebs_kms_key: {alias} refers to {aliased.arn}, but {settings.kms_key} is declared: "
            "set ebs_kms_key to the alias's key, or point the alias at the declared key"
        )
    if len(observed.orphans) > 1:
        arns = ", ".join(sorted(key.arn for key in observed.orphans))
        raise EbsRefusedError(
            f"ebs_kms_alias: {alias} does not exist, and {len(observed.orphans)} keys have this "
            f"cluster's tag ({arns}): give the right one's ARN as ebs_kms_key"
        )


def _plan_new_key(settings: EbsSettings) -> list[KmsKeyStep]:
    steps = [KmsKeyStep.CREATE, KmsKeyStep.ALIAS]
    if settings.rotation_days:
        steps.append(KmsKeyStep.ROTATION)
    return steps


def _plan_own_key(
    settings: EbsSettings, policy: Mapping[str, object], key: KmsKeyState, *, has_alias: bool
) -> list[KmsKeyStep]:
    """Return the steps that update a key that has this cluster's tag."""
    steps = []
    if not has_alias:
        steps.append(KmsKeyStep.ALIAS)
    if not is_same_policy(policy, key.policy):
        steps.append(KmsKeyStep.POLICY)
    if settings.rotation_days and key.rotation_days != settings.rotation_days:
        steps.append(KmsKeyStep.ROTATION)
    return steps


def _check_foreign_key_rotates(settings: EbsSettings, key: KmsKeyState) -> None:
    if settings.rotation_days and key.rotation_days is None:
        # Its creator is responsible for its policy and rotation period; rotation only has to be on.
        raise EbsRefusedError(
            f"{key.arn} does not rotate, or its rotation status is not readable. It lacks this "
            "cluster's tag, so strongbox does not change it: run aws kms enable-key-rotation "
            f"{format_kms_cli_options(key.arn)}, or set ebs_rotation_days = 0"
        )


def explain_harmful_default(key: KmsKeyState, alias: str, default_key: str) -> str:
    """Return a message if the account's default key for EBS is the one whose policy strongbox sets,
    else "". Earlier releases made it the default.

    :param default_key: as AWS reports it: an ARN, a key ID or an alias.
    """
    names = (key.arn, key.arn.rpartition("/")[2], alias)
    if not key.is_managed or not (default_key in names or default_key.endswith(f":{alias}")):
        return ""
    return (
        f"{key.arn} is this account's default key for EBS, but its policy admits only "
        "ebs_key_users, so other roles' encrypted volumes and instances can fail to start: run "
        f"`aws ec2 reset-ebs-default-kms-key-id --region {key.arn.split(':')[3]}`, or set the "
        "former default again with modify-ebs-default-kms-key-id"
    )


def explain_unusable_kms_key(key: KmsKeyState) -> str:
    """Return why volumes cannot be encrypted under a KMS key, or "" if they can."""
    if key.manager != "CUSTOMER":
        return (
            f"{key.arn} is an AWS managed key, whose policy cannot be set: use a customer managed "
            "key as ebs_kms_key"
        )
    if key.state == "PendingDeletion":
        return (
            f"{key.arn} is pending deletion, which will make everything encrypted under it "
            f"unreadable: run aws kms cancel-key-deletion {format_kms_cli_options(key.arn)}, then "
            "enable-key, or use another key"
        )
    if key.state == "Disabled":
        return (
            f"{key.arn} is disabled, so no volume under it can be attached: find out why, then "
            f"aws kms enable-key {format_kms_cli_options(key.arn)}"
        )
    if key.state != "Enabled":
        return (
            f"{key.arn} is in state {key.state}: it must be Enabled; see `aws kms describe-key "
            f"{format_kms_cli_options(key.arn)}`, or set ebs_kms_key to another key"
        )
    if key.spec != "SYMMETRIC_DEFAULT" or key.usage != "ENCRYPT_DECRYPT":
        return (
            f"{key.arn} is a key for {key.usage} ({key.spec}): EBS needs a symmetric encryption "
            "key; set ebs_kms_key to one"
        )
    return ""


def find_usable_volume(
    place: VolumeRef,
    settings: EbsSettings,
    key: str | None,
    instances: Mapping[str, Ec2Instance],
    volumes: Mapping[VolumeRef, Sequence[EbsDisk]],
) -> EbsDisk | None:
    """Return the existing EBS volume for a declared one, attached or not; None if it must be
    created.

    :param key: the ARN of the KMS key, or None if that does not exist yet.
    :param volumes: all tagged volumes in any state, grouped by host and volume name.
    :raises EbsRefusedError: if the existing volume must not be used, or the host's instance is
        gone.
    """
    instance, tagged = instances.get(settings.instance), volumes.get(place, [])
    if instance is None:
        raise EbsRefusedError(
            f"{place.host}: ebs_instance: there is no {settings.instance} in {settings.region} in "
            "this AWS account: check ebs_instance, ebs_region and the account (`aws sts "
            "get-caller-identity`)"
        )
    if instance.state not in ("running", "stopped", "stopping", "pending"):
        raise EbsRefusedError(
            f"{place.host}: ebs_instance: {instance.id} is {instance.state}: set ebs_instance to "
            "the instance that replaces it, or remove the host from the inventory"
        )
    if not tagged:
        return None
    if any(
        disk.stage not in (ReencryptionStage.CURRENT, ReencryptionStage.REPLACED) for disk in tagged
    ):
        raise EbsRefusedError(
            f"{place}: a re-encryption is not finished ({_format_volume_ids(tagged)}): run "
            "`strongbox run ebs-reencrypt`"
        )
    disk = find_volume_by_stage_tag(place, tagged, ReencryptionStage.CURRENT)
    if disk is None:
        raise EbsRefusedError(
            f"{place}: {_format_volume_ids(tagged)} is marked as replaced but its replacement no "
            "longer exists: set its tag strongbox:state to current to use it, or remove its "
            "strongbox tags to get a new, empty volume"
        )
    if reason := explain_unusable_ebs_volume(
        place, settings.volumes[place.volume], key, instance, disk
    ):
        raise EbsRefusedError(reason)
    return disk


def find_volume_by_stage_tag(
    place: VolumeRef, tagged: Sequence[EbsDisk], *stages: ReencryptionStage
) -> EbsDisk | None:
    """Return the EBS volume whose re-encryption stage tag is one of *stages*, or None.

    :raises EbsRefusedError: if there are several.
    """
    matches = [disk for disk in tagged if disk.stage in stages]
    if len(matches) > 1:
        raise EbsRefusedError(
            f"{place}: {_format_volume_ids(matches)} all have this volume's tags: remove the tags "
            "from the wrong ones (every tag that starts with strongbox:), and keep them on the "
            "volume with the current data"
        )
    return matches[0] if matches else None


def _format_volume_ids(disks: Sequence[EbsDisk]) -> str:
    return ", ".join(sorted(disk.id for disk in disks))


def explain_unusable_ebs_volume(
    place: VolumeRef, wanted: EbsVolume, key: str | None, instance: Ec2Instance, disk: EbsDisk
) -> str:
    """Return why an existing EBS volume cannot be used as declared, or "" if it can."""
    remedy = (
        "it is not used; `strongbox run ebs-reencrypt` moves a broker's data to a volume under "
        "the key (strongbox help aws)"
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
        return f"{place}: {disk.id} is not encrypted: {remedy}"
    if key is None or not disk.is_encrypted_with(key):
        actual = disk.key or "an unknown key"
        expected = key or "the KMS key, which does not exist yet"
        return f"{place}: {disk.id} is encrypted under {actual}, not under {expected}: {remedy}"
    if disk.is_attached_elsewhere(instance):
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
    names = ["type", "iops", *(["throughput_mib"] if wanted.type == "gp3" else [])]
    differing = [
        f"{name} is {getattr(disk, name)}, declared {getattr(wanted, name)}"
        for name in names
        if getattr(disk, name) != getattr(wanted, name)
    ]
    if differing:
        return (
            f"{place}: {disk.id}: {'; '.join(differing)}: change it with `aws ec2 modify-volume "
            f"--volume-id {disk.id} …`, or correct ebs_volumes"
        )
    return ""


def find_free_device_name(taken: Sequence[str]) -> str | None:
    """Return an unused device name for attaching a volume, or None if all are taken.

    The name is only a label: a Nitro host sees the volume as an NVMe disk with an unrelated name.
    """
    names = (f"/dev/sd{letter}" for letter in "fghijklmnop")
    used = {name.replace("/dev/xvd", "/dev/sd") for name in taken}
    return next((name for name in names if name not in used), None)


def find_nvme_device(place: VolumeRef, volume: str, disks: Sequence[NvmeDisk]) -> str:
    """Return an EBS volume's device name on the host, such as ``nvme1n1``, by its serial number."""
    matches = [disk for disk in disks if disk.serial == nvme_serial(volume)]
    if not matches:
        raise EbsRefusedError(
            f"{place}: {volume} is attached, and the host has no NVMe disk with the serial "
            f"{nvme_serial(volume)}: check that ebs_instance is this host's instance and of a "
            "Nitro type"
        )
    if len(matches) > 1:
        names = ", ".join(disk.name for disk in matches)
        raise EbsRefusedError(
            f"{place}: {names} all have the serial of {volume}, so strongbox cannot tell which "
            "disk is the EBS volume: find the duplicate with `lsblk -o "
            "NAME,SERIAL,MODEL,MOUNTPOINT` on the host, and run again once only one disk has that "
            "serial"
        )
    if matches[0].model != EBS_MODEL:
        raise EbsRefusedError(
            f"{place}: {matches[0].name} has the serial of {volume} and is a {matches[0].model!r}: "
            "not an EBS volume: check that ebs_instance is this host's instance"
        )
    return matches[0].name


def explain_device_mismatch(place: VolumeRef, volume: str, declared: str) -> str:
    """Return an error message if the volumes_layout setting names another EBS volume's device than
    the one found by its AWS tags, else "".
    """
    # udev also links each disk with its NVMe namespace's number.
    links = [f"{DEVICE_LINK}{nvme_serial(volume)}{suffix}" for suffix in ("", "_1", "-ns-1")]
    if declared.startswith(DEVICE_LINK) and declared not in links:
        return (
            f"{place}: volumes_layout has the device {declared}, but the tagged volume is "
            f"{volume}: run again if the inventory is read from AWS, otherwise correct the device"
        )
    return ""
