"""Tries to open services' key files as other accounts. It reads none of them."""

from __future__ import annotations

import os
import pwd
from dataclasses import dataclass
from itertools import compress
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError
from strongbox.services.host.service_state import read_unit_properties


@dataclass(frozen=True)
class Credentials:
    """A user, its groups, and the root directory from which it sees the file system."""

    uid: int
    gid: int
    groups: list[int]
    root: str = ""


@dataclass(frozen=True)
class KeyAccess:
    """The files that an account could open.

    :param by_account: with the groups that the host lists for it.
    :param by_process: with the groups and mounts of its running unit; None if that does not run.
    :param missing: the files that do not exist.
    """

    by_account: list[str]
    by_process: list[str] | None
    missing: list[str]


def probe_key_access(forbidden: dict[str, list[str]]) -> dict[str, KeyAccess]:
    """Return which of the files that are forbidden to each account it can open, if it exists.

    :param forbidden: paths by account. Each account has a systemd unit of the same name.
    """
    result = {}
    for name, paths in forbidden.items():
        try:
            account = pwd.getpwnam(name)
        except KeyError:
            continue
        listed = Credentials(account.pw_uid, account.pw_gid, os.getgrouplist(name, account.pw_gid))
        pid = int(read_unit_properties(name, "MainPID")["MainPID"] or 0)
        running = read_process_credentials(pid) if pid else None
        result[name] = KeyAccess(
            list_openable(listed, paths),
            list_openable(running, paths) if running else None,
            [path for path in paths if not Path(path).exists()],
        )
    return result


def read_process_credentials(pid: int) -> Credentials:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    status = {name: values.split() for name, _, values in (line.partition(":") for line in lines)}
    groups = [int(number) for number in status["Groups"]]
    return Credentials(int(status["Uid"][1]), int(status["Gid"][1]), groups, f"/proc/{pid}/root")


def list_openable(credentials: Credentials, paths: list[str]) -> list[str]:
    """Return the files that a process with these credentials can open for reading."""
    read_end, write_end = os.pipe()
    child = os.fork()
    if not child:
        status = 1
        try:
            if credentials.root:
                os.chroot(credentials.root)
            os.setgroups(credentials.groups)
            os.setgid(credentials.gid)
            os.setuid(credentials.uid)
            os.write(write_end, bytes(map(_can_open, paths)))
            status = 0
        finally:
            os._exit(status)  # the child must not reply too
    os.close(write_end)
    with os.fdopen(read_end, "rb") as pipe:
        results = pipe.read()
    if os.waitpid(child, 0)[1] or len(results) != len(paths):
        raise CallError(f"could not try to open the keys as user {credentials.uid}: run again")
    return list(compress(paths, results))


def _can_open(path: str) -> bool:
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))
    except (PermissionError, FileNotFoundError):
        return False
    return True
