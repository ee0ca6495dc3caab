"""Which names of disks are accepted, and why others are not."""

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.host import block_device
from strongbox.roles.volumes.settings import VolumesSettings


def load(device):
    layout = {"main": {"device": device, "min_gib": 90, "max_gib": 110}}
    return VolumesSettings.load({"volumes_layout": layout}).layout["main"].device


@pytest.mark.parametrize(
    "device",
    [
        "/dev/disk/azure/scsi1/lun0",
        "/dev/disk/azure/scsi1/lun12-part1",
        "/dev/disk/azure/data/by-lun/3",
        "/dev/disk/by-id/google-data",
    ],
)
def test_stable_device_name_is_accepted(device):
    assert load(device) == device


@pytest.mark.parametrize(
    ("device", "why"),
    [
        ("/dev/sdb1", "can refer to another disk after a reboot"),
        ("/dev/nvme1n1p2", "can refer to another disk after a reboot"),
        ("/dev/disk/by-uuid/0a1b", "names the disk's content, which formatting replaces"),
        ("/dev/disk/azure/resource", "knows to be stable.* or /dev/disk/azure/scsi1/lunN"),
        ("/dev/vg0/kafka", "knows to be stable.*/dev/mapper/"),
    ],
)
def test_unstable_device_name_is_refused_with_its_reason(device, why):
    with pytest.raises(OperatorError, match=why):
        load(device)


@pytest.mark.parametrize(
    ("uuid", "is_usable"),
    [("mpath-3600", True), ("part12-mpath-3600", True), ("part1-CRYPT-LUKS2-1", False)],
)
def test_partition_of_a_multipath_device_is_usable(tmp_path, monkeypatch, uuid, is_usable):
    (tmp_path / "dm-3/dm").mkdir(parents=True)
    (tmp_path / "dm-3/dm/uuid").write_text(f"{uuid}\n")
    monkeypatch.setattr(block_device, "_DEVICES", tmp_path)
    kind = block_device.Disk("/dev/dm-3")._detect_device_kind()
    assert (kind in block_device.KINDS) is is_usable
