"""Finds and repairs what others can access in the folders of a service that the operator installed.

The service can replace any path in them at any time, so each change goes through a file descriptor.
"""

from __future__ import annotations

import os
import pwd
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.host.path_probes import lookup_user_or_group_name
from strongbox.entry_points.host.service_probe import find_unsafe_parent, list_group_members

_MOST_NAMED = 20
_MOST_BEHIND_LINK = 10_000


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
    _Scanner(folders, user, group, repairs=True).scan()


class _Scanner:
    def __init__(self, folders: list[str], user: str, group: str, repairs: bool) -> None:
        self._folders = {it: os.path.realpath(it) for it in folders if Path(it).exists()}
        self._user, self._group, self._repairs = user, group, repairs
        self._uid = int(user) if user.isdigit() else pwd.getpwnam(user).pw_uid
        self._peers = set() if group == user else {*list_group_members(group)} - {user}
        self._found = FileScan()

    def scan(self) -> FileScan:
        for folder, real in self._folders.items():
            # Where others could redirect root, it does only what the service could do itself.
            is_fixed = folder == real and not find_unsafe_parent(folder, self._group)
            may_chown = is_fixed and Path(real).stat().st_uid == self._uid
            for path, handle, status in _walk(real):
                self._found.count += 1
                if stat.S_ISLNK(status.st_mode):
                    self._examine_link(path)
                else:
                    self._examine_file(path, handle, status, path == real, may_chown)
        return self._found

    def _examine_file(
        self, path: str, handle: int, status: os.stat_result, is_top: bool, may_chown: bool
    ) -> None:
        is_folder, is_own = stat.S_ISDIR(status.st_mode), status.st_uid == self._uid
        forbidden = 0o077 if is_folder else 0o7077  # new folders inherit setgid
        if is_top:  # others may list it, but not replace its files
            forbidden = 0o022 if self._peers else 0o002
        if (is_own or is_top) and not status.st_mode & forbidden:
            return
        owner = lookup_user_or_group_name(pwd.getpwuid, status.st_uid)
        if owner in self._peers:
            _note(self._found.shared, f"{path} belongs to {owner}")
        elif is_own or (may_chown and (is_folder or status.st_nlink == 1)):
            _note(self._found.repairable, path)
            if self._repairs:
                opened = Path(f"/proc/self/fd/{handle}")
                opened.chmod(stat.S_IMODE(status.st_mode) & ~forbidden)
                if not is_own:
                    os.chown(opened, self._uid, -1)
        elif not (is_folder and path.endswith("/lost+found")) or status.st_mode & forbidden:
            _note(
                self._found.problems,
                f"{path} belongs to {owner}: give it to {self._user} with chown, or move it away",
            )

    def _examine_link(self, path: str) -> None:
        target = os.path.realpath(path)
        if self._is_declared(target):
            return
        if self._has_only_files_of_root(target):
            _note(self._found.left_out, path)
        else:
            _note(
                self._found.problems,
                f"{path} is a link to {target}, which is neither protected nor checked: add the "
                "service's folder there to folders, or remove the link",
            )

    def _is_declared(self, path: str) -> bool:
        return any(f"{path}/".startswith(f"{it}/") for it in self._folders.values())

    def _has_only_files_of_root(self, target: str) -> bool:
        """Whether it is certain that the service stores nothing undeclared at or below a path."""
        waiting, seen = {target}, {os.devnull}
        with suppress(OSError):
            while waiting and len(seen) + len(waiting) < _MOST_BEHIND_LINK:
                path = os.path.realpath(waiting.pop())
                if path in seen or self._is_declared(path):
                    continue
                seen.add(path)
                status = os.lstat(path)
                if status.st_uid or status.st_mode & 0o022:
                    return False
                if stat.S_ISDIR(status.st_mode):
                    waiting.update(map(str, Path(path).iterdir()))
            return not waiting
        return False


def _walk(
    path: str, parent: int | None = None, device: int | None = None
) -> Iterator[tuple[str, int, os.stat_result]]:
    """Yield a path and all below it, each with a descriptor. No link is followed.

    Of another file system, only the mount point is included, whose mode protects the rest.
    """
    name = path if parent is None else path.rpartition("/")[2]
    try:
        handle = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
    except FileNotFoundError:  # Kafka deletes segments all the time
        return
    try:
        status = os.fstat(handle)
        yield path, handle, status
        if stat.S_ISDIR(status.st_mode) and device in (None, status.st_dev):
            for entry in Path(f"/proc/self/fd/{handle}").iterdir():
                yield from _walk(f"{path}/{entry.name}", handle, status.st_dev)
    finally:
        os.close(handle)


def _note(lines: list[str], text: str) -> None:
    if len(lines) < _MOST_NAMED:
        line = "".join(it if it.isprintable() else "?" for it in text)
        if line not in lines:  # one folder may be below another
            lines.append(line)
