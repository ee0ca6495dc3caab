"""Makes a host with locked volumes say so: on its console, at logins, and when a service starts.

A service gets its dependency by a link. Its unit stays the same, so this restarts nothing.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath

from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile, PathKind
from strongbox.engine.path_queries import get_path_states
from strongbox.roles.volumes.files import VolumesHost

_SCRIPT = "/usr/local/libexec/strongbox/locked"
_NOTICE = "/run/strongbox-locked/notice"
_UNITS = "/etc/systemd/system"
_WATCH = f"{_UNITS}/strongbox-locked.service"
_CHECK = f"{_UNITS}/strongbox-locked@.service"
_FIX_IN_CLUSTER = "In the cluster's folder, run: strongbox run unlock"
_FIX_FOR_SINGLE_ROLE = "Run the pyinfra deploy that calls strongbox's unlock_volumes()"
_HEADER = "# Written by strongbox: a change made here is undone.\n"
_WATCH_UNIT = f"""{_HEADER}[Unit]
Description=Notice of locked volumes
StartLimitIntervalSec=0

[Service]
ExecStart={_SCRIPT} watch
RuntimeDirectory=strongbox-locked
StandardOutput=journal+console
SyslogIdentifier=strongbox
"""
_CHECK_UNIT = f"""{_HEADER}[Unit]
Description=Check that the volumes of %i are unlocked
Wants=strongbox-locked.service
Before=%i.service strongbox-locked.service
StartLimitIntervalSec=0
# Stopping it would stop the service.
RefuseManualStop=yes

[Service]
Type=oneshot
ExecStart={_SCRIPT} check %i
SyslogIdentifier=strongbox
# Puts the message into the service's status and journal.
LogExtraFields=OBJECT_SYSTEMD_UNIT=%i.service
"""
_LOGIN_SCRIPT = f"{_HEADER}case $- in *i*) [ ! -r {_NOTICE} ] || cat {_NOTICE} ;; esac\n"


def render_locked_notice_files(volumes: VolumesHost) -> list[ManagedDirectory | ManagedFile]:
    """Return no file for a host without LUKS. The script's folder is the start guard's."""
    if not volumes.luks_volumes:
        return []
    script = Path(__file__).with_name("scripts").joinpath("locked.sh").read_text()
    script = script.replace("@FIX@", _FIX_IN_CLUSTER if volumes.unit else _FIX_FOR_SINGLE_ROLE)
    texts = {
        _WATCH: _WATCH_UNIT,
        _CHECK: _CHECK_UNIT,
        "/etc/profile.d/strongbox-locked.sh": _LOGIN_SCRIPT,
    }
    return [
        ManagedFile(_SCRIPT, script.encode(), "root", "root", "755"),
        *(ManagedFile(path, text.encode(), "root", "root", "644") for path, text in texts.items()),
    ]


def map_locked_notice_links(volumes: VolumesHost, service: str | None = None) -> dict[str, str]:
    """Return the target of each link that puts the files to use, by the link's path.

    :param service: the unit that a single role guards, if any.
    """
    if not volumes.luks_volumes:
        return {}
    # agetty ignores /run/issue.d on most distributions, and a link without a target on all.
    links = {"/etc/issue.d/strongbox-locked.issue": _NOTICE}
    units = [unit for unit in (volumes.unit, *volumes.other_units, service) if unit]
    for unit in units:
        links[f"{_UNITS}/{unit}.service.requires/strongbox-locked@{unit}.service"] = _CHECK
    if not units:
        links[f"{_UNITS}/multi-user.target.wants/strongbox-locked.service"] = _WATCH
    return links


def install_locked_notice(volumes: VolumesHost, service: str | None = None) -> None:
    """Call this once the start guard is installed. See `map_locked_notice_links` for *service*."""
    if volumes.luks_volumes:
        _install(
            name="Volumes: notice for a locked host",
            files=render_locked_notice_files(volumes),
            links=map_locked_notice_links(volumes, service),
        )


@operation()
def _install(files: Sequence[ManagedDirectory | ManagedFile], links: Mapping[str, str]) -> Commands:
    states = get_path_states([*links])
    missing = [link for link in links if states[link].kind is not PathKind.LINK]
    for link in missing:  # planning ends at the first command
        report_change(f"{link}: link to {links[link]}")
    reload = "systemctl daemon-reload"
    yield from ensure_files_and_folders._inner(wanted=files, after=[] if missing else [reload])
    if not missing:
        return
    commands = ["umask 022"]
    for link in missing:
        commands.append(shlex.join(["mkdir", "-p", str(PurePosixPath(link).parent)]))
        commands.append(shlex.join(["ln", "-sfT", links[link], link]))
    yield StringCommand(" && ".join([*commands, reload]))
