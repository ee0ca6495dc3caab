"""Hosts and instances whose volumes a re-encryption does not touch."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.roles.ebs import operations
from strongbox.roles.ebs.aws_resource_types import nvme_serial
from strongbox.roles.ebs.host.disk_probe import NvmeDisk, ObservedHostDisks
from strongbox.roles.ebs.host_config import EbsHost, VolumeMount
from strongbox.roles.ebs.plan import EBS_MODEL, EbsRefusedError
from strongbox.roles.ebs.settings import EbsSettings
from tests.support.roles.ebs.plan import ARN, DISK, INSTANCE

MOUNT = VolumeMount("/dev/nvme1n1", "/srv/strongbox", "xfs", luks=False)
DISKS = ObservedHostDisks(
    disks=(NvmeDisk("nvme1n1", nvme_serial(DISK.id), EBS_MODEL),),
    mounted={MOUNT.target: MOUNT.device},
    running=True,
    verified={},
)
USUAL = {"mounts": {"main": MOUNT}, "disks": DISKS, "instances": {INSTANCE.id: INSTANCE}}


def fetch_state(monkeypatch, mounts, disks, instances):
    """Return the state of an unencrypted volume that is attached to the instance."""
    settings = EbsSettings.model_construct(
        instance=INSTANCE.id, volumes={"main": SimpleNamespace(size_gib=DISK.size_gib)}
    )
    node = EbsHost("payments", "kafka1", settings, mounts, "kafka")
    aws = SimpleNamespace(
        region="eu-central-1",
        describe_instances=lambda _: instances,
        list_volumes=lambda _: {node.volume_ref("main"): [replace(DISK, encrypted=False, key="")]},
        list_reencryption_snapshots=list,
        read_until_consistent=lambda read, _: read(),
    )
    monkeypatch.setattr(operations, "observe_host_disks", lambda *_: disks)
    return operations.fetch_reencryption_state(aws, "kafka1", node, "main", ARN, in_sync=bool)


def test_mounted_volume_is_identified_by_its_serial_number(monkeypatch):
    assert fetch_state(monkeypatch, **USUAL).host.mounted == DISK.id


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"mounts": {}}, "not in volumes_layout"),
        ({"mounts": {"main": replace(MOUNT, luks=True)}}, "holds a LUKS volume"),
        ({"disks": replace(DISKS, blind=True)}, "has no python3"),
        ({"instances": {}}, "is not found in eu-central-1: check ebs_region"),
        ({"instances": {INSTANCE.id: replace(INSTANCE, state="stopped")}}, "is stopped: start it"),
    ],
)
def test_volume_that_cannot_be_copied_is_refused(monkeypatch, change, problem):
    with pytest.raises(EbsRefusedError, match=problem):
        fetch_state(monkeypatch, **USUAL | change)
