"""Finds and repairs what others can access in the folders of a service that the operator installed.

The service can replace any path in them at any time, so each change goes through a file descriptor.
"""

from __future__ import annotations

import grp
import os
import pwd
import re
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.host.path_probes import has_posix_acl, lookup_user_or_group_name
from strongbox.engine.host.probe_helpers import CallError, read_file_lines
from strongbox.entry_points.host.service_probe import find_unsafe_parent, list_group_members

_MOST_NAMED = 20
_MOST_BEHIND_LINK = 10_000
_MOST_DEPTH = 200
# Where a link may lead to root's configuration and software, and what must not be readable there.
_INSTALLED = ("/etc/", "/opt/", "/usr/")
_DATA_OR_KEY = re.compile(r"(\.(log|index|checkpoint|jks|p12|pfx|key|keytab)|keystore[^/]*)$")


@dataclass
class FileScan:
    """Each list has at most 20 entries.

    :param repairable: paths that `make_files_private` would change.
    :param problems: what only the operator can repair, with the fix.
    :param shared: files of other services in a shared group, each with its owner.
    :param left_out: links that lead to root's files only, such as to the configuration.
    """

    count: int = 0
    repairable: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    shared: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)


def probe_private_files(folders: list[str], user: str, group: str) -> FileScan:
    """Return what is not private to a user in those of the folders that exist."""
    return _Scanner(folders, user, group, repairs=False).scan()


def make_files_private(folders: list[str], user: str, group: str) -> None:
    scanner = _Scanner(folders, user, group, repairs=True)
    scanner.scan()
    if scanner.failed:
        raise CallError(
            f"{scanner.failed[0]} could not be made private: see lsattr, and the mount's options"
        )


class _Scanner:
    def __init__(self, folders: list[str], user: str, group: str, repairs: bool) -> None:
        self._folders = {it: os.path.realpath(it) for it in folders if Path(it).exists()}
        self._user, self._group, self._repairs = user, group, repairs
        self._uid = int(user) if user.isdigit() else pwd.getpwnam(user).pw_uid
        self._peers = {*list_group_members(group)} - {user}
        self._found = FileScan()
        self.failed: list[str] = []

    def scan(self) -> FileScan:
        for folder, real in self._folders.items():
            # Where others could redirect root, it does only what the service could do itself.
            is_fixed = folder == real and not find_unsafe_parent(folder, self._group)
            is_own = Path(real).stat().st_uid == self._uid
            may_chown = is_fixed and is_own and not real.startswith("/home/")  # may be a person's
            for path, handle, status, is_mount in _walk(real):
                self._found.count += 1
                if stat.S_ISLNK(status.st_mode):
                    self._examine_link(path)
                else:
                    self._examine_file(
                        path, handle, status, path == real, may_chown and not is_mount
                    )
        return self._found

    def _examine_file(
        self, path: str, handle: int, status: os.stat_result, is_top: bool, may_chown: bool
    ) -> None:
        is_folder, is_own = stat.S_ISDIR(status.st_mode), status.st_uid == self._uid
        forbidden = 0o077 if is_folder else 0o7077  # new folders inherit setgid
        if is_top:  # others may list it, but not replace its files
            forbidden = 0o002 if not is_own and self._is_alone_in_group(path, status) else 0o022
        may_be_roots = is_top or (is_folder and path.endswith("/lost+found"))
        if (is_own or (may_be_roots and not status.st_uid)) and not status.st_mode & forbidden:
            return
        owner = lookup_user_or_group_name(pwd.getpwuid, status.st_uid)
        opened = Path(f"/proc/self/fd/{handle}")
        # If this name was removed after it was opened, the one that remains is elsewhere.
        has_one_name = status.st_nlink == 1 and not opened.readlink().name.endswith(" (deleted)")
        if owner in self._peers:
            _note(self._found.shared, f"{path} belongs to {owner}")
        elif is_own or (may_chown and (is_folder or has_one_name)):
            _note(self._found.repairable, path)
            if self._repairs and not self._repair(opened, status, forbidden):
                _note(self.failed, path)
        else:
            _note(
                self._found.problems,
                f"{path} belongs to {owner}: give it to {self._user} with chown, or move it away",
            )

    def _is_alone_in_group(self, path: str, status: os.stat_result) -> bool:
        group = lookup_user_or_group_name(grp.getgrgid, status.st_gid)
        return group == self._group and not self._peers and not has_posix_acl(path)

    def _repair(self, opened: Path, status: os.stat_result, forbidden: int) -> bool:
        """Return whether it had an effect, as some file systems ignore modes and owners."""
        with suppress(OSError):
            opened.chmod(stat.S_IMODE(status.st_mode) & ~forbidden)
            if status.st_uid != self._uid:
                os.chown(opened, self._uid, -1)
        status = opened.stat()
        return status.st_uid == self._uid and not status.st_mode & forbidden

    def _examine_link(self, path: str) -> None:
        target = os.path.realpath(path)
        if self._is_declared(target):
            return
        if self._has_only_files_of_root(target):
            _note(self._found.left_out, path)
        elif not os.path.lexists(target):
            _note(
                self._found.problems,
                f"{path} is a link to {target}, which does not exist: mount it, or remove the link",
            )
        else:
            _note(
                self._found.problems,
                f"{path} is a link to {target}, which is neither protected nor checked: add the "
                "service's folder there to folders, or remove the link",
            )

    def _is_declared(self, path: str) -> bool:
        return any(f"{path}/".startswith(f"{it}/") for it in self._folders.values())

    def _has_only_files_of_root(self, target: str) -> bool:
        """Whether all that is undeclared at or below a path is root's configuration or software."""
        waiting, seen = {target}, {os.devnull}
        with suppress(OSError):
            while waiting and len(seen) + len(waiting) < _MOST_BEHIND_LINK:
                path = os.path.realpath(waiting.pop())
                if path in seen or self._is_declared(path):
                    continue
                seen.add(path)
                status = os.lstat(path)
                if status.st_uid or status.st_mode & 0o022 or not path.startswith(_INSTALLED):
                    return False
                if status.st_mode & 0o004 and _DATA_OR_KEY.search(path):
                    return False
                if stat.S_ISDIR(status.st_mode):
                    waiting.update(map(str, Path(path).iterdir()))
            return not waiting
        return False


def _walk(
    path: str, parent: int | None = None, parent_mount: str = ""
) -> Iterator[tuple[str, int, os.stat_result, bool]]:
    """Yield a path and all below it: each with a descriptor, and whether it is a mount point.

    No link is followed, and no mount point entered: its mode protects what is below it.
    """
    if path.count("/") > _MOST_DEPTH:
        raise CallError(f"{path[:100]!r}... is nested over {_MOST_DEPTH} deep: move it away")
    name = path if parent is None else path.rpartition("/")[2]
    try:
        handle = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
    except FileNotFoundError:  # Kafka deletes segments all the time
        return
    try:
        status = os.fstat(handle)
        # A bind mount can have its parent's st_dev.
        (mount,) = (it for it in read_file_lines(f"/proc/self/fdinfo/{handle}") if "mnt_id" in it)
        is_mount = parent_mount not in ("", mount)
        yield path, handle, status, is_mount
        if stat.S_ISDIR(status.st_mode) and not is_mount:
            for entry in Path(f"/proc/self/fd/{handle}").iterdir():
                yield from _walk(f"{path}/{entry.name}", handle, mount)
    finally:
        os.close(handle)


def _note(lines: list[str], text: str) -> None:
    if len(lines) < _MOST_NAMED:
        line = "".join(it if it.isprintable() else "?" for it in text)
        if line not in lines:  # one folder may be below another
            lines.append(line)
