"""Enlarges an EBS volume to its declared size with ModifyVolume, re-reading AWS before each step.

A modification goes from ``modifying`` through ``optimizing`` to ``completed``, or fails. The size
is usable from ``optimizing`` on, but AWS accepts the next modification only after ``completed``,
which can take hours, and limits their number.
"""

from __future__ import annotations

from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import AwsError, aws_error_code
from strongbox.roles.ebs.aws_resource_types import EbsDisk, EbsModification, VolumeRef
from strongbox.roles.ebs.plan import EbsRefusedError

# A repeated request gets these too, if only the first one's response was lost.
_MAY_BE_REPEATED = ("IncorrectModificationState", "VolumeModificationRateExceeded")


def check_can_enlarge(aws: EbsAwsClient, place: VolumeRef, disk: EbsDisk, size_gib: int) -> None:
    """Raise `EbsRefusedError` if the volume has to grow, but another modification is under way."""
    if disk.size_gib >= size_gib:
        return
    latest = aws.read_until_consistent(
        lambda: aws.describe_modification(disk.id),
        lambda modification: not (modification and modification.delays(size_gib)),
    )
    if latest and latest.delays(size_gib):
        raise EbsRefusedError(
            f"{place}: {disk.id} cannot grow to {size_gib} GiB while AWS is still {latest.state} "
            f"it ({latest.progress}%), which can take hours: run again when `aws ec2 "
            f"describe-volumes-modifications --region {aws.region} --volume-ids {disk.id}` shows "
            "completed"
        )


def enlarge_volume(aws: EbsAwsClient, disk: EbsDisk, size_gib: int) -> None:
    """Request the size unless that has been done, and wait until AWS provides it."""
    latest = aws.describe_modification(disk.id)
    if latest and latest.provides(size_gib):
        _wait_for_modification(aws, disk.id, latest)
    elif disk.size_gib < size_gib:
        _wait_for_modification(aws, disk.id, _request_size(aws, disk.id, size_gib))


def _request_size(aws: EbsAwsClient, volume: str, size_gib: int) -> EbsModification:
    def find_own() -> EbsModification | None:
        latest = aws.describe_modification(volume)
        return latest if latest and latest.provides(size_gib) else None

    try:
        return aws.modify_volume_size(volume, size_gib)
    except AwsError as error:
        if aws_error_code(error) in _MAY_BE_REPEATED and (own := aws.find(find_own)):
            return own
        raise


def _wait_for_modification(aws: EbsAwsClient, volume: str, begun: EbsModification) -> None:
    def read() -> EbsModification:
        latest = aws.describe_modification(volume)
        return latest if latest and latest.started >= begun.started else begun

    now = aws.poll_until(read, lambda modification: modification.state != "modifying")
    if now.state == "failed":
        raise AwsError(
            f"AWS: {volume} could not be enlarged to {now.size_gib} GiB: "
            f"{now.reason.rstrip('.') or 'AWS gives no reason'}: it keeps its size and its data; "
            "run again"
        )
    if now.state == "modifying":
        raise AwsError(
            f"AWS: {volume} does not have {now.size_gib} GiB after {aws.wait_s:g} s, it is still "
            "being modified: run again to wait for longer"
        )
