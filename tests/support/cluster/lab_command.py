"""The lab's own command, as the tests of the lab use it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from lab import cgroups, network, processes
from lab.state import PROJECT, Lab

# Where the drivers keep something for each host.
_BY_HOST = (
    "/run/systemd/nspawn/propagate", "/run/systemd/nspawn/unix-export", "/run/strongbox-lab",
)  # fmt: skip
Result = subprocess.CompletedProcess[str]


def tool(lab: Lab, *arguments: str, **environment: str) -> Result:
    return subprocess.run(
        [sys.executable, "-m", "lab", "--name", lab.name, *arguments],
        cwd=PROJECT, env=os.environ | environment, capture_output=True, text=True,
        stdin=subprocess.DEVNULL, check=False,
    )  # fmt: skip


def good(result: Result) -> str:
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def refused(result: Result) -> str:
    """The one line of a command that was refused."""
    assert result.returncode == 1, result.stdout + result.stderr
    assert result.stderr.count("\n") == 1, result.stderr
    return result.stderr


def ssh(lab: Lab, host: str, command: str) -> str:
    return good(tool(lab, "ssh", host, command))


def traces(lab: Lab) -> list[str]:
    """All that is on this machine by the lab's name."""
    found = [line for line in Path("/proc/self/mounts").read_text().splitlines()
             if lab.namespace in line or f"{lab.folder}/" in line]  # fmt: skip
    places = [network.namespace_path(lab), lab.folder]
    found += [str(place) for place in places if place.exists()]
    for folder in (*cgroups.hierarchies(), *map(Path, _BY_HOST)):
        if folder.is_dir():
            found += [str(item) for item in folder.iterdir() if lab.namespace in item.name]
    for process in Path("/proc").glob("[0-9]*"):
        try:
            words = (process / "cmdline").read_text() + (process / "cgroup").read_text()
        except FileNotFoundError, ProcessLookupError:
            continue
        # One that has ended and that init has not looked at yet has no start time.
        if lab.namespace in words and processes.start_time(int(process.name)) is not None:
            found.append(f"process {process.name}: {words}")
    return found
