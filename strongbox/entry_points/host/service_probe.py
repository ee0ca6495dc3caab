"""Probes a systemd service that strongbox did not install, and folders that the operator names."""

from __future__ import annotations

import grp
import os
import pwd
import re
import shlex
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.file_plan import PathKind
from strongbox.engine.host.path_probes import lookup_user_or_group_name, read_path_state
from strongbox.engine.host.probe_helpers import command_stdout, read_file_lines

JAVA_OPTIONS = "_JAVA_OPTIONS"
_PROPERTIES = "LoadState,User,Group,DynamicUser,MainPID,Environment,UMask,LimitCORE,MemorySwapMax"


@dataclass(frozen=True)
class Protection:
    """What a unit or its process is configured with. Of the environment, only the JVM's options
    that are asked for are reported, as it may hold secrets.
    """

    umask: str
    core_limit: str
    java_options: tuple[str, ...]
    has_other_java_options: bool


@dataclass(frozen=True)
class ObservedService:
    """A unit as systemd has loaded it.

    :param user: a number if it has no name; empty if it has no account of its own.
    :param process: None if it is not running.
    """

    user: str
    group: str
    swap_limit: str
    unit: Protection
    process: Protection | None


@dataclass(frozen=True)
class ObservedFolder:
    """A folder, which need not exist.

    :param unsafe_parent: a path above it that is a link, or that others than root can change.
    :param closed_volume: the mount point of the declared volume that holds it, if that is closed.
    :param is_foreign: it has entries, but not the marker file.
    :param is_group_writable: the service's group can write to it.
    """

    kind: PathKind
    owner: str = ""
    unsafe_parent: str = ""
    closed_volume: str = ""
    is_foreign: bool = False
    is_group_writable: bool = False


def has_python() -> bool:
    return True


def probe_service(unit: str, java_options: list[str]) -> list[ObservedService]:
    """Return the state of a service; empty if systemd has no usable unit of that name."""
    shown = command_stdout("systemctl", "show", "-p", _PROPERTIES, f"{unit}.service")
    values = dict(line.partition("=")[::2] for line in shown.splitlines())
    if values["LoadState"] != "loaded":
        return []
    user, group = _find_account(values)
    environment = shlex.split(values["Environment"])
    service = ObservedService(
        user,
        group,
        values["MemorySwapMax"],
        _describe(values["UMask"], values["LimitCORE"], environment, java_options),
        _read_process(values["MainPID"], java_options),
    )
    return [service]


def _find_account(values: dict[str, str]) -> tuple[str, str]:
    """Return the user and group of a unit with these properties."""
    user, group = values["User"], values["Group"]
    if user in ("", "0", "root"):  # its start script may switch to another account
        status = map(str.split, read_file_lines(f"/proc/{values['MainPID']}/status"))
        ids = {words[0]: words[-1] for words in status if words}
        user, group = ids.get("Uid:", "0"), ids.get("Gid:", "0")
    try:
        account = pwd.getpwuid(int(user)) if user.isdigit() else pwd.getpwnam(user)
        user, group = account.pw_name if account.pw_uid else "", group or str(account.pw_gid)
    except KeyError:
        user, group = user if user.isdigit() else "", group or "0"
    if not user or values["DynamicUser"] == "yes":
        return "", ""
    return user, lookup_user_or_group_name(grp.getgrgid, int(group)) if group.isdigit() else group


def list_group_members(group: str) -> list[str]:
    """Return the accounts in a group, except root. A group that does not exist has none."""
    try:
        entry = grp.getgrnam(group)
    except KeyError:
        return []
    users = [it for it in pwd.getpwall() if it.pw_gid == entry.gr_gid]
    # Red Hat's sync, shutdown, halt and operator have the group root, and no shell.
    names = [it.pw_name for it in users if it.pw_gid or it.pw_shell.endswith("sh")]
    return sorted({*entry.gr_mem, *names} - {"root"})


def _read_process(pid: str, java_options: list[str]) -> Protection | None:
    try:
        status, limits, environment = (
            Path(f"/proc/{pid}/{name}").read_text(errors="replace")
            for name in ("status", "limits", "environ")
        )
    except (FileNotFoundError, ProcessLookupError):
        return None
    umask = re.search(r"^Umask:\s+(\d+)", status, re.MULTILINE)
    core = re.search(r"^Max core file size\s+\S+\s+(\S+)", limits, re.MULTILINE)
    if not (umask and core):  # it has just ended
        return None
    return _describe(umask[1], core[1], environment.split("\0"), java_options)


def _describe(umask: str, core: str, environment: list[str], wanted: list[str]) -> Protection:
    options = dict(item.partition("=")[::2] for item in environment).get(JAVA_OPTIONS, "").split()
    return Protection(
        umask, core, tuple(item for item in wanted if item in options), bool({*options} - {*wanted})
    )


def probe_folder(
    path: str, group: str, volumes_file: str, marker: str, follows_links: bool = False
) -> ObservedFolder:
    """Return the state of a folder.

    :param group: the service's group, which must not be able to write to a parent.
    :param volumes_file: the start guard's list of volumes.
    """
    unsafe = find_unsafe_parent(path, group)
    if follows_links:
        path = os.path.realpath(path)
    volumes = [line.split() for line in read_file_lines(volumes_file)]
    mounts = [words[1] for words in volumes if words[:1] in (["luks"], ["ebs"])]
    closed = [it for it in mounts if f"{path}/".startswith(f"{it}/") and not os.path.ismount(it)]
    seen = read_path_state(path)
    names = [it.name for it in Path(path).iterdir()] if seen.kind is PathKind.DIRECTORY else []
    is_foreign = bool(names) and not any(name.startswith(marker) for name in names)
    is_writable = seen.group == group and bool(int(seen.mode or "0", 8) & 0o020)
    return ObservedFolder(
        seen.kind, seen.owner, unsafe, "".join(closed[:1]), is_foreign, is_writable
    )


def find_unsafe_parent(path: str, group: str) -> str:
    """Return the topmost parent that is a link, or that others than root can change, or ""."""
    parents = map(str, reversed(Path(path).parents))
    return next((it for it in parents if _is_unsafe(it, group)), "")


def _is_unsafe(path: str, group: str) -> bool:
    seen = read_path_state(path)
    if seen.kind is PathKind.ABSENT:
        return False
    writers = 0o002 if seen.group == "root" != group and _is_group_class_only_root(path) else 0o022
    is_roots = seen.kind is PathKind.DIRECTORY and seen.owner == "root"
    return not is_roots or bool(int(seen.mode, 8) & writers)


def _is_group_class_only_root(path: str) -> bool:
    """Whether the group bits of a folder of the group root apply to no other user."""
    with suppress(OSError):
        if "system.posix_acl_access" in os.listxattr(path):  # they are then the ACL's mask
            return False
    return not list_group_members("root")
