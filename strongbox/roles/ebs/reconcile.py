"""Reconciles the KMS key and EBS volumes with the declaration, re-reading AWS before each step.

Takes the AWS client as an argument and does not depend on pyinfra.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from strongbox.roles.custody.kms_policy import Policy
from strongbox.roles.ebs.aws_client import Aws
from strongbox.roles.ebs.errors import AwsError
from strongbox.roles.ebs.host_config import EbsHost
from strongbox.roles.ebs.model import EbsDisk, Instance, Place, Stage
from strongbox.roles.ebs.plan import (
    EbsRefusal,
    KeysSeen,
    KeyStep,
    each,
    free_device,
    plan_key,
    plan_volume,
)
from strongbox.roles.ebs.policy import key_policy, to_json
from strongbox.roles.ebs.reencryption_plan import Step, Swap

# Multiplies the timeout: a first snapshot copies the whole volume, while other steps take seconds.
SNAPSHOT_PATIENCE = 12
Log = Callable[[str], None]


@dataclass(frozen=True)
class KeyPlan:
    alias: str
    policy: Policy
    seen: KeysSeen
    steps: list[KeyStep]

    @property
    def arn(self) -> str | None:
        """The ARN of the existing, usable key, or None if it has yet to be created."""
        return self.seen.found.arn if self.seen.found else None


def look_at_key(aws: Aws, host: EbsHost) -> KeyPlan:
    """Read the KMS key from AWS and return it with the steps that it needs.

    :raises EbsRefusal: if the key must not be used.
    """
    settings, (account, partition) = host.settings, aws.identity()
    alias, pinned = settings.alias(host.cluster), settings.kms_key
    policy = key_policy(
        account, settings.region, settings.key_administrators, settings.key_users, partition
    )
    by_alias = aws.key(alias, host.cluster)
    by_pin = aws.key(pinned, host.cluster) if pinned else None
    if pinned and by_pin is None:
        raise AwsError(
            f"ebs_kms_key: {pinned} does not exist in {aws.region}: correct it, or remove it to "
            "have a key created"
        )
    orphans = () if by_alias or by_pin else aws.keys_of(host.cluster)
    default = aws.account_default() if settings.encryption_by_default else (False, "")
    observed = KeysSeen(by_alias, orphans, by_pin, *default)
    return KeyPlan(alias, policy, observed, plan_key(settings, alias, policy, observed))


def settle_key(aws: Aws, host: EbsHost, log: Log) -> str:
    """Create or update the KMS key until it matches the declaration, and return its ARN."""
    taken: list[KeyStep] = []
    replan = partial(look_at_key, aws, host)
    plan = replan()
    if KeyStep.CREATE in plan.steps:
        log("check whether an earlier run has just created the KMS key")
        aws.find(lambda: aws.key(plan.alias, host.cluster))
        plan = replan()
    while plan.steps:
        step = plan.steps[0]
        if step in taken:
            raise AwsError(
                f"AWS: could not {step.value}: the request had no effect within {aws.wait_s:g} s "
                f"(key {plan.arn or plan.alias}): run again"
            )
        taken.append(step)
        log(step.value)
        _take_key_step(aws, host, plan, step)
        plan = aws.until(replan, lambda plan: not set(taken) & set(plan.steps))
    assert plan.arn
    return plan.arn


def _take_key_step(aws: Aws, host: EbsHost, plan: KeyPlan, step: KeyStep) -> None:
    arn = plan.arn
    match step:
        case KeyStep.CREATE:
            aws.create_key(host.cluster, plan.policy, host.settings.tags)
        case KeyStep.ALIAS:
            done = ("AlreadyExistsException",)
            aws.call("kms", "create_alias", done=done, AliasName=plan.alias, TargetKeyId=arn)
        case KeyStep.POLICY:
            policy = to_json(plan.policy)
            aws.call("kms", "put_key_policy", KeyId=arn, PolicyName="default", Policy=policy)
        case KeyStep.ROTATION:
            days = host.settings.rotation_days
            aws.call("kms", "enable_key_rotation", KeyId=arn, RotationPeriodInDays=days)
        case KeyStep.DEFAULT_KEY:
            aws.call("ec2", "modify_ebs_default_kms_key_id", KmsKeyId=arn)
        case KeyStep.DEFAULT_ON:
            aws.call("ec2", "enable_ebs_encryption_by_default")


def plan_host(aws: Aws, host: EbsHost) -> tuple[str | None, dict[str, EbsDisk | None]]:
    """Return the KMS key's ARN and the host's EBS volumes by name, with None for any that is
    missing.
    """
    settings, key = host.settings, look_at_key(aws, host).arn
    existing = aws.instances([settings.instance]), aws.volumes(host.cluster)

    def plan(name: str) -> EbsDisk | None:
        return plan_volume(host.place(name), settings, key, *existing)

    return key, each(settings.volumes, plan)


def look_at_volume(aws: Aws, host: EbsHost, name: str, key: str) -> tuple[EbsDisk | None, Instance]:
    """Return a declared volume's EBS volume, or None if it is missing, and the host's instance.

    :raises EbsRefusal: if the volume cannot be used as it is.
    """
    instances, volumes = aws.instances([host.settings.instance]), aws.volumes(host.cluster)
    disk = plan_volume(host.place(name), host.settings, key, instances, volumes)
    return disk, instances[host.settings.instance]


def settle_volume(aws: Aws, host: EbsHost, name: str, key: str, log: Log) -> EbsDisk:
    """Create and attach a volume as needed; return it once AWS reports it attached and
    encrypted.
    """
    place, created_id = host.place(name), ""
    while True:
        disk, instance = look_at_volume(aws, host, name, key)
        if disk is None and created_id:
            raise AwsError(
                f"AWS: {created_id} was created, but is not listed with its tags yet: run again"
            )
        if disk is None:
            created_id = aws.create_volume(place, host.settings, key, instance.zone)
            log(f"volume {name!r}: {created_id} was created")
            aws.wait_volume(created_id, "available")
        elif disk.is_attached:
            return disk
        else:
            _put_on(aws, place, disk, instance)
            log(f"volume {name!r}: {disk.id} is attached")


def _put_on(aws: Aws, place: Place, disk: EbsDisk, instance: Instance) -> None:
    """Wait for any pending change to a volume, attach it, and wait for the attachment."""
    if disk.state == "in-use" and disk.attachment != "detaching":
        aws.wait_volume(disk.id, "in-use")
        return
    if disk.state != "available":
        aws.wait_volume(disk.id, "available")
    device = free_device(instance.devices)
    if device is None:
        raise EbsRefusal(
            f"{place}: {instance.id} has no free device name: detach unused volumes from the "
            "instance in EC2, then run again"
        )
    aws.attach(disk.id, instance.id, device)


def take_swap_step(aws: Aws, host: EbsHost, now: Swap, step: Step) -> None:
    """Carry out one of the re-encryption steps that are AWS requests.

    :raises AwsError: if the step fails. The next run resumes at that step.
    """
    place, key, timeout_s = now.place, now.key, aws.wait_s * SNAPSHOT_PATIENCE
    old, new = now.old, now.new
    match step:
        case Step.DETACH if old:
            aws.detach(old.id, now.instance.id, old.device)
        case Step.SNAPSHOT if old:
            resource_id = now.plain.id if now.plain else aws.create_snapshot(place, old.id)
            aws.wait_snapshot(resource_id, timeout_s)
        case Step.SEAL if now.sealed:
            aws.wait_snapshot(now.sealed.id, timeout_s)
        case Step.SEAL if old and now.plain:
            aws.wait_snapshot(aws.copy_snapshot(place, now.plain.id, old.id, key), timeout_s)
        case Step.CREATE if old and now.sealed:
            zone = now.instance.zone
            resource_id = aws.create_volume(place, host.settings, key, zone, old.id, now.sealed.id)
            aws.wait_volume(resource_id, "available")
        case Step.ATTACH if new:
            _put_on(aws, place, new, now.instance)
        case Step.RETIRE if old:
            aws.mark(old.id, Stage.REPLACED)
        case Step.SWAP if new:
            aws.mark(new.id, Stage.SWAPPED)
        case Step.FINISH if new:
            aws.mark(new.id, Stage.CURRENT)
        case _:
            raise AssertionError(
                f"{step} is not an AWS request; this is a bug in strongbox: report it"
            )


def delete_old(aws: Aws, volume: str, snapshots: Sequence[str]) -> None:
    """Delete the snapshots and then the volume, so that an interrupted run still finds
    the volume.
    """
    for snapshot in snapshots:
        done = ("InvalidSnapshot.NotFound",)
        aws.call("ec2", "delete_snapshot", done=done, SnapshotId=snapshot)
    aws.call("ec2", "delete_volume", done=("InvalidVolume.NotFound",), VolumeId=volume)
