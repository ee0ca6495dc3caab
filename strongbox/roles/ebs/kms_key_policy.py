"""Builds the policy of the EBS KMS key: who may manage it, and who may use it, only through EC2."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from strongbox.custody.aws_regions import regional_kms_endpoint
from strongbox.custody.kms_policy import ADMINISTRATION, Policy, build_key_policy_statement

# Listed explicitly: kms:Create* would include kms:CreateGrant, with which an administrator could
# let anyone decrypt.
MANAGE = sorted(
    {
        *ADMINISTRATION,
        "kms:CreateAlias",
        "kms:DeleteAlias",
        "kms:DisableKeyRotation",
        "kms:RetireGrant",
        "kms:UpdateAlias",
    }
)
USE = (
    "kms:Decrypt",
    "kms:DescribeKey",
    "kms:GenerateDataKeyWithoutPlaintext",
    "kms:ReEncryptFrom",
    "kms:ReEncryptTo",
)
_STATEMENT_IDS = ("ManageWithoutUse", "UseThroughEc2", "GrantToAttachedVolumes", "Look")
_READ_ACTIONS = (
    "kms:DescribeKey",
    "kms:GetKeyPolicy",
    "kms:GetKeyRotationStatus",
    "kms:ListKeyRotations",
    "kms:ListResourceTags",
)


def build_ebs_key_policy(
    account: str,
    region: str,
    administrators: Sequence[str],
    users: Sequence[str],
    partition: str = "aws",
) -> Policy:
    """Return the policy of the KMS key that encrypts the EBS volumes.

    The account's IAM may manage the key, so that it cannot be locked out, but may not use it. Users
    may use it only in requests that EC2 makes for them in this account and region. They may create
    grants only for AWS resources: EBS needs one for as long as a volume is attached.
    """
    # KMS documents the first name for all partitions, but some have another endpoint suffix.
    names = {
        f"ec2.{region}.amazonaws.com",
        regional_kms_endpoint(region).replace("https://kms.", "ec2."),
    }
    through_ec2 = {"StringEquals": {"kms:CallerAccount": account, "kms:ViaService": sorted(names)}}
    managers = [f"arn:{partition}:iam::{account}:root", *administrators]
    statements = [build_key_policy_statement("ManageWithoutUse", managers, MANAGE)]
    if users:
        for_ebs = {**through_ec2, "Bool": {"kms:GrantIsForAWSResource": "true"}}
        statements += [
            build_key_policy_statement("UseThroughEc2", users, USE, through_ec2),
            build_key_policy_statement(
                "GrantToAttachedVolumes", users, ("kms:CreateGrant",), for_ebs
            ),
            # Not restricted to EC2: deploys/ebs.py reads the key directly.
            build_key_policy_statement("Look", users, _READ_ACTIONS),
        ]
    return {"Version": "2012-10-17", "Id": "kafka-strongbox-ebs", "Statement": statements}


def list_added_statements(policy: Mapping[str, Any]) -> list[Any]:
    """Return the statements of a key's policy that strongbox did not write."""
    statements = policy.get("Statement", [])
    statements = [statements] if isinstance(statements, Mapping) else statements
    return [item for item in statements if item.get("Sid") not in _STATEMENT_IDS]


def policy_to_json(policy: Mapping[str, Any]) -> str:
    return json.dumps(policy, sort_keys=True)


def is_same_policy(one: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Return whether two policies are equivalent. AWS may reorder lists and unwrap
    one-item lists.
    """
    return bool(_normalize_policy(one) == _normalize_policy(other))


def _normalize_policy(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _normalize_policy(item) for key, item in value.items()}
    if isinstance(value, list):
        items = sorted(map(_normalize_policy, value), key=policy_to_json)
        return items[0] if len(items) == 1 else items
    return value
