"""Key and volumes made, verified, refused and re-encrypted against moto, in this process."""

import runpy
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace
from uuid import uuid4

import boto3
import pytest
from botocore import session
from hypothesis import example, given
from hypothesis import strategies as st
from moto import mock_aws

from strongbox import project
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.roles.ebs import aws_client, reconcile
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_error_messages import AwsError, DryRunError
from strongbox.roles.ebs.aws_resource_types import CLUSTER, STATE, ReencryptionStage, VolumeRef
from strongbox.roles.ebs.host_config import EbsHost
from strongbox.roles.ebs.plan import EbsRefusedError, KmsKeyStep, find_free_device_name
from strongbox.roles.ebs.reencryption_plan import (
    ReencryptionHostState,
    ReencryptionStep,
    derive_reencryption_state,
    next_reencryption_step,
    plan_old_volume_deletion,
)
from strongbox.roles.ebs.settings import EbsSettings, EbsVolume
from tests.examples import examples
from tests.unit.ebs_late import Late

PROJECT = Path(__file__).resolve().parents[4]
REGION = "eu-central-1"
USER = "arn:aws:iam::123456789012:role/provisioner"


# Seconds that were waited, of which none passed.
WAITED = []


def quiet(_line):
    pass


@pytest.fixture(scope="module")
def clients():
    """Of one account for all tests, as making clients is slow; each test has its own cluster."""
    with pytest.MonkeyPatch.context() as patch, mock_aws():
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
            patch.setenv(name, "testing")
        patch.setenv("MOTO_EC2_LOAD_DEFAULT_AMIS", "false")  # there are thousands
        patch.delenv("AWS_ENDPOINT_URL", raising=False)
        # What AWS offers takes long to read.
        patch.setattr(session, "create_loader", cache(session.create_loader))
        made = boto3.session.Session(region_name=REGION)
        clock = SimpleNamespace(sleep=WAITED.append, monotonic=lambda: sum(WAITED))
        patch.setattr("strongbox.roles.ebs.aws_client.time", clock)
        patch.setattr(
            aws_client, "_get_boto_session", cache(aws_client._get_boto_session.__wrapped__)
        )
        yield {name: made.client(name) for name in ("ec2", "kms", "sts")}


@pytest.fixture(scope="module")
def late(clients):
    made = boto3.session.Session(region_name=REGION)
    return Late({name: made.client(name) for name in clients}, clients["ec2"])


@pytest.fixture
def ec2(clients):
    return clients["ec2"]


@pytest.fixture
def aws(clients):
    return EbsAwsClient(REGION, dry=False, wait_s=10, clients=clients)


@pytest.fixture
def node(ec2, request):
    return new_node(ec2, request.node.name.replace("_", "-"))


def new_node(ec2, cluster):
    (instance,) = ec2.run_instances(ImageId="ami-00000001", MinCount=1, MaxCount=1)["Instances"]
    settings = EbsSettings(
        instance=instance["InstanceId"],
        region=REGION,
        volumes={"main": EbsVolume(size_gib=8)},
        key_users=(USER,),
        tags={"cost": "42"},
    )
    return EbsHost(cluster, "kafka1.test", settings, {}, "kafka")


def test_key_and_volume_are_made_once(aws, node, clients):
    ec2, kms = clients["ec2"], clients["kms"]
    before = len(kms.list_keys()["Keys"])
    WAITED.clear()
    key = reconcile.reconcile_kms_key(aws, node, quiet)
    assert sum(WAITED) == aws.wait_s, "an earlier run may have made one that does not show yet"
    WAITED.clear()
    disk = reconcile.create_and_attach_volume(aws, node, "main", key, quiet)
    assert disk.is_encrypted_with(key)
    assert disk.attached_to == (node.settings.instance,)
    said = []
    assert reconcile.reconcile_kms_key(aws, node, said.append) == key
    assert reconcile.create_and_attach_volume(aws, node, "main", key, said.append) == disk
    assert said == []
    assert WAITED == []
    assert kms.get_key_rotation_status(KeyId=key)["KeyRotationEnabled"]
    assert len(kms.list_keys()["Keys"]) == before + 1
    (made,) = ec2.describe_volumes(VolumeIds=[disk.id])["Volumes"]
    assert {tag["Key"]: tag["Value"] for tag in made["Tags"]} == {
        "cost": "42",
        "Name": f"{node.cluster} kafka1.test main",
        "strongbox:cluster": node.cluster,
        "strongbox:host": "kafka1.test",
        "strongbox:volume": "main",
        "strongbox:state": "current",
    }


def test_a_run_killed_before_the_alias_goes_on_with_its_key(aws, node):
    wanted = reconcile.inspect_kms_key(aws, node)
    made = aws.create_key(node.cluster, wanted.policy, {})
    assert reconcile.inspect_kms_key(aws, node).steps == [KmsKeyStep.ALIAS, KmsKeyStep.ROTATION]
    assert reconcile.reconcile_kms_key(aws, node, quiet) == made


def test_a_changed_policy_is_set(aws, node):
    key = reconcile.reconcile_kms_key(aws, node, quiet)
    other = replace(
        node, settings=node.settings.model_copy(update={"key_administrators": (USER + "-2",)})
    )
    said = []
    reconcile.reconcile_kms_key(aws, other, said.append)
    assert said == [KmsKeyStep.POLICY.value]
    found = aws.describe_key(key, node.cluster)
    assert USER + "-2" in str(found.policy)


def test_another_volume_is_refused_and_left_alone(aws, node, ec2):
    key = reconcile.reconcile_kms_key(aws, node, quiet)
    place = node.volume_ref("main")
    zone = aws.describe_instances([node.settings.instance])[node.settings.instance].zone
    plain = ec2.create_volume(AvailabilityZone=zone, Size=8, VolumeType="gp3")["VolumeId"]
    ec2.create_tags(
        Resources=[plain], Tags=[{"Key": k, "Value": v} for k, v in place.tags().items()]
    )
    with pytest.raises(EbsRefusedError, match=rf"{plain} is not encrypted: .*ebs_reencrypt"):
        reconcile.create_and_attach_volume(aws, node, "main", key, quiet)
    before = ec2.describe_volumes(VolumeIds=[plain])["Volumes"]
    assert before[0]["State"] == "available"


def test_a_pinned_key_that_is_not_there(aws, node):
    arn = f"arn:aws:kms:{REGION}:123456789012:key/00000000-0000-0000-0000-000000000000"
    pinned = replace(node, settings=node.settings.model_copy(update={"kms_key": arn}))
    with pytest.raises(AwsError, match=r"ebs_kms_key: .* does not exist"):
        reconcile.inspect_kms_key(aws, pinned)


def test_a_dry_client_sends_no_change(node, clients):
    before = clients["kms"].list_keys()["Keys"]
    dry = EbsAwsClient(REGION, dry=True)
    assert reconcile.inspect_kms_key(dry, node).steps == [
        KmsKeyStep.CREATE,
        KmsKeyStep.ALIAS,
        KmsKeyStep.ROTATION,
    ]
    with pytest.raises(DryRunError):
        dry.send_request("kms", "create_alias", AliasName="alias/a", TargetKeyId="b")
    with pytest.raises(DryRunError, match="CreateKey was requested in a dry run"):
        dry.create_key("payments", {}, {})
    assert clients["kms"].list_keys()["Keys"] == before


HOST_STEPS = {
    ReencryptionStep.STOP,
    ReencryptionStep.UNMOUNT,
    ReencryptionStep.RECORD,
    ReencryptionStep.MOUNT,
    ReencryptionStep.START,
}


class Killed(Exception):
    pass


class MortalAws(EbsAwsClient):
    """The run that uses it is killed once, right after AWS has got its Nth change; what uses it
    then is the next run."""

    changes = 0

    def __init__(self, clients, last, wait_s=10):
        self.last, self.new_run = last, partial(EbsAwsClient, REGION, dry=False, wait_s=wait_s)
        self.given = clients
        vars(self).update(vars(self.new_run(clients=clients)))

    def send_request(self, service, operation, **arguments):
        answer = super().send_request(service, operation, **arguments)
        if operation.startswith(("describe_", "get_")):
            return answer
        self.changes += 1
        if self.changes == self.last:
            vars(self).update(vars(self.new_run(clients=self.given)))
            raise Killed(operation)
        return answer


def until_it_lives(act):
    try:
        return act()
    except Killed:
        return act()


def test_killed_after_each_change_no_second_key_or_volume_is_made(clients, node):
    kms = clients["kms"]
    for last in range(1, 6):
        aws = MortalAws(clients, last)
        host = replace(node, cluster=f"killed-{last}")
        before = len(kms.list_keys()["Keys"])
        key = until_it_lives(partial(reconcile.reconcile_kms_key, aws, host, quiet))
        until_it_lives(lambda aws=aws, host=host, key=key: reconcile.create_and_attach_volume(
            aws, host, "main", key, quiet).id)  # fmt: skip
        assert aws.changes == 5
        assert len(kms.list_keys()["Keys"]) == before + 1
        (disk,) = aws.list_volumes(host.cluster)[host.volume_ref("main")]
        assert disk.is_encrypted_with(key)
        assert disk.attached_to == (node.settings.instance,)


def unencrypted(aws, node, ec2):
    """Id of a volume with the host's tags that is attached and not encrypted."""
    name, tags = node.settings.instance, node.volume_ref("main").tags()
    instance = aws.describe_instances([name])[name]
    made = ec2.create_volume(AvailabilityZone=instance.zone, Size=8, VolumeType="gp3")["VolumeId"]
    ec2.create_tags(Resources=[made], Tags=[{"Key": k, "Value": v} for k, v in tags.items()])
    device = find_free_device_name(instance.devices)
    ec2.attach_volume(VolumeId=made, InstanceId=name, Device=device)
    return str(made)


def exchange(aws, node, key, old):
    """What the deploy does, with a host that does as it is told."""
    place, name = node.volume_ref("main"), node.settings.instance
    host = ReencryptionHostState(running=True, mounted=old)
    taken = []
    while True:
        now = derive_reencryption_state(
            place,
            key,
            aws.describe_instances([name])[name],
            host,
            aws.list_volumes(node.cluster)[place],
            aws.list_snapshots(node.cluster).get(place, []),
            8,
        )
        if now is None:
            return taken
        step = next_reencryption_step(now)
        taken.append(step)
        if step not in HOST_STEPS:
            with suppress(Killed):
                reconcile.apply_reencryption_step(aws, node, now, step)
        elif step is ReencryptionStep.STOP:
            host = replace(host, running=False)
        elif step is ReencryptionStep.UNMOUNT:
            host = replace(host, mounted="")
        elif step is ReencryptionStep.RECORD:
            host = replace(host, recorded=frozenset({now.new.id}))
        elif step is ReencryptionStep.MOUNT:
            host = replace(host, mounted=now.new.id)
        else:
            host = replace(host, running=True, in_sync=lambda: True)


KINDS = ("vol", "snap", "r", "arn", "alias")
SLOW = dict.fromkeys(KINDS, 4)


@examples(0, most=50)  # of a second or more each
@given(st.fixed_dictionaries(dict.fromkeys(KINDS, st.integers(0, 6))), st.integers(0, 13))
@example(SLOW, 1)  # the key is made, and has no alias
@example(SLOW, 4)  # the old volume is being detached
def test_changes_that_show_late(clients, late, lag, last):
    """Whenever the run is killed, the next one at once makes no second key, and refuses nothing.

    :param last: the change after which it is killed.
    """
    late.lag = lag
    aws = MortalAws(late.clients, last, wait_s=600)
    host = new_node(clients["ec2"], f"late-{uuid4().hex}")
    before = len(clients["kms"].list_keys()["Keys"])
    key = until_it_lives(lambda: reconcile.reconcile_kms_key(aws, host, quiet))
    old = unencrypted(EbsAwsClient(REGION, dry=False, clients=clients), host, clients["ec2"])
    steps = exchange(aws, host, key, old)
    assert steps == list(ReencryptionStep) or 3 < last < 12
    assert reconcile.reconcile_kms_key(aws, host, quiet) == key
    assert len(clients["kms"].list_keys()["Keys"]) == before + 1
    now = EbsAwsClient(REGION, dry=False, clients=clients).list_volumes(host.cluster)[
        host.volume_ref("main")
    ]
    disks = {disk.stage: disk for disk in now}
    assert len(now) == len(disks) == 2
    assert disks[ReencryptionStage.REPLACED].id == old
    assert disks[ReencryptionStage.CURRENT].is_encrypted_with(key)
    assert disks[ReencryptionStage.CURRENT].attached_to == (host.settings.instance,)


def test_reencryption(aws, node, ec2):
    key = reconcile.reconcile_kms_key(aws, node, quiet)
    place, name = node.volume_ref("main"), node.settings.instance
    old = unencrypted(aws, node, ec2)
    assert exchange(aws, node, key, old) == list(ReencryptionStep)
    (new,) = [disk.id for disk in aws.list_volumes(node.cluster)[place] if disk.id != old]
    disks = {disk.id: disk for disk in aws.list_volumes(node.cluster)[place]}
    assert disks[old].stage is ReencryptionStage.REPLACED
    assert disks[old].state == "available"
    assert disks[new].is_encrypted_with(key)
    assert disks[new].attached_to == (name,)
    assert reconcile.inspect_ebs_volume(aws, node, "main", key)[0].is_attached

    assert len(aws.list_snapshots(node.cluster).get(place, [])) == 2
    with pytest.raises(EbsRefusedError):
        plan_old_volume_deletion(
            new, key, [name], aws.list_volumes(node.cluster), aws.list_snapshots(node.cluster)
        )
    copies = plan_old_volume_deletion(
        old, key, [name], aws.list_volumes(node.cluster), aws.list_snapshots(node.cluster)
    )
    reconcile.delete_volume_and_snapshots(aws, old, copies)
    assert [disk.id for disk in aws.list_volumes(node.cluster)[place]] == [new]
    assert aws.list_snapshots(node.cluster).get(place, []) == []


def test_tags_of_another_cluster_are_not_ours(aws, node, ec2):
    volume = ec2.create_volume(AvailabilityZone=f"{REGION}a", Size=8)["VolumeId"]
    tags = VolumeRef("other", "kafka1.test", "main").tags() | {STATE: "current"}
    ec2.create_tags(Resources=[volume], Tags=[{"Key": k, "Value": v} for k, v in tags.items()])
    assert aws.list_volumes(node.cluster) == {}


@pytest.mark.parametrize(("kind", "name"), [("controller", "controller"), ("zookeeper", "zk")])
def test_the_aws_inventory(aws, node, ec2, monkeypatch, tmp_path, kind, name):
    tag = f"with-{kind}"
    ids = [node.settings.instance]
    more = ec2.run_instances(ImageId="ami-00000001", MinCount=6, MaxCount=6)["Instances"]
    ids += [item["InstanceId"] for item in more]
    roles = [(role, number) for role in ("broker", kind) for number in (1, 2, 3)]
    for item, (role, number) in zip(ids, [*roles, ("broker", 4)], strict=True):
        tags = {CLUSTER: tag, "strongbox:role": role, "strongbox:number": str(number)}
        ec2.create_tags(Resources=[item], Tags=[{"Key": k, "Value": v} for k, v in tags.items()])
    ec2.terminate_instances(InstanceIds=[ids[6]])
    ec2.stop_instances(InstanceIds=[ids[5]])  # a host that is down is a member all the same
    dns = ec2.describe_instances(InstanceIds=[ids[0]])["Reservations"][0]["Instances"][0]
    host = replace(node, cluster=tag, hostname=dns["PrivateDnsName"])
    key = reconcile.reconcile_kms_key(aws, host, quiet)
    volume = reconcile.create_and_attach_volume(aws, host, "main", key, quiet).id

    monkeypatch.setenv("STRONGBOX_CLUSTER", tag)
    monkeypatch.setenv("AWS_REGION", REGION)
    made = runpy.run_path(str(PROJECT / "inventories" / "aws.py"))
    hosts = dict(made["brokers"] + made[f"{kind}s"])
    assert list(hosts) == [
        "kafka1",
        "kafka2",
        "kafka3",
        *(f"{name}{number}" for number in (1, 2, 3)),
    ]
    # It is a declaration that is right, but for the archives, which are in group_data.
    declared = {
        host: RawInventoryHost((group,), data | {f"{role}_archive": "x"})
        for group, role in (
            ("brokers", "kafka"),
            ("controllers", "kafka"),
            ("zookeepers", "zookeeper"),
        )
        for host, data in made[group]
    }
    cluster = build_cluster(declared, ("ssh_hostname", "ssh_user"))
    layout = cluster.nodes["kafka1"].volumes.layout
    assert layout["main"].ebs_volume == volume
    assert layout["main"].device.endswith(volume.replace("-", ""))
    assert layout["data1"].ebs_volume == "vol-00000000000000000"
    assert cluster.nodes["kafka1"].ebs.instance == ids[0]

    assert "kafka_rack" not in hosts["kafka1"], "existing clusters may use the example directly"
    project.write(tmp_path / "new", "aws")
    new = dict(runpy.run_path(str(tmp_path / "new/inventories/new.py"))["brokers"])
    assert new["kafka1"]["kafka_rack"] == dns["Placement"]["AvailabilityZone"]

    monkeypatch.setenv("STRONGBOX_CLUSTER", "absent")
    with pytest.raises(AwsError, match="no instance has the tag strongbox:cluster=absent"):
        runpy.run_path(str(PROJECT / "inventories" / "aws.py"))
