"""What the report says of root volumes on EBS."""

import json
from dataclasses import replace

import pytest

from strongbox.engine.host.identity_files import IN_TPM
from strongbox.roles.ebs import evidence
from strongbox.workflows.verify.model import HostInspection
from strongbox.workflows.verify.report import VerificationReport
from strongbox.workflows.verify.verification_inputs import _is_root_on_encrypted_ebs
from tests.support.aws.simulated import printed_policy
from tests.support.roles.ebs.provisioning import launch_cluster, load_inventory
from tests.support.verification.checks import declared
from tests.support.verification.report import FOUND, NOW, inspected, shown


def with_instance(node, instance):
    return replace(node, ebs=node.ebs.model_copy(update={"instance": instance}))


@pytest.fixture
def cluster(cloud, monkeypatch, tmp_path):
    launch_cluster(cloud, monkeypatch)
    cloud.settle()
    monkeypatch.setattr(evidence, "once_per_run", lambda _key, compute: compute())
    disk = {"device": "/dev/disk/by-id/x", "min_gib": 1.0, "max_gib": 9.0}
    layout = {"main": disk | {"encryption": "ebs", "ebs_volume": "vol-0123456789abcdef0"}}
    return load_inventory(tmp_path, volumes_layout=layout)


def test_root_volume_is_read_with_the_permissions_of_a_verification(cloud, cluster):
    cloud.provisioner.policy = printed_policy("Verif")
    (instance,) = cloud.admin("ec2").run_instances(
        ImageId="ami-00000001", MinCount=1, MaxCount=1,
        BlockDeviceMappings=[
            {"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 8, "Encrypted": False}},
            {"DeviceName": "/dev/sda1", "Ebs": {"VolumeSize": 8, "Encrypted": True}},
        ],
    )["Instances"]  # fmt: skip
    cloud.settle()
    node = with_instance(cluster.nodes["kafka1"], instance["InstanceId"])
    cluster = replace(cluster, nodes={**cluster.nodes, "kafka1": node})
    assert _is_root_on_encrypted_ebs(cluster, node) is True
    assert _is_root_on_encrypted_ebs(cluster, cluster.nodes["kafka2"]) is False


@pytest.mark.parametrize("action", ["ec2:DescribeInstances", "ec2:DescribeVolumes"])
def test_root_volume_is_unknown_without_a_permission(cloud, cluster, action):
    cloud.provisioner.policy = printed_policy("Verif", without=[action])
    assert _is_root_on_encrypted_ebs(cluster, cluster.nodes["kafka1"]) is None


def test_root_volume_is_unknown_on_aws_without_an_instance_id(cluster):
    assert _is_root_on_encrypted_ebs(cluster, with_instance(cluster.nodes["kafka1"], "")) is None


def test_report_states_root_volumes_and_identities_without_failing():
    def host(on_dm_crypt, on_ebs, has_tpm=False):
        seen = inspected(is_root_encrypted=on_dm_crypt)
        return replace(seen, is_root_on_encrypted_ebs=on_ebs, identity_place=IN_TPM * has_tpm)

    hosts = {
        "kafka1": host(False, True, has_tpm=True), "kafka2": host(False, None),
        "kafka3": host(False, False), "kafka4": host(True, None),
        "kafka5": HostInspection(problem="down"),
    }  # fmt: skip
    expected = {name: declared(name) for name in hosts}
    report = VerificationReport.from_results("payments", expected, hosts, FOUND[2:3], NOW)
    data = json.loads(report.as_json())
    assert data["root_file_systems"] == {
        "encrypted by EBS": ["kafka1"], "unknown": ["kafka2", "kafka5"],
        "not encrypted": ["kafka3"], "encrypted": ["kafka4"],
    }  # fmt: skip
    assert data["host_identities"] == {
        "TPM": ["kafka1"], "SSH key only": ["kafka2", "kafka3", "kafka4"], "unknown": ["kafka5"],
    }  # fmt: skip
    assert "host identity: TPM on kafka1" in shown(report)
    assert "<td>SSH key only</td>" in report.as_html("")
    assert report.exit_code == 0
