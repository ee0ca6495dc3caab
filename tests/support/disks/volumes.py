"""A simulated disk: its observed state, and how each step of a plan changes that state."""

import json
from dataclasses import replace

from strongbox.custody.protocol import WrappedKey
from strongbox.roles.volumes.header_digest_check import pin_of
from strongbox.roles.volumes.host.block_device import MountPoint, ObservedDisk, OpenMapping
from strongbox.roles.volumes.luks2_header import HeaderCopy, LuksHeader, LuksSummary
from strongbox.roles.volumes.names import luks_uuid
from strongbox.roles.volumes.plan import (
    MOUNT_OPTIONS,
    DesiredVolume,
    VolumeAction,
    VolumeStepReason,
    make_unfinished_volume_label,
)
from strongbox.roles.volumes.settings import Volume
from strongbox.roles.volumes.token import ObservedVolumeKeys, Token
from tests.support.disks.simulated_volume import luks2_metadata

DEVICE = "/dev/disk/by-id/virtio-data0"
SERIAL = "DISK-0001"
HOST = "kafka1.example"
CONFIRMED = f"{HOST}:{SERIAL}"
UUID = luks_uuid("payments", HOST, "main")
OTHER_UUID = luks_uuid("payments", "kafka2.example", "main")
FOREIGN_UUID = "0cb1dd2e-06c2-4b5c-b9b3-e3a4a1e41a6b"
OURS = {UUID: "volume 'main' of kafka1", OTHER_UUID: "volume 'main' of kafka2"}
EBS = "vol-0123456789abcdef0"
TOKEN = Token(0, 1, WrappedKey("age", "recipients", "d3JhcHBlZA=="))
KEYS = ObservedVolumeKeys(frozenset({0}), (TOKEN,))
METADATA = luks2_metadata([(0, 32768)], {0: json.loads(TOKEN.to_json())})
MOUNT = "/srv/strongbox"

VOLUME = DesiredVolume(HOST, "main", Volume(device=DEVICE, min_gib=9, max_gib=11), MOUNT, UUID)
EBS_VOLUME = replace(
    VOLUME,
    settings=Volume(device=DEVICE, min_gib=9, max_gib=11, encryption="ebs", ebs_volume=EBS),
)
EMPTY = ObservedDisk(
    kernel="vdb",
    kind="disk",
    size=10 << 30,
    read_only=False,
    rotational=False,
    serial=SERIAL,
    exclusive=True,
    blkid=2,
    head_zero=True,
    tail_zero=True,
)
OPENED = OpenMapping("dm-0", f"CRYPT-LUKS2-{UUID.replace('-', '')}-strongbox-main", ("vdb",))


def with_luks(**header):
    """Return a disk with a LUKS header, by default a complete one that strongbox created."""
    values = {
        "uuid": UUID,
        "label": "strongbox-main",
        "keys": KEYS,
    }
    luks = LuksSummary(**(values | header))
    copy = HeaderCopy(1, luks.uuid, luks.label, METADATA)
    return replace(
        EMPTY,
        header=LuksHeader(True, copy, copy, pins={UUID: pin_of(METADATA).to_json()}),
        blkid=0,
        type="crypto_LUKS",
        uuid=luks.uuid,
        signatures=("0x0 crypto_LUKS", "0x4000 crypto_LUKS"),
        head_zero=None,
        tail_zero=None,
        luks=luks,
    )


CLOSED = with_luks()
OPEN = replace(
    CLOSED,
    mapping=replace(OPENED, filesystem="xfs"),
    holders=("dm-0",),
    exclusive=False,
)
MOUNTED = replace(
    OPEN,
    mapping=replace(OPENED, filesystem="xfs", mounted=(MOUNT,)),
    mount_point=MountPoint("mounted", "dm-0", MOUNT_OPTIONS),
)


def after(volume, seen, step):
    """Return the observed state of the disk after a step."""
    luks, opened = seen.luks, seen.mapping
    match step.action:
        case VolumeAction.REPAIR if luks:
            return replace(seen, luks=replace(luks, torn=""))
        case VolumeAction.CLOSE:
            return replace(seen, mapping=None, holders=(), exclusive=True)
        case VolumeAction.FORMAT:
            assert not seen.mounted and not seen.holders, "formatted while in use"
            luks = LuksSummary(volume.uuid, make_unfinished_volume_label(volume.name), KEYS)
            return replace(with_luks(), luks=luks, size=seen.size, kind=seen.kind,
                           kernel=seen.kernel, mount_point=seen.mount_point)  # fmt: skip
        case VolumeAction.OPEN:
            assert luks and (
                luks.keys.machine_key_token if step.why is VolumeStepReason.CLOSED else True
            )
            filesystem = "" if step.why is VolumeStepReason.NEW else volume.settings.filesystem
            opened = replace(OPENED, on=(seen.kernel,), filesystem=filesystem)
            return replace(seen, mapping=opened, holders=("dm-0",), exclusive=False)
        case VolumeAction.MAKE_FILESYSTEM if opened:
            assert luks and luks.label == make_unfinished_volume_label(volume.name)
            return replace(seen, mapping=replace(opened, filesystem=volume.settings.filesystem))
        case VolumeAction.MAKE_FILESYSTEM:
            kind = volume.settings.filesystem
            return replace(seen, blkid=0, type=kind, uuid=volume.uuid, signatures=(f"0x0 {kind}",),
                           partition_table="", children=(), luks=None)  # fmt: skip
        case VolumeAction.MOUNT | VolumeAction.REMOUNT if opened:
            assert luks and luks.label == volume.luks_label, "mounted while it may be formatted"
            assert opened.filesystem == volume.settings.filesystem
            point = MountPoint("mounted", opened.kernel, MOUNT_OPTIONS)
            return replace(
                seen, mount_point=point, mapping=replace(opened, mounted=(volume.mount,))
            )
        case VolumeAction.MOUNT | VolumeAction.REMOUNT:
            point = MountPoint("mounted", seen.kernel, MOUNT_OPTIONS)
            return replace(seen, mount_point=point, mounted=(volume.mount,), exclusive=False)
        case VolumeAction.FINISH if luks and opened:
            assert opened.filesystem == volume.settings.filesystem
            return replace(seen, luks=replace(luks, label=volume.luks_label))
    raise AssertionError(f"{step} cannot be done with {seen}")
