"""deploys/ebs_reencrypt.py against the simulated AWS."""

import json
import shutil
from dataclasses import replace

import pytest

from strongbox.roles.ebs.aws_client import EbsAwsClient, SnapshotPurpose, _snapshot_labels
from strongbox.roles.ebs.aws_error_messages import AwsError
from strongbox.roles.ebs.aws_resource_types import COPY_OF, STATE
from strongbox.roles.ebs.plan import EbsRefusedError
from tests.support.aws.simulated import REGION, SimulatedAws, allow, deny, printed_policy
from tests.support.aws.simulated.ec2 import tags_of
from tests.support.execution.thorough import THOROUGH
from tests.support.roles.ebs.simulated_host import SimulatedHost

# The events of a run once the key exists, after each of which it can be killed.
TRIED, DETACHED, SNAPSHOT, CREATED, LAST = 3, 7, 8, 9, 17


def begin(broker, **more):
    """Return the key, and the volume that the broker runs on."""
    key, old = broker.ensure_key(), broker.run_on(broker.create_volume(**more))
    broker.cloud.settle()
    broker.cloud.calls.clear()
    return key, old


def assert_moved(broker, key, old):
    """Check that the broker runs on a full copy of *old* under the key, and return the copy."""
    volumes = broker.truth()
    (new,) = [name for name, item in volumes.items() if tags_of(item)[STATE] == "current"]
    assert volumes[new]["KmsKeyId"] == key
    assert broker.runs_on(new)
    assert tags_of(volumes[new])["strongbox:node"] == "kafka-1"
    assert (tags_of(volumes[old])[STATE], volumes[old]["State"]) == ("replaced", "available")
    source = broker.truth("Snapshot")[volumes[new]["SnapshotId"]]
    assert (source["VolumeId"], source["Description"].split(", ")[1]) == (old, "to be encrypted")
    return new


def old_key(cloud, *actions):
    """Return another key, whose policy allows the provisioner these actions."""
    statements = [
        allow("kms:PutKeyPolicy") | {"Principal": {"AWS": cloud.arn("iam", "root")}},
        allow(*actions) | {"Principal": {"AWS": cloud.provisioner.arn}},
    ]
    made = cloud.admin("kms").create_key(Policy=json.dumps({"Statement": statements}))
    return {"Encrypted": True, "KmsKeyId": made["KeyMetadata"]["Arn"]}


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_printed_iam_permissions_suffice_for_reencryption(cloud, broker, is_encrypted):
    actions = [item["Action"][0] for item in printed_policy("Re-encryption from another key")]
    key, old = begin(broker, **(old_key(cloud, *actions) if is_encrypted else {}))
    cloud.denied.clear()
    broker.reencrypt()
    new = assert_moved(broker, key, old)
    assert cloud.changes == [
        "CreateSnapshot", "CreateVolume", "DeleteVolume",
        "DetachVolume", "CreateSnapshot", "CreateVolume", "AttachVolume", *["CreateTags"] * 3,
    ]  # fmt: skip
    assert [tags_of(item)["cost"] for item in broker.truth("Snapshot").values()] == ["42"] * 2
    assert broker.zeroed == []

    with pytest.raises(EbsRefusedError):
        broker.delete_old(new)
    broker.delete_old(old)
    assert ([*broker.truth()], broker.truth("Snapshot")) == ([new], {})
    assert cloud.denied == []


def test_volume_that_is_still_in_use_is_not_detached_by_a_repeated_run(cloud, broker):
    key, old = broker.start_from(begin)
    (broker.root / "held").touch()
    for _ in range(2):
        with pytest.raises(AssertionError, match=f"{broker.device_of(old)} .* is still in use"):
            broker.reencrypt()
    assert "DetachVolume" not in cloud.changes
    (broker.root / "held").unlink()
    broker.reencrypt()
    assert_moved(broker, key, old)


@pytest.mark.parametrize("is_seen_by_the_probe", [False, True])
def test_volume_that_the_host_does_not_show_is_not_detached(
    cloud, broker, monkeypatch, is_seen_by_the_probe
):
    """As if ebs_instance named another instance, which may have the volume mounted."""
    broker.start_from(begin)
    for name in ("mounted", "running"):
        (broker.root / name).unlink()
    if is_seen_by_the_probe:
        seen = broker.observe()
        monkeypatch.setattr(broker, "observe", lambda: seen)
    shutil.rmtree(broker.root / "sys", ignore_errors=True)
    monkeypatch.setattr(cloud.disks, "write_sysfs", lambda *_: None)
    refusal = AssertionError if is_seen_by_the_probe else EbsRefusedError
    with pytest.raises(refusal, match="no NVMe disk with the serial"):
        broker.reencrypt()
    assert "DetachVolume" not in cloud.changes
    assert is_seen_by_the_probe or not cloud.changes


@pytest.mark.parametrize(
    "action", ["DetachVolume", "CreateSnapshot", "CreateVolume", "AttachVolume", "CreateTags"]
)
def test_missing_permission_is_found_before_the_broker_stops(cloud, broker, action):
    _, old = broker.start_from(begin)
    cloud.provisioner.policy.append(deny(f"ec2:{action}"))
    with pytest.raises(AwsError, match=f"did not stop the broker: .* perform: ec2:{action}"):
        broker.reencrypt()
    assert broker.runs_on(old)
    assert [*broker.truth()] == [old]


def test_iam_permissions_are_checked_again_after_a_killed_reencryption(cloud, broker):
    _, old = broker.start_from(begin)
    assert broker.is_killed(broker.reencrypt, TRIED)
    cloud.settle()
    cloud.provisioner.policy.append(deny("ec2:CreateSnapshot"))
    with pytest.raises(AwsError, match="ec2:CreateSnapshot"):
        broker.reencrypt()
    assert broker.runs_on(old)


def test_unusable_old_key_is_found_before_the_broker_stops(cloud, broker):
    encrypted = old_key(cloud, "kms:DescribeKey")
    _, old = begin(broker, **encrypted)
    with pytest.raises(AwsError, match=f"did not stop the broker: .*{encrypted['KmsKeyId']}"):
        broker.reencrypt()
    assert broker.runs_on(old)


def test_cluster_health_is_checked_again_before_the_broker_stops(cloud, broker):
    def gate():
        if cloud.changes:
            raise EbsRefusedError("another broker went down")

    _, old = broker.start_from(begin)
    with pytest.raises(EbsRefusedError, match="another broker went down"):
        broker.reencrypt(gate)
    assert broker.runs_on(old)


def test_reencryption_works_without_the_delete_volume_permission(cloud, broker):
    key, old = broker.start_from(begin)
    cloud.provisioner.policy = printed_policy(without=["ec2:DeleteVolume"])
    broker.reencrypt()
    new = assert_moved(broker, key, old)
    assert "ebs_delete_old will delete it" in "".join(broker.messages)
    cloud.provisioner.policy = printed_policy()
    broker.delete_old(old)
    assert [*broker.truth()] == [new]


@pytest.mark.parametrize("lag_s", [0, 5, 20] if THOROUGH else [20])
@pytest.mark.parametrize("at", range(1, LAST + 1) if THOROUGH else [2, DETACHED, SNAPSHOT, CREATED])
def test_rerun_finishes_reencryption_after_a_kill_at_any_step(monkeypatch, tmp_path, at, lag_s):
    cloud = SimulatedAws(seed=at, lag_s=lag_s)
    cloud.patch(monkeypatch)
    broker = SimulatedHost(cloud, monkeypatch, tmp_path)
    key, old = begin(broker)
    assert broker.is_killed(broker.reencrypt, at)
    broker.reencrypt()
    new = assert_moved(broker, key, old)
    broker.delete_old(old)
    assert ([*broker.truth()], broker.truth("Snapshot")) == ([new], {})


# Someone who may set tags


def halfway(broker, at):
    key, old = begin(broker)
    assert broker.is_killed(broker.reencrypt, at)
    broker.cloud.settle()
    return key, old


@pytest.mark.parametrize("of", ["another volume", "the same volume, earlier"])
def test_foreign_snapshot_with_matching_tags_is_neither_used_nor_deleted(broker, of):
    key, old = broker.start_from(halfway, DETACHED)
    if of == "another volume":
        source = {
            "VolumeId": broker.create_volume({}),
            "Description": f"{old} of h, to be encrypted",
        }
    else:
        source = {"VolumeId": old, "Description": "nightly backup"}
    planted = broker.ec2.create_snapshot(**source)["SnapshotId"]
    broker.tag(planted, {**broker.place.tags(), COPY_OF: old})
    broker.reencrypt()
    assert_moved(broker, key, old)
    broker.delete_old(old)
    assert [*broker.truth("Snapshot")] == [planted]


def test_outdated_snapshot_cannot_be_hidden_by_removing_its_tags(broker):
    _, old = broker.start_from(halfway, SNAPSHOT)
    *_, outdated = broker.truth("Snapshot")
    broker.run_on(old)
    broker.untag(outdated, *broker.place.tags())
    with pytest.raises(EbsRefusedError, match=f"attached again .* so {outdated} may lack"):
        broker.reencrypt()
    assert broker.runs_on(old)


@pytest.mark.parametrize("tag", ["", "vol-", "vol-1|e id|", "snap-0123"])
def test_copy_of_tag_that_is_no_volume_id_is_refused_before_any_step(broker, tag):
    _, old = broker.start_from(halfway, LAST - 2)
    (new,) = broker.truth().keys() - {old}
    broker.tag(new, {COPY_OF: tag})
    with pytest.raises(EbsRefusedError, match=f"{new}: the tag strongbox:copy-of is no volume ID"):
        broker.reencrypt()


@pytest.mark.parametrize("stage", ["copy", "swapped"])
@pytest.mark.parametrize("from_trial", [False, True])
def test_foreign_volume_tagged_as_the_copy_is_refused(broker, stage, from_trial):
    key, old = broker.start_from(halfway, DETACHED)
    source = {"SnapshotId": next(iter(broker.truth("Snapshot")))} if from_trial else {}
    tags = {**broker.place.tags(), COPY_OF: old, STATE: stage}
    planted = broker.create_volume(tags, Encrypted=True, KmsKeyId=key, **source)
    with pytest.raises(EbsRefusedError, match=f"{planted} is tagged as the copy, but was not"):
        broker.reencrypt()


def test_foreign_volume_tagged_as_the_original_is_refused(broker):
    _, old = broker.start_from(halfway, DETACHED)
    broker.untag(old, *broker.place.tags())
    planted = broker.create_volume()
    with pytest.raises(EbsRefusedError, match=f"its tags are on {planted}, .* lists {old}"):
        broker.reencrypt()


def test_reencryption_reuses_the_volume_copy_that_an_earlier_release_created(cloud, broker):
    key, old = broker.start_from(halfway, SNAPSHOT)
    (final,) = [
        name
        for name, item in broker.truth("Snapshot").items()
        if "trial" not in item["Description"]
    ]
    aws = EbsAwsClient(REGION, dry=False, clients={"ec2": broker.ec2})
    copy = broker.ec2.copy_snapshot(
        SourceRegion=REGION, SourceSnapshotId=final, Encrypted=True, KmsKeyId=key,
        **_snapshot_labels(broker.place, old, {}, SnapshotPurpose.ENCRYPTED_COPY),
    )["SnapshotId"]  # fmt: skip
    new = aws.create_volume(broker.place, broker.node.settings, key, f"{REGION}a", old, copy)
    broker.reencrypt()
    assert broker.runs_on(new)
    cloud.settle()
    broker.delete_old(old)
    assert broker.truth("Snapshot") == {}


def test_all_units_of_a_shared_host_stop_before_the_volume_is_unmounted(broker, monkeypatch):
    broker.start_from(begin)
    broker.node = replace(broker.node, stop_order=("kafka", "kafka-controller", "host-audit"))
    commands, run = [], broker._shell

    def record(command):
        commands.append(command.get_raw_value())
        if commands[-1].startswith("systemctl stop"):
            (broker.root / "running").touch()  # the simulated host has one flag for all units
        return run(command)

    monkeypatch.setattr(broker, "_shell", record)
    broker.reencrypt()
    assert commands[:3] == [f"systemctl stop {unit}.service" for unit in broker.node.stop_order]
    assert commands[3].endswith("'kafka kafka-controller host-audit'")
