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

from strongbox.engine.plan import Kind, PathState

_ACLS = ("system.posix_acl_access", "system.posix_acl_default")


def path_states(paths: list[str]) -> dict[str, PathState]:
    return {path: path_state(path) for path in paths}


def path_state(path: str) -> PathState:
    try:
        status = os.lstat(path)
        return PathState(
            kind=kind(status.st_mode),
            owner=named(pwd.getpwuid, status.st_uid),
            group=named(grp.getgrgid, status.st_gid),
            mode=f"{stat.S_IMODE(status.st_mode):o}",
            sha256=digest(path) if stat.S_ISREG(status.st_mode) else "",
            acl=has_acl(path),
        )
    except (FileNotFoundError, NotADirectoryError):
        return PathState(Kind.ABSENT)


def kind(mode: int) -> Kind:
    kinds = {stat.S_IFREG: Kind.FILE, stat.S_IFDIR: Kind.DIRECTORY, stat.S_IFLNK: Kind.LINK}
    return kinds.get(stat.S_IFMT(mode), Kind.OTHER)


@cache
def named(look_up: Callable[[int], Sequence[Any]], number: int) -> str:
    """Return the name of a user or group ID, or the number if it has no name."""
    try:
        return str(look_up(number)[0])
    except KeyError:
        return str(number)


def digest(path: str) -> str:
    hasher = hashlib.sha256()
    with regular(path) as file:
        while block := file.read(1 << 20):
            hasher.update(block)
    return hasher.hexdigest()


def regular(path: str) -> BufferedReader:
    """Open a file without following a link or blocking on a pipe, as its service could
    swap one in.
    """
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    return os.fdopen(os.open(path, flags), "rb")


def has_acl(path: str) -> bool:
    try:
        return any(name in _ACLS for name in os.listxattr(path, follow_symlinks=False))
    except OSError:
        return False  # a file system without extended attributes has no ACLs either
