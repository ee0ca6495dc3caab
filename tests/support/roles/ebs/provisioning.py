"""A cluster on simulated EC2, for several test files."""

import re
import runpy
from pathlib import Path

import pytest

from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.roles.ebs.aws_error_messages import AwsError
from strongbox.roles.ebs.aws_resource_types import CLUSTER
from tests.support.aws.simulated import REGION

PROJECT = Path(__file__).resolve().parents[4]


def launch_cluster(cloud, monkeypatch, kind="controller"):
    monkeypatch.setenv("STRONGBOX_CLUSTER", "payments")
    monkeypatch.setenv("AWS_REGION", REGION)
    roles = [(role, number) for role in ("broker", kind) for number in (1, 2, 3)]
    return [launch(cloud, role, number) for role, number in roles]


def launch(cloud, role, number, **more):
    tags = {CLUSTER: "payments", "strongbox:role": role, "strongbox:number": number}
    return cloud.launch(tags, **more)


def load_inventory(tmp_path, **more):
    """Return the cluster that inventories/aws.py declares once it has the line that its refusal
    prints, with what group_data would add.
    """
    text = (PROJECT / "inventories" / "aws.py").read_text()
    (file := tmp_path / "aws.py").write_text(text)
    with pytest.raises(AwsError) as refusal:
        runpy.run_path(str(file))
    if not (line := re.search("_INSTANCES = .*", str(refusal.value))):
        raise refusal.value
    file.write_text(re.sub(r"(?m)^_INSTANCES\b.*", line[0], text))
    made = runpy.run_path(str(file))
    archive = tmp_path / "kafka.tgz"
    archive.touch()
    groups = {"brokers": "kafka", "controllers": "kafka", "zookeepers": "zookeeper"}
    declared = {}
    for group, role in groups.items():
        for host, data in made[group]:
            other = declared.get(host, RawInventoryHost((), {}))
            merged = other.data | data | {f"{role}_archive": str(archive)} | more
            declared[host] = RawInventoryHost((*other.groups, group), merged)
    return build_cluster(declared, ("ssh_hostname", "ssh_user"))
