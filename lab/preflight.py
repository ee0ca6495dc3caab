"""Checks that this machine can run labs: ``python -m lab.preflight TARGET [HOSTS]``.

It runs before anything is installed, so it uses only the standard library.
"""

from __future__ import annotations

import os
import platform
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from lab import cgroups
from lab.state import UML, LabError, current, plan_hosts

#: Lower bounds: one guest beside the unit tests, and two labs beside local brokers.
_TEST_MIB = {"test": 4 * 1024, "test-scenarios": 7 * 1024}
_MEMINFO = Path("/proc/meminfo")
_CGROUP_LIMIT = Path("/sys/fs/cgroup/memory.max")
_HOSTS = {
    "1": plan_hosts(0, 1, shared_controllers=1),
    "3": plan_hosts(0, 3, shared_controllers=3),
    "6": plan_hosts(3, 3),
}
_INSTEAD = {
    "lab": "`make tools` installs strongbox, and `strongbox new trial HOST` uses a host of yours",
    **dict.fromkeys(_TEST_MIB, "`make check` runs lint, types and the tests that need no hosts"),
}


def available_mib() -> int:
    """Return the memory that new processes can get, within a container's limit."""
    line = next(it for it in _MEMINFO.read_text().splitlines() if it.startswith("MemAvailable:"))
    available = int(line.split()[1]) >> 10
    with suppress(OSError, ValueError):  # not in a container, or its limit is "max"
        available = min(available, int(_CGROUP_LIMIT.read_text()) >> 20)
    return available


def find_obstacle(needs_guests: bool) -> str:
    """Return why no lab can run here; empty if one can."""
    if sys.platform != "linux" or (needs_guests and platform.machine() != "x86_64"):
        return "needs Linux on x86-64"
    if os.geteuid() != 0:
        return "needs root, to create network namespaces and hosts: run it with sudo"
    command = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "true"]
    trial = subprocess.run(command, capture_output=True, text=True, check=False)
    if trial.returncode:
        return f"cannot create namespaces here ({trial.stderr.strip()}): use a virtual machine"
    if not all(os.access(folder, os.W_OK) for folder in cgroups.hierarchies()):
        return "cannot create control groups here: use a virtual machine"
    return ""


def check(target: str, hosts: str = "6") -> None:
    """Raise `LabError` if that target of make cannot work, naming what can be run instead."""
    if hosts not in _HOSTS:
        raise LabError(f"HOSTS={hosts}: use 1, 3 or 6")
    instead, needed = _INSTEAD[target], _TEST_MIB.get(target, 0)
    needs_guests = target != "lab" or (os.environ.get("STRONGBOX_LAB_DRIVER") or UML) == UML
    if obstacle := find_obstacle(needs_guests):
        raise LabError(f"`make {target}` {obstacle}.\nInstead, {instead}.")
    available = available_mib()
    if target == "lab":
        if not needs_guests or current().hosts():  # a running lab has its memory already
            return
        sizes = {count: sum(it.memory_mib for it in planned) for count, planned in _HOSTS.items()}
        needed = sizes[hosts]
        if sizes["1"] <= available:
            instead = f"`make lab HOSTS=1` needs {sizes['1']} MiB"
    if needed > available:
        raise LabError(
            f"`make {target}` needs {needed} MiB of memory, and {available} MiB are available.\n"
            f"Instead, {instead}."
        )


if __name__ == "__main__":
    try:
        check(*sys.argv[1:])
    except LabError as error:
        sys.exit(str(error))
