import pytest

from strongbox.roles.ebs import ec2_host_discovery
from strongbox.roles.ebs.aws_error_messages import AwsError
from strongbox.roles.ebs.aws_resource_types import Ec2Instance
from strongbox.roles.ebs.settings import EbsSettings, problems
from tests.support.roles.ebs.plan import ARN, DISK, ROLE

GOOD = {
    "ebs_instance": "i-0123456789abcdef0",
    "ebs_region": "eu-central-1",
    "ebs_volumes": {"main": {"size_gib": 50}},
    "ebs_key_users": [ROLE],
}


def test_host_without_ebs_settings_loads_the_defaults():
    assert EbsSettings.load({"kafka_heap": "1g"}) == EbsSettings()


def test_defaults_are_gp3_volumes_and_yearly_key_rotation():
    settings = EbsSettings.load(GOOD)
    assert settings.resolve_kms_alias("payments") == "alias/strongbox-payments-ebs"
    assert (settings.rotation_days, settings.encryption_by_default) == (365, False)
    volume = settings.volumes["main"]
    assert (volume.type, volume.iops, volume.throughput_mib) == ("gp3", 3000, 125)


def load(**change):
    return EbsSettings.load(GOOD | change)


@pytest.mark.parametrize(
    "volume",
    [
        {"size_gib": 1},
        {"size_gib": 160, "iops": 80000, "throughput_mib": 2000},
        {"size_gib": 4, "type": "io2", "iops": 100},
        {"size_gib": 256, "type": "io2", "iops": 256000},
    ],
)
def test_volume_sizes_and_iops_at_the_aws_limits_are_accepted(volume):
    assert load(ebs_volumes={"main": volume}).volumes["main"].size_gib == volume["size_gib"]


@pytest.mark.parametrize(
    "region",
    ["eu-central-1", "eusc-de-east-1", "cn-north-1", "us-gov-west-1", "us-isob-east-1"],
)
def test_regions_of_every_aws_partition_are_accepted(region):
    assert load(ebs_region=region).region == region


def test_conflicting_ebs_settings_between_hosts_are_reported():
    one = load()
    other = load(ebs_instance="i-00000001", ebs_rotation_days=180, ebs_tags={"a": "b"})
    elsewhere = EbsSettings()
    assert problems({"a": one, "b": other, "c": elsewhere}, "") == [
        "ebs_rotation_days differs between a and b: set it for all hosts",
        "ebs_tags differs between a and b: set it for all hosts",
    ]
    assert problems({"a": one, "b": one}, "") == [
        "ebs_instance: a and b both have i-0123456789abcdef0"
    ]
    assert "are the same key" in problems({"a": load(ebs_kms_key=ARN)}, ARN)[0]
    assert problems({"c": elsewhere}, ARN) == []


def tagged(name, role="broker", number="1", also=""):
    tags = {"strongbox:role": role, "strongbox:number": number, "strongbox:also": also}
    return Ec2Instance(name, "running", "a", tags=tags)


def test_host_names_and_numbers_are_derived_from_instance_tags():
    found = ec2_host_discovery.hosts_from_instances("payments", [
        tagged("i-2", number="10"), tagged("i-1", "zookeeper"), tagged("i-3", "controller"),
        tagged("i-4", "worker"),
    ])  # fmt: skip
    assert [(host.name, host.number, host.instance) for host in found] == [
        ("kafka10", 10, "i-2"),
        ("controller1", 1, "i-3"),
        ("connect1", 1, "i-4"),
        ("zk1", 1, "i-1"),
    ]


@pytest.mark.parametrize(
    ("instances", "message"),
    [
        ([], "no instance has the tag strongbox:cluster=payments"),
        ([tagged("i-1", role="kafka")], "i-1: its tags strongbox:role='kafka'"),
        ([tagged("i-1", number="one")], "strongbox:number='one' must be"),
        ([tagged("i-1", also="worker")], "strongbox:also='worker' must name controller"),
        ([tagged("i-1", "zookeeper", also="controller")], "only a broker can have it"),
        ([tagged("i-1"), tagged("i-2", number="01")], "i-1 and i-2 are both kafka1"),
    ],
)
def test_missing_or_invalid_instance_tags_are_refused(instances, message):
    with pytest.raises(AwsError) as caught:
        ec2_host_discovery.hosts_from_instances("payments", instances)
    assert message in str(caught.value)


def test_active_volume_is_the_copy_once_the_original_is_replaced():
    from dataclasses import replace

    from strongbox.roles.ebs.aws_resource_types import ReencryptionStage

    old = replace(DISK, id="vol-00000001", stage=ReencryptionStage.REPLACED)
    new = replace(DISK, id="vol-00000002")
    assert (
        ec2_host_discovery.find_active_volume_id([])
        is ec2_host_discovery.find_active_volume_id([old])
        is None
    )
    assert (
        ec2_host_discovery.find_active_volume_id([old, replace(new, stage=ReencryptionStage.COPY)])
        == new.id
    )
    assert (
        ec2_host_discovery.find_active_volume_id(
            [old, replace(new, stage=ReencryptionStage.SWAPPED)]
        )
        == new.id
    )
    assert (
        ec2_host_discovery.find_active_volume_id(
            [
                replace(old, stage=ReencryptionStage.CURRENT),
                replace(new, stage=ReencryptionStage.COPY),
            ]
        )
        == old.id
    )
    tagged = {"main": [old, new], "data1": [], "data2": []}
    found = ec2_host_discovery.build_volumes_layout(
        {"main": 100, "data1": 1, "data2": 1}, tagged.__getitem__, filesystem="ext4"
    )
    assert found["main"] == {
        "device": "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol00000002",
        "ebs_volume": new.id,
        "encryption": "ebs",
        "min_gib": 99.0,
        "max_gib": 101.0,
        "filesystem": "ext4",
    }
    # Volumes that do not exist yet get distinct placeholder IDs.
    assert found["data1"]["ebs_volume"] == "vol-00000000000000000"
    assert found["data2"]["ebs_volume"] == "vol-00000000000000001"
