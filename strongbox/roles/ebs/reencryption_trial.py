"""Tries a re-encryption while the broker still runs, so that a missing permission costs no outage.

EC2 uses the KMS keys only after it has accepted a request, so nothing but a real restore shows that
it may. The trial's snapshot also shortens the outage: the final one stores only what has changed.
"""

from __future__ import annotations

from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import DENIED, AwsError, aws_error_code
from strongbox.roles.ebs.aws_resource_types import STATE, ReencryptionStage, SnapshotPurpose
from strongbox.roles.ebs.host_config import EbsHost
from strongbox.roles.ebs.reconcile import SNAPSHOT_TIMEOUT_FACTOR, Log
from strongbox.roles.ebs.reencryption_plan import ReencryptionState
from strongbox.roles.ebs.volume_request import repeat_or_begin_request

TRIAL = "try a snapshot and an encrypted volume from it, before anything is stopped"


def try_reencryption(aws: EbsAwsClient, host: EbsHost, now: ReencryptionState, log: Log) -> None:
    """Snapshot the attached volume, restore that under the KMS key, and test the other requests.

    :raises AwsError: if the re-encryption would fail.
    """
    try:
        _try_each_request(aws, host, now, log)
    except AwsError as error:
        raise AwsError(
            f"{now.place}: the trial of its re-encryption failed, so this run did not stop the "
            f"broker: {error}"
        ) from None


def _try_each_request(aws: EbsAwsClient, host: EbsHost, now: ReencryptionState, log: Log) -> None:
    assert now.old
    volume_ref, old, settings = now.place, now.old.id, host.settings
    where = {"InstanceId": now.instance.id, "Device": now.old.device}
    state = [{"Key": STATE, "Value": ReencryptionStage.REPLACED.value}]
    aws.require_permission("detach_volume", VolumeId=old, **where)
    aws.require_permission("create_tags", Resources=[old], Tags=state)
    for leftover in now.trial_volumes:
        _delete_trial_volume(aws, leftover, log)
    if now.trial:
        aws.require_snapshot_permission(volume_ref, old, settings.tags)
        snapshot = now.trial.id
    else:
        snapshot = aws.create_snapshot(volume_ref, old, settings.tags, SnapshotPurpose.TRIAL)
    aws.wait_for_snapshot(snapshot, aws.wait_s * SNAPSHOT_TIMEOUT_FACTOR)
    # Tagged as replaced from the start: no run uses such a volume, and IAM may let it be deleted.
    volume = aws.create_volume(
        volume_ref,
        settings,
        now.key,
        now.instance.zone,
        snapshot=snapshot,
        request=repeat_or_begin_request(None),
        stage=ReencryptionStage.REPLACED,
        node=host.node,
    )
    keys = " and ".join(filter(None, (now.old.key, now.key)))
    aws.wait_for_volume(
        volume, "available", f"check that your role may use {keys} (strongbox help aws)"
    )
    try:
        aws.require_permission("attach_volume", VolumeId=volume, **where)
    finally:
        _delete_trial_volume(aws, volume, log)


def _delete_trial_volume(aws: EbsAwsClient, volume: str, log: Log) -> None:
    try:
        aws.delete_volume(volume)
    except AwsError as error:
        if aws_error_code(error) not in DENIED:
            raise
        log(f"{volume}, the trial's volume, may not be deleted now; ebs_delete_old will delete it")
