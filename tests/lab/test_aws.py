"""docs/aws.md, followed against the simulated AWS with lab guests as instances.

There is one broker and one controller, so after an instance is replaced, messages and metadata can
come only from its volumes. The broker's main volume has LUKS on EBS; the others have only EBS.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from lab import classes, network
from lab.dist.__main__ import KAFKA_4
from lab.state import PROJECT, USER
from tests.support.aws.lab_instances import Instances, instances_in
from tests.support.aws.simulated import printed_policy
from tests.support.aws.simulated.ec2 import tags_of
from tests.support.aws.simulated.iam import MANUAL
from tests.support.cluster.host_proofs import run_confirming_replacements
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.approval import run_approving
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.verification.verify_runs import answers, assert_passed

pytestmark = [takes_long, pytest.mark.own_kernel]
INVENTORY = "inventories/payments.py"
MESSAGES = 300
LUKS_ON_EBS = '\nbrokers[0][1]["volumes_layout"]["main"]["encryption"] = "luks"\n'
# A single broker is in a single zone, which would be a finding.
WITHOUT_RACK = 'del brokers[0][1]["kafka_rack"]\n'


def tags(role):
    return {"strongbox:cluster": "payments", "strongbox:role": role, "strongbox:number": 1}


def printed_commands():
    """Return the commands of "Set up a cluster", the first of which exports variables."""
    block = re.search(r"## Set up a cluster\n.*?```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1]
    return [shlex.split(line, comments=True) for line in block.strip().splitlines()]


@dataclass
class Operator:
    """Runs commands in the cluster's folder, as the provisioner's AWS profile."""

    instances: Instances
    home: Path

    @property
    def folder(self):
        return self.home / "payments"

    def run(self, *words, cwd=None):
        lab, served = self.instances.cluster.lab, self.instances.aws.environment()
        variables = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(self.home),
            "PYINFRA_PROGRESS": "off",
            "STRONGBOX_CA_PASSPHRASE": lab.passphrase.read_text().strip(),
            **{name: served[name] for name in ("AWS_ENDPOINT_URL", "AWS_EC2_METADATA_DISABLED")},
            **dict(word.split("=") for word in printed_commands()[0][1:]),
        }
        result = subprocess.run(
            [*network.inside_with_names(lab), *words], cwd=cwd or self.folder, env=variables,
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=HANGS_S, check=False,
        )  # fmt: skip
        print("$", *words, f"\n{result.stdout}{result.stderr}", flush=True)
        self.instances.raise_plugging_errors()
        return result

    def succeeds(self, *words, **more):
        result = self.run(*words, **more)
        assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
        return result.stdout + result.stderr

    def deploy(self, name, *options):
        words = ("pyinfra", INVENTORY, f"deploys/{name}.py", "-y", *options)
        result = run_confirming_replacements(partial(run_approving, self.run), *words)
        assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
        return result.stdout + result.stderr

    def load(self, topic, *options):
        client = self.folder / "clients/admin/librdkafka.properties"
        return self.run(
            sys.executable, "-m", "lab.load", "--client", str(client), "--admin", str(client),
            "--replicas", "1", "--topic", topic, "--messages", str(MESSAGES), *options, cwd=PROJECT,
        ).stdout  # fmt: skip

    def newest_report(self):
        return json.loads((max(self.folder.glob("evidence/payments/*/report.json"))).read_text())

    def assert_verified(self):
        result = self.run("pyinfra", INVENTORY, "deploys/verify.py", "-y")
        assert_passed(self.newest_report(), result)
        passed = set(answers(self.newest_report(), "holds"))
        for host in ("controller1", "kafka1"):
            assert {("volumes.ebs", host), ("volumes.encrypted", host)} <= passed
        assert ("volumes.keys", "kafka1") in passed

    def create_folder(self):
        """Steps 3 and 4, and the keys of docs/install.md."""
        aws, lab = self.instances.aws, self.instances.cluster.lab
        (self.home / ".aws").mkdir()
        (self.home / ".aws/credentials").write_text(
            f"[provisioner]\naws_access_key_id={aws.provisioner.name}\naws_secret_access_key=x\n"
        )
        self.succeeds("strongbox", "new", "payments", "--on", "aws", cwd=self.home)
        inventory = self.folder / INVENTORY
        text = re.sub(r'("main"|"data1"): \d+', r"\1: 1", inventory.read_text())
        inventory.write_text(text.replace('"admin"', f'"{USER}"') + LUKS_ON_EBS + WITHOUT_RACK)
        self.list_instances()
        (self.folder / "dist").symlink_to(lab.archives)
        printed = self.succeeds("strongbox", "custody", "init", "--identity", "../strongbox.age")
        self.declare("payments", *re.findall(r"(?m)^\s+(custody_\w+ = .*)$", printed))
        self.declare(
            "payments", ssh_key=str(lab.key), ssh_known_hosts_file=str(lab.known_hosts),
            kafka_archive=f"dist/kafka_2.13-{KAFKA_4.version}.tgz",
            kafka_heap="384m", controller_heap="192m",
            kafka_jvm_options=classes.java_options(lab, "kafka"),
            controller_jvm_options=classes.java_options(lab, "kafka-controller"),
            kafka_start_timeout_s=1800, controller_start_timeout_s=1800,
            kafka_config={"log.cleaner.dedupe.buffer.size": 8 << 20},
            # The dates of LUKS keys are lost with an instance's root disk.
            evidence_cryptoperiod_days={"certificate": 365, "ca": 1825},
        )  # fmt: skip
        self.declare(
            "brokers", kafka_default_replication_factor=1, kafka_min_insync_replicas=1,
            kafka_allow_acks_from_one_replica=True, kafka_allow_unsafe_restart=True,
        )  # fmt: skip
        self.succeeds("strongbox", "ca", "init", "-i", INVENTORY)

    def list_instances(self):
        """Put the line that the refusal prints into the inventory."""
        refusal = self.run("strongbox", "run", "ebs", "--dry")
        assert refusal.returncode == 1
        line = re.search(r"_INSTANCES = \{.*\}", refusal.stderr)[0]
        inventory = self.folder / INVENTORY
        inventory.write_text(re.sub(r"(?m)^_INSTANCES\b.*", line, inventory.read_text()))

    def declare(self, group, *lines, **settings):
        lines += tuple(f"{name} = {value!r}" for name, value in settings.items())
        file = self.folder / f"group_data/{group}.py"
        text = file.read_text() if file.exists() else ""
        for line in lines:  # a second assignment would cause a warning
            text = re.sub(rf"(?m)^{line.partition(' = ')[0]} = .*\n", "", text) + f"{line}\n"
        file.write_text(text)

    def issue_client(self, verb="issue"):
        self.succeeds(
            "strongbox", "clients", verb, "-i", INVENTORY, "admin", "--operator",
            "--location", str(self.folder / "clients/admin"),
        )  # fmt: skip


@pytest.fixture(scope="module")
def instances(request):
    cluster = Cluster(lab_beside("w"))
    cluster.tool("down")
    request.addfinalizer(cluster.down)
    with instances_in(cluster) as made:
        yield made


@pytest.fixture(scope="module")
def operator(instances, tmp_path_factory):
    """Has set the cluster up, and sent messages to the topic `first`."""
    instances.aws.provisioner.policy = printed_policy("Volumes", "The key")
    instances.launch(tags("controller"), tags("broker"))
    operator = Operator(instances, tmp_path_factory.mktemp("operator"))
    operator.create_folder()
    for command in printed_commands()[1:]:
        words = [INVENTORY if word == "INVENTORY" else word for word in command]
        if "--dry" in words:
            assert "create the volume" in operator.succeeds(*words)
            assert instances.aws.changes == []
        else:
            operator.succeeds(*words, "-y")
    operator.issue_client()
    nothing_lost(json.loads(operator.load("first")))
    return operator


def cluster_volumes(aws):
    where = [{"Name": "tag:strongbox:cluster", "Values": ["payments"]}]
    return aws.admin("ec2").describe_volumes(Filters=where)["Volumes"]


def test_cluster_passes_verification_with_its_kms_key_pinned(operator):
    aws = operator.instances.aws
    (key,) = {volume["KmsKeyId"] for volume in cluster_volumes(aws)}
    operator.declare("payments", ebs_kms_key=key)
    changes = aws.changes
    operator.deploy("ebs")
    assert aws.changes == changes
    operator.assert_verified()
    operator.succeeds("strongbox", "drift", INVENTORY, "deploys/site.py")


@pytest.mark.parametrize("role", ["broker", "controller"])
def test_replaced_instance_gets_its_ebs_volumes_reattached(operator, role):
    instances, aws = operator.instances, operator.instances.aws
    volumes = {volume["VolumeId"] for volume in cluster_volumes(aws)}
    (old,) = [name for name, host in instances.hosts.items() if host.role == f"{role}s"]
    instances.terminate(old)
    (new,) = instances.launch(tags(role))
    operator.list_instances()
    # The service's account gets another ID than the one that owns the volumes' files.
    instances.ssh(new, "useradd --system first && useradd --system second")

    changes = aws.changes
    refusal = failure_output(operator.run("pyinfra", INVENTORY, "deploys/ebs.py", "-y"))
    assert aws.changes == changes
    key, value = re.search(
        rf"aws ec2 create-tags .*--resources {new} --tags Key=([\w:]+),Value=([\w.-]*\w)", refusal
    ).groups()
    aws.admin("ec2").create_tags(Resources=[new], Tags=[{"Key": key, "Value": value}])
    for name in ("ebs", "unlock", "site"):
        operator.deploy(name)

    assert {volume["VolumeId"] for volume in cluster_volumes(aws)} == volumes
    operator.issue_client("renew")  # for the new broker's name
    assert operator.load("first", "--kept").startswith(f"{MESSAGES} of {MESSAGES} messages")
    nothing_lost(json.loads(operator.load(f"after-{role}")))


def test_verification_accepts_the_journals_that_were_lost_with_the_instances(operator):
    operator.assert_verified()
    exempt = answers(operator.newest_report(), "switched off")
    volumes = cluster_volumes(operator.instances.aws)
    former = {tags_of(volume)["strongbox:host"] for volume in volumes}
    losses = [line for host in ("kafka1", "controller1") for line in exempt["audit.written", host]]
    assert sorted(line.partition(": ")[0] for line in losses) == sorted(
        f"volumes_host = {name!r}" for name in former
    )
