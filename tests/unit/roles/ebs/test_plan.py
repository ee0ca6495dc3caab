"""Planning of EBS volumes and KMS keys: what is created, and what is refused."""

import datetime
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.roles.ebs.aws_resource_types import (
    EbsDisk,
    KmsKeyState,
    ReencryptionStage,
    VolumeRef,
    ebs_device_path,
    make_idempotency_token,
)
from strongbox.roles.ebs.host_config import render_verified_volumes_file
from strongbox.roles.ebs.kms_key_policy import MANAGE, USE, build_ebs_key_policy, is_same_policy
from strongbox.roles.ebs.plan import (
    EbsRefusedError,
    KmsKeyStep,
    NvmeDisk,
    ObservedKmsKeys,
    explain_device_mismatch,
    find_free_device_name,
    find_nvme_device,
    find_usable_volume,
    plan_each_collecting_errors,
    plan_kms_key,
)
from strongbox.roles.ebs.settings import EbsSettings, EbsVolume
from tests.support.execution.thorough import examples
from tests.support.roles.ebs.plan import ACCOUNT, ARN, DISK, INSTANCE, ROLE, plan_or_refusal

OTHER_ARN = ARN.replace("1111-1111", "2222-2222")
PLACE = VolumeRef("payments", "kafka1.test", "main")
WANTED = EbsVolume(size_gib=100)
SETTINGS = EbsSettings(
    instance="i-0123456789abcdef0", region="eu-central-1", volumes={"main": WANTED},
    key_users=(ROLE,),
)  # fmt: skip
POLICY = build_ebs_key_policy(ACCOUNT, "eu-central-1", (), (ROLE,))
KEY = (SETTINGS, "alias/strongbox-payments-ebs", POLICY)
GOOD = KmsKeyState(ARN, rotation_days=365, policy=POLICY)


def plan(*tagged, key=ARN, instance=INSTANCE):
    instances = {INSTANCE.id: instance} if instance else {}
    return plan_or_refusal(find_usable_volume, PLACE, SETTINGS, key, instances, {PLACE: tagged})


def wanted(**settings):
    return SETTINGS.model_copy(update=settings), *KEY[1:]


def test_matching_volume_is_kept_and_a_missing_one_is_planned():
    assert plan(DISK) == DISK and DISK.is_attached
    assert plan() is None


@pytest.mark.parametrize(
    "change",
    [
        {"state": "available", "attached_to": (), "attachment": ""},
        {"state": "creating", "attached_to": (), "attachment": ""},
        {"attachment": "attaching"},
        {"attachment": "detaching"},
    ],
)
def test_existing_volume_that_is_not_attached_yet_is_reused(change):
    disk = replace(DISK, **change)
    assert plan(disk) == disk and not disk.is_attached


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"encrypted": False, "key": ""}, "is not encrypted"),
        ({"key": OTHER_ARN}, f"is encrypted under {OTHER_ARN}, not under {ARN}"),
        ({"key": ""}, "under an unknown key"),
        ({"attached_to": ("i-0000000000000000f",)}, "is attached to i-0000000000000000f"),
        ({"attached_to": (INSTANCE.id, "i-0000000000000000f")}, "is attached to"),
        ({"zone": "eu-central-1b"}, "is in eu-central-1b"),
        ({"state": "error"}, "is in state error"),
        ({"state": "deleting"}, "is deleting"),
        ({"iops": 4000}, "iops is 4000, declared 3000"),
        ({"type": "gp2"}, "type is gp2, declared gp3"),
        ({"stage": ReencryptionStage.COPY}, "a re-encryption is not finished"),
        ({"stage": ReencryptionStage.SWAPPED}, "a re-encryption is not finished"),
        ({"stage": None}, "a re-encryption is not finished"),
        (
            {"stage": ReencryptionStage.REPLACED},
            "is marked as replaced but its replacement no longer exists",
        ),
    ],
)
def test_mismatching_volume_is_refused_in_one_line_with_its_id(change, message):
    found = plan(replace(DISK, **change))
    assert isinstance(found, EbsRefusedError)
    assert message in str(found)
    assert DISK.id in str(found)
    assert "\n" not in str(found)


def test_duplicate_tags_or_a_missing_instance_or_key_are_refused():
    twin = replace(DISK, id="vol-0fedcba9876543210")
    assert f"{DISK.id}, {twin.id} all have this volume's tags" in str(plan(DISK, twin))
    assert "there is no i-0123456789abcdef0" in str(plan(DISK, instance=None))
    assert "is terminated" in str(plan(instance=replace(INSTANCE, state="terminated")))
    assert "the KMS key, which does not exist yet" in str(plan(DISK, key=None))


disks = st.builds(
    EbsDisk,
    id=st.sampled_from(["vol-00000001", "vol-00000002", "vol-00000003"]),
    state=st.sampled_from(["creating", "available", "in-use", "deleting", "deleted", "error"]),
    zone=st.sampled_from(["eu-central-1a", "eu-central-1b"]),
    encrypted=st.booleans(),
    key=st.sampled_from(["", ARN, OTHER_ARN]),
    size_gib=st.sampled_from([100, 100, 50]),
    type=st.just("gp3"),
    iops=st.just(3000),
    throughput_mib=st.just(125),
    attached_to=st.sampled_from([(), (INSTANCE.id,), ("i-0000000f",), (INSTANCE.id, "i-0000000f")]),
    attachment=st.sampled_from(["", "attached", "attaching", "detaching"]),
    stage=st.sampled_from([*ReencryptionStage, ReencryptionStage.CURRENT, None]),
)


@examples(80)
@given(st.lists(disks, max_size=3), st.sampled_from([ARN, None]))
def test_plan_returns_only_a_current_encrypted_volume_or_a_refusal(tagged, key):
    found = plan(*tagged, key=key)
    if isinstance(found, EbsRefusedError):
        assert str(found).count("\n") == 0
        return
    # A new volume is planned only if none has these tags, in any state.
    assert (found is None) == (not tagged)
    if found is not None:
        assert found in tagged
        assert found.stage is ReencryptionStage.CURRENT
        assert found.encrypted
        assert found.key == key is not None
        assert found.state in ("creating", "available", "in-use")
        assert set(found.attached_to) <= {INSTANCE.id}
        assert sum(disk.stage is ReencryptionStage.CURRENT for disk in tagged) == 1


# The key


def test_kms_key_steps_are_create_alias_rotation_and_only_those_missing():
    made = [KmsKeyStep.CREATE, KmsKeyStep.ALIAS, KmsKeyStep.ROTATION]
    assert plan_kms_key(*KEY, ObservedKmsKeys(None)) == made
    assert plan_kms_key(*KEY, ObservedKmsKeys(None, (GOOD,))) == [KmsKeyStep.ALIAS]
    assert plan_kms_key(*KEY, ObservedKmsKeys(GOOD)) == []
    assert plan_kms_key(*wanted(rotation_days=0), ObservedKmsKeys(None)) == made[:2]


@pytest.mark.parametrize(
    ("change", "steps"),
    [
        ({"rotation_days": None}, [KmsKeyStep.ROTATION]),
        ({"rotation_days": 90}, [KmsKeyStep.ROTATION]),
        ({"policy": {}}, [KmsKeyStep.POLICY]),
        ({"policy": {}, "is_managed": False}, []),
        ({"rotation_days": 90, "is_managed": False}, []),
    ],
)
def test_drifted_key_rotation_or_policy_is_corrected(change, steps):
    assert plan_kms_key(*KEY, ObservedKmsKeys(replace(GOOD, **change))) == steps


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"state": "Disabled"}, "is disabled"),
        ({"state": "PendingDeletion"}, "is pending deletion"),
        ({"state": "PendingImport"}, "is in state PendingImport"),
        ({"manager": "AWS"}, "is an AWS managed key"),
        ({"spec": "RSA_4096"}, "EBS needs a symmetric encryption key"),
        ({"usage": "GENERATE_VERIFY_MAC"}, "EBS needs a symmetric encryption key"),
        ({"is_managed": False, "rotation_days": None}, "does not rotate"),
    ],
)
def test_unusable_kms_key_is_refused(change, message):
    found = plan_or_refusal(plan_kms_key, *KEY, ObservedKmsKeys(replace(GOOD, **change)))
    assert isinstance(found, EbsRefusedError)
    assert message in str(found)


def test_ambiguous_or_conflicting_kms_key_is_refused():
    other = replace(GOOD, arn=OTHER_ARN)
    pinned = wanted(kms_key=ARN)
    assert "refers to" in str(
        plan_or_refusal(plan_kms_key, *pinned, ObservedKmsKeys(other, by_pin=GOOD))
    )
    assert plan_kms_key(*pinned, ObservedKmsKeys(None, by_pin=GOOD)) == [KmsKeyStep.ALIAS]
    assert (
        plan_kms_key(*pinned, ObservedKmsKeys(None, by_pin=replace(GOOD, is_managed=False))) == []
    )
    assert "2 keys have this" in str(
        plan_or_refusal(plan_kms_key, *KEY, ObservedKmsKeys(None, (GOOD, other)))
    )


def test_empty_ebs_key_users_is_refused():
    nobody = wanted(key_users=())
    assert "ebs_key_users" in str(plan_or_refusal(plan_kms_key, *nobody, ObservedKmsKeys(None)))
    assert "ebs_key_users" in str(
        plan_or_refusal(plan_kms_key, *nobody, ObservedKmsKeys(replace(GOOD, policy={})))
    )


def test_all_refusals_are_collected_into_one_error():
    def halve(number):
        if number % 2:
            raise EbsRefusedError(f"{number} is odd")
        return number // 2

    assert plan_each_collecting_errors([2, 4], halve) == {2: 1, 4: 2}
    assert (
        str(plan_or_refusal(plan_each_collecting_errors, [1, 2, 3], halve)) == "1 is odd\n3 is odd"
    )


def test_encryption_by_default_is_enabled_only_when_declared():
    asked = wanted(encryption_by_default=True)
    off = ObservedKmsKeys(GOOD, default_on=False, default_key="alias/aws/ebs")
    assert plan_kms_key(*KEY, off) == []
    assert plan_kms_key(*asked, off) == [KmsKeyStep.DEFAULT_ON]
    assert plan_kms_key(*asked, ObservedKmsKeys(GOOD, default_on=True, default_key=ARN)) == []


def test_key_policy_separates_administration_from_use():
    policy = build_ebs_key_policy(ACCOUNT, "eu-central-1", (ROLE + "-admin",), (ROLE,))
    for statement in policy["Statement"]:
        actions = statement["Action"]
        actions = {actions} if isinstance(actions, str) else set(actions)
        assert not any("*" in action for action in actions)
        if ROLE + "-admin" in statement["Principal"]["AWS"]:
            assert not actions & {*USE, "kms:CreateGrant"} - {"kms:DescribeKey"}
        if "kms:Decrypt" in actions or "kms:CreateGrant" in actions:
            assert statement["Condition"]["StringEquals"] == {
                "kms:CallerAccount": ACCOUNT,
                "kms:ViaService": ["ec2.eu-central-1.amazonaws.com"],
            }
        if "kms:CreateGrant" in actions:
            assert statement["Condition"]["Bool"] == {"kms:GrantIsForAWSResource": "true"}
    assert "kms:CreateGrant" not in MANAGE


def test_china_partition_policy_lists_both_ec2_service_names():
    text = str(build_ebs_key_policy(ACCOUNT, "cn-north-1", (), (ROLE,), "aws-cn"))
    assert "['ec2.cn-north-1.amazonaws.com', 'ec2.cn-north-1.amazonaws.com.cn']" in text


def test_policy_comparison_ignores_order_and_list_versus_string():
    one = {"Statement": [{"Action": ["b", "a"], "Principal": {"AWS": ["x"]}}]}
    assert is_same_policy(one, {"Statement": {"Principal": {"AWS": "x"}, "Action": ["a", "b"]}})
    both = [{"Sid": "x", "Effect": "Deny"}, {"Effect": "Allow", "Sid": "y"}]
    turned = [dict(reversed(item.items())) for item in both]
    assert is_same_policy({"Statement": both}, {"Statement": turned})
    assert not is_same_policy(one, {"Statement": [{"Action": ["a"], "Principal": {"AWS": "x"}}]})


# The host


EBS = "Amazon Elastic Block Store"
STORE = "Amazon EC2 NVMe Instance Storage"


def test_nvme_device_of_an_ebs_volume_is_found_by_its_serial():
    right = NvmeDisk("nvme2n1", "vol0123456789abcdef0", EBS)
    others = [NvmeDisk("nvme0n1", "vol0fedcba9876543210", EBS), NvmeDisk("nvme1n1", "AWS12", STORE)]
    assert find_nvme_device(PLACE, DISK.id, [*others, right]) == "nvme2n1"
    assert "no NVMe disk with the serial" in str(
        plan_or_refusal(find_nvme_device, PLACE, DISK.id, others)
    )
    twice = [right, replace(right, name="nvme3n1")]
    assert "nvme2n1, nvme3n1 all have" in str(
        plan_or_refusal(find_nvme_device, PLACE, DISK.id, twice)
    )
    disguised = replace(right, model=STORE)
    assert "not an EBS volume" in str(
        plan_or_refusal(find_nvme_device, PLACE, DISK.id, [disguised])
    )


def test_device_paths_names_and_the_volume_record_have_the_expected_format():
    assert ebs_device_path(DISK.id) == (
        "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol0123456789abcdef0"
    )
    assert explain_device_mismatch(PLACE, DISK.id, ebs_device_path(DISK.id)) == ""
    assert explain_device_mismatch(PLACE, DISK.id, f"{ebs_device_path(DISK.id)}_1") == ""
    assert DISK.id in explain_device_mismatch(PLACE, DISK.id, ebs_device_path("vol-00000000"))
    assert find_free_device_name(["/dev/xvda", "/dev/xvdf", "/dev/sdg"]) == "/dev/sdh"
    assert find_free_device_name([f"/dev/sd{letter}" for letter in "fghijklmnop"]) is None
    _, file = render_verified_volumes_file({"vol-2": "b", "vol-1": "a"})
    assert file.content == b"vol-1 a\nvol-2 b\n"


def test_idempotency_token_is_stable_only_for_the_same_volume_request():
    now = datetime.datetime(2026, 1, 1, 10, 59, tzinfo=datetime.UTC)
    token = make_idempotency_token(PLACE, "a", WANTED, now)
    assert len(token) <= 64
    assert token == make_idempotency_token(PLACE, "a", WANTED, now.replace(minute=50))
    different = [
        make_idempotency_token(replace(PLACE, volume="data1"), "a", WANTED, now),
        make_idempotency_token(PLACE, "b", WANTED, now),
        make_idempotency_token(PLACE, "a", EbsVolume(size_gib=101), now),
        make_idempotency_token(PLACE, "a", WANTED, now.replace(minute=49)),
    ]
    assert len({token, *different}) == 5
