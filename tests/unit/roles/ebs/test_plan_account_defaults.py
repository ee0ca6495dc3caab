"""No setting harms the other users of an AWS account."""

import json

import pytest

from strongbox.roles.ebs.plan import EbsRefusedError
from tests.support.aws.simulated import REGION, allow, printed_policy

RESET = f"aws ec2 reset-ebs-default-kms-key-id --region {REGION}"


@pytest.fixture
def other(cloud):
    return cloud.add_role("autoscaling", [allow("ec2:*")])


def gets_a_volume(cloud, role):
    """Return whether a role gets an encrypted volume with the account's defaults."""
    cloud.settle()
    ec2 = cloud.session(role).client("ec2")
    name = ec2.create_volume(AvailabilityZone=f"{REGION}a", Size=1)["VolumeId"]
    cloud.settle()
    return cloud.timeline.current["volume"].get(name, {}).get("Encrypted", False)


def admit(cloud, key, role):
    """Add a statement to the key's policy by hand."""
    kms = cloud.admin("kms")
    policy = json.loads(kms.get_key_policy(KeyId=key)["Policy"])
    policy["Statement"].append(allow("kms:*") | {"Principal": {"AWS": role.arn}})
    kms.put_key_policy(KeyId=key, Policy=json.dumps(policy))


def policy_of(cloud, key):
    cloud.settle()
    return cloud.admin("kms").get_key_policy(KeyId=key)["Policy"]


@pytest.mark.parametrize("has_own_default", [False, True])
def test_enabling_encryption_by_default_keeps_the_accounts_default_key(
    cloud, broker, other, has_own_default
):
    if has_own_default:
        other.policy.append(allow("kms:*"))
        own = cloud.admin("kms").create_key()["KeyMetadata"]["Arn"]
        broker.ec2.modify_ebs_default_kms_key_id(KmsKeyId=own)
    before = broker.ec2.get_ebs_default_kms_key_id()["KmsKeyId"]
    broker.declare(encryption_by_default=True)
    broker.provision()
    assert gets_a_volume(cloud, other)
    assert broker.ec2.get_ebs_default_kms_key_id()["KmsKeyId"] == before
    assert RESET not in "".join(broker.messages)


@pytest.mark.parametrize("is_still_set", [False, True])
def test_cluster_key_set_as_account_default_by_an_earlier_release_is_reported(
    cloud, broker, other, is_still_set
):
    key = broker.ensure_key()
    broker.ec2.modify_ebs_default_kms_key_id(KmsKeyId=key)
    broker.ec2.enable_ebs_encryption_by_default()
    assert not gets_a_volume(cloud, other)
    broker.declare(encryption_by_default=is_still_set)
    broker.provision()
    assert RESET in "".join(broker.messages)

    broker.ec2.reset_ebs_default_kms_key_id()
    broker.messages.clear()
    broker.provision()
    assert RESET not in "".join(broker.messages)
    assert gets_a_volume(cloud, other)


def test_encryption_by_default_is_refused_while_the_cluster_key_is_the_default(cloud, broker):
    broker.ec2.modify_ebs_default_kms_key_id(KmsKeyId=broker.ensure_key())
    cloud.settle()
    broker.declare(encryption_by_default=True)
    with pytest.raises(EbsRefusedError, match=f"is not turned on.*{RESET}"):
        broker.provision()


@pytest.mark.parametrize("shared_as", ["default", "volume", "snapshot"])
def test_foreign_key_policy_statements_are_kept_while_others_use_the_key(
    cloud, broker, other, shared_as
):
    key = broker.ensure_key()
    cloud.settle()
    if shared_as == "default":
        broker.ec2.modify_ebs_default_kms_key_id(KmsKeyId=key)
    else:
        volume = broker.create_volume({}, Encrypted=True, KmsKeyId=key)
    if shared_as == "snapshot":
        broker.ec2.create_snapshot(VolumeId=volume)
        broker.ec2.delete_volume(VolumeId=volume)
    admit(cloud, key, other)
    broker.declare(key_administrators=(cloud.roles["security"].arn,))
    broker.ensure_key()
    assert other.arn in policy_of(cloud, key)
    assert cloud.roles["security"].arn in policy_of(cloud, key)
    assert "statements that strongbox did not write. They are kept" in "".join(broker.messages)


def test_unneeded_foreign_key_policy_statement_is_removed(cloud, broker, other):
    broker.provision()
    ((name, volume),) = broker.truth().items()
    broker.ec2.create_snapshot(VolumeId=name)
    admit(cloud, volume["KmsKeyId"], other)
    broker.provision()
    assert other.arn not in policy_of(cloud, volume["KmsKeyId"])


def test_provisioning_works_without_the_get_ebs_default_kms_key_id_permission(cloud, broker):
    cloud.provisioner.policy = printed_policy(without=["ec2:GetEbsDefaultKmsKeyId"])
    broker.provision()
    cloud.settle()
    broker.provision()
    assert len(broker.zeroed) == 1
