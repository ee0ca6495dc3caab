"""Renders the sysctl, coredump and needrestart files that keep a host hardened across reboots.
Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.roles.hardening.plan import AT_LEAST, get_desired_sysctls
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.system.distros import Distro

# Named to sort last, because in systemd-sysctl the last file wins, and systemd-coredump ships one
# too.
SYSCTL = "/etc/sysctl.d/zz-strongbox.conf"
COREDUMP = "/etc/systemd/coredump.conf.d"
#: Settings that make systemd-coredump store nothing of a crashed process.
NO_DUMPS = {"Storage": "none", "ProcessSizeMax": "0"}
# The last file wins here too.
NEEDRESTART = "/etc/needrestart/conf.d/zz-strongbox.conf"
_RESTORE_SCRIPT = "/usr/local/lib/strongbox-sysctls.sh"
#: Restores the sysctls before a service starts. java.service.j2 has the same line.
RESTORE_SYSCTLS = f"ExecStartPre=-+/bin/sh -c '[ ! -e {_RESTORE_SCRIPT} ] || . {_RESTORE_SCRIPT}'"
_RESTORE_FUNCTION = """\
restore() { # FILE TEST VALUE
    now=$(cat "/proc/sys/$1") && [ "$now" "$2" "$3" ] && return
    echo "strongbox: setting /proc/sys/$1 back to $3" >&2
    echo "$3" >"/proc/sys/$1"
}
"""
_HEAD = "# Written by strongbox: a change made here is undone.\n"


@dataclass(frozen=True)
class HardenedHost:
    """All inputs of the hardening role for one host.

    :param hostname: the host's `common_hostname`.
    :param unit: the name of its service, and of the service's account.
    :param folders: the directories that the service writes to.
    :param root: their root-owned parent directory, on the encrypted volume.
    :param guard: shell command that fails if the service's directories are not encrypted.
    :param software: the directories with all software that the service runs, except Java.
    :param other_directories: returns the other managed directories on the main volume, such as
        those of audit logs and keys. Only the owners of their files are corrected.
    :param other_services: the other services of a shared host.
    """

    settings: HardeningSettings
    hostname: str
    unit: str
    folders: Sequence[str]
    root: str
    java: str
    guard: str
    software: Sequence[str] = ()
    other_directories: Callable[[], Sequence[ManagedDirectory]] = tuple
    other_services: Sequence[HardenedHost] = ()

    @property
    def services(self) -> list[HardenedHost]:
        """The input for each of the host's services, the main one first."""
        return [self, *self.other_services]

    @property
    def state(self) -> str:
        """The directory under /run in which the unit records the configuration that it started
        with.
        """
        return f"/run/strongbox-{self.unit}"


def render_needrestart_override(
    unit: str, system: Distro, *other_units: str
) -> list[ManagedDirectory | ManagedFile]:
    """Return the files that stop needrestart from restarting the services after package upgrades,
    which would bypass the rolling restart.
    """
    if not system.restarts:
        return []
    lines = _HEAD + "".join(
        f"$nrconf{{override_rc}}{{qr(^{name}\\.service$)}} = 0;\n".replace("@", "\\@")
        for name in (unit, *other_units)
    )
    return [
        ManagedDirectory(str(Path(NEEDRESTART).parents[1]), "root", "root", "755"),
        ManagedDirectory(str(Path(NEEDRESTART).parent), "root", "root", "755"),
        ManagedFile(NEEDRESTART, lines.encode(), "root", "root", "644"),
    ]


def render_hardening_files(settings: HardeningSettings) -> list[ManagedDirectory | ManagedFile]:
    """Return the sysctl and systemd-coredump configuration files, in the order in which they must
    be written.
    """
    if settings.kernel_unprotected:
        return []
    lines = "".join(f"{key} = {value}\n" for key, value in get_desired_sysctls(settings).items())
    no_dumps = "".join(f"{key}={value}\n" for key, value in NO_DUMPS.items())
    nothing_stored = f"{_HEAD}[Coredump]\n{no_dumps}".encode()
    return [
        ManagedFile(SYSCTL, f"{_HEAD}{lines}".encode(), "root", "root", "644"),
        ManagedDirectory(COREDUMP, "root", "root", "755"),
        ManagedFile(f"{COREDUMP}/strongbox.conf", nothing_stored, "root", "root", "644"),
        ManagedFile(_RESTORE_SCRIPT, _render_restore_script(settings), "root", "root", "644"),
    ]


def _render_restore_script(settings: HardeningSettings) -> bytes:
    """Return the script that undoes a weakening of the sysctls, and keeps stricter values."""
    calls = "".join(
        f"restore {key.replace('.', '/')} {'-ge' if key in AT_LEAST else '='} '{value}'\n"
        for key, value in get_desired_sysctls(settings).items()
    )
    return f"{_HEAD}{_RESTORE_FUNCTION}{calls}".encode()
