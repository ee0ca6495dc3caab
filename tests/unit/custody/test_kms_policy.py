import json
from fnmatch import fnmatchcase

import pytest

from strongbox.custody import kms_policy
from strongbox.custody.kms_policy import KmsKeyPrincipals, PolicyError
from strongbox.custody.protocol import KeyContext

ACCOUNT = "arn:aws:iam::123456789012"
ADMIN, CONTROLLER = f"{ACCOUNT}:role/admin", f"{ACCOUNT}:role/controller"
HOSTS = {f"kafka{number}.test": f"{ACCOUNT}:role/kafka{number}" for number in (1, 2)}
ARN = "arn:aws:kms:eu-central-1:123456789012:key/00000000-0000-0000-0000-000000000000"
USE = ["kms:Decrypt", "kms:Encrypt"]
OTHER_USE = ["kms:GenerateDataKey", "kms:GenerateDataKeyWithoutPlaintext", "kms:ReEncryptFrom"]
POLICY = kms_policy.build_wrapping_key_policy(
    ARN, "payments", KmsKeyPrincipals(ADMIN, CONTROLLER, HOSTS)
)


def allowed(policy, principal, action, context=None):
    """Evaluate a policy as AWS does: an explicit deny wins, otherwise an allow is required."""
    given = {
        f"kms:EncryptionContext:{k}": v for k, v in (context.as_dict() if context else {}).items()
    }
    effects = set()
    for statement in policy["Statement"]:
        who = statement.get("Principal", {"AWS": principal})["AWS"]
        conditions = statement.get("Condition", {})
        if (
            who in ("*", principal)
            and any(fnmatchcase(action, pattern) for pattern in statement["Action"])
            and all(given.get(k) == v for k, v in conditions.get("StringEquals", {}).items())
            and all((k in given) != (v == "true") for k, v in conditions.get("Null", {}).items())
        ):
            effects.add(statement["Effect"])
    return effects == {"Allow"}


def context(**changed):
    values = {"cluster": "payments", "host": "kafka1.test", "volume": "main", "purpose": "volume"}
    return KeyContext(**(values | changed))


def test_administrators_can_manage_the_key_but_not_use_it():
    for principal in (ADMIN, f"{ACCOUNT}:root"):
        assert allowed(POLICY, principal, "kms:PutKeyPolicy")
        assert allowed(POLICY, principal, "kms:CancelKeyDeletion")
        for action in (*USE, *OTHER_USE, "kms:CreateGrant"):
            assert not allowed(POLICY, principal, action, context())


@pytest.mark.parametrize("policy", [POLICY, kms_policy.build_operator_kms_policy(ARN, "payments")])
def test_operator_can_use_the_key_only_for_its_own_cluster(policy):
    assert allowed(policy, CONTROLLER, "kms:DescribeKey")
    for action in USE:
        for purpose in ("volume", "recovery", "header"):
            assert allowed(policy, CONTROLLER, action, context(purpose=purpose))
        assert not allowed(policy, CONTROLLER, action, context(cluster="orders"))
        assert not allowed(policy, CONTROLLER, action)
    for action in ("kms:PutKeyPolicy", "kms:ScheduleKeyDeletion", "kms:CreateGrant"):
        assert not allowed(policy, CONTROLLER, action, context())


@pytest.mark.parametrize(
    "policy", [POLICY, kms_policy.build_host_kms_policy(ARN, "payments", "kafka1.test")]
)
def test_host_unwraps_its_own_volume_keys_only(policy):
    role = HOSTS["kafka1.test"]
    assert allowed(policy, role, "kms:Decrypt", context())
    assert allowed(policy, role, "kms:Decrypt", context(volume="data1"))
    for other in (
        context(host="kafka2.test"),
        context(cluster="orders"),
        context(purpose="recovery"),
        context(purpose="header"),
        None,
    ):
        assert not allowed(policy, role, "kms:Decrypt", other)
    for action in (*USE[1:], "kms:DescribeKey", "kms:CreateGrant", "kms:PutKeyPolicy"):
        assert not allowed(policy, role, action, context())


def test_other_roles_are_denied_every_action():
    for action in (*USE, "kms:DescribeKey", "kms:PutKeyPolicy"):
        assert not allowed(POLICY, f"{ACCOUNT}:role/other", action, context())


def test_kms_accepts_the_generated_key_policy(kms):
    arn = kms.create_key(Policy=json.dumps(POLICY))["KeyMetadata"]["Arn"]
    stored = kms.get_key_policy(KeyId=arn, PolicyName="default")["Policy"]
    assert json.loads(stored) == POLICY
    assert len({statement["Sid"] for statement in POLICY["Statement"]}) == len(POLICY["Statement"])
    assert all(statement["Sid"].isalnum() for statement in POLICY["Statement"])


def test_key_policy_above_the_aws_size_limit_is_refused():
    def printed(hosts):
        roles = {f"kafka{number}": f"{ACCOUNT}:role/kafka{number}" for number in range(hosts)}
        whole = kms_policy.build_wrapping_key_policy(
            ARN, "payments", KmsKeyPrincipals(ADMIN, CONTROLLER, roles)
        )
        return kms_policy.format_policy_json(whole, "fewer hosts")

    assert "\n" in printed(3)
    assert len(printed(80)) <= 32 * 1024
    with pytest.raises(PolicyError, match="AWS allows at most 32768: fewer hosts"):
        printed(120)
