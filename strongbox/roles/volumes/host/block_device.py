"""Inspects a block device's content and users, and provides the helpers for steps that change one.

Runs on hosts, see `engine.host_calls`. Inspection writes to no device, and raises an error for
anything that it cannot read.
"""

from __future__ import annotations

import errno
import hashlib
import json
import os
import re
import subprocess
import syslog
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any, NoReturn

from strongbox.engine.host.probe_helpers import CallError, command_stdout, read_file_lines
from strongbox.protocol.connection import create_memory_file
from strongbox.roles.volumes.header_digest_check import DECLARED
from strongbox.roles.volumes.host.aligned_device import ALIGNED_UUID
from strongbox.roles.volumes.host.setup_records import FORMAT_BEGUN, MKFS_BEGUN, read_setup_records
from strongbox.roles.volumes.host.trusted_header_digests import (
    read_header_pins,
    read_rotation_requests,
)
from strongbox.roles.volumes.host.udev_links import list_rival_devices, read_udev_records
from strongbox.roles.volumes.luks2_header import (
    AREA,
    AREAS,
    LuksHeader,
    LuksSummary,
    list_header_backup_byte_ranges,
    parse_header_copies,
    parse_luks_summary,
)

MIB = 1 << 20
#: Bytes before a LUKS2 volume's data. The marker of an unfinished format is written at this offset.
LUKS_DATA_OFFSET = 16 * MIB
FORMAT_MARKER = "strongbox formatting "
FSTAB, CRYPTTAB = "/etc/fstab", "/etc/crypttab"
BLOCK_DELIMITERS = ["# strongbox volumes: begin", "# strongbox volumes: end"]
#: Kinds of devices that can become a volume.
KINDS = frozenset({"disk", "part", "lvm", "multipath", "loop"})
#: cryptsetup's exit status for a key that opens no keyslot.
WRONG_KEY = 2
#: The largest header backup. A damaged header can contain any offsets and sizes.
MAX_HEADER_BACKUP = 64 * MIB
#: blkid's exit statuses for no signature and for several conflicting ones.
BLKID_NOTHING, BLKID_AMBIVALENT = 2, 8
#: Without this, cryptsetup tries other programs' tokens first, and can succeed with a wrong key.
ONLY_THIS_KEY = ("--token-type", "strongbox-none")
#: Prefix for a cryptsetup command that reads a file. SELinux would otherwise move it to a domain
#: that may not.
WITH_FILES = ("setpriv", "--no-new-privs")
#: How many blocks are read to decide that a disk is empty: for the plan, and before formatting.
PLAN_SAMPLES, FORMAT_SAMPLES = 1024, 4096
_PIECE = 1 << 16
_MAX_ERROR = 1000  # characters of a command's stderr
# The offset of sb_inprogress in the XFS superblock. mkfs clears it last, and until then the kernel
# refuses to mount the file system.
_XFS_IN_PROGRESS = 126
_DEVICES = Path("/sys/class/block")
_MADE_BY = {"LVM": "lvm", "mpath": "multipath"}


class WrongKeyError(CallError):
    """A key does not open its keyslot."""


class DiskChangedError(CallError):
    """The disk or its LUKS header is not the one for which the step was planned."""


class DiskBusyError(CallError):
    """The disk is locked, in use or gone."""


@dataclass(frozen=True)
class OpenMapping:
    """An open device-mapper device with a volume's mapping name. Devices are given by their kernel
    names.

    :param has_key_of: whether it has a volume's pinned key, by the UUID of each volume for which
        the host has a key check value. None if that was not compared.
    """

    kernel: str
    uuid: str
    on: tuple[str, ...] = ()
    holders: tuple[str, ...] = ()
    mounted: tuple[str, ...] = ()
    filesystem: str = ""
    size: int = 0
    has_key_of: Mapping[str, bool] | None = None

    def has_luks_uuid(self, luks_uuid: str) -> bool:
        return self.uuid.startswith(f"CRYPT-LUKS2-{luks_uuid.replace('-', '')}-")


@dataclass(frozen=True)
class MountPoint:
    """The observed state of a volume's mount point.

    :param state: absent, empty, full, mounted, link or file.
    :param source: kernel name of the mounted device.
    :param conflict: the files (fstab, crypttab) that name the mount point or mapping outside
        strongbox's block.
    :param filesystem_size: the bytes that the volume's file system spans, if it is mounted here.
    """

    state: str = "absent"
    source: str = ""
    options: frozenset[str] = frozenset()
    conflict: tuple[str, ...] = ()
    filesystem_size: int = 0


@dataclass(frozen=True)
class ObservedDisk:
    """The observed state of one declared block device.

    :param kernel: its kernel name; empty if the device does not exist.
    :param children: its partitions. Their holders and mounts count as the device's.
    :param listed: the files that refer to it (fstab, crypttab, mdstat).
    :param exclusive: whether it could be opened exclusively, so that nothing else uses it.
    :param blkid: blkid's exit status; see `Disk.run_blkid`.
    :param head_zero: whether the first 16 MiB are zero. Like ``tail_zero`` (samples of the rest),
        it is None if not read because the device is already known not to be empty.
    :param mark: the UUID of a volume whose formatting began on this device.
    :param never_mounted: the UUIDs of the volumes that this host has begun to create a file system
        for on this device, and has not mounted yet.
    :param unfinished_filesystem: one of those, if mkfs was interrupted and left nothing mountable.
    :param unknown: the errors that prevented the inspection.
    :param rivals: the other devices that its declared link may point at after a reboot.
    """

    kernel: str = ""
    kind: str = ""
    size: int = 0
    read_only: bool = False
    rotational: bool = True
    serial: str = ""
    children: tuple[str, ...] = ()
    holders: tuple[str, ...] = ()
    mounted: tuple[str, ...] = ()
    swap: bool = False
    listed: tuple[str, ...] = ()
    exclusive: bool = False
    blkid: int | None = None
    type: str = ""
    partition_table: str = ""
    uuid: str = ""
    signatures: tuple[str, ...] = ()
    head_zero: bool | None = None
    tail_zero: bool | None = None
    mark: str = ""
    never_mounted: tuple[str, ...] = ()
    unfinished_filesystem: str = ""
    luks: LuksSummary | None = None
    header: LuksHeader = field(default_factory=LuksHeader)
    mapping: OpenMapping | None = None
    mount_point: MountPoint = MountPoint()
    unknown: tuple[str, ...] = ()
    rivals: tuple[str, ...] = ()

    @property
    def has_no_signature(self) -> bool:
        return self.blkid == BLKID_NOTHING and not self.children and not self.signatures

    def is_blank(self, but_for: str = "") -> bool:
        """Return whether the device has no signature, and only zeros in the sampled blocks.

        :param but_for: require the marker of this volume UUID instead, left by a format that was
            interrupted before it wrote a header. The header area need not be zero then.
        """
        is_untouched = bool(self.head_zero) and not self.mark
        is_head_blank = self.mark == but_for if but_for else is_untouched
        return self.has_no_signature and is_head_blank and self.tail_zero is True

    def is_unfinished_volume(self, uuid: str, label: str) -> bool:
        """Return whether the device has an intact LUKS header with this UUID and the label of an
        unfinished volume.
        """
        luks = self.luks or LuksSummary("")
        is_whole = not self.children and not luks.damaged and luks.torn != "first"
        is_first = (self.blkid, self.type) == (0, "crypto_LUKS")
        first = self.header.first or luks
        names = {(luks.uuid, luks.label), (first.uuid, first.label)}
        return is_whole and is_first and names == {(uuid, label)}


@dataclass(frozen=True)
class ObservedVolumes:
    """The observed state of all declared volumes of a host.

    :param verified_ebs: ids of the EBS volumes that the host records as verified to be encrypted.
    :param blocks: strongbox's own lines in fstab and crypttab, by file path.
    :param blind: the host is new, and cannot be probed until it has Python.
    """

    volumes: Mapping[str, ObservedDisk]
    verified_ebs: frozenset[str] = frozenset()
    blocks: Mapping[str, list[str]] = field(default_factory=dict)
    blind: bool = False

    def get_disk(self, volume: str) -> ObservedDisk:
        """Return the observed state of a volume's disk, marked as unknown if it was not
        inspected.
        """
        return self.volumes.get(volume, ObservedDisk(unknown=("it was not inspected",)))


def _list_swap_devices() -> list[str]:
    return [str(Path(line.split()[0]).resolve()) for line in read_file_lines("/proc/swaps")]


def _collect(groups: Iterable[Iterable[str]]) -> tuple[str, ...]:
    return tuple(name for group in groups for name in group)


class Disk:
    """A block device on this host, with methods to inspect, read and change it.

    :param name: the device's path, as it appears in error messages.
    """

    def __init__(self, name: str) -> None:
        self.name, self.path = name, str(Path(name).resolve())
        self.kernel = self.path.removeprefix("/dev/").replace("/", "!")
        self.at = _DEVICES / self.kernel
        self._last_error = ""

    @property
    def exists(self) -> bool:
        return Path(self.path).is_block_device()

    @property
    def size(self) -> int:
        return int((self.at / "size").read_text()) * 512  # sysfs always counts 512-byte sectors

    @property
    def has_aligned_device(self) -> bool:
        return self.list_stacked_devices("holders") != self.list_sysfs_directory("holders")

    def list_stacked_devices(self, side: str) -> tuple[str, ...]:
        """Return the device's ``holders`` or ``slaves``, looking through an aligned device."""
        names: list[str] = []
        for name in self.list_sysfs_directory(side):
            disk = Disk(f"/dev/{name}")
            is_aligned = disk.read_sysfs_value("dm/uuid").startswith(ALIGNED_UUID)
            names += disk.list_sysfs_directory(side) if is_aligned else [name]
        return tuple(names)

    def inspect(self, samples: int) -> ObservedDisk:
        """Return the device's observed state, without that of its mapping and mount point.

        :param samples: how many blocks to read beyond the header area of a device that seems empty.
        """
        if not self.exists:
            return ObservedDisk()
        observed = self._inspect_users_and_signatures()
        observed = self._add_setup_records(observed)
        if "crypto_LUKS" in " ".join((observed.type, *observed.signatures)):
            return replace(observed, luks=self._read_luks_summary())
        has_signature = observed.blkid != BLKID_NOTHING or observed.signatures
        if not has_signature and observed.size >= 2 * LUKS_DATA_OFFSET:
            return self._sample_for_zeros(observed, samples)
        return observed

    def _inspect_users_and_signatures(self) -> ObservedDisk:
        children = tuple(sorted(item.parent.name for item in self.at.glob("*/partition")))
        devices = [self, *(Disk(f"/dev/{name}") for name in children)]
        swaps = _list_swap_devices()
        holders = _collect(disk.list_stacked_devices("holders") for disk in devices)
        read_only = bool(int((self.at / "ro").read_text()))
        status, tags = self.run_blkid()
        # Some of the kernel's parsers find partitions in the random bytes of a LUKS header.
        if tags.get("TYPE") == "crypto_LUKS" and "PTTYPE" not in tags:
            children = ()
        return ObservedDisk(
            kernel=self.kernel,
            kind=self._detect_device_kind(),
            size=self.size,
            read_only=read_only,
            rotational=self._is_rotational(),
            serial=self.serial_number,
            children=children,
            holders=holders,
            mounted=_collect(disk.list_mount_points() for disk in devices),
            swap=any(disk.path in swaps for disk in devices),
            listed=_collect(disk.find_fstab_crypttab_md_references() for disk in devices),
            exclusive=not read_only and not holders and self.can_open_exclusively(),
            blkid=status,
            type=tags.get("TYPE", ""),
            partition_table=tags.get("PTTYPE", ""),
            uuid=tags.get("UUID", ""),
            signatures=self.list_wipefs_signatures(),
            header=self.read_luks_header((status, tags)),
            rivals=list_rival_devices(self.name, self.kernel, read_udev_records()),
        )

    def _is_rotational(self) -> bool:
        value = self.read_sysfs_value("queue/rotational")
        if not value:  # a partition has no queue of its own
            value = self.read_sysfs_value("../queue/rotational")
        return value != "0"

    def _read_luks_summary(self) -> LuksSummary:
        summary = parse_luks_summary(self.read(0, 2 * AREA))
        if summary.damaged:  # or the header is larger than strongbox's
            return parse_luks_summary(self.read(0, 2 * AREAS[-1]))
        return summary

    def _add_setup_records(self, observed: ObservedDisk) -> ObservedDisk:
        stages = read_setup_records(observed.serial)
        begun = next((uuid for uuid, stage in stages.items() if stage == MKFS_BEGUN), "")
        # mkfs.ext4 writes its signature last, and mkfs.xfs first.
        is_unfinished = observed.has_no_signature or (
            (observed.uuid, observed.signatures) == (begun, ("0x0 xfs",))
            and self.read_exactly(_XFS_IN_PROGRESS, 1) != b"\0"
        )
        never_mounted = tuple(uuid for uuid, stage in stages.items() if stage != FORMAT_BEGUN)
        return replace(
            observed,
            never_mounted=never_mounted,
            unfinished_filesystem=begun if is_unfinished else "",
        )

    def read_luks_header(self, probed: tuple[int, dict[str, str]] | None = None) -> LuksHeader:
        """Return the device's LUKS2 header, and the trusted header digests stored on the host,
        without running cryptsetup.

        :param probed: a fresh result of `run_blkid`, to avoid running blkid again.
        """
        if not self.exists:
            return LuksHeader()
        head = self.read(0, 2 * AREA)
        areas = head[:AREA], head[AREA:]
        claimed = [area[168:208] for area in areas if area[:4] in (b"LUKS", b"SKUL")]
        status, tags = probed or self.run_blkid()
        several = "a partition table" if "PTTYPE" in tags else "signatures of several kinds"
        return replace(
            parse_header_copies(head),
            there=True,
            claimed=frozenset(uuid.rstrip(b"\0").decode("ascii", "replace") for uuid in claimed),
            digest=hashlib.sha256(head).hexdigest(),
            image=self._compute_backup_digest() if head[:4] == b"LUKS" else "",
            signature=several
            if status == BLKID_AMBIVALENT or "PTTYPE" in tags
            else tags.get("TYPE", ""),
            holders=self.list_stacked_devices("holders"),
            serial=self.serial_number,
            pins=read_header_pins(),
            declared=tuple(read_file_lines(DECLARED)),
            rotation_requests=read_rotation_requests(),
            has_remnants=not claimed
            and "TYPE" not in tags
            and bool(self.read(0, LUKS_DATA_OFFSET).strip(b"\0")),
        )

    def dump_luks_metadata(self) -> Any:
        """Return the LUKS2 metadata as cryptsetup reads it. As a side effect, cryptsetup repairs a
        damaged header copy.
        """
        return json.loads(
            command_stdout("cryptsetup", "luksDump", "--dump-json-metadata", "--", self.path)
        )

    def compute_header_digest(self) -> str:
        """Return the SHA-256 of both copies of the LUKS2 header."""
        return hashlib.sha256(self.read(0, 2 * AREA)).hexdigest()

    def _compute_backup_digest(self) -> str:
        hasher = hashlib.sha256()
        for piece in self.stream_header_backup():
            hasher.update(piece)
        return hasher.hexdigest()

    def stream_header_backup(self) -> Iterator[bytes]:
        """Yield a backup image of the LUKS2 header in chunks.

        luksFormat fills the unused keyslot area with 16 MiB of incompressible random bytes. The
        image therefore keeps only the areas of existing keyslots, and has zeros elsewhere.
        """
        end = 0
        for at, size in list_header_backup_byte_ranges(
            parse_header_copies(self.read(0, 2 * AREA)).metadata
        ):
            if at < end or size < 0 or at + size > MAX_HEADER_BACKUP:
                return
            yield from (bytes(min(at - begin, _PIECE)) for begin in range(end, at, _PIECE))
            piece = self.read(at, size)
            yield piece
            end = at + len(piece)

    def _sample_for_zeros(self, observed: ObservedDisk, samples: int) -> ObservedDisk:
        """Test whether the disk is blank, and return *observed* with the results added.

        Reads the LUKS header area, evenly spaced blocks and the last 4 MiB. Also reads the marker
        that strongbox writes after the header area when it begins to format a disk.
        """

        def is_zero(blocks: Iterable[tuple[int, int]]) -> bool:
            return not any(self.read_exactly(at, size).strip(b"\0") for at, size in blocks)

        text = (
            self.read_exactly(LUKS_DATA_OFFSET, 4096).replace(b"\0", b"").decode(errors="replace")
        )
        mark = text.removeprefix(FORMAT_MARKER) if text.startswith(FORMAT_MARKER) else ""
        head_zero = is_zero((at, MIB) for at in range(0, LUKS_DATA_OFFSET, MIB))
        if not text and not head_zero and observed.serial:
            # On a striped device, luksFormat moves the data to the next full stripe, and zeroes
            # the marker with all else before it.
            stages = read_setup_records(observed.serial)
            mark = next((uuid for uuid, stage in stages.items() if stage == FORMAT_BEGUN), "")
        return replace(
            observed,
            head_zero=head_zero,
            tail_zero=bool(mark or not text)
            and is_zero(list_sampled_blocks(observed.size, samples)),
            mark=mark,
        )

    def read_sysfs_value(self, name: str) -> str:
        return "".join(read_file_lines(self.at / name)[:1]).strip()

    def list_sysfs_directory(self, name: str) -> tuple[str, ...]:
        return tuple(sorted(item.name for item in (self.at / name).glob("*")))

    def _detect_device_kind(self) -> str:
        if (self.at / "dm").exists():
            uuid = self.read_sysfs_value("dm/uuid")
            if re.match(r"part\d+-mpath-", uuid):  # as kpartx maps a multipath device's partition
                return "multipath"
            return _MADE_BY.get(uuid.partition("-")[0], "device-mapper")
        kinds = {"partition": "part", "loop": "loop", "md": "md", "device": "disk"}
        return next((kind for name, kind in kinds.items() if (self.at / name).exists()), "other")

    @property
    def serial_number(self) -> str:
        """The disk's serial number. A partition has its disk's, with ``-partN`` appended to make it
        unique.
        """
        number = self.read_sysfs_value("partition")
        up = "../" if number else ""
        files = ("serial", "device/serial", "dm/uuid", "loop/backing_file")
        udev = dict(
            line.partition("=")[::2]
            for line in read_file_lines(f"/run/udev/data/b{self.read_sysfs_value(f'{up}dev')}")
        )
        candidates = [self.read_sysfs_value(f"{up}{file}") for file in files]
        candidates += [udev.get(f"E:{name}", "") for name in ("ID_SERIAL_SHORT", "ID_SERIAL")]
        serial = next((item for item in candidates if item not in ("", "(null)")), "")
        return f"{serial}-part{number}" if serial and number else serial

    def list_mount_points(self) -> tuple[str, ...]:
        identifiers = {self.read_sysfs_value("dev"), f"/dev/{self.kernel}"}
        return tuple(
            path for number, name, path, _ in read_mountinfo() if {number, name} & identifiers
        )

    def find_fstab_crypttab_md_references(self) -> Iterator[str]:
        """Yield those of mdstat, fstab and crypttab that refer to the device outside strongbox's
        block.
        """
        name = re.compile(rf"(^| ){re.escape(self.kernel)}([^a-z0-9]|$)")
        if any(map(name.search, read_file_lines("/proc/mdstat"))):
            yield "/proc/mdstat"
        for table, number in ((FSTAB, 0), (CRYPTTAB, 1)):
            if any(map(self._matches_fstab_source, read_unmanaged_fstab_column(table, number))):
                yield table

    def _matches_fstab_source(self, entry: str) -> bool:
        """Return whether an fstab or crypttab source (a path, ``UUID=…``, ``LABEL=…``) resolves to
        this device.
        """
        tag, is_tag, value = entry.partition("=")
        if is_tag and not entry.startswith("/"):
            by = tag.lower() if tag.endswith(("UUID", "LABEL")) else "id"
            entry = f"/dev/disk/by-{by}/" + value.strip('"')
        return entry.startswith("/") and str(Path(entry).resolve()) == self.path

    def run_blkid(self) -> tuple[int, dict[str, str]]:
        """Return blkid's exit status and the tags that it finds on the device, such as ``TYPE``.

        For a partition, the tags describe only its content, not its partition table entry.
        """
        result = self._run_inspection_command("blkid", "-p", "--no-part-details", "-o", "export")
        status = result.returncode
        # blkid also exits with 2 on a read error, but then it writes to stderr.
        if status != BLKID_AMBIVALENT and (status not in (0, BLKID_NOTHING) or result.stderr):
            raise self._make_read_error(
                f"blkid exited with status {status}: {result.stderr.strip()}"
            )
        # blkid 2.41 also exits silently with 2 when it finds several signatures.
        if (
            status == BLKID_NOTHING
            and len({line.split()[1] for line in self.list_wipefs_signatures()}) > 1
        ):
            status = BLKID_AMBIVALENT
        return status, dict(line.partition("=")[::2] for line in result.stdout.splitlines())

    def list_wipefs_signatures(self) -> tuple[str, ...]:
        """Return the offset and type of each signature that wipefs finds on the device."""
        result = self._run_inspection_command(
            "wipefs", "--no-act", "--noheadings", "--output", "OFFSET,TYPE"
        )
        if result.returncode or result.stderr:
            raise self._make_read_error(f"wipefs failed: {result.stderr.strip()}")
        return tuple(" ".join(line.split()) for line in result.stdout.splitlines())

    def _run_inspection_command(self, *command: str) -> subprocess.CompletedProcess[str]:
        argv = (*command, "--", self.path)
        return subprocess.run(argv, capture_output=True, text=True, errors="replace", check=False)

    def can_open_exclusively(self) -> bool:
        """Return whether the device can be opened with O_EXCL, so that nothing else has
        claimed it.
        """
        try:
            os.close(os.open(self.path, os.O_RDWR | os.O_EXCL))
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            return False
        return True

    @cached_property
    def read_only_fd(self) -> int:
        return os.open(self.path, os.O_RDONLY)

    def close(self) -> None:
        if "read_only_fd" in vars(self):
            os.close(vars(self).pop("read_only_fd"))

    def read(self, at: int, size: int) -> bytes:
        """Return *size* bytes from offset *at*, or fewer at the end of the disk."""
        data = b""
        try:
            while chunk := os.pread(self.read_only_fd, size - len(data), at + len(data)):
                data += chunk
        except OSError as error:
            raise self._make_read_error(str(error)) from None
        return data

    def read_exactly(self, at: int, size: int) -> bytes:
        """Return exactly *size* bytes from offset *at*, or raise OSError.

        A disk that has vanished reports no error, only an immediate end of file.
        """
        data = self.read(at, size)
        if len(data) < size:
            raise self._make_read_error("unexpected end of device")
        return data

    def _make_read_error(self, why: str) -> OSError:
        return OSError(f"{self.name} cannot be read: {why}; is the disk failing or gone? See dmesg")

    def run_command(self, *command: str, given: bytes = b"") -> int:
        """Run a command on the disk, with *given* on stdin, and return its exit status.

        Its stderr is kept for `raise_failure`. It inherits this process's locks, so they last
        until it ends, even if this process is killed.
        """
        # In a file, as a pipe would end the command with SIGPIPE once this process is gone.
        with os.fdopen(create_memory_file("stderr"), "r+b") as errors:
            result = subprocess.run(
                command,
                input=given,
                stdout=subprocess.DEVNULL,
                stderr=errors,
                close_fds=False,
                check=False,
            )
            errors.seek(0)
            text = " ".join(errors.read().decode(errors="replace").split())[-_MAX_ERROR:]
        self._last_error = text or f"exit status {result.returncode}"
        return result.returncode

    def run_checked(self, doing: str, *command: str, given: bytes = b"") -> None:
        """Run a command that changes the disk, and raise `CallError` if it fails.

        :param doing: describes the action in the error, such as ``formatting it``.
        """
        if self.run_command(*command, given=given):
            self.raise_failure(doing)

    def write_checked(self, doing: str, content: bytes, at: int = 0) -> None:
        try:
            write_and_sync(self.path, content, at)
        except OSError as error:
            self.raise_failure(doing, str(error))

    def raise_failure(self, doing: str, cause: str = "") -> NoReturn:
        """Raise a `CallError` that the action *doing* failed, or that the disk disappeared during
        it.

        :param cause: by default, the stderr of the last command.
        """
        why = f"{doing} failed ({cause or self._last_error}): correct the cause, then run again"
        try:
            Disk(self.name).read_exactly(0, 4096)
        except OSError:
            why = f"the disk disappeared while {doing} (see dmesg): reattach it, then run again"
        self.raise_refusal(why)

    def raise_refusal(self, why: str, kind: type[CallError] = CallError) -> NoReturn:
        raise kind(f"{self.name}: {why}")


def list_sampled_blocks(size: int, samples: int) -> list[tuple[int, int]]:
    """Return the offset and length of each block behind the LUKS header area and the format marker
    that must be zero on an empty disk of *size* bytes.
    """
    first = LUKS_DATA_OFFSET + 4096
    step = max(1, (size - first) // samples // 4096) * 4096
    return [
        *((at, min(4096, size - at)) for at in range(first, size, step)),
        *((at, MIB) for at in range(size - 4 * MIB, size, MIB)),
    ]


def lock_disk(device: str) -> Disk:
    """Return the disk, exclusively locked (flock) until this process ends.

    Waits up to 60 s for the lock, because udev opens a disk briefly after each change.
    """
    disk = Disk(device)
    if not disk.exists:
        disk.raise_refusal(
            "the disk is gone (see dmesg); nothing was changed: reattach it, then run again",
            DiskBusyError,
        )
    os.set_inheritable(disk.read_only_fd, True)
    if disk.run_command("flock", "-x", "-w", "60", str(disk.read_only_fd)):
        why = "another process holds its lock, such as a re-encryption from an interrupted run"
        disk.raise_refusal(
            f"{why}: run again when that process has ended; nothing was changed", DiskBusyError
        )
    return disk


def write_and_sync(path: Path | str, content: bytes, at: int = 0) -> None:
    """Write *content* at offset *at* of an existing disk or file, and wait for fsync."""
    with Path(path).open("r+b") as file:
        file.seek(at)
        file.write(content)
        file.flush()
        os.fsync(file.fileno())


def read_mountinfo() -> list[tuple[str, str, str, str]]:
    """Return the device number, source, mount point and options of each mount. Later mounts hide
    earlier ones.
    """
    rows = [line.split(" ") for line in read_file_lines("/proc/self/mountinfo")]
    return [(fields[2], fields[fields.index("-", 6) + 2], fields[4], fields[5]) for fields in rows]


def split_fstab_managed_block(table: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split the lines of fstab or crypttab into those inside strongbox's block and all others."""
    managed: list[str] = []
    others: list[str] = []
    target = others
    for line in table:
        if line in BLOCK_DELIMITERS:
            target = managed if line == BLOCK_DELIMITERS[0] else others
        else:
            target.append(line)
    return managed, others


def read_unmanaged_fstab_column(table: str, number: int) -> list[str]:
    """Return one column of the fstab or crypttab entries outside strongbox's block, without
    trailing slashes.
    """
    rows = map(str.split, split_fstab_managed_block(read_file_lines(table))[1])
    return [
        fields[number].rstrip("/")
        for fields in rows
        if len(fields) > number and fields[0][0] != "#"
    ]


def find_open_dm_mapping(mapping: str) -> OpenMapping | None:
    disks = (Disk(f"/dev/{at.name}") for at in _DEVICES.glob("dm-*"))
    return next(
        (inspect_dm_mapping(disk) for disk in disks if disk.read_sysfs_value("dm/name") == mapping),
        None,
    )


def inspect_dm_mapping(disk: Disk) -> OpenMapping:
    return OpenMapping(
        kernel=disk.kernel,
        uuid=disk.read_sysfs_value("dm/uuid"),
        on=disk.list_stacked_devices("slaves"),
        holders=disk.list_sysfs_directory("holders"),
        mounted=disk.list_mount_points(),
        filesystem=disk.run_blkid()[1].get("TYPE", ""),
        size=disk.size,
    )


def inspect_mount_point(path: str, mapping: str = "") -> MountPoint:
    directory = Path(path)
    lookups = ((CRYPTTAB, 0, mapping), (FSTAB, 1, path))
    conflict = tuple(
        table
        for table, number, name in lookups
        if name in read_unmanaged_fstab_column(table, number)
    )
    mounts_at_path = [
        (number, options) for number, _, mounted, options in read_mountinfo() if mounted == path
    ]
    if str(directory.resolve()) != path:
        state = "link"
    elif not directory.exists():
        state = "absent"
    elif not directory.is_dir():
        state = "file"
    elif mounts_at_path:
        source = Path("/sys/dev/block", mounts_at_path[-1][0]).resolve().name
        return MountPoint("mounted", source, frozenset(mounts_at_path[-1][1].split(",")), conflict)
    else:
        state = "full" if any(directory.iterdir()) else "empty"
    return MountPoint(state, conflict=conflict)


def log_step(*words: object) -> None:
    """Record in the host's syslog that a step has succeeded. The words must not be secret."""
    syslog.openlog("strongbox-volumes", facility=syslog.LOG_AUTHPRIV)
    syslog.syslog(syslog.LOG_NOTICE, " ".join(map(str, words)))
