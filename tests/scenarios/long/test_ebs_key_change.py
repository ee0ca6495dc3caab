"""One EC2 instance gets EBS volumes, and later moves them to another KMS key: docs/aws.md.

AWS is simulated, with the manual's IAM permissions. Its volumes are real disks of the guest. There
is one replica, so the ledger's records can come only from the copied volumes.
"""

import pytest

from tests.support.execution.thorough import takes_long
from tests.support.scenarios.aws import (
    ALIAS,
    HOST,
    MOUNTS,
    assert_services_run,
    aws,
    declare_volumes,
    instances,
    list_resources,
    mounted_volumes,
    plugged_volumes,
    reboot_instance,
    volumes_under,
)
from tests.support.verification.verify_runs import answers

__all__ = ["aws", "instances"]
pytestmark = [pytest.mark.own_kernel, pytest.mark.usefixtures("instances"), takes_long]
_SIZES, _LARGER = {"main": 2, "data1": 1}, {"main": 2, "data1": 2}


@pytest.mark.no_ledger
def test_ebs_creates_the_key_and_attaches_volumes(cluster, instances, aws):
    cluster.up("--driver", "uml", "--hosts", "1")
    instance = cluster.state["instance"] = instances.register(cluster.lab.host(HOST))
    cluster.declare(
        ebs_instance=instance, ebs_region=aws.region, ebs_key_users=[aws.provisioner.arn]
    )
    declare_volumes(cluster, _SIZES, {name: f"vol-{n:017}" for n, name in enumerate(_SIZES)})
    assert "create the volume" in cluster.deploy("ebs", "--dry")
    assert aws.changes == []

    cluster.deploy("ebs")
    key = aws.admin("kms").describe_key(KeyId=ALIAS)["KeyMetadata"]["Arn"]
    volumes = volumes_under(aws, key, "in-use")
    assert volumes.keys() == _SIZES.keys()
    assert plugged_volumes(cluster) == {*volumes.values()}
    cluster.state |= {"old": volumes, "old_key": key}


def test_site_installs_on_the_volumes(cluster, aws):
    declare_volumes(cluster, _SIZES, cluster.state["old"])
    cluster.declare(ebs_kms_key=cluster.state["old_key"])
    cluster.install()
    assert mounted_volumes(cluster) == cluster.state["old"]
    cluster.deploy("ebs")
    assert aws.changes == []


def test_another_key_needs_a_reencryption(cluster, aws):
    kms, before = aws.admin("kms"), cluster.pids()
    key = cluster.state["new_key"] = kms.create_key()["KeyMetadata"]["Arn"]
    kms.enable_key_rotation(KeyId=key)
    kms.update_alias(AliasName=ALIAS, TargetKeyId=key)
    cluster.declare(ebs_kms_key=key)
    declare_volumes(cluster, _LARGER, cluster.state["old"])

    assert "strongbox run ebs-reencrypt" in cluster.refused("ebs")
    plan = cluster.deploy("ebs_reencrypt", "--dry")
    for part in ("volume 'main'", "volume 'data1'", "detach the old volume"):
        assert part in plan
    assert aws.changes == []
    assert cluster.pids() == before


@pytest.mark.no_ledger
def test_volume_that_is_in_use_is_not_detached(cluster, aws):
    # Like a backup agent in a container, this keeps the volumes mounted where findmnt cannot see.
    cluster.ssh(HOST, "systemd-run --unit agent unshare --mount sleep infinity")
    try:
        assert "is still in use (Device or resource busy" in cluster.refused("ebs_reencrypt")
    finally:
        cluster.ssh(HOST, "systemctl stop agent")
    assert "DetachVolume" not in aws.changes
    assert plugged_volumes(cluster) == {*cluster.state["old"].values()}


def test_reencryption_resumes_and_swaps_both_volumes(cluster, aws):
    """One has a file system as from the operator's own mkfs, which `site` must later accept."""
    disk = cluster.state["declared"]["all"]["volumes_layout"]["data1"]["device"]
    foreign = f"""set -e; ! mountpoint -q {MOUNTS["data1"]} || umount {MOUNTS["data1"]}
        xfs_admin -U generate {disk}; mount {disk} {MOUNTS["data1"]}"""
    cluster.ssh(HOST, foreign)
    cluster.deploy("ebs_reencrypt")
    new = cluster.state["new"] = volumes_under(aws, cluster.state["new_key"], "in-use")
    assert mounted_volumes(cluster) == new
    assert plugged_volumes(cluster) == {*new.values()}
    assert volumes_under(aws, cluster.state["old_key"], "available") == cluster.state["old"]
    assert_services_run(cluster)
    assert cluster.ssh(HOST, "stat -c %a /etc/strongbox/volumes").strip() == "600"


def test_reboot_starts_kafka_on_the_copies(cluster, instances):
    """No deploy has run since the swap."""
    reboot_instance(cluster, instances)
    assert mounted_volumes(cluster) == cluster.state["new"]


def test_site_grows_the_larger_copy_without_a_restart(cluster):
    before = cluster.pids()
    declare_volumes(cluster, _LARGER, cluster.state["new"])
    cluster.deploy("site")
    assert int(cluster.ssh(HOST, f"df -m --output=size {MOUNTS['data1']}").split()[1]) > 1900
    assert cluster.pids() == before


def test_separate_runs_delete_the_old_volumes(cluster, aws):
    new = cluster.state["new"]
    assert "was not replaced" in cluster.refused("ebs_reencrypt", ebs_delete_old=new["main"])
    assert len(list_resources(aws, "Snapshot")) == 2 * len(new)
    for volume in cluster.state["old"].values():
        assert volume in list_resources(aws, "Volume")
        cluster.deploy("ebs_reencrypt", ebs_delete_old=volume)
    assert list_resources(aws, "Volume").keys() == {*new.values()}
    assert list_resources(aws, "Snapshot") == {}


def test_nothing_drifts_and_verification_passes(cluster, aws):
    cluster.deploy("ebs")
    cluster.deploy("ebs_reencrypt")
    assert aws.changes == []
    cluster.assert_in_step()
    passed = answers(cluster.assert_verified(), "holds")
    assert ("volumes.encrypted", HOST) in passed
    assert cluster.state["new_key"] in " ".join(passed["volumes.ebs", HOST])
