"""One EC2 instance moves from an unencrypted EBS volume to encrypted ones, which are later restored
from snapshots: docs/aws.md.

AWS is simulated, with the manual's IAM permissions. Its volumes are real disks of the guest. There
is one replica, so the ledger's records can come only from the restored volumes.
"""

import pytest

from tests.support.aws.simulated.ec2 import tags_of
from tests.support.execution.thorough import takes_long
from tests.support.scenarios.aws import (
    ALIAS,
    HOST,
    MOUNTS,
    aws,
    declare_volumes,
    device_link,
    instances,
    list_resources,
    mount_unencrypted_volume,
    mounted_volumes,
    plugged_volumes,
    reboot_instance,
    tag_volume,
    volumes_under,
)
from tests.support.scenarios.scenario import LEDGER
from tests.support.verification.verify_runs import answers

__all__ = ["aws", "instances"]
pytestmark = [pytest.mark.own_kernel, pytest.mark.usefixtures("instances")]
_SIZES = {"main": 2, "data1": 1}
_OWN_OPTIONS = "ext4 defaults,nofail 0 2"  # of the operator's own fstab entry
# Files that `site` would create anew, with other content, on an empty volume.
_IDENTITY = "cd /srv/strongbox; sha256sum kafka/tls/internal.pem kafka-controller/tls/*.pem"


@pytest.mark.no_ledger
def test_install_on_an_unencrypted_volume(cluster, instances):
    """Topics come later: a broker with partitions on `main` is refused a data volume."""
    cluster.up("--driver", "uml", "--hosts", "1")
    cluster.state["instance"] = instances.register(cluster.lab.host(HOST))
    cluster.state["plain"] = mount_unencrypted_volume(cluster, instances, _SIZES["main"])
    cluster.declare(volumes_unencrypted=True, volumes_layout={})
    cluster.deploy("site")
    cluster.state["identity"] = cluster.ssh(HOST, _IDENTITY)


@pytest.mark.no_ledger
def test_unencrypted_volume_is_refused(cluster, aws):
    plain, before = cluster.state["plain"], cluster.pids()
    tag_volume(cluster, aws, plain, "main")
    aws.calls.clear()
    cluster.declare(
        volumes_unencrypted=None,
        ebs_instance=cluster.state["instance"],
        ebs_region=aws.region,
        ebs_key_users=[aws.provisioner.arn],
    )
    declare_volumes(cluster, {"main": _SIZES["main"]}, {"main": plain}, main="ext4")
    assert f"{plain} is not encrypted" in cluster.refused("ebs")
    assert "so it may be unencrypted" in cluster.refused("site")
    assert aws.changes == []
    assert cluster.pids() == before


@pytest.mark.no_ledger
def test_reencryption_creates_the_key_and_an_encrypted_copy(cluster, aws):
    uuid = cluster.ssh(HOST, f"blkid -p -o value -s UUID {device_link(cluster.state['plain'])}")
    cluster.ssh(HOST, f"echo 'UUID={uuid.strip()} {MOUNTS['main']} {_OWN_OPTIONS}' >>/etc/fstab")
    cluster.deploy("ebs_reencrypt")
    key = aws.admin("kms").describe_key(KeyId=ALIAS)["KeyMetadata"]["Arn"]
    volumes = volumes_under(aws, key, "in-use")
    assert plugged_volumes(cluster) == {volumes["main"]}
    # The copy has another UUID, so the operator's entry would no longer mount it.
    entry = cluster.ssh(HOST, f"findmnt --fstab -no SOURCE {MOUNTS['main']}")
    assert entry.strip() == device_link(volumes["main"])
    cluster.state |= {"volumes": volumes, "key": key}


@pytest.mark.no_ledger
def test_ebs_creates_and_attaches_a_volume(cluster, aws):
    declared = cluster.state["volumes"] | {"data1": "vol-00000000000000000"}
    declare_volumes(cluster, _SIZES, declared, main="ext4")
    cluster.deploy("ebs")
    volumes = cluster.state["volumes"] = volumes_under(aws, cluster.state["key"], "in-use")
    assert volumes.keys() == _SIZES.keys()
    assert plugged_volumes(cluster) == {*volumes.values()}


def test_site_accepts_the_copy_and_formats_the_new_volume(cluster):
    declare_volumes(cluster, _SIZES, cluster.state["volumes"], main="ext4")
    cluster.declare(ebs_kms_key=cluster.state["key"])
    cluster.ssh(HOST, f"sed -i '/ {_OWN_OPTIONS}$/d' /etc/fstab")
    cluster.deploy("site")
    assert mounted_volumes(cluster) == cluster.state["volumes"]
    assert cluster.ssh(HOST, _IDENTITY) == cluster.state["identity"]
    cluster.deploy("access")
    cluster.issue_bundles()


def test_reboot_mounts_the_copy_and_starts_kafka(cluster, instances):
    reboot_instance(cluster, instances)
    assert mounted_volumes(cluster) == cluster.state["volumes"]


def test_unencrypted_volume_and_its_snapshots_are_deleted(cluster, aws):
    assert cluster.state["plain"] in list_resources(aws, "Volume")
    assert len(list_resources(aws, "Snapshot")) == 2
    cluster.plan_and_deploy("ebs_reencrypt", ebs_delete_old=cluster.state["plain"])
    assert list_resources(aws, "Volume").keys() == {*cluster.state["volumes"].values()}
    assert list_resources(aws, "Snapshot") == {}


@takes_long
def test_restore_the_volumes_from_snapshots(cluster, aws):
    """They are taken while Kafka runs. A file that is written afterwards is gone, and
    applications are denied until `site` and `access` have finished.
    """
    ec2, lost, later = aws.admin("ec2"), cluster.state["volumes"], f"{MOUNTS['data1']}/later"
    cluster.ssh(HOST, "sync")
    snapshots = {name: ec2.create_snapshot(VolumeId=lost[name]) for name in sorted(lost)}
    zone = list_resources(aws, "Volume")[lost["main"]]["AvailabilityZone"]
    close = f"""set -e; touch {later}
        systemctl stop kafka; systemctl stop kafka-controller 'host-audit*' 'host-metrics*'
        umount {" ".join(MOUNTS.values())}"""
    cluster.ssh(HOST, close)
    restored = {}
    for name, snapshot in snapshots.items():
        ec2.detach_volume(VolumeId=lost[name])
        ec2.delete_tags(Resources=[lost[name]], Tags=[{"Key": "strongbox:host"}])
        restored[name] = ec2.create_volume(
            SnapshotId=snapshot["SnapshotId"], AvailabilityZone=zone, VolumeType="gp3",
            Iops=3000, Throughput=125, Encrypted=True, KmsKeyId=cluster.state["key"],
        )["VolumeId"]  # fmt: skip
        aws.settle()
        tag_volume(cluster, aws, restored[name], name)
    declare_volumes(cluster, _SIZES, restored, main="ext4")
    cluster.deploy("ebs")
    cluster.deploy("unlock", volumes_snapshot_confirm="lab")
    assert "admit the applications" in cluster.deploy("site")
    assert LEDGER not in cluster.kcat("-L"), "the application sees no topic"
    cluster.deploy("access")
    assert LEDGER in cluster.kcat("-L")
    cluster.deploy("ebs")
    volumes = list_resources(aws, "Volume")
    assert {tags_of(volumes[it])["strongbox:node"] for it in restored.values()} == {"kafka-1"}
    assert mounted_volumes(cluster) == restored
    assert cluster.ssh(HOST, f"ls {later}", check=False) == ""


def test_nothing_drifts_and_verification_passes(cluster, aws):
    cluster.deploy("ebs")
    assert aws.changes == []
    cluster.assert_in_step()
    passed = answers(cluster.assert_verified(), "holds")
    assert ("volumes.encrypted", HOST) in passed
    assert cluster.state["key"] in " ".join(passed["volumes.ebs", HOST])
