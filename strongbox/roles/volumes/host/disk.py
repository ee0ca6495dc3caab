"""A disk: what is on it and who uses it, and what every step that changes it has in common.

Runs on hosts, see `roles.common.programs`. Looking writes to no device; what cannot be read raises.
"""

from __future__ import annotations

import base64
import errno
import hashlib
import json
import os
import re
import subprocess
import sys
import syslog
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any, NoReturn

from strongbox.roles.common.host.system import lines, printed
from strongbox.roles.volumes.host.pins import read_pins
from strongbox.roles.volumes.luks2 import AREA, AREAS, Header, Luks, copies_of, key_areas, read
from strongbox.roles.volumes.pin import DECLARED

MIB = 1 << 20
#: Bytes before a LUKS2 volume's data; behind them lies the mark of a formatting.
HEAD = 16 * MIB
MARK = "strongbox formatting "
FSTAB, CRYPTTAB = "/etc/fstab", "/etc/crypttab"
BLOCK = ["# strongbox volumes: begin", "# strongbox volumes: end"]
#: Kinds of devices that can become a volume.
KINDS = frozenset({"disk", "part", "lvm", "multipath", "loop"})
#: What a program ends with besides 0 and 1.
WRONG_KEY, CHANGED, BUSY = 2, 3, 4
#: What blkid ends with when it finds nothing, and when it finds several things.
NOTHING, SEVERAL = 2, 8
#: cryptsetup tries the tokens of other programs first, and succeeds then whatever key it is given.
ONLY_THIS_KEY = ("--token-type", "strongbox-none")
#: Goes before a cryptsetup that reads a file. SELinux would move it to a domain that may not.
WITH_FILES = ("setpriv", "--no-new-privs")
_PIECE = 1 << 16
_DEVICES = Path("/sys/class/block")
_MADE_BY = {"LVM": "lvm", "mpath": "multipath"}


@dataclass(frozen=True)
class OpenMapping:
    """An open device-mapper device of the volume's name. Devices by their kernel names."""

    kernel: str
    uuid: str
    on: tuple[str, ...] = ()
    holders: tuple[str, ...] = ()
    mounted: tuple[str, ...] = ()
    filesystem: str = ""

    def is_of(self, luks_uuid: str) -> bool:
        return self.uuid.startswith(f"CRYPT-LUKS2-{luks_uuid.replace('-', '')}-")


@dataclass(frozen=True)
class MountPoint:
    """``state``: absent, empty, full, mounted, link or file. ``source``: kernel name of what is
    mounted; ``conflict``: files that name the mount point or the mapping outside our block."""

    state: str = "absent"
    source: str = ""
    options: frozenset[str] = frozenset()
    conflict: tuple[str, ...] = ()


@dataclass(frozen=True)
class Seen:
    """All that a host tells of one declared device.

    ``kernel`` is the name under which the kernel has it, empty when there is no such device;
    ``children`` are its partitions, and holders and mounts are theirs too. ``listed`` are files in
    which it is named (fstab, crypttab, mdstat). ``exclusive`` is whether nobody has it open.
    ``blkid`` is as in `Disk.probe`. ``head_zero`` and ``tail_zero`` are None when that was not
    looked at, as other signs say already that the device is not empty; ``mark`` is the UUID of a
    volume whose formatting began here. ``unknown`` names what could not be read.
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
    luks: Luks | None = None
    header: Header = field(default_factory=Header)
    mapping: OpenMapping | None = None
    mount_point: MountPoint = MountPoint()
    unknown: tuple[str, ...] = ()

    def is_blank(self, but_for: str = "") -> bool:
        """Whether there is no signature on it, and nothing but zeros where it was looked.

        :param but_for: the UUID of a volume, whose formatting began here and came no further.
        """
        nothing = self.blkid == NOTHING and not self.children and not self.signatures
        is_begun = bool(but_for or self.head_zero) and self.mark == but_for
        return nothing and is_begun and self.tail_zero is True

    def is_new(self, uuid: str, label: str) -> bool:
        """Whether it is that volume, which never had a file system, as its label says."""
        found = self.luks or Luks("")
        is_whole = not self.children and not found.damaged and found.torn != "first"
        is_first = (self.blkid, self.type) == (0, "crypto_LUKS")
        first = self.header.first or found
        names = {(found.uuid, found.label), (first.uuid, first.label)}
        return is_whole and is_first and names == {(uuid, label)}


@dataclass(frozen=True)
class Looked:
    """What a host tells of its declared volumes.

    ``verified_ebs`` are ids of EBS volumes that were verified there to be encrypted; ``blocks`` are
    the lines that are ours in fstab and crypttab, by the file's path. ``blind`` is a new host,
    which cannot look before it has Python.
    """

    volumes: Mapping[str, Seen]
    verified_ebs: frozenset[str] = frozenset()
    blocks: Mapping[str, list[str]] = field(default_factory=dict)
    blind: bool = False

    def of(self, volume: str) -> Seen:
        return self.volumes.get(volume, Seen(unknown=("it was not inspected",)))


class Disk:
    """
    :param name: of a block device; refusals name it so.
    """

    def __init__(self, name: str) -> None:
        self.name, self.path = name, str(Path(name).resolve())
        self.kernel = self.path.removeprefix("/dev/").replace("/", "!")
        self.at = _DEVICES / self.kernel

    @property
    def is_there(self) -> bool:
        return Path(self.path).is_block_device()

    def look(self, samples: int) -> Seen:
        """All about the device itself.

        :param samples: how many blocks are read behind the head of one that seems to be empty.
        """
        if not self.is_there:
            return Seen()
        children = tuple(sorted(item.parent.name for item in self.at.glob("*/partition")))
        all_of_it = [self, *(Disk(f"/dev/{name}") for name in children)]
        swaps = [str(Path(line.split()[0]).resolve()) for line in lines("/proc/swaps")]
        holders = tuple(name for disk in all_of_it for name in disk.inside("holders"))
        read_only = bool(int((self.at / "ro").read_text()))
        status, tags = self.probe()
        seen = Seen(
            kernel=self.kernel,
            kind=self._kind(),
            size=int((self.at / "size").read_text()) * 512,  # whatever sectors the disk has
            read_only=read_only,
            rotational=(self.says("queue/rotational") or self.says("../queue/rotational")) != "0",
            serial=self.serial,
            children=children,
            holders=holders,
            mounted=tuple(path for disk in all_of_it for path in disk.mounts()),
            swap=any(disk.path in swaps for disk in all_of_it),
            listed=tuple(table for disk in all_of_it for table in disk.tables()),
            exclusive=not read_only and not holders and self.is_free(),
            blkid=status,
            type=tags.get("TYPE", ""),
            partition_table=tags.get("PTTYPE", ""),
            uuid=tags.get("UUID", ""),
            signatures=self.signatures(),
            header=self.header((status, tags)),
        )
        if "crypto_LUKS" in " ".join((seen.type, *seen.signatures)):
            luks = read(self.read(0, 2 * AREA))
            return replace(seen, luks=read(self.read(0, 2 * AREAS[-1])) if luks.damaged else luks)
        if status == NOTHING and not seen.signatures and seen.size >= 2 * HEAD:
            return self._with_zeros(seen, samples)
        return seen

    def header(self, probed: tuple[int, dict[str, str]] | None = None) -> Header:
        """:param probed: what `probe` has just said."""
        if not self.is_there:
            return Header()
        head = self.read(0, 2 * AREA)
        areas = head[:AREA], head[AREA:]
        claimed = [area[168:208] for area in areas if area[:4] in (b"LUKS", b"SKUL")]
        status, tags = probed or self.probe()
        several = "a partition table" if "PTTYPE" in tags else "signatures of several kinds"
        return replace(
            copies_of(head),
            there=True,
            claimed=frozenset(uuid.rstrip(b"\0").decode("ascii", "replace") for uuid in claimed),
            digest=hashlib.sha256(head).hexdigest(),
            image=self._image_digest() if head[:4] == b"LUKS" else "",
            signature=several if status == SEVERAL or "PTTYPE" in tags else tags.get("TYPE", ""),
            holders=self.inside("holders"),
            serial=self.serial,
            pins=read_pins(),
            declared=tuple(lines(DECLARED)),
        )

    def metadata(self) -> Any:
        """Returns the header's metadata as cryptsetup reads it. That repairs a damaged copy."""
        return json.loads(
            printed("cryptsetup", "luksDump", "--dump-json-metadata", "--", self.path)
        )

    def digest(self) -> str:
        """Of both copies of the header."""
        return hashlib.sha256(self.read(0, 2 * AREA)).hexdigest()

    def _image_digest(self) -> str:
        found = hashlib.sha256()
        for piece in self.image():
            found.update(piece)
        return found.hexdigest()

    def image(self) -> Iterator[bytes]:
        """The header as a backup has it, in pieces. luksFormat fills the room for further keyslots
        with random bytes, 16 MiB that nothing compresses: only what belongs to a keyslot is kept,
        the rest is zero."""
        end = 0
        for at, size in key_areas(copies_of(self.read(0, 2 * AREA)).metadata):
            # A header that is damaged can say anything.
            if at < end or size < 0 or at + size > 64 * MIB:
                return
            yield from (bytes(min(at - begin, _PIECE)) for begin in range(end, at, _PIECE))
            piece = self.read(at, size)
            yield piece
            end = at + len(piece)

    def _with_zeros(self, seen: Seen, samples: int) -> Seen:
        """Reads the head, the mark behind it, blocks in equal distances, and the last 4 MiB."""

        def zero(begin: int, end: int, step: int, size: int) -> bool:
            return not any(
                self.whole(at, min(size, seen.size - at)).strip(b"\0")
                for at in range(begin, end, step)
            )

        text = self.whole(HEAD, 4096).replace(b"\0", b"").decode(errors="replace")
        mark = text.removeprefix(MARK) if text.startswith(MARK) else ""
        first, size = HEAD + 4096, seen.size
        step = max(1, (size - first) // samples // 4096) * 4096
        return replace(
            seen,
            head_zero=zero(0, HEAD, MIB, MIB),
            tail_zero=bool(mark or not text)
            and zero(first, size, step, 4096)
            and zero(size - 4 * MIB, size, MIB, MIB),
            mark=mark,
        )

    def says(self, name: str) -> str:
        """The first line of one of the kernel's files about it; nothing when there is none."""
        return "".join(lines(self.at / name)[:1]).strip()

    def inside(self, name: str) -> tuple[str, ...]:
        return tuple(sorted(item.name for item in (self.at / name).glob("*")))

    def _kind(self) -> str:
        if (self.at / "dm").exists():
            return _MADE_BY.get(self.says("dm/uuid").partition("-")[0], "device-mapper")
        kinds = {"partition": "part", "loop": "loop", "md": "md", "device": "disk"}
        return next((kind for name, kind in kinds.items() if (self.at / name).exists()), "other")

    @property
    def serial(self) -> str:
        """Of the disk; a partition's has its number appended, as its siblings have the same one."""
        number = self.says("partition")
        up = "../" if number else ""
        files = ("serial", "device/serial", "dm/uuid", "loop/backing_file")
        udev = dict(
            line.partition("=")[::2] for line in lines(f"/run/udev/data/b{self.says(f'{up}dev')}")
        )
        said = [self.says(f"{up}{file}") for file in files]
        said += [udev.get(f"E:{name}", "") for name in ("ID_SERIAL_SHORT", "ID_SERIAL")]
        serial = next((item for item in said if item not in ("", "(null)")), "")
        return f"{serial}-part{number}" if serial and number else serial

    def mounts(self) -> tuple[str, ...]:
        ours = {self.says("dev"), f"/dev/{self.kernel}"}
        return tuple(path for number, name, path, _ in mounts() if {number, name} & ours)

    def tables(self) -> Iterator[str]:
        """Files in which it is named."""
        name = re.compile(rf"(^| ){re.escape(self.kernel)}([^a-z0-9]|$)")
        if any(map(name.search, lines("/proc/mdstat"))):
            yield "/proc/mdstat"
        for table, number in ((FSTAB, 0), (CRYPTTAB, 1)):
            if any(map(self._is_meant, entries(table, number))):
                yield table

    def _is_meant(self, entry: str) -> bool:
        tag, is_tag, value = entry.partition("=")
        if is_tag and not entry.startswith("/"):
            by = tag.lower() if tag.endswith(("UUID", "LABEL")) else "id"
            entry = f"/dev/disk/by-{by}/" + value.strip('"')
        return entry.startswith("/") and str(Path(entry).resolve()) == self.path

    def probe(self) -> tuple[int, dict[str, str]]:
        """What blkid ends with, and the tags that it finds, such as ``TYPE``. Of a partition only
        what is on it: that there is one says its disk."""
        done = self._asked("blkid", "-p", "--no-part-details", "-o", "export")
        status = done.returncode
        # It ends with 2 also when it cannot read, but then it says so.
        if status != SEVERAL and (status not in (0, NOTHING) or done.stderr):
            raise self._unread(f"blkid exited with status {status}: {done.stderr.strip()}")
        # Version 2.41 ends so, and says nothing, also when it finds several things.
        if status == NOTHING and len({line.split()[1] for line in self.signatures()}) > 1:
            status = SEVERAL
        return status, dict(line.partition("=")[::2] for line in done.stdout.splitlines())

    def signatures(self) -> tuple[str, ...]:
        done = self._asked("wipefs", "--no-act", "--noheadings", "--output", "OFFSET,TYPE")
        if done.returncode or done.stderr:
            raise self._unread(f"wipefs failed: {done.stderr.strip()}")
        return tuple(" ".join(line.split()) for line in done.stdout.splitlines())

    def _asked(self, *command: str) -> subprocess.CompletedProcess[str]:
        words = (*command, "--", self.path)
        return subprocess.run(words, capture_output=True, text=True, errors="replace", check=False)

    def is_free(self) -> bool:
        """Whether nobody else has it open."""
        try:
            os.close(os.open(self.path, os.O_RDWR | os.O_EXCL))
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            return False
        return True

    @cached_property
    def file(self) -> int:
        return os.open(self.path, os.O_RDONLY)

    def close(self) -> None:
        if "file" in vars(self):
            os.close(vars(self).pop("file"))

    def read(self, at: int, size: int) -> bytes:
        """So many bytes, fewer only where the disk ends."""
        found = b""
        try:
            while more := os.pread(self.file, size - len(found), at + len(found)):
                found += more
        except OSError as error:
            raise self._unread(str(error)) from None
        return found

    def whole(self, at: int, size: int) -> bytes:
        """So many bytes. A disk that vanished ends at once, and says nothing of it."""
        found = self.read(at, size)
        if len(found) < size:
            raise self._unread("unexpected end of device")
        return found

    def _unread(self, why: str) -> OSError:
        return OSError(f"{self.name} cannot be read: {why}; is the disk failing or gone? See dmesg")

    def run(self, *command: str, given: bytes = b"") -> int:
        """Runs a command that changes the disk, and says itself what is wrong. It has our locks:
        they last as long as it does, also when this program is killed."""
        out = subprocess.DEVNULL
        done = subprocess.run(command, input=given, stdout=out, close_fds=False, check=False)
        return done.returncode

    def change(self, doing: str, *command: str, given: bytes = b"") -> None:
        if self.run(*command, given=given):
            self.fail(doing)

    def write(self, doing: str, content: bytes, at: int = 0) -> None:
        try:
            write(self.path, content, at)
        except OSError:
            self.fail(doing)

    def fail(self, doing: str) -> NoReturn:
        why = (
            f"{doing} failed; see above for the command's error, correct the cause, then run again"
        )
        try:
            Disk(self.name).whole(0, 4096)
        except OSError:
            why = f"the disk disappeared while {doing} (see dmesg): reattach it, then run again"
        self.refuse(why)

    def refuse(self, why: str, status: int = 1) -> NoReturn:
        refuse(f"{self.name}: {why}", status)


def locked(device: str) -> Disk:
    """Until this program ends. Waits for udev, which opens disks for a moment after changes."""
    disk = Disk(device)
    if not disk.is_there:
        disk.refuse(
            "the disk is gone (see dmesg); nothing was changed: reattach it, then run again", BUSY
        )
    os.set_inheritable(disk.file, True)
    if disk.run("flock", "-x", "-w", "60", str(disk.file)):
        why = "another process holds its lock, such as a re-encryption from an interrupted run"
        disk.refuse(f"{why}: run again when that process has ended; nothing was changed", BUSY)
    return disk


def given() -> bytes:
    """The next line on stdin. One without an end was cut off with the connection."""
    line = sys.stdin.readline()
    if not line.endswith("\n"):
        refuse("the input of this step was truncated in transit; nothing was changed: run again")
    return line.encode()


def given_key() -> bytes:
    """The next one, which comes in base64."""
    try:
        key = base64.b64decode(given().strip(), validate=True)
    except ValueError:
        key = b""
    if len(key) < 32:
        refuse("the key was truncated in transit; nothing was changed: run again")
    return key


def refuse(why: str, status: int = 1) -> NoReturn:
    print(f"{os.uname().nodename}: {why}", file=sys.stderr)
    sys.exit(status)


def write(path: Path | str, content: bytes, at: int = 0) -> None:
    """Into a disk or file that is there; returns when it lies there for good."""
    with Path(path).open("r+b") as file:
        file.seek(at)
        file.write(content)
        file.flush()
        os.fsync(file.fileno())


def mounts() -> list[tuple[str, str, str, str]]:
    """Number and name of the device, mount point and options of each, the last one on top."""
    found = [line.split(" ") for line in lines("/proc/self/mountinfo")]
    return [(item[2], item[item.index("-", 6) + 2], item[4], item[5]) for item in found]


def parted(table: Sequence[str]) -> tuple[list[str], list[str]]:
    """The lines of fstab or crypttab that are in our block, and the others."""
    ours: list[str] = []
    others: list[str] = []
    into = others
    for line in table:
        if line in BLOCK:
            into = ours if line == BLOCK[0] else others
        else:
            into.append(line)
    return ours, others


def entries(table: str, number: int) -> list[str]:
    """A field of every entry that is not ours, without the slash that may end it."""
    found = map(str.split, parted(lines(table))[1])
    return [item[number].rstrip("/") for item in found if len(item) > number and item[0][0] != "#"]


def opened(mapping: str) -> OpenMapping | None:
    disks = (Disk(f"/dev/{at.name}") for at in _DEVICES.glob("dm-*"))
    return next((opened_as(disk) for disk in disks if disk.says("dm/name") == mapping), None)


def opened_as(disk: Disk) -> OpenMapping:
    return OpenMapping(
        kernel=disk.kernel,
        uuid=disk.says("dm/uuid"),
        on=disk.inside("slaves"),
        holders=disk.inside("holders"),
        mounted=disk.mounts(),
        filesystem=disk.probe()[1].get("TYPE", ""),
    )


def mount_point(path: str, mapping: str = "") -> MountPoint:
    place = Path(path)
    named = ((CRYPTTAB, 0, mapping), (FSTAB, 1, path))
    conflict = tuple(table for table, number, name in named if name in entries(table, number))
    over = [(number, options) for number, _, mounted, options in mounts() if mounted == path]
    if str(place.resolve()) != path:
        state = "link"
    elif not place.exists():
        state = "absent"
    elif not place.is_dir():
        state = "file"
    elif over:
        source = Path("/sys/dev/block", over[-1][0]).resolve().name
        return MountPoint("mounted", source, frozenset(over[-1][1].split(",")), conflict)
    else:
        state = "full" if any(place.iterdir()) else "empty"
    return MountPoint(state, conflict=conflict)


def main(steps: Mapping[str, Callable[..., None]]) -> None:
    """Takes the step that the first argument names, with the others. The journal is told of it."""
    os.environ["LC_ALL"] = "C"
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    try:
        steps[sys.argv[1]](*sys.argv[2:])
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        refuse(f"{sys.argv[1]}: {error}")
    syslog.openlog("strongbox-volumes", facility=syslog.LOG_AUTHPRIV)
    syslog.syslog(syslog.LOG_NOTICE, " ".join(sys.argv[1:]))
