"""The check volumes.ebs, which queries AWS."""

from dataclasses import replace

import pytest
from botocore.exceptions import EndpointConnectionError

from strongbox.compliance.check_types import bind_checks
from strongbox.roles.ebs import aws_client, evidence
from strongbox.roles.ebs.aws_resource_types import COPY_OF, HOST, STATE, VolumeRef
from strongbox.roles.volumes import checks
from strongbox.roles.volumes import evidence as volume_evidence
from strongbox.wiring import get_host_context
from strongbox.workflows.verify.evaluate import evaluate_check
from strongbox.workflows.verify.role_checks import CHECK_INPUTS
from tests.support.aws.simulated import printed_policy
from tests.support.aws.simulated.iam import deny
from tests.support.roles.ebs.provisioning import launch_cluster, load_inventory


def become_first_broker(broker):
    first = launch_cluster(broker.cloud, broker.monkeypatch)[0]
    broker.instance = first["InstanceId"]
    broker.node = replace(broker.node, hostname=first["PrivateDnsName"])
    broker.declare(instance=broker.instance)


def provision_first_broker(broker):
    become_first_broker(broker)
    broker.provision()


@pytest.fixture
def verify(cloud, broker, monkeypatch, tmp_path):
    """Returns the check's lines by outcome, for a cluster whose first broker is `broker`."""
    become_first_broker(broker)
    results = {}

    def once_per_run(key, compute):
        if key not in results:
            results[key] = compute()
        return results[key]

    monkeypatch.setattr(evidence, "once_per_run", once_per_run)

    def run(recorded=None, luks=(), before=lambda: None, **settings):
        results.clear()
        cloud.settle()
        recorded = recorded or broker.observe().verified
        (volume,) = recorded
        monkeypatch.setattr(volume_evidence, "read_recorded_ebs_kms_keys", lambda *_: recorded)
        disk = {"device": "/dev/disk/by-id/x", "min_gib": 1.0, "max_gib": 9.0}
        layout = {"main": disk | {"encryption": "ebs", "ebs_volume": volume}}
        layout |= {name: disk | {"device": f"/dev/disk/by-id/{name}"} for name in luks}
        custody = {
            "custody_kind": "aws-kms",
            "custody_kms_key": cloud.arn("kms", f"key/{'0' * 8}-0000-0000-0000-{'0' * 12}"),
        }
        cluster = load_inventory(tmp_path, volumes_layout=layout, **custody, **settings)
        cloud.provisioner.policy, policy = printed_policy("Verif"), cloud.provisioner.policy
        before()
        found = {}
        for name in cluster.nodes:
            declared = CHECK_INPUTS[checks](get_host_context(cluster, name))
            (check,) = bind_checks([checks.check_ebs_keys], declared)
            for answer in evaluate_check(check.check, name, check.evaluate):
                # All hosts declare the first broker's volume, so only leftovers count for others.
                lines = [
                    line for line in answer.evidence if name == "kafka1" or "unencrypted" in line
                ]
                if lines:
                    found.setdefault(answer.outcome.name, []).extend(lines)
        cloud.provisioner.policy = policy
        return found

    return run


def back_up_and_reencrypt(broker):
    """Return the first broker's former volume, and a snapshot of it."""
    become_first_broker(broker)
    old = broker.run_on(broker.create_volume())
    backup = broker.ec2.create_snapshot(VolumeId=old)["SnapshotId"]
    broker.reencrypt()
    return old, backup


def test_check_fails_until_the_unencrypted_volume_and_its_snapshots_are_deleted(broker, verify):
    old, backup = broker.start_from(back_up_and_reencrypt)
    left = {old, backup, *broker.truth("Snapshot")}
    findings = verify()["FINDING"]
    assert sorted(line.split()[0] for line in findings) == sorted(left)
    assert f"--ebs-delete-old {old}" in "".join(findings)

    broker.delete_old(old)
    assert [line.split()[0] for line in verify()["FINDING"]] == [backup]
    broker.ec2.delete_snapshot(SnapshotId=backup)
    ((new, key),) = broker.observe().verified.items()
    assert verify() == {"HOLDS": [f"AWS reports {new} under {key}"]}


@pytest.mark.parametrize("stage", ["waits for a new instance", "snapshot taken", "not in sync yet"])
def test_finding_does_not_advise_deleting_a_volume_that_may_be_the_only_copy(broker, verify, stage):
    broker.start_from(provision_first_broker)
    place = VolumeRef("payments", "gone.test", "main").tags()
    old = broker.create_volume(place)
    broker.tag(broker.ec2.create_snapshot(VolumeId=old)["SnapshotId"], {**place, COPY_OF: old})
    if stage != "waits for a new instance":
        state = "copy" if stage == "snapshot taken" else "swapped"
        broker.create_volume({**place, COPY_OF: old, STATE: state}, Encrypted=True)
        broker.tag(old, {STATE: "replaced" if state == "swapped" else "current"})
    findings = verify()["FINDING"]
    assert len(findings) == 2
    assert all("may be the only copy" in line and "delete" not in line for line in findings)


def test_encryption_is_verified_with_aws_not_taken_from_the_hosts_record(cloud, broker, verify):
    key, other = broker.ensure_key(), cloud.admin("kms").create_key()["KeyMetadata"]["Arn"]
    for more, is_attached, message in (
        ({}, True, "is not encrypted, according to AWS"),
        ({"Encrypted": True, "KmsKeyId": other}, True, f"is encrypted with {other}, according"),
        ({"Encrypted": True, "KmsKeyId": key}, False, "is attached to no instance"),
    ):
        volume = broker.create_volume({}, **more)
        if is_attached:
            broker.attach(volume)
        (finding,) = verify({volume: key})["FINDING"]
        assert finding.startswith(f"{volume} {message}")
    assert [*verify({"vol-0123456789abcdef0": key})] == ["UNKNOWN"]


def test_unencrypted_volumes_of_a_removed_host_are_reported_once(broker, verify):
    broker.start_from(provision_first_broker)
    gone = VolumeRef("payments", "gone.test", "data1").tags()
    volume, given_up = broker.create_volume(gone), broker.create_volume(gone)
    broker.untag(given_up, HOST)
    deleted = broker.create_volume({})
    snapshot = broker.ec2.create_snapshot(VolumeId=deleted)["SnapshotId"]
    broker.tag(snapshot, {**gone, COPY_OF: deleted})
    broker.ec2.delete_volume(VolumeId=deleted)
    findings = verify()["FINDING"]
    assert sorted(line.split()[0] for line in findings) == sorted([volume, given_up, snapshot])
    # Other hosts have LUKS on a volume of that name, which does not show that these had.
    found = verify(luks=["data1"])
    assert "FINDING" not in found
    assert sorted(line.split()[0] for line in found["UNKNOWN"]) == sorted(
        [volume, given_up, snapshot]
    )


def test_of_a_luks_volume_only_the_attached_disk_and_its_snapshots_are_exempt(broker, verify):
    broker.start_from(provision_first_broker)
    place = replace(broker.place, volume="data1").tags()
    in_use = broker.create_volume(place)
    broker.ec2.create_snapshot(VolumeId=in_use)
    (line,) = verify(luks=["data1"])["UNKNOWN"]
    assert line.startswith(in_use) and "attach it" in line and "remove" not in line
    broker.attach(in_use)
    assert [*verify(luks=["data1"])] == ["HOLDS"]
    earlier = broker.create_volume({**place, STATE: "replaced"})
    snapshot = broker.ec2.create_snapshot(VolumeId=earlier)["SnapshotId"]
    assert [line.split()[0] for line in verify(luks=["data1"])["UNKNOWN"]] == [earlier, snapshot]


@pytest.mark.parametrize("is_attached", [False, True])
@pytest.mark.parametrize("is_first_encrypted", [False, True])
def test_second_disk_with_the_tags_of_a_luks_volume_is_not_exempt(
    broker, verify, is_attached, is_first_encrypted
):
    broker.start_from(provision_first_broker)
    tags = replace(broker.place, volume="data1").tags()
    in_use, other = (
        broker.create_volume(tags, Encrypted=is_first_encrypted),
        broker.create_volume(tags),
    )
    broker.attach(in_use)
    if is_attached:
        broker.attach(other)
    (line,) = verify(luks=["data1"])["UNKNOWN"]
    assert in_use in line and other in line and "attach it" not in line


@pytest.mark.parametrize("why", ["was denied", "check the network"])
def test_check_is_unknown_when_aws_denies_access_or_is_unreachable(cloud, broker, verify, why):
    def away(**_):
        raise EndpointConnectionError(endpoint_url="https://ec2.example")

    def cut_off():
        if why == "was denied":
            cloud.provisioner.policy = []
        else:
            aws_client._get_boto_session("").events.register_first("before-send", away)

    broker.start_from(provision_first_broker)
    found = verify(before=cut_off)
    assert [*found] == ["UNKNOWN"]
    assert why in found["UNKNOWN"][0]


def test_unencrypted_copy_of_a_deleted_snapshot_does_not_pass(cloud, broker, verify):
    def copy(source, description):
        cloud.settle()
        where = {"SourceRegion": broker.ec2.meta.region_name, "SourceSnapshotId": source}
        return broker.ec2.copy_snapshot(**where, Description=description)["SnapshotId"]

    old = broker.run_on(broker.create_volume())
    backup = broker.ec2.create_snapshot(VolumeId=old)["SnapshotId"]
    named, unnamed = copy(backup, f"[Copied {backup}] of {old}"), copy(backup, "")
    broker.reencrypt()
    cloud.settle()
    broker.delete_old(old)
    broker.ec2.delete_snapshot(SnapshotId=backup)
    found = verify()
    assert [line.split()[0] for line in found["FINDING"]] == [named]
    assert [line.split()[0] for line in found["UNKNOWN"]] == [unnamed]

    broker.ec2.delete_snapshot(SnapshotId=named)
    assert "Key=strongbox:cluster,Value=-" in found["UNKNOWN"][0]
    broker.tag(unnamed, {"strongbox:cluster": "-"})
    assert [*verify()] == ["HOLDS"]


def test_deleted_volume_does_not_pass_while_the_recycle_bin_has_it(cloud, broker, verify):
    def refuse():
        cloud.provisioner.policy.append(deny("ec2:List*InRecycleBin"))

    cloud.ec2.retention_days = 7
    for _ in range(7):  # more than a page
        other = broker.ec2.create_volume(AvailabilityZone=f"{cloud.region}a", Size=1)
        broker.ec2.delete_volume(VolumeId=other["VolumeId"])
    old = broker.run_on(broker.create_volume())
    broker.reencrypt()
    cloud.settle()
    taken = broker.ec2.describe_snapshots(Filters=[{"Name": "volume-id", "Values": [old]}])
    broker.delete_old(old)
    found = verify()
    assert [*found] == ["UNKNOWN"]
    kept = {old, *(item["SnapshotId"] for item in taken["Snapshots"])}
    assert {line.split()[0] for line in found["UNKNOWN"]} == kept and len(kept) > 1
    assert all("from the Recycle Bin until 20" in line for line in found["UNKNOWN"])
    assert "the Recycle Bin (ec2:ListSnapshotsIn" in verify(before=refuse)["HOLDS"][0]

    cloud.clock.sleep(8 * 24 * 3600)
    assert "not searched" not in verify()["HOLDS"][0]


def test_snapshot_of_another_existing_volume_is_no_copy(cloud, broker, verify):
    old = broker.run_on(broker.create_volume())
    size = broker.ec2.describe_volumes(VolumeIds=[old])["Volumes"][0]["Size"]
    other = broker.ec2.create_volume(AvailabilityZone=f"{cloud.region}a", Size=size)["VolumeId"]
    snapshot = broker.ec2.create_snapshot(VolumeId=other)["SnapshotId"]
    broker.reencrypt()
    cloud.settle()
    broker.delete_old(old)
    assert [*verify()] == ["HOLDS"]
    broker.ec2.delete_volume(VolumeId=other)
    assert [line.split()[0] for line in verify()["UNKNOWN"]] == [snapshot]


@pytest.fixture
def remote(cloud, broker):
    """An administrator's client in the other region."""
    session = cloud.session(cloud.roles[f"admin-{cloud.account}"])
    return session.client("ec2", region_name=cloud.ec2.other_region)


def leave_only_remote_copies(cloud, broker, remote, *descriptions):
    """Re-encrypt a volume, and delete all of it but copies in the other region."""
    old = broker.run_on(broker.create_volume())
    backup = broker.ec2.create_snapshot(VolumeId=old)["SnapshotId"]
    where = {"SourceRegion": cloud.region, "SourceSnapshotId": backup}
    copies = [
        remote.copy_snapshot(**where, Description=text.format(old))["SnapshotId"]
        for text in descriptions
    ]
    broker.reencrypt()
    cloud.settle()
    broker.delete_old(old)
    broker.ec2.delete_snapshot(SnapshotId=backup)
    return copies


def test_unencrypted_copy_in_another_region_does_not_pass(cloud, broker, remote, verify):
    named, unnamed = leave_only_remote_copies(cloud, broker, remote, "backup of {}", "")
    remote.modify_snapshot_attribute(
        SnapshotId=named, CreateVolumePermission={"Add": [{"UserId": "210987654321"}]}
    )
    found = verify()
    (finding,), (unknown,) = found["FINDING"], found["UNKNOWN"]
    assert f"delete-snapshot --region eu-north-1 --snapshot-id {named}`" in finding
    assert "It is shared with 210987654321" in finding
    assert f"create-tags --region eu-north-1 --resources {unnamed} " in unknown

    remote.delete_snapshot(SnapshotId=named)
    for tag, outcome in (("payments", "UNKNOWN"), ("-", "HOLDS")):
        remote.create_tags(Resources=[unnamed], Tags=[{"Key": "strongbox:cluster", "Value": tag}])
        found = verify()
        assert [*found] == [outcome]
    assert "not searched" not in found["HOLDS"][0]


def test_passing_check_names_the_regions_that_it_could_not_read(cloud, broker, remote, verify):
    def refuse(statement):
        return lambda: cloud.provisioner.policy.append(statement)

    def time_out(request, **_):
        if "eu-north-1" in request.url:
            raise EndpointConnectionError(endpoint_url=request.url)

    def cut_off():
        aws_client._get_boto_session("").events.register_first("request-created", time_out)

    leave_only_remote_copies(cloud, broker, remote, "backup of {}")
    elsewhere = {"StringNotEquals": {"aws:RequestedRegion": cloud.region}}
    for before, unread in (
        (refuse(deny("ec2:DescribeRegions")), "other regions (ec2:DescribeRegions: Unauth"),
        (refuse(deny("ec2:*", condition=elsewhere)), "eu-north-1 (ec2:DescribeSnapshots: Unauth"),
        (cut_off, "eu-north-1 (ec2:DescribeSnapshots: no response"),
    ):
        found = verify(before=before)
        assert [*found] == ["HOLDS"]
        assert f"not searched for unencrypted copies: {unread}" in found["HOLDS"][0]


def test_finding_says_with_whom_an_unencrypted_snapshot_is_shared(cloud, broker, verify):
    def line(**more):
        (found,) = [it for it in verify(**more)["FINDING"] if it.startswith(backup)]
        return found

    _, backup = broker.start_from(back_up_and_reencrypt)
    assert "shared" not in line()
    for added, message in (
        ({"UserId": "210987654321"}, "with 210987654321"),
        ({"Group": "all"}, "public"),
    ):
        broker.ec2.modify_snapshot_attribute(
            SnapshotId=backup, CreateVolumePermission={"Add": [added]}
        )
        assert message in line()
    refused = deny("ec2:DescribeSnapshotAttribute")
    assert "was not read" in line(before=lambda: cloud.provisioner.policy.append(refused))
