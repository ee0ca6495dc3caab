"""The simulated AWS account of a scenario, whose one host is an EC2 instance."""

import os
from unittest import mock

import pytest

from tests.support.aws.lab_instances import instances_in
from tests.support.aws.simulated.ec2 import tags_of
from tests.support.execution.speed import until

HOST = "kafka1"
MOUNTS = {"main": "/srv/strongbox", "data1": "/srv/strongbox-data1"}
ALIAS = "alias/strongbox-lab-ebs"
_UNITS = "kafka kafka-controller host-audit host-metrics host-audit-keep.timer"
_LINK = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_"


@pytest.fixture(scope="module")
def instances(cluster):
    """The `Instances` of the account that all commands use. A kept lab keeps it."""
    saved = cluster.lab.folder / "aws.pickle"
    without_aws = {key: value for key, value in os.environ.items() if not key.startswith("AWS_")}
    # Forked runs skip their waits for AWS, so the simulation's time must pass as fast.
    with mock.patch.dict(os.environ, without_aws, clear=True), instances_in(cluster, 500) as made:
        if saved.exists():
            made.aws.restore(saved)
            made.hosts[cluster.state["instance"]] = cluster.lab.host(HOST)
        cluster.variables |= made.aws.environment() | {"no_proxy": "127.0.0.1"}
        yield made
        made.aws.save(saved)
        made.raise_plugging_errors()


@pytest.fixture
def aws(instances):
    """The account, which has recorded only the current step's calls."""
    instances.aws.calls.clear()
    return instances.aws


def list_resources(aws, kind):
    """Return the cluster's resources of a kind, ``Volume`` or ``Snapshot``, by ID."""
    aws.settle()
    describe = getattr(aws.admin("ec2"), f"describe_{kind.lower()}s")
    found = describe(Filters=[{"Name": "tag:strongbox:cluster", "Values": ["lab"]}])
    return {item[f"{kind}Id"]: item for item in found[f"{kind}s"]}


def volumes_under(aws, key, state):
    """Return the IDs of the volumes under a KMS key that are in this state, by name."""
    return {
        tags_of(item)["strongbox:volume"]: volume
        for volume, item in list_resources(aws, "Volume").items()
        if (item.get("KmsKeyId"), item["State"]) == (key, state)
    }


def device_link(volume):
    return _LINK + volume.replace("-", "")


def tag_volume(cluster, aws, volume, name):
    """Tag an existing volume as the host's, as docs/aws.md says."""
    tags = {"cluster": "lab", "host": cluster.lab.host(HOST).fqdn, "volume": name}
    aws.admin("ec2").create_tags(
        Resources=[volume],
        Tags=[{"Key": f"strongbox:{key}", "Value": value} for key, value in tags.items()],
    )
    aws.settle()


def mount_unencrypted_volume(cluster, instances, size_gib):
    """Attach, format and mount a volume for `main` without strongbox, and return its ID."""
    aws, instance, target = instances.aws, cluster.state["instance"], MOUNTS["main"]
    ec2 = aws.admin("ec2")
    aws.settle()
    (found,) = ec2.describe_instances(InstanceIds=[instance])["Reservations"][0]["Instances"]
    volume = ec2.create_volume(
        AvailabilityZone=found["Placement"]["AvailabilityZone"], Size=size_gib, VolumeType="gp3"
    )["VolumeId"]
    os.truncate(aws.disks.image(volume, 0), size_gib << 30)  # unencrypted, it reads as zeros
    aws.settle()
    ec2.attach_volume(VolumeId=volume, InstanceId=instance, Device="/dev/sdf")
    aws.settle()
    instances.raise_plugging_errors()
    disk = device_link(volume)
    cluster.ssh(
        HOST, f"set -e; udevadm settle; mkfs.ext4 -q {disk}; mkdir {target}; mount {disk} {target}"
    )
    return volume


def declare_volumes(cluster, sizes, volumes, **file_systems):
    """Declare the volumes' sizes and IDs, as docs/aws.md says for an inventory of one's own."""
    layout = {
        name: {
            "encryption": "ebs",
            "ebs_volume": volumes[name],
            "device": device_link(volumes[name]),
            "filesystem": file_systems.get(name, "xfs"),
            "min_gib": size * 0.99,
            "max_gib": size * 1.01,
        }
        for name, size in sizes.items()
    }
    ebs = {name: {"size_gib": size} for name, size in sizes.items()}
    cluster.declare(ebs_volumes=ebs, volumes_layout=layout)


def plugged_volumes(cluster):
    """Return the IDs of the volumes that have a link in the guest."""
    links = cluster.ssh(HOST, f"ls {_LINK}*").split()
    return {link.replace(f"{_LINK}vol", "vol-") for link in links}


def mounted_volumes(cluster):
    """Return the ID of the volume at each mount point, by name, as the guest's kernel has it."""
    script = "cat /sys/dev/block/$(mountpoint -d {})/serial"
    return {
        name: cluster.ssh(HOST, script.format(path)).strip().replace("vol", "vol-")
        for name, path in MOUNTS.items()
    }


def assert_services_run(cluster):
    assert {*cluster.ssh(HOST, f"systemctl is-active {_UNITS}").split()} == {"active"}


def reboot_instance(cluster, instances):
    """Reboot the host, whose services must return without a deploy: EBS volumes are not locked."""
    instances.reboot(cluster.state["instance"])
    cluster.ssh(HOST, "timeout 600 systemctl is-system-running --wait", check=False)
    assert_services_run(cluster)
    until(lambda: cluster.ssh(HOST, "ss -Hltn sport = :9093"), "the broker's listeners", 2)
