"""Classifies AWS errors and formats each as one line that names the fix."""

from __future__ import annotations

from botocore.exceptions import ClientError, ConnectionError, HTTPClientError, NoCredentialsError

from strongbox.custody.kms_requests import EXPIRED, UNKNOWN_CREDENTIALS
from strongbox.operator_io.errors import OperatorError

DENIED = {
    "UnauthorizedOperation",
    "AccessDenied",
    "AccessDeniedException",
    "Client.UnauthorizedOperation",
}
_CREDENTIALS = {"AuthFailure", *EXPIRED, *UNKNOWN_CREDENTIALS}
_THROTTLED = {
    "RequestLimitExceeded",
    "RequestThrottled",
    "Throttling",
    "ThrottlingException",
    "SnapshotCreationPerVolumeRateExceeded",
}
_NO_ANSWER = (ConnectionError, HTTPClientError)
# Errors about a new resource from a part of AWS that does not know it yet.
_NOT_YET = ("IncorrectState", "NotFoundException", ".NotFound")
_REMEDIES = {
    "AlreadyExistsException": "the alias is already in use: run again to see which key has it",
    "AttachmentLimitExceeded": "the instance's type allows no more volumes: detach unused ones, or "
    "use a larger type",
    "CustomerKeyHasBeenRevoked": "EC2 may not use the volume's KMS key for you: check that the key "
    "is enabled and that your IAM role is in ebs_key_users",
    "DependencyTimeoutException": "KMS is temporarily unavailable: run again later",
    "DisabledException": "the key is disabled: find out why, then aws kms enable-key",
    "IdempotentParameterMismatch": "an earlier request for this volume had different parameters: "
    "run again in ten minutes, or with the earlier settings",
    "IncorrectModificationState": "its last modification must complete first, which can take "
    "hours: run again then",
    "InsufficientVolumeCapacity": "the availability zone has no capacity now: run again later",
    "InvalidVolume.NotFound": "it was deleted during the run: run again",
    "InvalidVolume.ZoneMismatch": "launch the instance in the volume's availability zone",
    "InvalidSnapshot.NotFound": "it was deleted during the run: run again",
    "KMSInternalException": "KMS is temporarily unavailable: run again later",
    "KMSInvalidStateException": "the key's state does not allow it (disabled, or to be deleted): "
    "aws kms describe-key shows it",
    "MalformedPolicyDocumentException": "AWS refused the key policy: check that all roles in "
    "ebs_key_administrators and ebs_key_users exist",
    "NotFoundException": "there is no such key in this region and account: check ebs_kms_key and "
    "ebs_region",
    "VolumeInUse": "the volume is attached to an instance: run again to see which",
    "VolumeModificationRateExceeded": "run again after that time; until then, set size_gib back "
    "to the volume's size, so that `strongbox run site` works",
}


class AwsError(OperatorError):
    """An AWS request failed. The message is one line."""


class DryRunError(AwsError):
    """A dry run tried to send an AWS request that changes something, which is a bug in
    strongbox.
    """


def explain_aws_error(operation: str, error: Exception) -> str:
    """Return a one-line message for a botocore error. It omits the request, whose headers are
    signed.
    """
    if isinstance(error, ClientError):
        code = str(error.response.get("Error", {}).get("Code", "?"))
        message = str(error.response.get("Error", {}).get("Message", "")).split("\n")[0]
        # What remains names the action, the resource and the kind of policy that denied it.
        message = message.partition(" Encoded authorization failure message")[0][:500]
        if code in DENIED:
            return (
                f"AWS: {operation} was denied: allow this action for your IAM principal (aws sts "
                "get-caller-identity), in IAM and, for KMS, in the key's policy. AWS says: "
                f"{message or code}"
            )
        if code in _CREDENTIALS:
            return (
                f"AWS: {operation}: {code}: the credentials are not accepted: renew them "
                "(aws sts get-caller-identity shows whether they work)"
            )
        if code in _THROTTLED:
            return f"AWS: {operation}: {code}: too many requests in this account: run again later"
        if "LimitExceeded" in code and code not in _REMEDIES:
            return f"AWS: {operation}: {code}: a quota is used up: have it raised, then run again"
        remedy = _REMEDIES.get(
            code, "look up this error code in the AWS API reference, then run again"
        )
        return f"AWS: {operation}: {code}: {message.rstrip('.')}: {remedy}"
    if isinstance(error, NoCredentialsError):
        return (
            f"AWS: {operation}: no credentials were found: set AWS_PROFILE, or run on an instance "
            "with an IAM role"
        )
    remedy = ": check the network, then run again" if isinstance(error, _NO_ANSWER) else ""
    return f"AWS: {operation}: {str(error).splitlines()[0][:200]}{remedy}"


def make_aws_error(operation: str, cause: Exception) -> AwsError:
    return AwsError(explain_aws_error(operation, cause))


def aws_error_code(error: AwsError) -> str:
    """Return the AWS error code behind an `AwsError`, or "" if AWS did not respond with one."""
    cause = error.__cause__
    return str(cause.response["Error"]["Code"]) if isinstance(cause, ClientError) else ""


def is_throttled(error: AwsError) -> bool:
    """Return whether AWS refused a request for its rate, and so did not carry it out."""
    return aws_error_code(error) in _THROTTLED


def is_temporary_aws_error(error: AwsError) -> bool:
    """Return whether a retry may help: AWS is throttling, unavailable or not yet consistent."""
    cause, code = error.__cause__, aws_error_code(error)
    if not isinstance(cause, ClientError):
        return isinstance(cause, _NO_ANSWER)
    status = cause.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
    return status >= 500 or code in _THROTTLED or code.endswith(_NOT_YET)
