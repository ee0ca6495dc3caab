"""Reports a host's pending operating system updates, without changing anything."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from strongbox.engine.host.probe_helpers import CallError
from strongbox.system.package_managers import MANAGERS

_KERNELS = "/boot/vmlinuz-"
_ROOT = Path("/")
_REPLACED_CODE = re.compile(rb"^\S+ r.x. .* /usr/\S+ \(deleted\)$", re.MULTILINE)
# Numbers after the distribution's tag count minor releases and rebuilds of the same kernel flavour:
# +deb13+1, +deb13.1, .el9_6, Rocky's .el9_6.0.1. In +64k they name another flavour.
_REBUILD = re.compile(r"([.+~](?:deb|el|amzn)\d+(?:uek)?)((?:[._+u]\d+(?![^\W_u]))*)")


@dataclass(frozen=True)
class PendingUpdates:
    """A host's pending package updates, and whether it needs a reboot or a service restart.

    :param packages: the packages that an upgrade would update or newly install.
    :param java: the service's Java is among these packages.
    :param kernel: the newest kernel that was installed since the last boot.
    :param stale: a service has libraries loaded that have since been replaced.
    :param problem: why the list of updates may be incomplete.
    :param security: the security updates; None if the repositories do not mark them.
    :param newer_kernel: an installed kernel that is newer than the running one, even if the last
        boot has passed it over.
    :param stale_units: the systemd units of all processes that run replaced programs or libraries.
    """

    packages: Sequence[str] = ()
    java: bool = False
    kernel: str = ""
    stale: bool = False
    problem: str = ""
    security: Sequence[str] | None = None
    newer_kernel: str = ""
    stale_units: Sequence[str] = ()

    @property
    def security_packages(self) -> Sequence[str]:
        """The security updates; all updates if the repositories do not mark them."""
        return self.packages if self.security is None else self.security


def find_pending_updates(unit: str, manager: str, java: str, *other_units: str) -> PendingUpdates:
    """Return the host's pending updates.

    :param unit: the host's systemd service.
    :param manager: the package manager; empty to skip listing packages.
    :param java: the Java launcher.
    :param other_units: the other services of a shared host.
    """
    try:
        listed: dict[str, Any] = MANAGERS[manager].list_pending_updates(java) if manager else {}
    except SystemExit as error:  # with the package manager's last lines
        raise CallError(str(error)) from None
    return PendingUpdates(
        kernel=find_newer_kernel(os.uname().release, list_kernels_installed_since_boot()),
        stale=any(map(is_using_replaced_libraries, (unit, *other_units))),
        newer_kernel=_find_newer_installed_kernel(os.uname().release),
        stale_units=_list_units_with_replaced_code(),
        **listed,
    )


def _find_newer_installed_kernel(runs: str) -> str:
    installed = {path.name.removeprefix("vmlinuz-") for path in _ROOT.glob("boot/vmlinuz-*")}
    # With unified kernel images, or while /boot is not mounted, only this copy has a version.
    installed.update(path.parent.name for path in _ROOT.glob("usr/lib/modules/*/vmlinuz"))
    return find_newer_kernel(runs, sorted(installed - {runs}))


def _list_units_with_replaced_code() -> list[str]:
    units = set()
    for process in _ROOT.glob("proc/[0-9]*"):
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            # A container's software is not the host's.
            if re.search(rb"^NSpid:\t\d+\t", (process / "status").read_bytes(), re.MULTILINE):
                continue
            maps = (process / "maps").read_bytes()
            if b" (deleted)" in maps and _REPLACED_CODE.search(maps):
                groups = (process / "cgroup").read_text(errors="replace")
                names = re.findall(r"[\w@:.\\-]+\.(?:service|scope)\b", groups)
                units.add(names[0] if names else f"process {process.name}")
    return sorted(units)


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
    command = ["systemctl", "show", "-P", "MainPID", f"{unit}.service"]
    main_pid = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    maps = Path("/proc", main_pid.strip() or "0", "maps")
    return maps.exists() and bool(re.search(r" /usr/\S+ \(deleted\)$", maps.read_text(), re.M))
