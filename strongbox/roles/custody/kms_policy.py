"""Least-privilege policies for a KMS key of custody, to be put into place by an administrator.

Who may do what: administrators run the key and can use it for nothing; the operator wraps and
unwraps keys of the cluster; a host unwraps only its own machine keys, and recovery keys never. The
encryption context decides, which KMS checks and CloudTrail logs.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from strongbox.roles.common.errors import OperatorError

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
_LOOK = ("kms:DescribeKey", "kms:ListKeyRotations")
_DENIED = {"Effect": "Deny"}
_ALL_USE = ("kms:Decrypt", "kms:Encrypt", "kms:GenerateDataKey*", "kms:ReEncrypt*")
_ROLE = re.compile(r"arn:aws[a-z-]*:iam::[0-9]{12}:role/[A-Za-z0-9+=,.@_/-]+")
_ROLE_NAME_LIMIT = 64
CONTEXT = "kms:EncryptionContext:strongbox"
LIMIT = 32_768  # bytes of a key's policy; AWS raises it for nobody


class PolicyError(OperatorError, ValueError):
    """A policy that AWS would refuse; one line with what to do."""


def check_role(role: str) -> None:
    """:raises PolicyError: when AWS would not take it for a role's ARN."""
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


def in_account_of(key_arn: str, role: str) -> str:
    """A role's ARN with ACCOUNT in it, for that of a key."""
    partition, account = key_arn.split(":")[1], key_arn.split(":")[4]
    return role.replace("ACCOUNT", account).replace("arn:aws:", f"arn:{partition}:", 1)


@dataclass(frozen=True)
class Principals:
    """ARNs of the roles; ``controller`` is the operator's.

    :param hosts: host name (common_hostname) -> the role of its instance profile; empty unless
        hosts unlock themselves.
    """

    admin: str
    controller: str
    hosts: Mapping[str, str]

    def __post_init__(self) -> None:
        for role in (self.admin, self.controller, *self.hosts.values()):
            check_role(role)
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


def key_policy(key_arn: str, cluster: str, principals: Principals) -> Policy:
    """For ``aws kms put-key-policy``."""
    partition, account = key_arn.split(":")[1], key_arn.split(":")[4]
    root = f"arn:{partition}:iam::{account}:root"
    statements = [
        # Not kms:*, the default, with which any IAM policy of the account could allow Decrypt.
        key_statement("AccountCanRecoverAdministration", root, ADMINISTRATION),
        key_statement("Administration", principals.admin, ADMINISTRATION),
        key_statement("ControllerLooks", principals.controller, _LOOK),
        key_statement("ControllerUses", principals.controller, CONTROLLER, _only(cluster=cluster)),
        *(
            key_statement(f"HostUnlocks{number}", role, HOST, _of_host(cluster, host))
            for number, (host, role) in enumerate(sorted(principals.hosts.items()), 1)
        ),
        key_statement(
            "NothingWithoutContext", "*", _ALL_USE, {"Null": {f"{CONTEXT}:cluster": "true"}}
        )
        | _DENIED,
        key_statement("NoGrants", "*", ("kms:CreateGrant",)) | _DENIED,
    ]
    return {"Version": "2012-10-17", "Id": f"strongbox-{cluster}", "Statement": statements}


def printed(policy: Policy | Sequence[Policy], remedy: str, most: int = LIMIT) -> str:
    """As JSON; what would be too long without line breaks.

    :raises PolicyError: when AWS would not take it as that of a key.
    """
    text = json.dumps(policy, indent=2)
    if len(text) > most:
        text = json.dumps(policy, separators=(",", ":"))
    if len(text) > most:
        raise PolicyError(
            f"the policy has {len(text)} bytes, but AWS allows at most {most}: {remedy}"
        )
    return text


def controller_policy(key_arn: str, cluster: str) -> Policy:
    """For the operator's role; needed only if the key is of another account."""
    return _role_policy(
        _statement(_LOOK, key_arn), _statement(CONTROLLER, key_arn, _only(cluster=cluster))
    )


def host_policy(key_arn: str, cluster: str, host: str) -> Policy:
    """For the role of one host's instance profile."""
    return _role_policy(_statement(HOST, key_arn, _of_host(cluster, host)))


def _role_policy(*statements: Policy) -> Policy:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def key_statement(
    sid: str,
    principal: str | Sequence[str],
    actions: Sequence[str],
    condition: Policy | None = None,
) -> Policy:
    """Of a key's own policy."""
    who = principal if isinstance(principal, str) else list(principal)
    head = {"Sid": sid, "Effect": "Allow", "Principal": {"AWS": who}}
    return head | _statement(actions, "*", condition)


def _statement(actions: Sequence[str], resource: str, condition: Policy | None = None) -> Policy:
    statement: Policy = {"Effect": "Allow", "Action": list(actions), "Resource": resource}
    return statement | ({"Condition": condition} if condition else {})


def _of_host(cluster: str, host: str) -> Policy:
    return _only(cluster=cluster, host=host, purpose="volume")


def _only(**context: str) -> Policy:
    """For keys that were wrapped for such a `KeyContext`."""
    return {"StringEquals": {f"{CONTEXT}:{field}": value for field, value in context.items()}}
