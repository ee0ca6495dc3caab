"""deploys/ebs.py and ebs_reencrypt.py through the pyinfra CLI against the simulated AWS.

The hosts are recorded hosts, and each test sets the NVMe disks that they report.
"""

import hashlib
import json
from dataclasses import dataclass

import pytest

from strongbox.engine.call_format import NEW_HOST
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.roles.ebs.host.disk_probe import NvmeDisk, ObservedHostDisks
from tests.fake.conftest import Inventory, ended, forked_run
from tests.support.aws.simulated import REGION, SimulatedAws
from tests.support.hosts.call_replies import answer

EBS, REENCRYPT = "deploys/ebs.py", "deploys/ebs_reencrypt.py"


@pytest.fixture
def cloud():
    # These runs skip their waits, so the simulation's time must pass as fast.
    with SimulatedAws().serve(speed=500) as made:
        yield made


@dataclass
class OnAws:
    inventory: Inventory
    cloud: SimulatedAws
    instances: dict[str, str]

    def says(self, host, disks, verified=None, **state):
        """Set the host's replies.

        :param disks: the model of each NVMe disk, by serial number.
        :param verified: the content of /etc/strongbox/ebs-verified, if the file exists.
        """
        nvme = [NvmeDisk(f"nvme{n}n1", *disk) for n, disk in enumerate(disks.items())]
        seen = ObservedHostDisks(
            nvme, state.get("mounted", {}), "mounted" in state, state.get("recorded", {})
        )
        path = "/etc/strongbox/ebs-verified"
        there = PathState(PathKind.ABSENT)
        if verified:
            digest = hashlib.sha256(verified).hexdigest()
            there = PathState(PathKind.FILE, "root", "root", "600", digest)
        folder = PathState(PathKind.DIRECTORY, "root", "root", "755")
        self.inventory.data(host)["fake_responses"] = {
            "disk_probe.probe_host_disks": answer(seen),
            ".is_broker_ready": answer(True),
            "getent passwd": [END],
            "path_probes.probe_paths": answer({"/etc/strongbox": folder, path: there}),
        }

    def zone(self, name):
        found = self.cloud.admin("ec2").describe_instances(InstanceIds=[self.instances[name]])
        return str(found["Reservations"][0]["Instances"][0]["Placement"]["AvailabilityZone"])

    def unencrypted(self, name):
        """Create an unencrypted volume, tagged as the host's main volume, and return its ID."""
        ec2 = self.cloud.admin("ec2")
        tags = {
            "strongbox:cluster": self.inventory.all["common_cluster"],
            "strongbox:host": f"{name}.fake.test",
            "strongbox:volume": "main",
        }
        made = ec2.create_volume(AvailabilityZone=self.zone(name), Size=8, VolumeType="gp3")
        ec2.create_tags(
            Resources=[made["VolumeId"]], Tags=[{"Key": k, "Value": v} for k, v in tags.items()]
        )
        return str(made["VolumeId"])

    def volumes(self):
        found = self.cloud.admin("ec2").describe_volumes(
            Filters=[
                {"Name": "tag:strongbox:cluster", "Values": [self.inventory.all["common_cluster"]]}
            ]
        )["Volumes"]
        return {
            {tag["Key"]: tag["Value"] for tag in item["Tags"]}["strongbox:host"]: item
            for item in found
        }


@pytest.fixture
def on_aws(inventory, cloud, request):
    instances = {name: cloud.launch()["InstanceId"] for name in ("zk1", "kafka1")}
    inventory.all["common_cluster"] = request.node.name.replace("_", "-")[5:30].rstrip("-")
    inventory.all["ebs_key_users"] = [cloud.provisioner.arn]
    made = OnAws(inventory, cloud, instances)
    for name, instance in instances.items():
        inventory.data(name).update(
            ebs_instance=instance, ebs_region=REGION, ebs_volumes={"main": {"size_gib": 8}}
        )
        made.says(name, {})
    cloud.calls.clear()
    return made


def serial(volume):
    return volume.replace("-", "")


def test_dry_run_makes_no_aws_change_and_the_real_run_does(on_aws, pyinfra):
    def run(*options):
        on_aws.cloud.calls.clear()
        return pyinfra(on_aws.inventory, EBS, *options, variables=on_aws.cloud.environment())

    ended(run("--dry"), 0, "create the KMS key", "volume 'main' (new): create the volume")
    assert on_aws.cloud.changes == []
    assert {"DescribeVolumes", "DescribeInstances", "DescribeKey"} <= {
        call.operation for call in on_aws.cloud.calls
    }
    assert on_aws.volumes() == {}

    # Neither an instance store nor an unrelated EBS volume is mistaken for the new volume.
    for name in on_aws.instances:
        on_aws.says(name, {"AWS1234": "Amazon EC2 NVMe Instance Storage",
                           "vol0ffffffffffffffff": "Amazon Elastic Block Store"})  # fmt: skip
    ended(run("-y"), 1, "the host has no NVMe disk with the serial vol")
    changes = on_aws.cloud.changes
    assert changes[:3] == ["CreateKey", "CreateAlias", "EnableKeyRotation"]
    assert sorted(changes[3:]) == ["AttachVolume"] * 2 + ["CreateVolume"] * 2
    volumes = on_aws.volumes()
    assert set(volumes) == {"zk1.fake.test", "kafka1.fake.test"}
    assert all(item["Encrypted"] and item["State"] == "in-use" for item in volumes.values())

    files = {}
    for name in on_aws.instances:
        item = volumes[f"{name}.fake.test"]
        files[name] = f"{item['VolumeId']} {item['KmsKeyId']}\n".encode()
        on_aws.says(name, {serial(item["VolumeId"]): "Amazon Elastic Block Store"})
    ended(run("-y"), 0)
    assert on_aws.cloud.changes == []

    for name, content in files.items():
        item = volumes[f"{name}.fake.test"]
        on_aws.says(name, {serial(item["VolumeId"]): "Amazon Elastic Block Store"}, content)
    again = run("--dry", "--json")
    assert again.returncode == 0, again.stderr
    assert not [item for item in json.loads(again.stdout)["plan"] if item["hosts_with_change"]]
    assert on_aws.cloud.changes == []

    on_aws.inventory.data("kafka1")["ebs_volumes"] = {"main": {"size_gib": 20}}
    ended(run("--dry"), 0, "enlarge it from 8 to 20 GiB, which cannot be undone")
    assert on_aws.cloud.changes == []


def test_unencrypted_ebs_volume_is_refused_before_any_aws_change(on_aws, pyinfra):
    volume = on_aws.unencrypted("kafka1")
    on_aws.cloud.calls.clear()
    result = pyinfra(on_aws.inventory, EBS, "-y", variables=on_aws.cloud.environment())
    why = f"kafka1.fake.test: volume 'main': {volume} is not encrypted"
    ended(result, 1, why, "Nothing was changed.")
    assert on_aws.cloud.changes == []


def test_a_broker_moves_onto_an_encrypted_volume(on_aws, pyinfra):
    """The AWS steps run against the simulation; the host's steps only get recorded replies."""
    inventory, ec2 = on_aws.inventory, on_aws.cloud.admin("ec2")
    del inventory.all["volumes_unencrypted"]
    main = {"device": "/dev/disk/by-id/x", "min_gib": 7.0, "max_gib": 9.0}
    main |= {"encryption": "ebs", "ebs_volume": "vol-00000000"}
    inventory.everywhere(volumes_layout={"main": main})
    for name in ("ebs_instance", "ebs_region", "ebs_volumes"):
        del inventory.data("zk1")[name]
    old = on_aws.unencrypted("kafka1")
    ec2.attach_volume(VolumeId=old, InstanceId=on_aws.instances["kafka1"], Device="/dev/sdf")

    def run(*options):
        on_aws.cloud.calls.clear()
        return pyinfra(inventory, REENCRYPT, "-v", *options, variables=on_aws.cloud.environment())

    on_aws.says("kafka1", {serial(old): "Amazon Elastic Block Store"},
                mounted={"/srv/strongbox": "/dev/nvme0n1"})  # fmt: skip
    steps = ("try a snapshot", "stop the broker", "unmount the old volume", "detach the old volume",
             "create a snapshot of the old volume", "mount the new volume")  # fmt: skip
    ended(run("--dry"), 0, "create the KMS key", *(f"volume 'main': {step}" for step in steps))
    assert on_aws.cloud.changes == []

    # The restart safety check gets no reply from the broker, so nothing is stopped.
    ended(run("-y"), 1, "not restarted")
    assert on_aws.cloud.changes == ["CreateKey", "CreateAlias", "EnableKeyRotation"]

    on_aws.says("kafka1", {})
    ended(run("-y"), 1, f"the host has no NVMe disk with the serial {serial(old)}")
    assert on_aws.cloud.changes == []

    # The host shows the old volume, unmounted, and never the new one.
    on_aws.says("kafka1", {serial(old): "Amazon Elastic Block Store"})
    ended(run("-y"), 1, "the host has no NVMe disk with the serial vol")
    assert on_aws.cloud.changes == [
        "CreateSnapshot", "CreateVolume", "DeleteVolume",
        "DetachVolume", "CreateSnapshot", "CreateVolume", "AttachVolume",
        "CreateTags", "CreateTags",
    ]  # fmt: skip
    copies = [{"Name": "tag:strongbox:copy-of", "Values": [old]}]
    (new,) = ec2.describe_volumes(Filters=copies)["Volumes"]
    (made,) = [item for item in on_aws.cloud.admin("kms").list_aliases()["Aliases"]
               if inventory.all["common_cluster"] in item["AliasName"]]  # fmt: skip
    key = new["KmsKeyId"]
    assert key.endswith(made["TargetKeyId"])

    on_aws.says("kafka1", {serial(new["VolumeId"]): "Amazon Elastic Block Store"},
                mounted={"/srv/strongbox": "/dev/nvme0n1"},
                recorded={new["VolumeId"]: key})  # fmt: skip
    ended(run("-y"), 0)
    assert on_aws.cloud.changes == ["CreateTags"]

    ended(run("-y", "--data", f"ebs_delete_old={old}"), 0)
    assert on_aws.cloud.changes == ["DeleteSnapshot", "DeleteSnapshot", "DeleteVolume"]


def test_aws_inventory_without_credentials_fails_with_one_line(ready, tmp_path):
    variables = {"HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true"}
    for command in (["pyinfra", "inventories/aws.py", EBS, "--dry"],
                    ["strongbox", "ca", "show", "-i", "inventories/aws.py"]):  # fmt: skip
        result = forked_run(ready, tmp_path, command, variables)
        assert result.returncode == 1
        (line,) = [item for item in result.stderr.splitlines() if not item.startswith("-->")]
        assert ": AWS: sts get_caller_identity: no credentials were found" in line


def test_python_is_installed_on_a_new_host_before_its_disks_are_probed(on_aws, pyinfra):
    for name in on_aws.instances:
        on_aws.inventory.data(name)["fake_responses"] |= {
            "disk_probe.probe_host_disks": [NEW_HOST],
            "getent passwd": ["missing python3", END],
        }
    variables = on_aws.cloud.environment()
    planned = pyinfra(on_aws.inventory, EBS, "--dry", variables=variables)
    ended(planned, 0, "volume 'main' (new): create the volume")
    # The hosts still lack Python after the installation, so no volume is created.
    done = pyinfra(on_aws.inventory, EBS, "-y", "-vv", variables=variables)
    ended(done, 1, "apt-get", "python3 is not installed")
    assert "CreateVolume" not in on_aws.cloud.changes
