"""Probes the type, owner, mode and digest of paths on a host."""

from __future__ import annotations

import grp
import hashlib
import os
import pwd
import stat
from collections.abc import Callable, Sequence
from functools import cache
from io import BufferedReader
from typing import Any

from strongbox.engine.file_plan import PathKind, PathState

_ACLS = ("system.posix_acl_access", "system.posix_acl_default")


def probe_paths(paths: list[str]) -> dict[str, PathState]:
    return {path: read_path_state(path) for path in paths}


def read_path_state(path: str) -> PathState:
    try:
        status = os.lstat(path)
        return PathState(
            kind=path_kind_from_mode(status.st_mode),
            owner=lookup_user_or_group_name(pwd.getpwuid, status.st_uid),
            group=lookup_user_or_group_name(grp.getgrgid, status.st_gid),
            mode=f"{stat.S_IMODE(status.st_mode):o}",
            sha256=sha256_of_file(path) if stat.S_ISREG(status.st_mode) else "",
            acl=has_posix_acl(path),
        )
    except (FileNotFoundError, NotADirectoryError):
        return PathState(PathKind.ABSENT)


def path_kind_from_mode(mode: int) -> PathKind:
    kinds = {
        stat.S_IFREG: PathKind.FILE,
        stat.S_IFDIR: PathKind.DIRECTORY,
        stat.S_IFLNK: PathKind.LINK,
    }
    return kinds.get(stat.S_IFMT(mode), PathKind.OTHER)


@cache
def lookup_user_or_group_name(look_up: Callable[[int], Sequence[Any]], number: int) -> str:
    """Return the name of a user or group ID, or the number if it has no name."""
    try:
        return str(look_up(number)[0])
    except KeyError:
        return str(number)


def sha256_of_file(path: str) -> str:
    hasher = hashlib.sha256()
    with open_nofollow(path) as file:
        while block := file.read(1 << 20):
            hasher.update(block)
    return hasher.hexdigest()


def open_nofollow(path: str) -> BufferedReader:
    """Open a file without following a link or blocking on a pipe, as its service could
    swap one in.
    """
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    return os.fdopen(os.open(path, flags), "rb")


def has_posix_acl(path: str) -> bool:
    try:
        return any(name in _ACLS for name in os.listxattr(path, follow_symlinks=False))
    except OSError:
        return False  # a file system without extended attributes has no ACLs either
