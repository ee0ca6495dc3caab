"""Builds least-privilege AWS policies for the KMS wrapping key, for an administrator to install.

Administrators manage the key but cannot use it. The operator wraps and unwraps the cluster's keys.
A host unwraps only its own machine keys, never recovery keys. The policies match on the encryption
context, which KMS enforces and CloudTrail logs.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from strongbox.operator_io.errors import OperatorError

Policy = dict[str, Any]

ADMINISTRATION = (
    "kms:CancelKeyDeletion",
    "kms:DescribeKey",
    "kms:DisableKey",
    "kms:EnableKey",
    "kms:EnableKeyRotation",
    "kms:GetKeyPolicy",
    "kms:GetKeyRotationStatus",
    "kms:ListGrants",
    "kms:ListKeyPolicies",
    "kms:ListKeyRotations",
    "kms:ListResourceTags",
    "kms:PutKeyPolicy",
    "kms:RevokeGrant",
    "kms:RotateKeyOnDemand",
    "kms:ScheduleKeyDeletion",
    "kms:TagResource",
    "kms:UntagResource",
    "kms:UpdateKeyDescription",
)
CONTROLLER = (
    "kms:Decrypt",
    "kms:Encrypt",
)
HOST = ("kms:Decrypt",)
_READ_ACTIONS = ("kms:DescribeKey", "kms:ListKeyRotations")
_DENIED = {"Effect": "Deny"}
_ALL_USE = ("kms:Decrypt", "kms:Encrypt", "kms:GenerateDataKey*", "kms:ReEncrypt*")
_ROLE = re.compile(r"arn:aws[a-z-]*:iam::[0-9]{12}:role/[A-Za-z0-9+=,.@_/-]+")
_ROLE_NAME_LIMIT = 64
CONTEXT = "kms:EncryptionContext:strongbox"
LIMIT = 32_768  # bytes in a key policy; AWS does not raise this quota


class PolicyError(OperatorError, ValueError):
    """A policy would be invalid or unsafe. The message is one line that names the fix."""


def check_role_arn(role: str) -> None:
    """Raise `PolicyError` unless *role* is a valid IAM role ARN."""
    if not _ROLE.fullmatch(role):
        raise PolicyError(
            f"{role} is not the ARN of a role: write it as arn:aws:iam::ACCOUNT:role/NAME"
        )
    name = role.rpartition("/")[2]
    if len(name) > _ROLE_NAME_LIMIT:
        raise PolicyError(
            f"role name {name!r} is longer than {_ROLE_NAME_LIMIT} characters: choose a shorter "
            "name"
        )


def fill_account_in_role_arn(key_arn: str, role: str) -> str:
    """Return a role ARN with its ACCOUNT placeholder and its partition taken from a KMS
    key's ARN.
    """
    partition, account = key_arn.split(":")[1], key_arn.split(":")[4]
    return role.replace("ACCOUNT", account).replace("arn:aws:", f"arn:{partition}:", 1)


@dataclass(frozen=True)
class KmsKeyPrincipals:
    """The IAM role ARNs in a key policy: administrator, operator (``controller``) and hosts.

    :param hosts: host name (common_hostname) -> the role of its instance profile. Empty unless
        hosts unlock their own volumes.
    """

    admin: str
    controller: str
    hosts: Mapping[str, str]

    def __post_init__(self) -> None:
        for role in (self.admin, self.controller, *self.hosts.values()):
            check_role_arn(role)
        if len(set(self.hosts.values())) < len(self.hosts):
            raise PolicyError(
                "two hosts have the same role, so each could unwrap the other's keys: put {host} "
                "into the value of --host-role, as in arn:aws:iam::ACCOUNT:role/strongbox-{host}"
            )
        roles = [self.admin, self.controller, *self.hosts.values()]
        if shared := [role for role in (self.admin, self.controller) if roles.count(role) > 1]:
            raise PolicyError(
                "administrators, operators and hosts must have different IAM roles, but "
                f"{shared[0]} is used twice: change --admin-role, --operator-role or --host-role"
            )


def build_wrapping_key_policy(key_arn: str, cluster: str, principals: KmsKeyPrincipals) -> Policy:
    """Return the policy of the KMS wrapping key, for ``aws kms put-key-policy``."""
    partition, account = key_arn.split(":")[1], key_arn.split(":")[4]
    root = f"arn:{partition}:iam::{account}:root"
    statements = [
        # Not the default kms:*, which would let any IAM policy in the account allow Decrypt.
        build_key_policy_statement("AccountCanRecoverAdministration", root, ADMINISTRATION),
        build_key_policy_statement("Administration", principals.admin, ADMINISTRATION),
        build_key_policy_statement("ControllerLooks", principals.controller, _READ_ACTIONS),
        build_key_policy_statement(
            "ControllerUses",
            principals.controller,
            CONTROLLER,
            _encryption_context_condition(cluster=cluster),
        ),
        *(
            build_key_policy_statement(
                f"HostUnlocks{number}", role, HOST, _host_volume_keys_condition(cluster, host)
            )
            for number, (host, role) in enumerate(sorted(principals.hosts.items()), 1)
        ),
        build_key_policy_statement(
            "NothingWithoutContext", "*", _ALL_USE, {"Null": {f"{CONTEXT}:cluster": "true"}}
        )
        | _DENIED,
        build_key_policy_statement("NoGrants", "*", ("kms:CreateGrant",)) | _DENIED,
    ]
    return {"Version": "2012-10-17", "Id": f"strongbox-{cluster}", "Statement": statements}


def format_policy_json(policy: Policy | Sequence[Policy], remedy: str, most: int = LIMIT) -> str:
    """Return a policy as indented JSON, or as compact JSON if that would exceed *most* bytes.

    :raises PolicyError: if even the compact form is too long for AWS.
    """
    text = json.dumps(policy, indent=2)
    if len(text) > most:
        text = json.dumps(policy, separators=(",", ":"))
    if len(text) > most:
        raise PolicyError(
            f"the policy has {len(text)} bytes, but AWS allows at most {most}: {remedy}"
        )
    return text


def build_operator_kms_policy(key_arn: str, cluster: str) -> Policy:
    """Return the IAM policy for the operator's role, needed only if the key is in another
    account.
    """
    return _build_role_policy(
        _build_allow_statement(_READ_ACTIONS, key_arn),
        _build_allow_statement(CONTROLLER, key_arn, _encryption_context_condition(cluster=cluster)),
    )


def build_host_kms_policy(key_arn: str, cluster: str, host: str) -> Policy:
    """Return the IAM policy that lets one host's instance role unwrap its own machine keys."""
    return _build_role_policy(
        _build_allow_statement(HOST, key_arn, _host_volume_keys_condition(cluster, host))
    )


def _build_role_policy(*statements: Policy) -> Policy:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def build_key_policy_statement(
    sid: str,
    principal: str | Sequence[str],
    actions: Sequence[str],
    condition: Policy | None = None,
) -> Policy:
    """Return an Allow statement for a KMS key policy."""
    principals = principal if isinstance(principal, str) else list(principal)
    head = {"Sid": sid, "Effect": "Allow", "Principal": {"AWS": principals}}
    return head | _build_allow_statement(actions, "*", condition)


def _build_allow_statement(
    actions: Sequence[str], resource: str, condition: Policy | None = None
) -> Policy:
    statement: Policy = {"Effect": "Allow", "Action": list(actions), "Resource": resource}
    return statement | ({"Condition": condition} if condition else {})


def _host_volume_keys_condition(cluster: str, host: str) -> Policy:
    """Return a KMS policy condition that matches only the LUKS keys with which one host normally
    opens its volumes.
    """
    return _encryption_context_condition(cluster=cluster, host=host, purpose="volume")


def _encryption_context_condition(**context: str) -> Policy:
    """Return a policy condition that matches keys wrapped with the given `KeyContext` fields."""
    return {"StringEquals": {f"{CONTEXT}:{field}": value for field, value in context.items()}}
