"""Reports a host's pending operating system updates, without changing anything.

Runs as root: ``python3 -I -c THIS UNIT [MANAGER JAVA]``, see `engine.bundler`. Prints one
line of JSON with the fields of `roles.patches.facts.PendingUpdates`; without MANAGER, only the
fields that need no package lists.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from strongbox.system.package_managers import MANAGERS

_KERNELS = "/boot/vmlinuz-"
# Numbers after the distribution's tag count minor releases and rebuilds of the same kernel flavour:
# +deb13+1, +deb13.1, .el9_6, Rocky's .el9_6.0.1. In +64k they name another flavour.
_REBUILD = re.compile(r"([.+~](?:deb|el|amzn)\d+(?:uek)?)((?:[._+u]\d+(?![^\W_u]))*)")


def main(unit: str, manager: str = "", java: str = "") -> None:
    found = {
        "kernel": find_newer_kernel(os.uname().release, list_kernels_installed_since_boot()),
        "stale": is_using_replaced_libraries(unit),
    }
    print(json.dumps(found | (MANAGERS[manager].list_pending_updates(java) if manager else {})))


def list_kernels_installed_since_boot() -> list[str]:
    """Return the releases of the kernels that were installed since the last boot.

    A kernel that was already installed at boot, and is not running, was not chosen for booting.
    """
    booted = re.search(r"^btime (\d+)", Path("/proc/stat").read_text(), re.M)
    since = int(booted[1]) if booted else 0
    return [
        str(path).removeprefix(_KERNELS)
        for path in Path("/boot").glob("vmlinuz-*")
        if path.stat().st_ctime > since
    ]


def find_newer_kernel(runs: str, installed: list[str]) -> str:
    """Return the newest installed kernel of the running flavour, such as ``cloud-amd64``.

    The result is empty unless that kernel is newer than the running one, or was reinstalled under
    the same name.

    :param runs: the running kernel's release.
    :param installed: the releases installed since the last boot.
    """

    def parse_release(release: str) -> tuple[list[list[int]], str]:
        version = re.match(r"[\d.+-]*\d(?=[.+-]|$)", release)
        text = version[0] if version else ""
        rest = release[len(text) :]
        rebuild = "".join(found[2] for found in _REBUILD.finditer(rest))
        numbers = [[*map(int, re.findall(r"\d+", part))] for part in (text, rebuild)]
        return numbers, _REBUILD.sub(r"\1", rest)

    same_flavour = [item for item in installed if parse_release(item)[1] == parse_release(runs)[1]]
    newest = max(same_flavour, key=lambda item: parse_release(item)[0], default=runs)
    return (
        newest if newest in installed and parse_release(newest)[0] >= parse_release(runs)[0] else ""
    )


def is_using_replaced_libraries(unit: str) -> bool:
    """Return whether the unit's process has libraries loaded that have since been replaced."""
    main_pid = subprocess.run(["systemctl", "show", "-P", "MainPID", f"{unit}.service"],
                           capture_output=True, text=True, check=False).stdout  # fmt: skip
    maps = Path("/proc", main_pid.strip() or "0", "maps")
    return maps.exists() and bool(re.search(r" /usr/\S+ \(deleted\)$", maps.read_text(), re.M))


if __name__ == "__main__":
    main(*sys.argv[1:])
