"""A control group for each host.

Each host's systemd creates ``system.slice/kafka.service`` below its root group. With a common root,
stopping a service on one host would stop it on all. The group also identifies a host's processes.
"""

from __future__ import annotations

import errno
import os
import signal
import time
from contextlib import suppress
from pathlib import Path

from lab import pidfd
from lab.state import LabError

_TIMEOUT_S = 60.0


def hierarchies() -> list[Path]:
    """Return the mount points of the hierarchies that systemd uses: v2, and its named v1."""
    found = []
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, where, kind, options, *_ = line.split()
        if kind == "cgroup2" or (kind == "cgroup" and "name=systemd" in options.split(",")):
            found.append(Path(where))
    return found


def create(name: str) -> list[Path]:
    """Create the group, and return the ``cgroup.procs`` files through which a process joins it."""
    groups = [hierarchy / name for hierarchy in hierarchies()]
    for group in groups:
        group.mkdir(exist_ok=True)
    return [group / "cgroup.procs" for group in groups]


def destroy(name: str) -> None:
    """Kill the group's processes and remove it.

    :raises LabError: if a process does not end.
    """
    deadline = time.monotonic() + _TIMEOUT_S
    while groups := [group for group in (h / name for h in hierarchies()) if group.is_dir()]:
        for group in groups:
            _kill(group)
            for folder, _, _ in os.walk(group, topdown=False):
                try:
                    Path(folder).rmdir()
                except OSError as error:
                    if error.errno not in (errno.EBUSY, errno.ENOENT):
                        raise
        if time.monotonic() > deadline:
            raise LabError(f"control group {name} does not empty: {_pids(groups[0])}")
        if any(group.is_dir() for group in groups):
            time.sleep(0.01)  # the kernel tells nobody when a v1 group can be removed


def _pids(group: Path) -> list[int]:
    pids: list[int] = []
    for folder, _, _ in os.walk(group):
        with suppress(OSError):
            pids += map(int, (Path(folder) / "cgroup.procs").read_text().split())
    return pids


def _kill(group: Path) -> None:
    with suppress(OSError):  # Linux 5.14 and v2 only: the whole tree at once
        (group / "cgroup.kill").write_text("1")
    handles: dict[int, int] = {}
    try:
        for pid in _pids(group):
            with suppress(ProcessLookupError):
                handles[pid] = pidfd.open_process(pid)
        # A PID that is still in the group was not reused before its pidfd was opened.
        for pid in set(_pids(group)) & set(handles):
            with suppress(ProcessLookupError):
                pidfd.send_signal(handles[pid], signal.SIGKILL)
    finally:
        for handle in handles.values():
            os.close(handle)
