"""Searches a host for a plaintext canary, and tests ptrace access.

The canary is an argument of a call, so it appears in no command line and in no log of sudo.
"""

from __future__ import annotations

import ctypes
import os
import pwd
import re
import socket
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError

_CHUNK = 4 * 1024 * 1024
_ALL_PROTOCOLS = 0x0003
_PTRACE_ATTACH, _PTRACE_DETACH = 16, 17
_DUMPS = re.compile(r".*\.hprof|core(\.\d+)?|core\..*\.(zst|lz4|xz)|.*\.core|java_pid.*")


@dataclass(frozen=True)
class Capture:
    """The number of captured packets, of those with the canary, and whether the marker arrived."""

    packets: int
    canary: int
    complete: bool


@dataclass(frozen=True)
class DiskSearch:
    """How often the canary occurs on each raw disk, and *inside* the folders that must contain it.

    :param ebs: the volume ID of each disk that was left out.
    """

    disks: dict[str, int]
    ebs: dict[str, str]
    inside: int


@dataclass(frozen=True)
class FileSearch:
    """The files *holding* the canary, and recent files that are named like heap or core *dumps*.

    :param read: how many files were searched.
    :param journal: whether the journal could be read.
    """

    holding: list[str]
    dumps: list[str]
    read: int
    journal: bool


def count_canaries_in_file(path: str, canary: bytes) -> int:
    """Return how often the canary occurs in a file or block device, reading it in chunks."""
    count, overlap = 0, b""
    with Path(path).open("rb", buffering=0) as file:
        while chunk := file.read(_CHUNK):
            count += (overlap + chunk).count(canary)
            overlap = chunk[-len(canary) + 1 :]
    return count


def walk_regular_files(folders: list[str]) -> Iterator[str]:
    for folder in folders:
        for directory, _, names in os.walk(folder):
            for name in names:
                path = f"{directory}/{name}"
                if Path(path).is_file() and not Path(path).is_symlink():
                    yield path


def capture_packets(ready_path: str, end_marker: bytes, seconds: int, canary: bytes) -> Capture:
    """Capture packets until the end marker or the deadline, and count those with the canary.

    :param ready_path: a file that exists while the capture runs.
    """
    ready, deadline = Path(ready_path), time.monotonic() + seconds
    packets, found, is_complete = 0, 0, False
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ALL_PROTOCOLS)) as capture:
        capture.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 * _CHUNK)
        capture.settimeout(1)
        ready.touch(mode=0o600)
        try:
            while time.monotonic() < deadline and not is_complete:
                try:
                    packet = capture.recv(65536)
                except socket.timeout:
                    continue
                packets += 1
                found += canary in packet
                # The end marker is plaintext, so it also proves that the capture sees such packets.
                is_complete = end_marker in packet
        finally:
            ready.unlink()
    return Capture(packets, found, is_complete)


def send_end_marker(marker: bytes, hostname: str) -> None:
    """Send the plaintext packet that ends another host's capture, to its discard port."""
    errors = []
    targets = socket.getaddrinfo(hostname, 9, type=socket.SOCK_DGRAM)
    # To each address, as a name may also have one that this host cannot reach.
    for family, kind, _, _, address in targets:
        try:
            with socket.socket(family, kind) as sender:
                sender.sendto(marker, address)
        except OSError as error:
            errors.append(error)
    if len(errors) == len(targets):
        raise errors[0]


def find_ebs_disks(volumes: list[str]) -> dict[str, str]:
    """Return volume IDs by device, for the EBS volumes whose serial number exactly one disk has."""
    found = {}
    for volume in volumes:
        disks = [
            file.parent.parent.name
            for file in Path("/sys/block").glob("nvme*/device/serial")
            if file.read_text().strip() == volume.replace("-", "")
        ]
        if len(disks) == 1:
            found[f"/dev/{disks[0]}"] = volume
    return found


def search_disks(holding: list[str], volumes: list[str], canary: bytes) -> DiskSearch:
    """Count the canary on each raw disk and, as a control, in the folders that must contain it.

    :param volumes: the IDs of the EBS volumes to leave out.
    """
    os.sync()
    counts, ebs = {}, find_ebs_disks(volumes)
    for device in sorted(Path("/sys/block").iterdir()):
        node = f"/dev/{device.name}"
        if re.match(r"dm-|loop|ram|zram|sr|fd", device.name) or not Path(node).is_block_device():
            continue
        if node not in ebs:
            counts[node] = count_canaries_in_file(node, canary)
    inside = sum(count_canaries_in_file(path, canary) for path in walk_regular_files(holding))
    return DiskSearch(counts, ebs, inside)


def search_files(folders: list[str], ago_s: int, canary: bytes) -> FileSearch:
    """Return the files, or the journal, that contain the canary, and dumps of the last *ago_s*."""
    holding, dumps, since = [], [], int(time.time()) - ago_s
    read = 0
    for path in walk_regular_files(folders):
        if _DUMPS.fullmatch(Path(path).name) and Path(path).stat().st_mtime > since:
            dumps.append(path)
        try:
            if count_canaries_in_file(path, canary):
                holding.append(path)
        except OSError:
            continue  # the file has been deleted
        read += 1
    journal = subprocess.run(
        ["journalctl", "--no-pager", "--all", "--output=export", f"--since=@{since}"],
        capture_output=True,
        check=False,
    )
    if canary in journal.stdout:
        holding.append("the journal")
    return FileSearch(holding, dumps, read, journal=not journal.returncode)


def can_user_attach(user: str, pid: int) -> bool:
    """Return whether a user can attach to a process with ptrace, and detach at once."""
    account = pwd.getpwnam(user)
    child = os.fork()
    if not child:
        status = 2
        try:
            os.setgroups([])
            os.setgid(account.pw_gid)
            os.setuid(account.pw_uid)
            libc = ctypes.CDLL(None, use_errno=True)
            status = int(libc.ptrace(_PTRACE_ATTACH, pid, None, None) == 0)
            if status:
                os.waitpid(pid, 0x40000000)  # __WALL
                libc.ptrace(_PTRACE_DETACH, pid, None, None)
        finally:
            os._exit(status)  # the child must not reply too
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if status not in (0, 1):
        raise CallError(f"the attempt as {user} could not be made")
    return bool(status)
