"""Block devices with existing content, for several test files."""

from __future__ import annotations

import secrets
import struct
import subprocess
import uuid
import zlib
from collections.abc import Callable
from dataclasses import replace

from strongbox.custody.protocol import WrappedKey
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.volumes.host.block_device import ObservedDisk
from strongbox.roles.volumes.host.volume_setup import FormatRequest, format_luks_volume
from strongbox.roles.volumes.host.volume_status_probe import probe_volumes
from strongbox.roles.volumes.names import luks_uuid
from strongbox.roles.volumes.plan import (
    GIB,
    DesiredVolume,
    VolumeAction,
    VolumeRefusal,
    VolumeStepReason,
    make_unfinished_volume_label,
    plan_volume,
)
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from strongbox.roles.volumes.settings import Volume
from strongbox.roles.volumes.token import Token
from tests.support.local.disks import MIB, Disk, error_of

HOST = "kafka1.example"
UUID = luks_uuid("canary", HOST, "main")
OTHER = luks_uuid("canary", "kafka2.example", "main")
OURS = {UUID: "volume 'main' of kafka1", OTHER: "volume 'main' of kafka2"}
KEY = secrets.token_bytes(64)
TOKEN = Token(0, 1, WrappedKey("age", "recipients", "d3JhcHBlZA=="))
STRACE = ("strace", "-f", "-qq", "-o", "/dev/null")
SIZE = 64
MARK_AT = 16 * MIB


def run(step, *arguments, under=(), replacing=()) -> HostCallError | None:
    """Run a host function, and return its error, or None if it succeeds."""
    return error_of(host_call(step, *arguments), *under, replacing=replacing)


def declared(made: Disk, **settings: object) -> DesiredVolume:
    values: dict[str, object] = {"min_gib": 0, "max_gib": 1, "filesystem": "ext4"}
    volume = Volume(device=made.path, **(values | settings))  # type: ignore[arg-type]
    return DesiredVolume(HOST, "main", volume, "/srv/strongbox-test-of-devices", UUID)


def look(made: Disk, part: str = "") -> ObservedDisk:
    volume = declared(made)
    asked = (volume.name, f"{made.path}{part}", volume.mapping, volume.mount)
    return probe_volumes([asked]).volumes["main"]


def why(made: Disk, confirmed: str = "", part: str = "") -> VolumeStepReason | VolumeRefusalReason:
    """Return the reason why the plan formats, or refuses, the disk or its partition *part*."""
    found = plan_volume(declared(made), look(made, part), OURS, confirmed=confirmed)
    if isinstance(found, VolumeRefusal):
        return found.reason
    assert found[0].action is VolumeAction.FORMAT
    return found[0].why


def format_request(made: Disk, reason: str) -> FormatRequest:
    label, mapping = make_unfinished_volume_label("main"), declared(made).mapping
    return FormatRequest(reason, made.path, UUID, label, mapping, str(made.backing), 0, GIB)


def format_disk(made: Disk, reason: str, under=(), key=KEY, **changes) -> HostCallError | None:
    request = replace(format_request(made, reason), **changes)
    return run(format_luks_volume, request, key, TOKEN.to_json(), under=under)


def luks(made: Disk, *options: str) -> None:
    tool("cryptsetup", "luksFormat", "--batch-mode", "--pbkdf", "pbkdf2",
         "--pbkdf-force-iterations", "1000", "--key-file", "-", *options, made.path,
         stdin="foreign")  # fmt: skip


def tool(*command: str, stdin: str = "") -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{command}: {result.stderr}"
    return result.stdout


def backup_gpt(made: Disk) -> None:
    tool("sgdisk", "--new=1:2048:0", made.path)
    made.write(0, bytes(MIB))


def lvm(made: Disk) -> None:
    """Write an LVM physical volume label, as defined in LVM2's lib/label/label.h."""
    checked = struct.pack("<I8s32s", 32, b"LVM2 001", b"a" * 32)
    sector = checked + bytes(512 - 20 - len(checked))
    crc = zlib.crc32(sector, 0xF597A6CF ^ 0xFFFFFFFF) ^ 0xFFFFFFFF
    made.write(512, struct.pack("<8sQI", b"LABELONE", 1, crc) + sector)


def md(made: Disk) -> None:
    """Write an MD RAID superblock of version 1.2, as defined in linux/raid/md_p.h."""
    block = struct.pack("<IIII16s", 0xA92B4EFC, 1, 0, 0, uuid.uuid4().bytes).ljust(144, b"\0")
    block += struct.pack("<Q", 8).ljust(72, b"\0")
    total = sum(struct.unpack("<54I", block))
    made.write(4096, block + struct.pack("<I36x", (total & 0xFFFFFFFF) + (total >> 32)))


def no_header(made: Disk) -> None:
    """Format with LUKS, and wipe both header copies. The key material and data remain."""
    luks(made)
    made.write(0, bytes(32768))


def ambivalent(made: Disk) -> None:
    tool("mkfs.ext4", "-q", made.path)
    made.write(0, struct.pack("<4s24xHH", b"hsqs", 4, 0))  # squashfs 4.0


CONTENT: dict[str, tuple[Callable[[Disk], object], VolumeRefusalReason]] = {
    "xfs": (lambda made: tool("mkfs.xfs", "-q", made.path), VolumeRefusalReason.FILESYSTEM),
    "ext4": (lambda made: tool("mkfs.ext4", "-q", made.path), VolumeRefusalReason.FILESYSTEM),
    "swap": (lambda made: tool("mkswap", made.path), VolumeRefusalReason.SWAP),
    "gpt": (
        lambda made: tool("sgdisk", "--new=1:2048:0", made.path),
        VolumeRefusalReason.PARTITION_TABLE,
    ),
    "dos": (
        lambda made: tool("sfdisk", made.path, stdin="start=2048\n"),
        VolumeRefusalReason.PARTITION_TABLE,
    ),
    "backup gpt": (backup_gpt, VolumeRefusalReason.BACKUP_GPT),
    "lvm": (lvm, VolumeRefusalReason.LVM),
    "md": (md, VolumeRefusalReason.MD_MEMBER),
    "ambivalent": (ambivalent, VolumeRefusalReason.AMBIVALENT),
    "luks": (luks, VolumeRefusalReason.FOREIGN_LUKS),
    "luks, 32 KiB": (
        lambda made: luks(made, "--luks2-metadata-size", "32k"),
        VolumeRefusalReason.FOREIGN_LUKS,
    ),
    "luks, 4 MiB, first header gone": (
        lambda made: (luks(made, "--luks2-metadata-size", "4m"), made.write(0, bytes(4 * MIB))),
        VolumeRefusalReason.FOREIGN_LUKS,
    ),
    "luks1": (lambda made: luks(made, "--type", "luks1"), VolumeRefusalReason.FOREIGN_LUKS),
    "other cluster": (
        lambda made: luks(made, "--label", "strongbox-main"),
        VolumeRefusalReason.OTHER_CLUSTER,
    ),
    "other host": (lambda made: luks(made, "--uuid", OTHER), VolumeRefusalReason.OTHER_VOLUME),
    "first header gone": (
        lambda made: (luks(made), made.write(0, bytes(16384))),
        VolumeRefusalReason.FOREIGN_LUKS,
    ),
    "no header": (no_header, VolumeRefusalReason.DATA_WITHOUT_SIGNATURE),
    "data at the start": (
        lambda made: made.write(9, b"x"),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "data before the mark": (
        lambda made: made.write(MARK_AT - 1, b"x"),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "data at the mark": (
        lambda made: made.write(MARK_AT, b"x"),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "data behind the mark": (
        lambda made: made.write(MARK_AT + 4096, b"x"),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "random data": (
        lambda made: made.write(30 * MIB, secrets.token_bytes(MIB)),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "data in the last byte": (
        lambda made: made.write(SIZE * MIB - 1, b"x"),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
    "data 4 MiB before the end": (
        lambda made: made.write((SIZE - 4) * MIB, b"x"),
        VolumeRefusalReason.DATA_WITHOUT_SIGNATURE,
    ),
}
