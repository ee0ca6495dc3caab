"""The links and the advice that `strongbox new` derives from the disks of each platform."""

import json

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.settings import Volume
from strongbox.services.host.resources import Resources
from strongbox.workflows.new.declaration import NewHost
from strongbox.workflows.new.dialog import Dialog, format_proposal
from strongbox.workflows.new.host_survey import parse_survey
from strongbox.workflows.new.ssh_target import SshTarget

AZURE = "by-id/nvme-MSFT_NVMe_Accelerator_v1.0_SN:_000001"
GOOGLE = "by-id/nvme-nvme_card-pd_nvme_card-pd"
VMWARE = "by-id/nvme-VMware_Virtual_NVMe_Disk_VMware_NVME_0000"
EBS = "by-id/nvme-Amazon_Elastic_Block_Store_vol0abc"
EUI, PATH = "by-id/nvme-eui.0002", "by-path/pci-0000:03:00.0-scsi-0:0:1:0"


def device(kname, **more):
    return {"kname": kname, "type": "disk", "size": 100 << 30} | more


def choose(devices, links, name="sdb", udev=(), host="a", is_named=True):
    """Return the host for which the operator has chosen `name`, the device that has the links."""
    lines = ["name a", *(f"link /dev/disk/{it} /dev/{name}" for it in links)]
    lines += [*(f"udev {it}" for it in udev), "disks", json.dumps({"blockdevices": devices})]
    dialog = Dialog(False, None, None, {}, {}, {host: name} if is_named else {}, ())
    new = NewHost(host, SshTarget(host), host, "", True, True, False)
    return dialog.choose_disks(new, parse_survey(host, "\n".join(lines)).disks)


@pytest.mark.parametrize(
    ("shared", "best", "others"),
    [
        ({"serial": "SN: 000001"}, "azure/data/by-lun/0", [AZURE, f"{AZURE}_2", EUI]),
        ({"serial": "SN: 000001"}, f"{AZURE}_2", [AZURE, EUI]),
        ({"serial": "SN: 000001"}, EUI, [AZURE]),
        ({}, "azure/scsi1/lun0", ["by-id/scsi-14d534654", "by-id/scsi-360022480", PATH]),
        ({}, "by-id/scsi-360022480", ["by-id/scsi-14d534654", "by-id/wwn-0x60022480"]),
        ({"serial": "nvme_card-pd"}, "by-id/google-data", [GOOGLE, f"{GOOGLE}_2", EUI]),
        ({}, "by-id/google-data", ["by-id/scsi-0Google_PersistentDisk_data", PATH]),
        ({}, EBS, [f"{EBS}_1", "by-id/nvme-nvme.1d0f-766f6c-00000001"]),
        ({}, f"{VMWARE}_1", [VMWARE, EUI]),
        ({}, PATH, []),
        ({"wwn": "0x6000c29"}, PATH, ["by-id/scsi-36000c29", "by-id/wwn-0x6000c29"]),
        ({}, "by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1", [PATH]),
        ({"serial": "data"}, PATH, ["by-id/virtio-data"]),
        ({}, "by-id/scsi-0HC_Volume_1", ["by-id/scsi-SHC_Volume_1", PATH]),
        ({}, "by-id/ata-VBOX_HARDDISK_VB1", ["by-id/scsi-0ATA_VBOX_HARDDISK_VB1", PATH]),
    ],
)
def test_declared_link_is_stable_and_names_only_that_disk(shared, best, others):
    (disk,) = choose([device("sda", **shared), device("sdb", **shared)], [*others, best]).disks
    assert Volume(device=disk.links[0], min_gib=1, max_gib=2).device == f"/dev/disk/{best}"


def test_partition_is_not_named_by_a_shared_serial_number():
    disks = [device("sda", serial="x"), device("sdb", serial="x")]
    disks[1]["children"] = [device("sdb1", type="part", pttype="gpt")]
    (disk,) = choose(disks, ["by-id/virtio-x-part1", "by-partuuid/1"], "sdb1").disks
    assert disk.links == ("/dev/disk/by-partuuid/1",)


def test_link_that_udev_records_for_another_disk_is_not_declared():
    udev = ["sda S:disk/by-id/scsi-x"]
    (disk,) = choose([device("sdb")], ["by-id/scsi-x", PATH], udev=udev).disks
    assert disk.links == (f"/dev/disk/{PATH}",)


def test_multipath_device_keeps_the_link_that_its_paths_share():
    both = {"wwn": "0x60", "children": [device("dm-0", type="mpath")]}
    udev = ["sda S:disk/by-id/wwn-0x60", "dm-0 L:50"]
    host = choose([device("sda", **both), device("sdb", **both)], ["by-id/wwn-0x60"], "dm-0", udev)
    assert host.disks[0].links == ("/dev/disk/by-id/wwn-0x60",)


@pytest.mark.parametrize("is_named", [True, False])
@pytest.mark.parametrize(
    ("state", "links", "advice"),
    [
        (
            {"fstype": "ext4", "mountpoint": "/mnt/HC_Volume_1"},
            [PATH],
            "umount /dev/sdb && sudo wi",
        ),
        ({"fstype": "xfs"}, [PATH], f"`sudo wipefs .* --zeroout /dev/disk/{PATH}`"),
        (
            {"children": [device("sdb1", type="part", mountpoint="/data")]},
            [PATH],
            "umount /dev/sdb1",
        ),
        ({}, [], "sfdisk --label gpt /dev/sdb`"),
        ({"type": "raid1"}, ["by-id/md-name-a:0"], "create an LVM volume"),
    ],
)
def test_unusable_disk_is_refused_with_its_remedy(state, links, advice, is_named):
    with pytest.raises(OperatorError, match=advice):
        choose([device("sdb", **state)], links, is_named=is_named)


@pytest.mark.parametrize(
    ("state", "link"),
    [
        ({"children": [device("sdb1", type="part", mountpoint="/")]}, PATH),
        ({"fstype": "LVM2_member", "children": [device("dm-0", type="lvm")]}, PATH),
        ({"fstype": "swap", "mountpoint": "[SWAP]"}, PATH),
        ({"fstype": "iso9660", "size": 1 << 20}, PATH),
        ({"fstype": "crypto_LUKS"}, PATH),
        ({"fstype": "linux_raid_member"}, PATH),
        ({"fstype": "xfs", "mountpoint": "/srv/strongbox"}, PATH),
        ({"fstype": "btrfs", "mountpoint": "/data"}, PATH),
        ({"fstype": "ext4", "mountpoint": "/mnt"}, "cloud/azure_resource"),
        ({"size": 200 << 20}, PATH),
        ({"fstype": "ext4", "mountpoint": "/mnt"}, "azure/resource"),
    ],
)
def test_no_wipe_command_is_printed_for_a_disk_that_is_needed_or_useless(state, link):
    with pytest.raises(OperatorError, match=r"attach an empty disk(?!.*wipefs)"):
        choose([device("sdb", **state)], [link])


@pytest.mark.parametrize(
    ("model", "link"),
    [
        ("Amazon EC2 NVMe Instance Storage", PATH),
        ("Microsoft NVMe Direct Disk v2", PATH),
        ("nvme_card", "by-id/google-local-nvme-ssd-0"),
    ],
)
def test_temporary_disk_gets_a_warning(model, link):
    assert "is temporary storage" in format_proposal([choose([device("sdb", model=model)], [link])])


def test_disk_that_two_hosts_may_share_gets_a_warning():
    wwns = {"a": "0x1", "b": "0x2", "c": "0x1"}
    hosts = [choose([device("sdb", wwn=wwn)], [PATH], host=it) for it, wwn in wwns.items()]
    assert "warning" not in format_proposal(hosts[:2])
    assert "/dev/sdb of c has the WWN of /dev/sdb of a" in format_proposal(hosts)


def _two_paths(**of_map):
    both = {"wwn": "0x60", "fstype": "mpath_member"}
    both["children"] = [device("dm-0", type="mpath", **of_map)]
    return [device("sda", **both), device("sdb", **both)]


@pytest.mark.parametrize(
    ("name", "best", "others"),
    [
        ("dm-0", "dm-uuid-mpath-360", ["dm-name-mpatha", "scsi-360", "wwn-0x60"]),
        ("dm-0", "wwn-0x60", ["dm-name-mpatha"]),
        ("dm-1", "dm-uuid-part1-mpath-360", ["dm-name-mpatha1", "scsi-360-part1"]),
    ],
)
def test_multipath_device_is_declared_by_its_wwid_and_not_its_alias(name, best, others):
    devices = _two_paths(children=[device("dm-1", type="part")] * (name == "dm-1"))
    (disk,) = choose(devices, [f"by-id/{it}" for it in (*others, best)], name).disks
    assert Volume(device=disk.links[0], min_gib=1, max_gib=2).device == f"/dev/disk/by-id/{best}"


def test_one_path_of_a_multipath_device_is_refused_with_the_device_to_choose():
    with pytest.raises(
        OperatorError, match=r"is one path of a multipath device: .*choose /dev/dm-0"
    ):
        choose(_two_paths(), [PATH])


def test_multipath_volume_that_two_hosts_choose_gets_a_warning():
    hosts = [choose(_two_paths(), ["by-id/wwn-0x60"], "dm-0", host=it) for it in "ab"]
    assert "/dev/dm-0 of b has the WWN of /dev/dm-0 of a" in format_proposal(hosts)


@pytest.mark.parametrize(("memory_mib", "warns"), [(458, True), (960, True), (1445, False)])
def test_host_with_too_little_memory_for_its_heaps_gets_a_warning(memory_mib, warns):
    host = NewHost(
        "a", SshTarget("a"), "a", "", True, True, False, resources=Resources(memory_mib, 1)
    )
    assert (f"warning: a has {memory_mib} MiB of memory" in format_proposal([host])) is warns
