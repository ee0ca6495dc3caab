"""KMS keys and aliases. A method that is named like an API action implements it."""

import json
from datetime import UTC, datetime
from uuid import UUID

from moto.core.utils import get_service_model

from tests.support.aws.simulated.iam import allow, as_list, principals
from tests.support.aws.simulated.wire import ApiError

AWS_MANAGED_ALIAS = "alias/aws/ebs"


class Kms:
    def __init__(self, cloud):
        self._cloud, self._timeline = cloud, cloud.timeline

    def _create(
        self, account, policy, tags, Description="", KeySpec="SYMMETRIC_DEFAULT",
        KeyUsage="ENCRYPT_DECRYPT",
    ):  # fmt: skip
        if KeySpec not in get_service_model("kms").shape_for("KeySpec").enum:
            raise ApiError("ValidationException", f"{KeySpec} is not a key spec.")
        name = str(UUID(self._cloud.new_id(32), version=4))
        metadata = {
            "AWSAccountId": account, "KeyId": name, "Arn": self._arn(account, name),
            "CreationDate": datetime.now(UTC), "Description": Description, "Enabled": True,
            "KeyState": "Enabled", "KeyManager": "CUSTOMER", "KeySpec": KeySpec,
            "KeyUsage": KeyUsage, "MultiRegion": False, "Origin": "AWS_KMS",
        }  # fmt: skip
        key = {"KeyMetadata": metadata, "Policy": policy, "Tags": tags, "RotationDays": None}
        return self._publish(key)

    def _publish(self, key):
        self._timeline.publish("key", key["KeyMetadata"]["Arn"], key)
        return key

    def _arn(self, account, resource):
        if resource.startswith("arn:"):
            return resource
        return self._cloud.arn("kms", resource if "/" in resource else f"key/{resource}", account)

    def _find(self, account, name, view):
        arn = self._arn(account, name)
        return view("key").get(view("alias").get(arn, arn))

    def _open(self, role, action, name):
        """Return a key as one replica has it, if *role* may perform the action there."""
        if action != "DescribeKey" and "alias/" in name:
            raise ApiError("InvalidArnException", "Key Aliases are not supported here.")
        key = self._find(role.account, name, self._timeline.view)
        if key is None:
            raise ApiError("NotFoundException", f"{self._arn(role.account, name)} is not found.")
        arn = key["KeyMetadata"]["Arn"]
        is_shared = action in ("DescribeKey", "GetKeyRotationStatus")
        is_reachable = is_shared or arn.split(":")[4] == role.account
        if not (is_reachable and role.may_use_key(f"kms:{action}", arn, key["Policy"])):
            raise _denied(role, action, arn)
        return key

    def _open_to_change(self, role, action, name):
        arn = self._open(role, action, name)["KeyMetadata"]["Arn"]
        return self._timeline.current["key"][arn]

    def _check_policy(self, role, text, arn, is_lockout_allowed):
        policy = json.loads(text)
        for statement in as_list(policy["Statement"]):
            for name in principals(statement):
                is_local_role = f"::{self._cloud.account}:role/" in name
                if is_local_role and name not in {item.arn for item in self._cloud.roles.values()}:
                    raise ApiError(
                        "MalformedPolicyDocumentException",
                        "Policy contains a statement with one or more invalid principals.",
                    )
        if not (is_lockout_allowed or role.may_use_key("kms:PutKeyPolicy", arn, policy)):
            raise ApiError(
                "MalformedPolicyDocumentException",
                "The new key policy will not allow you to update the key policy in the future.",
            )
        return policy

    # For EC2

    def _aws_managed_key(self):
        account = self._cloud.account
        alias = self._arn(account, AWS_MANAGED_ALIAS)
        if alias not in self._timeline.current["alias"]:
            condition = {"StringEquals": {"kms:CallerAccount": account, **self._through_ec2}}
            root = {"AWS": f"arn:{self._cloud.partition}:iam::{account}:root"}
            statements = [
                allow("kms:*", condition=condition) | {"Principal": "*"},
                allow("kms:Describe*", "kms:Get*", "kms:List*") | {"Principal": root},
            ]
            key = self._create(account, {"Statement": statements}, {})
            key["KeyMetadata"]["KeyManager"] = "AWS"
            self._timeline.publish("alias", alias, self._publish(key)["KeyMetadata"]["Arn"])

    @property
    def _through_ec2(self):
        return {"kms:ViaService": f"ec2.{self._cloud.region}.amazonaws.com"}

    def resolve(self, name):
        """Return the ARN of a key, or *name* if there is no such key."""
        if name == AWS_MANAGED_ALIAS:
            self._aws_managed_key()
        key = self._find(self._cloud.account, name, self._timeline.current.get)
        return key["KeyMetadata"]["Arn"] if key else name

    def lets_ec2(self, role, arn, actions):
        """Return whether EC2 can perform these actions on a key on behalf of *role*."""
        key = self._timeline.current["key"].get(arn)
        if key is None or key["KeyMetadata"]["KeyState"] != "Enabled":
            return False
        context = {**self._through_ec2, "kms:GrantIsForAWSResource": True}
        refused = [
            action
            for action in actions
            if not role.may_use_key(f"kms:{action}", arn, key["Policy"], context)
        ]
        self._cloud.denied += [f"kms:{action}" for action in refused]
        return not refused and key["KeyMetadata"]["KeySpec"] == "SYMMETRIC_DEFAULT"

    # Actions

    def create_key(
        self, role, Policy=None, Tags=(), BypassPolicyLockoutSafetyCheck=False, **parameters
    ):
        for action in ("CreateKey", *(["TagResource"] if Tags else [])):
            if not role.may(f"kms:{action}"):
                raise _denied(role, action, "*")
        root = {"AWS": f"arn:{self._cloud.partition}:iam::{role.account}:root"}
        text = Policy or json.dumps({"Statement": [allow("kms:*") | {"Principal": root}]})
        arn = self._arn(role.account, "new")
        policy = self._check_policy(role, text, arn, BypassPolicyLockoutSafetyCheck or not Policy)
        tags = {tag["TagKey"]: tag["TagValue"] for tag in Tags}
        return self._create(role.account, policy, tags, **parameters)

    def describe_key(self, role, KeyId):
        return self._open(role, "DescribeKey", KeyId)

    def list_keys(self, role):
        keys = [key["KeyMetadata"] for key in self._list(role, "ListKeys", "key").values()]
        return {"Keys": [{"KeyId": key["KeyId"], "KeyArn": key["Arn"]} for key in keys]}

    def list_aliases(self, role):
        return {
            "Aliases": [
                {"AliasArn": arn, "AliasName": arn.split(":")[5], "TargetKeyId": key.split("/")[1]}
                for arn, key in self._list(role, "ListAliases", "alias").items()
            ]
        }

    def _list(self, role, action, kind):
        if not role.may(f"kms:{action}"):
            raise _denied(role, action, "*")
        view = self._timeline.view(kind)
        return {arn: item for arn, item in view.items() if arn.split(":")[4] == role.account}

    def create_alias(self, role, AliasName, TargetKeyId):
        self._set_alias(role, "CreateAlias", AliasName, TargetKeyId)

    def update_alias(self, role, AliasName, TargetKeyId):
        self._set_alias(role, "UpdateAlias", AliasName, TargetKeyId)

    def _set_alias(self, role, action, name, target):
        alias = self._arn(role.account, name)
        if not role.may(f"kms:{action}", alias):
            raise _denied(role, action, alias)
        key = self._open(role, action, target)
        if action == "CreateAlias" and alias in self._timeline.current["alias"]:
            raise ApiError("AlreadyExistsException", f"An alias named {alias} already exists")
        self._timeline.publish("alias", alias, key["KeyMetadata"]["Arn"])

    def list_resource_tags(self, role, KeyId):
        tags = self._open(role, "ListResourceTags", KeyId)["Tags"]
        return {"Tags": [{"TagKey": name, "TagValue": value} for name, value in tags.items()]}

    def tag_resource(self, role, KeyId, Tags):
        key = self._open_to_change(role, "TagResource", KeyId)
        key["Tags"] |= {tag["TagKey"]: tag["TagValue"] for tag in Tags}
        self._publish(key)

    def get_key_policy(self, role, KeyId, PolicyName="default"):
        policy = self._open(role, "GetKeyPolicy", KeyId)["Policy"]
        return {"Policy": json.dumps(self._reformat(policy), indent=2), "PolicyName": PolicyName}

    def _reformat(self, value):
        """Reorder lists of strings and unwrap those with one item, as AWS does."""
        if isinstance(value, dict):
            return {name: self._reformat(item) for name, item in value.items()}
        if not isinstance(value, list):
            return value
        if not all(isinstance(item, str) for item in value):
            return [self._reformat(item) for item in value]
        return value[0] if len(value) == 1 else self._cloud.random.sample(value, len(value))

    def put_key_policy(
        self, role, KeyId, Policy, PolicyName="default", BypassPolicyLockoutSafetyCheck=False
    ):
        key = self._open_to_change(role, "PutKeyPolicy", KeyId)
        arn = key["KeyMetadata"]["Arn"]
        key["Policy"] = self._check_policy(role, Policy, arn, BypassPolicyLockoutSafetyCheck)
        self._publish(key)

    def get_key_rotation_status(self, role, KeyId):
        days = self._open(role, "GetKeyRotationStatus", KeyId)["RotationDays"]
        return {"KeyRotationEnabled": bool(days), "RotationPeriodInDays": days}

    def enable_key_rotation(self, role, KeyId, RotationPeriodInDays=365):
        self._set_rotation(role, "EnableKeyRotation", KeyId, RotationPeriodInDays)

    def disable_key_rotation(self, role, KeyId):
        self._set_rotation(role, "DisableKeyRotation", KeyId, None)

    def _set_rotation(self, role, action, name, days):
        key = self._open_to_change(role, action, name)
        if (state := key["KeyMetadata"]["KeyState"]) != "Enabled":
            code = "DisabledException" if state == "Disabled" else "KMSInvalidStateException"
            raise ApiError(code, f"{name} is {state}.")
        self._publish(key | {"RotationDays": days})

    def disable_key(self, role, KeyId):
        self._set_state(role, "DisableKey", KeyId, "Disabled")

    def enable_key(self, role, KeyId):
        self._set_state(role, "EnableKey", KeyId, "Enabled")

    def schedule_key_deletion(self, role, KeyId, PendingWindowInDays=30):
        self._set_state(role, "ScheduleKeyDeletion", KeyId, "PendingDeletion")

    def _set_state(self, role, action, name, state):
        key = self._open_to_change(role, action, name)
        key["KeyMetadata"] |= {"KeyState": state, "Enabled": state == "Enabled"}
        self._publish(key)


def _denied(role, action, resource):
    return ApiError(
        "AccessDeniedException",
        f"User: {role.arn} is not authorized to perform: kms:{action} on resource: {resource}",
    )
