"""Runs the EBS role's operations for one instance of the simulated AWS, and can kill them anywhere.

The role's shell scripts really run, on a folder that stands for the root disk. Mounts and the
broker's unit are files in it.
"""

import os
import shutil
import subprocess
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import mkdtemp
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from pyinfra.api.command import FunctionCommand, StringCommand

from strongbox.engine.file_plan import ManagedFile
from strongbox.roles.ebs import deploy, facts, operations
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.host import disk_probe
from strongbox.roles.ebs.host_config import EbsHost, VolumeMount
from strongbox.roles.ebs.plan import find_free_device_name
from strongbox.roles.ebs.settings import EbsSettings, EbsVolume
from tests.support.aws.simulated import REGION, SimulatedAws

CLUSTER, NAME, TARGET = "payments", "kafka1", "/srv/strongbox"
PROGRAMS = """
systemctl() {
  case $1 in
    is-active) [ -e "$ROOT/running" ] && echo active ;;
    stop) rm -f "$ROOT/running" ;;
    start) touch "$ROOT/running" ;;
  esac
}
findmnt() { [ "$2" = SOURCE ] && cat "$ROOT/mounted" 2>/dev/null; }
mount() { echo "$5" >"$ROOT/mounted"; }
umount() { rm "$ROOT/mounted"; }
blkid() { echo xfs; }
python3() { [ ! -e "$ROOT/mounted" ] && [ ! -e "$ROOT/held" ]; }  # the exclusive open
sync() { :; }; flock() { :; }; blockdev() { :; }; udevadm() { :; }; sleep() { :; }
sh() { script=$2; shift 3; eval "$script"; }
"""


class Killed(BaseException):
    pass


def listed(tags):
    return [{"Key": key, "Value": value} for key, value in tags.items()]


@cache
def _prepare_once(folder, prepare, *arguments):
    """Return a new host in a new account after *prepare* has run on it, and that call's result."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        cloud = SimulatedAws()
        cloud.patch(monkeypatch)
        host = SimulatedHost(cloud, monkeypatch, Path(mkdtemp(dir=folder)))
        result = prepare(host, *arguments)
        cloud.settle()
    return host, result


class SimulatedHost:
    """
    :ivar messages: what the runs have logged.
    :ivar kill_at: the run is killed after this many further commands and changes in AWS.
    """

    def __init__(self, cloud, monkeypatch, root, hostname="kafka1.test"):
        self.cloud, self.ec2, self.root = cloud, cloud.admin("ec2"), root
        self.instance = cloud.launch()["InstanceId"]
        self.messages, self.kill_at, self.aws = [], None, None
        self.monkeypatch, self._boto_clients = monkeypatch, {}
        settings = EbsSettings(
            instance=self.instance, region=REGION, volumes={"main": EbsVolume(size_gib=8)},
            key_users=(cloud.provisioner.arn,), tags={"cost": "42"},
        )  # fmt: skip
        mounts = {"main": VolumeMount("/dev/disk/by-id/x", TARGET, "xfs", luks=False)}
        self.node = EbsHost(
            CLUSTER, hostname, settings, mounts, "kafka",
            lambda device, serial: StringCommand(f"echo {device} {serial} >>{root}/zeroed"),
            "kafka-1",
        )  # fmt: skip
        for folder in ("run", "etc/strongbox"):
            (root / folder).mkdir(parents=True)
        host = SimpleNamespace(
            name=NAME,
            log=lambda line, *_: self.messages.append(line),
            noop=self.messages.append,
        )

        def report_changes(changes):
            if operations.should_print_changes():  # otherwise, `messages` has only what was done
                self.messages.extend(map(str, changes))

        for module, name, value in (
            (facts, "ROOT", str(root)),
            (operations, "ROOT", str(root)),
            (operations, "host", host),
            (operations, "report_changes", report_changes),
            (operations, "report_change", lambda change: report_changes([change])),
            (operations, "add_next_step", self.messages.append),
            (operations, "state", SimpleNamespace(is_executing=True)),
            (operations, "should_print_changes", lambda: False),
            (operations, "once_per_run", lambda _key, compute: compute()),
            (operations, "observe_host_disks", lambda *_: self.observe()),
            (operations, "ensure_packages_and_accounts", SimpleNamespace(_inner=lambda **_: ())),
            (operations, "ensure_files_and_folders", SimpleNamespace(_inner=self._write)),
            (operations, "get_shared_aws_client", lambda _hosts: self.aws),
            (deploy, "get_shared_aws_client", lambda _hosts: self.aws),
            (deploy, "is_host_in_limit", lambda name: name == NAME),
        ):
            monkeypatch.setattr(module, name, value)

    # Setting up

    def start_from(self, prepare, *arguments):
        """Stand in for `prepare(self, *arguments)` as a test's first step, and return its result.

        The call runs only once. This host and its account become copies of those that it ran on,
        after AWS has settled.
        """
        assert not self.cloud.calls
        original, result = _prepare_once(self.root.parent, prepare, *arguments)
        assert original.instance == self.instance
        self.cloud.copy_from(original.cloud)
        self.cloud.patch(self.monkeypatch)
        without_sysfs = shutil.ignore_patterns("sys")
        shutil.copytree(original.root, self.root, ignore=without_sysfs, dirs_exist_ok=True)
        return result

    def declare(self, **settings):
        self.node = replace(self.node, settings=self.node.settings.model_copy(update=settings))

    @property
    def place(self):
        return self.node.volume_ref("main")

    def create_volume(self, tags=None, **more):
        """Create a volume as someone else, by default with the tags of this host's."""
        tags = self.place.tags() if tags is None else tags
        volume = self.ec2.create_volume(
            AvailabilityZone=f"{REGION}a", Size=8, VolumeType="gp3", Iops=3000, Throughput=125,
            **more,
        )["VolumeId"]  # fmt: skip
        if tags:
            self.tag(volume, tags)
        return volume

    def tag(self, resource, tags):
        self.ec2.create_tags(Resources=[resource], Tags=listed(tags))

    def untag(self, resource, *keys):
        self.ec2.delete_tags(Resources=[resource], Tags=[{"Key": key} for key in keys])

    def attach(self, volume):
        (found,) = self.ec2.describe_instances(InstanceIds=[self.instance])["Reservations"]
        taken = [item["DeviceName"] for item in found["Instances"][0]["BlockDeviceMappings"]]
        device = find_free_device_name(taken)
        self.ec2.attach_volume(VolumeId=volume, InstanceId=self.instance, Device=device)

    def run_on(self, volume):
        """Attach and mount a volume, and start the broker on it."""
        self.attach(volume)
        (self.root / "mounted").write_text(f"{self.device_of(volume)}\n")
        (self.root / "etc/strongbox/volumes").write_text(f"ebs {TARGET} {volume}\n")
        (self.root / "running").touch()
        return volume

    # Inspecting

    def device_of(self, volume):
        disks = {serial: name for name, serial, _ in self.cloud.disks.nvme(self.instance)}
        return f"/dev/{disks[volume.replace('-', '')]}"

    def runs_on(self, volume):
        seen = self.observe()
        return seen.running and seen.mounted == {TARGET: self.device_of(volume)}

    @property
    def zeroed(self):
        """The volumes that were prepared for formatting, each on its own device."""
        file = self.root / "zeroed"
        rows = [line.split() for line in file.read_text().splitlines()] if file.exists() else []
        volumes = {serial.replace("vol", "vol-"): device for device, serial in rows}
        assert all(self.device_of(volume) == device for volume, device in volumes.items())
        return [*volumes]

    def truth(self, kind="Volume"):
        """Return the cluster's volumes or snapshots by ID, once all changes have finished."""
        self.cloud.settle()
        describe = getattr(self.ec2, f"describe_{kind.lower()}s")
        found = describe(Filters=[{"Name": "tag:strongbox:cluster", "Values": [CLUSTER]}])
        return {item[f"{kind}Id"]: item for item in found[f"{kind}s"]}

    def observe(self):
        self.cloud.timeline.catch_up()
        self.cloud.disks.write_sysfs(self.instance, self.root)
        with patch.object(disk_probe, "_last_output_line", self._query):
            return disk_probe.probe_host_disks(str(self.root), "kafka", [TARGET])

    def _query(self, program, *_):
        file = self.root / {"findmnt": "mounted", "systemctl": "running"}[program]
        return (file.read_text().strip() or "active") if file.exists() else ""

    # Running

    def provision(self, **others):
        """Run deploys/ebs.py for this host. *others* are the inventory's other hosts."""
        hosts = self._begin_run(others)
        deploy._refuse_unusable_key_or_volumes(hosts)
        self._execute(operations.ensure_ebs_kms_key, hosts)
        self._execute(operations.ensure_volumes_attached, hosts)
        self._execute(operations.record_verified_volumes, hosts)
        self._execute(operations.ensure_node_tags, hosts)
        self._execute(operations.ensure_volumes_enlarged, hosts)

    def ensure_key(self):
        self._execute(operations.ensure_ebs_kms_key, self._begin_run())
        return operations.get_ebs_key_arn(self.aws, self.node)

    def reencrypt(self, gate=lambda: None):
        """Run deploys/ebs_reencrypt.py."""
        self.ensure_key()
        start = StringCommand("systemctl start kafka")
        in_sync = SimpleNamespace(run_on=lambda _: (self.root / "running").exists())
        service = operations.BrokerControl("kafka", gate, lambda: iter([start]), in_sync)
        self._execute(operations.reencrypt_volume, {NAME: self.node}, "main", service)

    def delete_old(self, volume):
        self._execute(operations.delete_replaced_volume, self._begin_run(), volume)

    def is_killed(self, run, at):
        """Call *run*, and return whether it got as far as the kill."""
        self.kill_at = at
        try:
            run()
        except Killed:
            return True
        finally:
            self.kill_at = None
        return False

    def _begin_run(self, others=None):
        self.aws = EbsAwsClient(REGION, dry=False)
        self.aws._clients = self._boto_clients  # slow to create, and they know no resource
        send = self.aws.send_request

        def send_or_die(service, operation, **arguments):
            response = send(service, operation, **arguments)
            if not operation.startswith(("describe_", "get_")) and "DryRun" not in arguments:
                self._count_event()
            return response

        self.aws.send_request = send_or_die
        return {NAME: self.node, **(others or {})}

    def _count_event(self):
        if self.kill_at is not None:
            self.kill_at -= 1
            if self.kill_at == 0:
                raise Killed

    def _execute(self, operation, *arguments):
        for command in operation._inner(*arguments):
            if isinstance(command, FunctionCommand):
                command.args[0]()
            else:
                self._shell(command)
                self._count_event()

    def _shell(self, command):
        self.cloud.disks.write_sysfs(self.instance, self.root)
        result = subprocess.run(
            ["sh", "-c", PROGRAMS + command.get_raw_value()],
            env={"PATH": os.environ["PATH"], "ROOT": str(self.root)},
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert result.returncode == 0, result.stderr
        return result.stdout

    def _write(self, wanted):
        for item in wanted:
            if isinstance(item, ManagedFile):
                (self.root / item.path[1:]).write_bytes(item.content)
        return ()
