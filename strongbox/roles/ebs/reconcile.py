"""Reconciles the KMS key and EBS volumes with the declaration, re-reading AWS before each step.

Takes the AWS client as an argument and does not depend on pyinfra.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from strongbox.custody.kms_policy import Policy
from strongbox.roles.ebs.aws_client import CREATED, EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import AwsError
from strongbox.roles.ebs.aws_resource_types import (
    EbsDisk,
    Ec2Instance,
    KmsKeyState,
    ReencryptionStage,
    VolumeRef,
)
from strongbox.roles.ebs.host_config import EbsHost
from strongbox.roles.ebs.kms_key_policy import (
    build_ebs_key_policy,
    list_added_statements,
    policy_to_json,
)
from strongbox.roles.ebs.plan import (
    EbsRefusedError,
    KmsKeyStep,
    ObservedKmsKeys,
    explain_harmful_default,
    find_free_device_name,
    find_usable_volume,
    plan_each_collecting_errors,
    plan_kms_key,
)
from strongbox.roles.ebs.reencryption_plan import ReencryptionState, ReencryptionStep

# Multiplies the timeout: a first snapshot copies the whole volume, while other steps take seconds.
SNAPSHOT_TIMEOUT_FACTOR = 12
Log = Callable[[str], None]


@dataclass(frozen=True)
class KmsKeyPlan:
    alias: str
    policy: Policy
    seen: ObservedKmsKeys
    steps: list[KmsKeyStep]
    #: Why statements that were added to the key's policy by hand are kept; empty if none is.
    shared: str = ""

    @property
    def arn(self) -> str | None:
        """The ARN of the existing, usable key, or None if it has yet to be created."""
        return self.seen.found.arn if self.seen.found else None


def inspect_kms_key(aws: EbsAwsClient, host: EbsHost) -> KmsKeyPlan:
    """Read the KMS key from AWS and return it with the steps that it needs.

    :raises EbsRefusedError: if the key must not be used.
    """
    plan = aws.read_until_consistent(
        partial(_read_kms_key, aws, host),
        lambda plan: bool(plan.arn) or plan.alias not in aws.known_keys,
    )
    if plan.arn:
        aws.known_keys[plan.alias] = plan.arn
    return plan


def _read_kms_key(aws: EbsAwsClient, host: EbsHost) -> KmsKeyPlan:
    settings, (account, partition) = host.settings, aws.get_caller_account()
    alias, pinned = settings.resolve_kms_alias(host.cluster), settings.kms_key
    policy = build_ebs_key_policy(
        account, settings.region, settings.key_administrators, settings.key_users, partition
    )
    by_alias = aws.describe_key(alias, host.cluster)
    by_pin = aws.describe_key(pinned, host.cluster) if pinned else None
    if pinned and by_pin is None:
        raise AwsError(
            f"ebs_kms_key: {pinned} does not exist in {aws.region}: correct it, or remove it to "
            "have a key created"
        )
    orphans = () if by_alias or by_pin else aws.list_cluster_keys(host.cluster)
    default = aws.get_default_encryption() if settings.encryption_by_default else (False, "")
    observed = ObservedKmsKeys(by_alias, orphans, by_pin, *default)
    key, shared = observed.found, ""
    if key and key.is_managed and (added := list_added_statements(key.policy)):
        shared = _explain_shared_key(aws, host, key, alias)
        policy = {**policy, "Statement": [*policy["Statement"], *(added if shared else ())]}
    steps = plan_kms_key(settings, alias, policy, observed)
    return KmsKeyPlan(alias, policy, observed, steps, shared)


def _explain_shared_key(aws: EbsAwsClient, host: EbsHost, key: KmsKeyState, alias: str) -> str:
    """Return how others in the account depend on the cluster's key, or "" if they do not."""
    if explain_harmful_default(key, alias, aws.get_default_key_if_allowed()):
        return "it is the account's default key for EBS"
    if others := aws.list_foreign_resources(key.arn, host.cluster):
        more = f" and {len(others) - 3} more" if len(others) > 3 else ""
        return f"it also encrypts {', '.join(others[:3])}{more}, outside this cluster"
    return ""


def list_kms_key_warnings(aws: EbsAwsClient, plan: KmsKeyPlan) -> list[str]:
    """Return a line for each way in which the cluster's key affects other users of the account."""
    key = plan.seen.found
    if key is None or not key.is_managed:
        return []
    default = plan.seen.default_key or aws.get_default_key_if_allowed()
    kept = (
        f"{key.arn}: its policy has statements that strongbox did not write. They are kept, as "
        f"{plan.shared}: review them, and remove those that nobody needs"
    )
    return [
        *filter(None, (explain_harmful_default(key, plan.alias, default), plan.shared and kept))
    ]


def reconcile_kms_key(aws: EbsAwsClient, host: EbsHost, log: Log) -> str:
    """Create or update the KMS key until it matches the declaration, and return its ARN."""
    taken: list[KmsKeyStep] = []
    replan = partial(inspect_kms_key, aws, host)
    plan = replan()
    if KmsKeyStep.CREATE in plan.steps:
        log("check whether an earlier run has just created the KMS key")
        aws.find(lambda: aws.describe_key(plan.alias, host.cluster))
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
        _apply_kms_key_step(aws, host, plan, step)
        plan = aws.poll_until(replan, lambda plan: not set(taken) & set(plan.steps))
    assert plan.arn
    return plan.arn


def _apply_kms_key_step(
    aws: EbsAwsClient, host: EbsHost, plan: KmsKeyPlan, step: KmsKeyStep
) -> None:
    arn = plan.arn
    match step:
        case KmsKeyStep.CREATE:
            aws.create_key(host.cluster, plan.policy, host.settings.tags)
        case KmsKeyStep.ALIAS:
            done = ("AlreadyExistsException",)
            aws.send_request(
                "kms", "create_alias", done=done, AliasName=plan.alias, TargetKeyId=arn
            )
        case KmsKeyStep.POLICY:
            policy = policy_to_json(plan.policy)
            aws.send_request(
                "kms", "put_key_policy", KeyId=arn, PolicyName="default", Policy=policy
            )
        case KmsKeyStep.ROTATION:
            days = host.settings.rotation_days
            aws.send_request("kms", "enable_key_rotation", KeyId=arn, RotationPeriodInDays=days)
        case KmsKeyStep.DEFAULT_ON:
            aws.send_request("ec2", "enable_ebs_encryption_by_default")


def inspect_host_volumes(
    aws: EbsAwsClient, host: EbsHost
) -> tuple[str | None, dict[str, EbsDisk | None]]:
    """Return the KMS key's ARN and the host's EBS volumes by name, with None for any that is
    missing.
    """
    settings, key = host.settings, inspect_kms_key(aws, host).arn
    existing = aws.describe_instances([settings.instance]), aws.list_volumes(host.cluster)

    def plan(name: str) -> EbsDisk | None:
        disk = find_usable_volume(host.volume_ref(name), settings, key, *existing)
        aws.expect_attached(disk)
        return disk

    return key, plan_each_collecting_errors(settings.volumes, plan)


def inspect_ebs_volume(
    aws: EbsAwsClient, host: EbsHost, name: str, key: str
) -> tuple[EbsDisk | None, Ec2Instance]:
    """Return a declared volume's EBS volume, or None if it is missing, and the host's instance.

    :raises EbsRefusedError: if the volume cannot be used as it is.
    """
    instances, volumes = (
        aws.describe_instances([host.settings.instance]),
        aws.list_volumes(host.cluster),
    )
    disk = find_usable_volume(host.volume_ref(name), host.settings, key, instances, volumes)
    aws.expect_attached(disk)
    return disk, instances[host.settings.instance]


def create_and_attach_volume(
    aws: EbsAwsClient, host: EbsHost, name: str, key: str, log: Log, created_id: str = ""
) -> EbsDisk:
    """Create and attach a volume as needed; return it once AWS reports it attached and
    encrypted.

    :param created_id: the volume, if it is known to exist, even though AWS may not list it yet.
    """
    volume_ref = host.volume_ref(name)
    if created_id:
        aws.wait_for_volume(created_id, CREATED)
    while True:
        disk, instance = inspect_ebs_volume(aws, host, name, key)
        if disk is None and created_id:
            raise AwsError(
                f"AWS: {created_id} was created, but is not listed with its tags yet: run again"
            )
        if disk is None:
            created_id = aws.create_volume(
                volume_ref, host.settings, key, instance.zone, node=host.node
            )
            log(f"{volume_ref}: {created_id} was created")
            aws.wait_for_volume(created_id, "available")
        elif disk.is_attached:
            return disk
        else:
            _attach_when_available(aws, volume_ref, disk, instance)
            log(f"{volume_ref}: {disk.id} is attached")


def _attach_when_available(
    aws: EbsAwsClient, volume_ref: VolumeRef, disk: EbsDisk, instance: Ec2Instance
) -> None:
    """Wait for any pending change to a volume, attach it, and wait for the attachment."""
    if disk.state == "in-use" and disk.attachment != "detaching":
        aws.wait_for_volume(disk.id, "in-use")
        return
    if disk.state != "available":
        aws.wait_for_volume(disk.id, CREATED if disk.state == "creating" else "available")
    device = find_free_device_name(instance.devices)
    if device is None:
        raise EbsRefusedError(
            f"{volume_ref}: {instance.id} has no free device name: detach unused volumes from the "
            "instance in EC2, then run again"
        )
    aws.attach_volume(disk.id, instance.id, device)


def apply_reencryption_step(
    aws: EbsAwsClient, host: EbsHost, now: ReencryptionState, step: ReencryptionStep
) -> None:
    """Send the AWS requests for one step of replacing an EBS volume by an encrypted copy.

    :raises AwsError: if the step fails. The next run resumes at that step.
    """
    volume_ref, key, timeout_s = now.place, now.key, aws.wait_s * SNAPSHOT_TIMEOUT_FACTOR
    old, new = now.old, now.new
    match step:
        case ReencryptionStep.DETACH if old and old.is_detach_accepted:
            # No request: the host has not confirmed that the volume is unused.
            aws.wait_until_detached(old.id, now.instance.id, old.device)
        case ReencryptionStep.DETACH if old:
            aws.detach_volume(old.id, now.instance.id, old.device)
        case ReencryptionStep.SNAPSHOT if now.snapshot:
            aws.wait_for_snapshot(now.snapshot.id, timeout_s)
        case ReencryptionStep.SNAPSHOT if old:
            aws.wait_for_snapshot(
                aws.create_snapshot(volume_ref, old.id, host.settings.tags), timeout_s
            )
        case ReencryptionStep.CREATE if old and now.snapshot:
            zone, snapshot = now.instance.zone, now.snapshot.id
            resource_id = aws.create_volume(
                volume_ref, host.settings, key, zone, old.id, snapshot, node=host.node
            )
            aws.wait_for_volume(resource_id, CREATED)
        case ReencryptionStep.ATTACH if new:
            _attach_when_available(aws, volume_ref, new, now.instance)
        case ReencryptionStep.RETIRE if old:
            aws.set_reencryption_stage_tag(old.id, ReencryptionStage.REPLACED)
        case ReencryptionStep.SWAP if new:
            aws.set_reencryption_stage_tag(new.id, ReencryptionStage.SWAPPED)
        case ReencryptionStep.FINISH if new:
            aws.set_reencryption_stage_tag(new.id, ReencryptionStage.CURRENT)
        case _:
            raise AssertionError(
                f"{step} is not an AWS request; this is a bug in strongbox: report it"
            )


def delete_volume_and_snapshots(aws: EbsAwsClient, volume: str, snapshots: Sequence[str]) -> None:
    """Delete a volume's *snapshots*, which may include trial volumes, and then the volume, so
    that an interrupted run still finds the volume.
    """
    for name in (*snapshots, volume):
        kind = "Snapshot" if name.startswith("snap-") else "Volume"
        done = (f"Invalid{kind}.NotFound",)
        aws.send_request("ec2", f"delete_{kind.lower()}", done=done, **{f"{kind}Id": name})
