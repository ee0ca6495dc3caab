"""Probe that reports a host's NVMe disks, mounts and records of EBS volumes."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.roles.ebs.volume_request import VolumeRequest


@dataclass(frozen=True)
class NvmeDisk:
    """An NVMe disk (namespace) on the host, as /sys reports it. ``size`` is in bytes."""

    name: str
    serial: str
    model: str
    size: int | None = None


@dataclass(frozen=True)
class ObservedHostDisks:
    """A host's NVMe disks, mounts and verified EBS volumes, and whether its service is running.

    :param mounted: mount point -> device, for the requested mount points.
    :param verified: volume ID -> KMS key ARN, from /etc/strongbox/ebs-verified.
    :param requests: the requests for new volumes that are not prepared yet, by volume name.
    :param expected: mount point -> volume ID, from /etc/strongbox/volumes.
    :param blind: the host is new, and cannot be probed until it has Python.
    """

    disks: tuple[NvmeDisk, ...]
    mounted: Mapping[str, str]
    running: bool
    verified: Mapping[str, str]
    requests: Mapping[str, VolumeRequest] = field(default_factory=dict)
    expected: Mapping[str, str] = field(default_factory=dict)
    blind: bool = False


def probe_host_disks(root: str, unit: str, targets: Sequence[str]) -> ObservedHostDisks:
    """Return the host's disks, what is mounted on *targets*, and whether *unit* is running.

    :param root: a prefix for all files; empty except in tests.
    :param unit: may be several, separated by spaces, of which any counts.
    """
    etc = Path(f"{root}/etc/strongbox")
    disks = tuple(
        NvmeDisk(
            serial.parents[1].name,
            serial.read_text().strip(),
            serial.with_name("model").read_text().strip(),
            next((int(line) * 512 for line in read_file_lines(serial.parents[1] / "size")), None),
        )
        for serial in sorted(Path(f"{root}/sys/block").glob("nvme*/device/serial"))
    )
    sources = {
        target: _last_output_line("findmnt", "-rno", "SOURCE", "--mountpoint", target)
        for target in targets
    }
    states = {_last_output_line("systemctl", "is-active", name) for name in unit.split()}
    return ObservedHostDisks(
        disks,
        mounted={target: source for target, source in sources.items() if source},
        running=bool(states & {"active", "reloading", "activating", "deactivating"}),
        verified=dict(_match_lines(etc / "ebs-verified", r"(vol-[0-9a-f]+) (arn:\S+)")),
        requests={
            file.name: VolumeRequest(token, int(time), volume)
            for file in etc.glob("ebs-requested/[!.]*")
            for token, time, volume in _match_lines(file, r"(\S+) ([0-9]+)(?: (\S+))?")
        },
        expected=dict(_match_lines(etc / "volumes", r"ebs (\S+) (vol-[0-9a-f]+)")),
    )


def _last_output_line(*command: str) -> str:
    output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    return output.strip().rpartition("\n")[2]


def _match_lines(path: Path, pattern: str) -> list[Any]:
    """Return the groups of each line of a file that matches."""
    return re.findall(f"^{pattern}$", "\n".join(read_file_lines(path)), re.MULTILINE)
