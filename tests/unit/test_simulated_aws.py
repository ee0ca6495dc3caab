"""The simulated AWS is strict in each way that the EBS tests rely on."""

import json
import os
import subprocess
import sys
from unittest.mock import Mock

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.kms_key_policy import build_ebs_key_policy
from tests.support.aws.simulated import (
    ACCOUNT,
    REGION,
    SimulatedAws,
    allow,
    deny,
    printed_policy,
    sessions,
)
from tests.support.aws.simulated.disks import DiskInUseError
from tests.support.execution.speed import HANGS_S

NEW = {"AvailabilityZone": f"{REGION}a", "Size": 1}


@pytest.fixture
def aws():
    """Return a simulated AWS without delays or throttling. Tests that need them turn them on."""
    return SimulatedAws(lag_s=0, busy=0)


def client(aws, service, role=None):
    return aws.session(role).client(service, config=Config(retries={"total_max_attempts": 1}))


def error_of(call, **parameters):
    try:
        call(**parameters)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


def create_key(aws, *more):
    """Create a KMS key with strongbox's policy plus `more` for the operator, and return its ARN."""
    policy = build_ebs_key_policy(ACCOUNT, REGION, [], [aws.provisioner.arn])
    policy["Statement"] += [item | {"Principal": {"AWS": aws.provisioner.arn}} for item in more]
    return aws.admin("kms").create_key(Policy=json.dumps(policy))["KeyMetadata"]["Arn"]


def states(aws, volume):
    where = [{"Name": "volume-id", "Values": [volume]}]
    return [item["State"] for item in aws.admin("ec2").describe_volumes(Filters=where)["Volumes"]]


def test_the_operator_has_only_the_printed_permissions(aws):
    ec2, volume = client(aws, "ec2"), aws.admin("ec2").create_volume(**NEW)["VolumeId"]
    instance = aws.launch()["InstanceId"]
    assert error_of(ec2.terminate_instances, InstanceIds=[instance]) == "UnauthorizedOperation"
    assert error_of(ec2.create_snapshot, VolumeId=volume, DryRun=True) == "DryRunOperation"
    aws.provisioner.policy = printed_policy("Volumes", without=["ec2:CreateTags"])
    assert error_of(ec2.create_snapshot, VolumeId=volume, DryRun=True) == "UnauthorizedOperation"
    tags = [{"ResourceType": "volume", "Tags": [{"Key": "a", "Value": "b"}]}]
    assert error_of(ec2.create_volume, **NEW) == ""
    assert error_of(ec2.create_volume, **NEW, TagSpecifications=tags) == "UnauthorizedOperation"
    assert aws.denied == ["ec2:TerminateInstances", "ec2:CreateSnapshot", "ec2:CreateTags"]


def test_documented_iam_policy_restricts_which_volumes_can_be_deleted(aws):
    ec2, volume = client(aws, "ec2"), aws.admin("ec2").create_volume(**NEW)["VolumeId"]
    assert error_of(ec2.delete_volume, VolumeId=volume) == "UnauthorizedOperation"
    ec2.create_tags(Resources=[volume], Tags=[{"Key": "strongbox:state", "Value": "replaced"}])
    ec2.delete_volume(VolumeId=volume)
    assert states(aws, volume) == ["deleting"]


def test_volume_disappears_if_its_kms_key_denies_the_caller(aws):
    key, other = create_key(aws), aws.add_role("other", [allow("*")])
    mine, theirs = (
        client(aws, "ec2", role).create_volume(**NEW, Encrypted=True, KmsKeyId=key)["VolumeId"]
        for role in (aws.provisioner, other)
    )
    assert states(aws, mine) == states(aws, theirs) == ["creating"]
    aws.settle()
    assert (states(aws, mine), states(aws, theirs)) == (["available"], [])
    where = {"VolumeId": mine, "InstanceId": aws.launch()["InstanceId"], "Device": "/dev/sdf"}
    assert error_of(client(aws, "ec2", other).attach_volume, **where) == "CustomerKeyHasBeenRevoked"
    assert error_of(client(aws, "ec2").attach_volume, **where) == ""


@pytest.mark.parametrize(
    ("of_old", "of_new", "state"),
    [
        (allow("kms:*"), allow("kms:*"), "completed"),
        (deny("kms:ReEncryptFrom"), allow("kms:*"), "error"),
        (allow("kms:*"), deny("kms:GenerateDataKey"), "error"),
    ],
)
def test_snapshot_copy_without_kms_permissions_fails_asynchronously_with_a_reason(
    aws, of_old, of_new, state
):
    admin = aws.admin("ec2")
    volume = admin.create_volume(**NEW, Encrypted=True, KmsKeyId=create_key(aws, of_old))
    source = admin.create_snapshot(VolumeId=volume["VolumeId"])["SnapshotId"]
    aws.provisioner.policy.append(allow("ec2:CopySnapshot"))
    name = client(aws, "ec2").copy_snapshot(
        SourceRegion=REGION, SourceSnapshotId=source, Encrypted=True,
        KmsKeyId=create_key(aws, of_new),
    )["SnapshotId"]  # fmt: skip
    assert admin.describe_snapshots(SnapshotIds=[name])["Snapshots"][0]["State"] == "pending"
    aws.settle()
    (copy,) = admin.describe_snapshots(SnapshotIds=[name])["Snapshots"]
    assert (copy["State"], "StateMessage" in copy) == (state, state == "error")
    assert copy["VolumeId"] != volume["VolumeId"]


def test_a_key_policy_must_name_existing_roles_and_not_lock_its_author_out(aws):
    kms, root = client(aws, "kms"), f"arn:aws:iam::{ACCOUNT}:root"
    for principals, code in (
        ([root], ""),
        ([root, aws.arn("iam", "role/absent")], "MalformedPolicyDocumentException"),
        ([aws.roles["security"].arn], "MalformedPolicyDocumentException"),
    ):
        policy = {"Statement": [allow("kms:*") | {"Principal": {"AWS": principals}}]}
        assert error_of(kms.create_key, Policy=json.dumps(policy)) == code


def test_cross_account_kms_key_needs_both_key_policy_and_iam_policy(aws):
    policy = {"Statement": [allow("kms:*") | {"Principal": {"AWS": aws.provisioner.arn}}]}
    made = aws.admin("kms", "999999999999").create_key(Policy=json.dumps(policy))
    kms, key = client(aws, "kms"), made["KeyMetadata"]["Arn"]
    assert error_of(kms.describe_key, KeyId=key) == ""
    assert error_of(kms.list_resource_tags, KeyId=key) == "AccessDeniedException"
    aws.provisioner.policy = []
    assert error_of(kms.describe_key, KeyId=key) == "AccessDeniedException"


def test_describe_calls_are_eventually_consistent():
    aws = SimulatedAws(busy=0)
    ec2, kms = client(aws, "ec2"), client(aws, "kms")
    volume, key = ec2.create_volume(**NEW)["VolumeId"], kms.create_key()["KeyMetadata"]["Arn"]

    def found(call, **parameters):
        return "".join("n" if error_of(call, **parameters) else "y" for _ in range(30))

    assert "yn" in found(ec2.describe_volumes, VolumeIds=[volume])
    assert "yn" in found(kms.describe_key, KeyId=key)
    aws.settle()
    assert "n" not in found(ec2.describe_volumes, VolumeIds=[volume])


def test_a_client_token_returns_the_same_volume_after_a_lost_response(aws):
    ec2 = client(aws, "ec2")
    aws.fail_next("CreateVolume", after_effect=True)
    assert error_of(ec2.create_volume, **NEW, ClientToken="a") == "InternalError"
    (made,) = aws.admin("ec2").describe_volumes()["Volumes"]
    assert ec2.create_volume(**NEW, ClientToken="a")["VolumeId"] == made["VolumeId"]
    larger = NEW | {"Size": 2}
    assert error_of(ec2.create_volume, **larger, ClientToken="a") == "IdempotentParameterMismatch"


def test_calls_are_throttled_by_rate_and_by_other_users(aws):
    kms = client(aws, "kms")
    assert [error_of(kms.create_key) for _ in range(6)] == [""] * 5 + ["ThrottlingException"]
    aws.clock.sleep(1)
    assert error_of(kms.create_key) == ""
    ec2 = client(SimulatedAws(), "ec2")
    codes = {error_of(ec2.describe_volumes, MaxResults=5) for _ in range(100)}
    assert codes == {"", "RequestLimitExceeded"}


def test_lists_come_in_unordered_pages_that_can_be_empty(aws):
    made = [aws.admin("ec2").create_volume(**NEW)["VolumeId"] for _ in range(30)]
    paginator = client(aws, "ec2").get_paginator("describe_volumes")
    pages = [[item["VolumeId"] for item in page["Volumes"]] for page in paginator.paginate()]
    listed = [name for page in pages for name in page]
    assert [] in pages
    assert listed != made
    assert sorted(listed) == sorted(made)


def test_unwritten_blocks_are_random_and_snapshots_keep_what_was_written(aws, tmp_path):
    aws.disks.folder, ec2 = tmp_path, aws.admin("ec2")
    volume = ec2.create_volume(**NEW, Encrypted=True)["VolumeId"]
    image = aws.disks.image(volume, 8192)
    assert len(set(image.read_bytes())) == 256
    image.write_bytes(b"data" + image.read_bytes()[4:])
    snapshot = ec2.create_snapshot(VolumeId=volume)["SnapshotId"]
    restored = ec2.create_volume(**NEW, SnapshotId=snapshot)["VolumeId"]
    assert aws.disks.image(restored, 8192).read_bytes() == image.read_bytes()


def test_nvme_names_change_and_volumes_outlive_their_instance(aws):
    ec2, instance = aws.admin("ec2"), aws.launch()["InstanceId"]
    volume = ec2.create_volume(**NEW)["VolumeId"]
    ec2.attach_volume(VolumeId=volume, InstanceId=instance, Device="/dev/sdf")
    before = aws.disks.nvme(instance)
    assert volume.replace("-", "") in [serial for _, serial, _ in before]
    aws.disks.reboot(instance)
    assert aws.disks.nvme(instance) != before
    ec2.terminate_instances(InstanceIds=[instance])
    assert [(item["VolumeId"], item["State"]) for item in ec2.describe_volumes()["Volumes"]] == [
        (volume, "available")
    ]
    elsewhere = {"InstanceId": aws.launch(zone="b")["InstanceId"], "Device": "/dev/sdf"}
    assert error_of(ec2.attach_volume, VolumeId=volume, **elsewhere) == "InvalidVolume.ZoneMismatch"


def test_volume_stays_attached_until_its_instance_releases_it(aws):
    ec2, instance = aws.admin("ec2"), aws.launch()["InstanceId"]
    volume = ec2.create_volume(**NEW)["VolumeId"]
    ec2.attach_volume(VolumeId=volume, InstanceId=instance, Device="/dev/sdf")
    aws.disks.on_detach = Mock(side_effect=DiskInUseError)
    ec2.detach_volume(VolumeId=volume)
    (busy,) = ec2.describe_volumes(VolumeIds=[volume])["Volumes"]
    assert (busy["State"], busy["Attachments"][0]["State"]) == ("in-use", "busy")
    aws.disks.on_detach = Mock()
    assert ec2.describe_volumes(VolumeIds=[volume])["Volumes"][0]["State"] == "available"


def test_restored_account_continues_with_the_saved_resources(aws, tmp_path):
    instance, key = aws.launch()["InstanceId"], create_key(aws)
    volume = aws.admin("ec2").create_volume(**NEW, Encrypted=True, KmsKeyId=key)["VolumeId"]
    aws.save(tmp_path / "account")
    restored = SimulatedAws()
    restored.restore(tmp_path / "account")
    assert restored.disks.nvme(instance) == aws.disks.nvme(instance)
    assert restored.admin("ec2").create_snapshot(VolumeId=volume)["KmsKeyId"] == key
    assert restored.admin("ec2").create_volume(**NEW)["VolumeId"] != volume


def test_same_seed_gives_the_same_simulation(monkeypatch):
    def run(seed):
        aws = SimulatedAws(seed, busy=0.3)
        aws.patch(monkeypatch)
        ours = EbsAwsClient(REGION, dry=False)
        volume = ours.send_request("ec2", "create_volume", **NEW, ClientToken="a")["VolumeId"]
        ours.wait_for_volume(volume, "available")
        return aws.calls, aws.clock.slept

    assert run(1) == run(1) != run(2)


def test_responses_in_this_process_equal_those_over_loopback(aws):
    aws.launch({"a": ""})
    volume = aws.admin("ec2").create_volume(**NEW, Encrypted=True)["VolumeId"]
    aws.admin("ec2").create_snapshot(VolumeId=volume)
    with aws.serve():
        session = sessions.new_session(f"admin-{ACCOUNT}", REGION)
        session.events.register_first("choose-signer", lambda **_: "v4")
        remote = session.client("ec2", endpoint_url=aws.url, config=Config(proxies={}))
        for name in ("describe_instances", "describe_volumes", "describe_snapshots"):
            direct, served = (getattr(it, name)() for it in (aws.admin("ec2"), remote))
            del direct["ResponseMetadata"], served["ResponseMetadata"]
            assert direct == served


def test_simulated_aws_is_reachable_from_another_process_over_loopback(aws):
    instance = aws.launch({"a": "b"}, address="10.0.0.7")
    script = (
        f"import boto3; ec2 = boto3.client('ec2', {REGION!r}); "
        "pages = ec2.get_paginator('describe_instances').paginate(); "
        "print(*pages.search('Reservations[].Instances[].PrivateDnsName'))"
    )
    with aws.serve():
        printed = subprocess.check_output(
            [sys.executable, "-c", script], env=os.environ | aws.environment(), timeout=HANGS_S
        )
    assert printed.decode().split() == [instance["PrivateDnsName"]]
