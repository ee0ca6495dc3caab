"""deploys/ebs.py against the simulated AWS: the key, new volumes and replaced instances."""

import shlex
from dataclasses import replace
from datetime import timedelta

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.ebs import operations, reconcile
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import AwsError, DryRunError
from strongbox.roles.ebs.aws_resource_types import HOST, NODE, REQUEST, VolumeRef
from strongbox.roles.ebs.plan import EbsRefusedError, KmsKeyStep
from strongbox.wiring import get_host_context
from strongbox.wiring.host_context import build_ebs_hosts, volumes_by_host
from tests.support.aws.simulated import REGION, SimulatedAws, deny
from tests.support.aws.simulated.ec2 import tags_of
from tests.support.execution.thorough import THOROUGH
from tests.support.roles.ebs.provisioning import (
    launch,
    launch_cluster,
    load_inventory,
)
from tests.support.roles.ebs.simulated_host import SimulatedHost

# The events of a run once the key exists, after each of which it can be killed.
REQUESTED, CREATED, RECORDED, ATTACHED, SEEN, ZEROED, FINISHED = range(1, 8)


def keys(cloud):
    cloud.settle()
    return cloud.admin("kms").list_keys()["Keys"]


def test_provisioning_creates_one_kms_key_and_one_volume_and_a_second_run_changes_nothing(
    cloud, broker
):
    before = len(keys(cloud))
    broker.provision()
    assert cloud.clock.slept > 60, "an earlier run may have made a key that does not show yet"
    ((name, made),) = broker.truth().items()
    key = made["KmsKeyId"]
    assert [item["InstanceId"] for item in made["Attachments"]] == [broker.instance]
    assert broker.observe().verified == {name: key}
    assert broker.zeroed == [name]
    assert broker.observe().requests == {}
    assert cloud.admin("kms").get_key_rotation_status(KeyId=key)["KeyRotationEnabled"]
    assert tags_of(made) == {
        "cost": "42",
        "Name": "payments kafka1.test main",
        "strongbox:cluster": "payments",
        "strongbox:host": "kafka1.test",
        "strongbox:volume": "main",
        "strongbox:node": "kafka-1",
        "strongbox:state": "current",
        REQUEST: tags_of(made)[REQUEST],
    }
    cloud.calls.clear()
    (broker.root / "zeroed").unlink()
    broker.provision()
    assert cloud.changes == broker.zeroed == cloud.denied == []
    assert len(keys(cloud)) == before + 1


def test_key_from_a_run_killed_before_its_alias_is_reused(cloud, broker):
    aws, node = EbsAwsClient(REGION, dry=False), broker.node
    made = aws.create_key(node.cluster, reconcile.inspect_kms_key(aws, node).policy, {})
    cloud.settle()
    steps = reconcile.inspect_kms_key(EbsAwsClient(REGION, dry=False), node).steps
    assert steps == [KmsKeyStep.ALIAS, KmsKeyStep.ROTATION]
    assert broker.ensure_key() == made


def test_changed_key_administrators_update_the_key_policy(cloud, broker):
    key, administrator = broker.ensure_key(), cloud.roles["security"].arn
    cloud.settle()
    broker.messages.clear()
    broker.declare(key_administrators=(administrator,))
    broker.ensure_key()
    assert broker.messages == [KmsKeyStep.POLICY.value]
    assert administrator in cloud.admin("kms").get_key_policy(KeyId=key)["Policy"]


def test_existing_unencrypted_volume_is_refused_and_left_alone(broker):
    plain = broker.create_volume()
    with pytest.raises(EbsRefusedError, match=rf"{plain} is not encrypted: .*run ebs-reencrypt"):
        broker.provision()
    assert broker.truth()[plain]["State"] == "available"


def test_missing_pinned_kms_key_is_reported(cloud, broker):
    broker.declare(kms_key=cloud.arn("kms", "key/00000000-0000-0000-0000-000000000000"))
    with pytest.raises(AwsError, match=r"ebs_kms_key: .* does not exist"):
        broker.provision()


def test_dry_run_client_sends_no_mutating_request(cloud, broker):
    dry = EbsAwsClient(REGION, dry=True)
    steps = [KmsKeyStep.CREATE, KmsKeyStep.ALIAS, KmsKeyStep.ROTATION]
    assert reconcile.inspect_kms_key(dry, broker.node).steps == steps
    with pytest.raises(DryRunError):
        dry.send_request("kms", "create_alias", AliasName="alias/a", TargetKeyId="b")
    with pytest.raises(DryRunError, match="CreateKey was requested in a dry run"):
        dry.create_key("payments", {}, {})
    assert cloud.changes == []


def test_volumes_of_another_cluster_are_not_listed(broker):
    broker.create_volume(VolumeRef("other", "kafka1.test", "main").tags())
    assert EbsAwsClient(REGION, dry=True).list_volumes("payments") == {}


@pytest.mark.parametrize("operation", ["CreateKey", "DescribeKey", "DescribeVolumes"])
def test_throttled_requests_are_retried_without_duplicates(cloud, broker, operation):
    code = "RequestLimitExceeded" if operation == "DescribeVolumes" else "ThrottlingException"
    for _ in range(20):
        cloud.fail_next(operation, code, 400)
    broker.provision()
    assert cloud.changes.count("CreateKey") == len(broker.truth()) == 1


def test_describe_requests_are_paginated_and_limit_the_number_of_ids(cloud, broker):
    names = [*(f"i-{number:017x}" for number in range(250)), broker.instance]
    assert [*EbsAwsClient(REGION, dry=True).describe_instances(names)] == [broker.instance]
    assert all("MaxResults" in call.parameters for call in cloud.calls)


def test_a_lost_response_makes_no_second_volume(cloud, broker):
    cloud.fail_next("CreateVolume", after_effect=True)
    broker.provision()
    assert broker.zeroed == [*broker.truth()]


def test_known_volume_is_not_recreated_while_aws_listings_lag(cloud, broker, monkeypatch):
    broker.start_from(SimulatedHost.provision)
    view = cloud.timeline.view

    def outdated(kind):
        """A replica that knows no volume yet, until it is asked for some by their IDs."""
        is_asked = any("volume-id" in str(call.parameters) for call in cloud.calls)
        return view(kind) if kind != "volume" or is_asked else {}

    monkeypatch.setattr(cloud.timeline, "view", outdated)
    broker.provision()
    assert cloud.changes == []


# Which volumes count as new


@pytest.mark.parametrize(
    ("seed", "lag_s"), [(100, 0), (0, 20), (400, 40)] if THOROUGH else [(400, 40)]
)
@pytest.mark.parametrize("at", range(1, 3 + FINISHED + 1))
def test_rerun_after_a_kill_at_any_step_leaves_one_key_and_one_volume(
    monkeypatch, tmp_path, at, seed, lag_s
):
    cloud = SimulatedAws(seed=seed + at, lag_s=lag_s)
    cloud.patch(monkeypatch)
    broker, before = SimulatedHost(cloud, monkeypatch, tmp_path), len(keys(cloud))
    assert broker.is_killed(broker.provision, at)
    broker.provision()
    ((name, made),) = broker.truth().items()
    assert broker.zeroed == [name]
    assert broker.observe().verified == {name: made["KmsKeyId"]}
    assert broker.observe().requests == {}
    assert len(keys(cloud)) == before + 1


def killed(broker, at):
    """Kill a run, and return the key and the tags of the volume that it requested."""
    key = broker.start_from(SimulatedHost.ensure_key)
    assert broker.is_killed(broker.provision, at)
    broker.cloud.settle()
    return key, {**broker.place.tags(), REQUEST: broker.observe().requests["main"].token}


def test_volume_created_by_a_run_killed_days_ago_is_reused_and_zeroed(broker):
    killed(broker, CREATED)
    ((name, made),) = broker.truth().items()
    age(broker, name, days=3)
    file = broker.root / "etc/strongbox/ebs-requested/main"
    token, time = file.read_text().split()
    file.write_text(f"{token} {int(time) - 3 * 86400}\n")
    broker.provision()
    assert broker.zeroed == [*broker.truth()] == [made["VolumeId"]]


def age(broker, volume, **by):
    timeline = broker.cloud.timeline
    item = timeline.current["volume"][volume]
    timeline.publish("volume", volume, item | {"CreateTime": item["CreateTime"] - timedelta(**by)})
    broker.cloud.settle()


def test_existing_volume_with_a_request_tag_is_never_zeroed(broker):
    tags = {**broker.place.tags(), REQUEST: "0" * 32}
    volume = broker.create_volume(tags, Encrypted=True, KmsKeyId=broker.ensure_key())
    broker.provision()
    assert [*broker.observe().verified] == [volume]
    assert broker.zeroed == []


@pytest.mark.parametrize("which", ["older", "restored", "attached", "of another request"])
def test_volume_with_matching_tags_that_this_request_did_not_create_is_never_zeroed(broker, which):
    key, tags = killed(broker, REQUESTED)
    more = {}
    if which == "restored":
        more = {
            "SnapshotId": broker.ec2.create_snapshot(VolumeId=broker.create_volume({}))[
                "SnapshotId"
            ]
        }
    if which == "of another request":
        tags[REQUEST] = "0" * 32
    volume = broker.create_volume(tags, Encrypted=True, KmsKeyId=key, **more)
    if which == "older":
        age(broker, volume, hours=1)
    if which == "attached":
        broker.attach(volume)
    broker.provision()
    assert [*broker.observe().verified] == [volume]
    assert broker.zeroed == []
    assert broker.observe().requests == {}


def test_request_tag_is_ignored_once_the_volume_id_is_recorded(broker):
    key, tags = killed(broker, RECORDED)
    broker.untag(*broker.truth(), *tags)
    broker.create_volume(tags, Encrypted=True, KmsKeyId=key)
    broker.provision()
    assert broker.zeroed == []


def test_just_released_volume_is_not_zeroed_as_a_new_one(cloud, broker):
    """AWS returns the same volume for the same client token."""
    broker.start_from(SimulatedHost.provision)
    (old,) = broker.truth()
    broker.untag(old, HOST)
    broker.ec2.detach_volume(VolumeId=old)
    (broker.root / "zeroed").unlink()
    cloud.settle()
    broker.provision()
    assert broker.zeroed == [*broker.truth().keys() - {old}] != []


# Replaced instances


def test_replacement_instance_is_refused_until_tagged_to_take_over_the_old_volumes(
    cloud, broker, monkeypatch, tmp_path
):
    def provision():
        cloud.settle()
        cluster = load_inventory(tmp_path)
        hosts = build_ebs_hosts(cluster)
        broker.node = replace(hosts.pop("kafka1"), zero_new_disk=broker.node.zero_new_disk)
        broker.instance = broker.node.settings.instance
        broker.provision(**hosts)
        return volumes_by_host(cluster)["kafka1"]

    old = launch_cluster(cloud, monkeypatch)[0]
    provision()
    before, volumes = provision(), broker.truth()
    assert len(volumes) == 2
    broker.ec2.terminate_instances(InstanceIds=[old["InstanceId"]])
    new = launch(cloud, "broker", 1, address="10.9.9.9")
    for file in ("zeroed", "etc/strongbox/ebs-verified"):
        (tmp_path / file).unlink()
    cloud.calls.clear()

    with pytest.raises(EbsRefusedError) as refusal:
        provision()
    assert cloud.changes == []
    assert all(name in str(refusal.value) for name in volumes)
    *_, instance, _, tag = shlex.split(str(refusal.value).split("`")[1])
    broker.tag(instance, dict([[part.partition("=")[2] for part in tag.split(",")]]))

    after = provision()
    assert cloud.changes == ["AttachVolume"] * 2
    assert broker.observe().verified.keys() == broker.truth().keys() == volumes.keys()
    assert broker.zeroed == []
    assert after.desired_volumes == before.desired_volumes, "the same devices and UUIDs"
    assert after.make_machine_key_wrap_context("main") == before.make_machine_key_wrap_context(
        "main"
    )
    assert after.volumes_by_uuid == before.volumes_by_uuid
    assert load_inventory(tmp_path).nodes["kafka1"].common.hostname == new["PrivateDnsName"]


@pytest.fixture
def provision(cloud, broker, tmp_path):
    """Returns a function that runs deploys/ebs.py for one host of the AWS inventory."""

    def run(name):
        cloud.settle()
        hosts = build_ebs_hosts(load_inventory(tmp_path))
        broker.node = replace(hosts.pop(name), zero_new_disk=None)
        broker.instance = broker.node.settings.instance
        broker.provision(**{f"other {name}": node for name, node in hosts.items()})
        return {*broker.observe().verified}

    return run


def test_instance_that_reuses_another_nodes_ip_address_gets_its_own_nodes_volumes(
    cloud, broker, monkeypatch, provision
):
    one, two, *_ = launch_cluster(cloud, monkeypatch)
    before = {name: provision(name) for name in ("kafka1", "kafka2")}
    broker.ec2.terminate_instances(InstanceIds=[one["InstanceId"], two["InstanceId"]])
    new = {
        "kafka1": launch(cloud, "broker", 1, address=two["PrivateIpAddress"]),
        "kafka2": launch(cloud, "broker", 2, address="10.9.9.9"),
    }
    assert new["kafka1"]["PrivateDnsName"] == two["PrivateDnsName"]
    cloud.calls.clear()
    for name, old in (("kafka1", one), ("kafka2", two)):
        advice = f"{new[name]['InstanceId']} --tags Key={HOST},Value={old['PrivateDnsName']}"
        with pytest.raises(EbsRefusedError, match=advice):
            provision(name)
    assert cloud.changes == []
    for name, old in (("kafka1", one), ("kafka2", two)):
        broker.tag(new[name]["InstanceId"], {HOST: old["PrivateDnsName"]})
    assert {name: provision(name) for name in new} == before


def test_volumes_of_a_removed_broker_do_not_block_provisioning_or_go_to_another_broker(
    cloud, broker, monkeypatch, provision
):
    launch_cluster(cloud, monkeypatch)
    removed = launch(cloud, "broker", 4)
    volumes = provision("kafka4")
    broker.ec2.terminate_instances(InstanceIds=[removed["InstanceId"]])
    assert not provision("kafka1") & volumes
    launch(cloud, "broker", 5, address=removed["PrivateIpAddress"])
    with pytest.raises(EbsRefusedError, match=r"belongs to kafka-4, not to kafka-5.*unused name"):
        provision("kafka5")


@pytest.mark.parametrize("tags", [{}, {NODE: "kafka-7"}], ids=["earlier release", "renumbered"])
def test_volume_node_tag_is_updated_only_while_the_broker_runs_on_the_volume(cloud, broker, tags):
    key = broker.ensure_key()
    volume = broker.run_on(
        broker.create_volume(broker.place.tags() | tags, Encrypted=True, KmsKeyId=key)
    )
    (broker.root / "running").unlink()
    broker.provision()
    assert tags_of(broker.truth()[volume]).get(NODE) == tags.get(NODE), "its data may be another's"
    (broker.root / "running").touch()
    cloud.provisioner.policy.append(deny("ec2:CreateTags"))
    broker.provision()
    assert f"{volume} could not be tagged" in "".join(broker.messages)
    cloud.provisioner.policy.pop()
    broker.provision()
    assert tags_of(broker.truth()[volume])[NODE] == "kafka-1"


def test_volume_node_tag_is_not_updated_when_only_the_audit_forwarder_runs(broker, monkeypatch):
    broker.node = replace(broker.node, stop_order=("kafka", "kafka-controller", "host-audit"))
    tags = broker.place.tags() | {NODE: "kafka-7"}
    volume = broker.run_on(broker.create_volume(tags, Encrypted=True, KmsKeyId=broker.ensure_key()))
    monkeypatch.setattr(
        operations,
        "observe_host_disks",
        lambda _, node: replace(broker.observe(), running="host-audit" in node.units),
    )
    broker.provision()
    assert tags_of(broker.truth()[volume])[NODE] == "kafka-7"


def test_volume_of_a_removed_host_blocks_provisioning_until_untagged(broker):
    gone = VolumeRef("payments", "gone.test", "main").tags()
    volume = broker.create_volume(gone)
    broker.create_volume({**gone, "strongbox:state": "replaced"})
    with pytest.raises(
        EbsRefusedError, match=f"because {volume} of gone.test may hold.*first confirm"
    ):
        broker.provision()
    broker.untag(volume, HOST)
    broker.provision()
    assert len(broker.zeroed) == 1


def test_two_instances_tagged_with_the_same_volume_host_are_refused(
    cloud, broker, monkeypatch, tmp_path
):
    one, other, *_ = launch_cluster(cloud, monkeypatch)
    broker.tag(one["InstanceId"], {HOST: other["PrivateDnsName"]})
    with pytest.raises(SettingsError, match="kafka1 and kafka2 would both use the volumes of"):
        load_inventory(tmp_path)


def test_replaced_instance_keeps_its_predecessors_boot_unlock_host_name(
    cloud, broker, monkeypatch, tmp_path
):
    broker.tag(launch_cluster(cloud, monkeypatch)[0]["InstanceId"], {HOST: "former.test"})
    disk = {"device": "/dev/disk/by-id/x", "min_gib": 1.0, "max_gib": 2.0}
    cluster = load_inventory(
        tmp_path, volumes_layout={"main": disk}, volumes_unlock="boot", custody_kind="aws-kms",
        custody_kms_key=cloud.arn("kms", "key/00000000-0000-0000-0000-000000000000"),
    )  # fmt: skip
    assert get_host_context(cluster, "kafka1").boot_unlock_config.host == "former.test"


@pytest.mark.parametrize(("kind", "name"), [("controller", "controller"), ("zookeeper", "zk")])
def test_aws_inventory_is_built_from_instance_and_volume_tags(
    cloud, broker, monkeypatch, tmp_path, kind, name
):
    first, *_, last = launch_cluster(cloud, monkeypatch, kind)
    broker.ec2.terminate_instances(InstanceIds=[launch(cloud, "broker", 4)["InstanceId"]])
    broker.ec2.stop_instances(InstanceIds=[last["InstanceId"]])  # down, but still a member
    volume = broker.create_volume(VolumeRef("payments", first["PrivateDnsName"], "main").tags())

    nodes = load_inventory(tmp_path).nodes
    assert {*nodes} == {f"{role}{number}" for role in ("kafka", name) for number in (1, 2, 3)}
    layout = nodes["kafka1"].volumes.layout
    assert layout["main"].ebs_volume == volume
    assert layout["main"].device.endswith(volume.replace("-", ""))
    assert layout["data1"].ebs_volume == "vol-00000000000000000"
    assert nodes["kafka1"].ebs.instance == first["InstanceId"]
    assert nodes["kafka1"].kafka.rack == first["Placement"]["AvailabilityZone"]

    monkeypatch.setenv("STRONGBOX_CLUSTER", "absent")
    with pytest.raises(AwsError, match="no instance has the tag strongbox:cluster=absent"):
        load_inventory(tmp_path)


def test_strongbox_also_tag_adds_a_controller_to_a_broker_host_without_renaming_it(
    cloud, monkeypatch, tmp_path
):
    monkeypatch.setenv("STRONGBOX_CLUSTER", "payments")
    monkeypatch.setenv("AWS_REGION", REGION)
    for number in "123":
        tags = {"cluster": "payments", "role": "broker", "number": number, "also": "controller"}
        cloud.launch({f"strongbox:{name}": value for name, value in tags.items()})
    cloud.settle()
    cluster = load_inventory(tmp_path)
    assert [*cluster.brokers] == [*cluster.controllers] == ["kafka1", "kafka2", "kafka3"]
    assert cluster.controllers["kafka2"].controller.id == 1002
