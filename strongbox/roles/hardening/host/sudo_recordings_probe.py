"""Finds sudo's I/O recordings of earlier releases, which exchanged secrets with a host unencrypted.

A session is recognized by its recorded command. Its input and output are measured, not read.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.host.probe_helpers import read_file_lines

_DEFAULT_FOLDER = "/var/log/sudo-io"
_MOST_NAMED = 5
_MOST_DEPTH = 12
_MOST_LOG_BYTES = 1 << 20  # an argument has at most 128 KiB, and log.json has it twice
# sudo writes 20 or 25 bytes for an empty compressed stream.
_EMPTY_GZIP_BYTES = 25
# Earlier releases had sudo run sh -c, and some of their scripts lack the word strongbox. Sessions
# with encrypted input begin with env: see `engine.ssh_frame`.
_STRONGBOX = re.compile(r"\S*sh -c .*(strongbox|cryptsetup|python3 -I -c)", re.S)
_INCLUDE = re.compile(r'^\s*[@#]include(dir)?\s+"?(.+?)"?\s*$')
_FOLDER = re.compile(r'\biolog_dir\s*=\s*(?:"(/[^"]*)|(/(?:\\.|[^\s,\\])*))')


@dataclass
class Recordings:
    """The result of a search of a host's sudo recordings.

    :param folders: the folders that exist and were searched.
    :param sessions: the number of sessions that were examined.
    :param exposed: the number of those that recorded the input or output of an earlier release.
    :param examples: the folders of a few of those.
    :param first: the time of the earliest of those, in seconds since 1970; *last* likewise.
    :param unreadable: the first few files that could not be read, each with the reason.
    :param is_remote: sudo is configured to send recordings to a log server.
    :param is_complete: the search ended within its time limit.
    """

    folders: list[str] = field(default_factory=list)
    sessions: int = 0
    exposed: int = 0
    examples: list[str] = field(default_factory=list)
    first: int = 0
    last: int = 0
    unreadable: list[str] = field(default_factory=list)
    is_remote: bool = False
    is_complete: bool = True

    def add_unreadable(self, path: object, error: Exception) -> None:
        reason = getattr(error, "strerror", None) or type(error).__name__
        self.unreadable = [*self.unreadable, f"{path}: {reason}"][:_MOST_NAMED]


def probe_sudo_recordings(limit_s: float) -> Recordings:
    """Search sudo's default folder and every configured one, for at most *limit_s* seconds."""
    found = Recordings()
    deadline = time.monotonic() + limit_s
    lines = [*_read_sudoers(Path("/etc/sudoers"), set(), found), *_list_directory_rules(found)]
    active = "\n".join(line for line in lines if not line.lstrip().startswith("#"))
    found.is_remote = bool(
        re.search(r'\blog_servers\s*\+?=\s*"?[^\s",]', active)
        and re.search("log_(input|output|stdin|stdout)", active, re.I)
    )
    # A line that is commented out may name the folder of earlier recordings.
    for folder in _list_folders("\n".join(lines)):
        if os.path.lexists(folder):
            found.folders.append(folder)
            _search(folder, deadline, found)
    return found


def _read_sudoers(path: Path, visited: set[Path], found: Recordings) -> Iterator[str]:
    """Yield the lines of a sudoers file and of those that it includes."""
    if path.resolve() in visited:
        return
    visited.add(path.resolve())
    try:
        for line in "\n".join(read_file_lines(path)).replace("\\\n", " ").split("\n"):
            yield line
            include = _INCLUDE.match(line)
            if include:
                name = include[2].replace("%h", os.uname().nodename.partition(".")[0])
                target = path.parent / name.replace("\\", "")
                files = sorted(target.iterdir()) if target.is_dir() else [target]
                for file in files:
                    if file.is_file():
                        yield from _read_sudoers(file, visited, found)
    except OSError as error:
        found.add_unreadable(path, error)


def _list_directory_rules(found: Recordings) -> list[str]:
    """Return the connecting user's sudo rules if they may come from LDAP or SSSD."""
    sources = read_file_lines("/etc/nsswitch.conf")
    if not any(re.match(r"\s*sudoers:[^#]*\b(ldap|sss)\b", line) for line in sources):
        return []
    command = ["sudo", "-n", "-ll", "-U", os.environ.get("SUDO_USER", "root")]
    try:
        listed = subprocess.run(
            command, capture_output=True, text=True, errors="replace", check=True, timeout=30
        )
    except (OSError, subprocess.SubprocessError) as error:
        found.add_unreadable(" ".join(command), error)
        return []
    return listed.stdout.splitlines()


def _list_folders(rules: str) -> list[str]:
    """Return the outermost folders of recordings. A path is cut before an escape like %{user}."""
    folders = {_DEFAULT_FOLDER}
    for quoted, plain in _FOLDER.findall(rules):
        fixed, escape, _ = (quoted or plain).replace("\\", "").partition("%")
        folders.add(os.path.dirname(fixed) if escape else fixed)  # noqa: PTH120
    paths = {Path(os.path.realpath(path)) for path in folders}
    return sorted(str(path) for path in paths if paths.isdisjoint(path.parents))


def _search(folder: str, deadline: float, found: Recordings, depth: int = 0) -> None:
    """Examine the sessions below a folder. Memory use does not grow with their number."""
    try:
        if os.path.lexists(f"{folder}/timing"):
            found.sessions += 1
            _examine_session(Path(folder), found)
            return
        with os.scandir(folder) as entries:
            for entry in entries:
                if time.monotonic() >= deadline:
                    found.is_complete = False
                    return
                if not entry.is_dir():
                    continue
                if entry.is_symlink():
                    found.add_unreadable(entry.path, OSError(0, "a link, which is not followed"))
                    continue
                if depth == _MOST_DEPTH:
                    raise OSError(0, "folders are nested too deeply")
                _search(entry.path, deadline, found, depth + 1)
    except (OSError, ValueError, LookupError, TypeError) as error:
        if os.path.lexists(folder):  # otherwise it was removed meanwhile
            found.add_unreadable(folder, error)


def _examine_session(folder: Path, found: Recordings) -> None:
    if not (_has_data(folder / "stdin") or _has_data(folder / "stdout")):
        return
    began, command = _read_command(folder)
    if _STRONGBOX.match(command):
        found.first = min(found.first, began) if found.exposed else began
        found.last = max(found.last, began)
        found.exposed += 1
        found.examples = sorted([*found.examples, str(folder)])[:_MOST_NAMED]


def _has_data(path: Path) -> bool:
    size = path.stat().st_size if path.is_file() else 0
    if size > _EMPTY_GZIP_BYTES or not size:
        return bool(size)
    with path.open("rb") as file:
        return file.read(2) != b"\x1f\x8b"


def _read_command(folder: Path) -> tuple[int, str]:
    """Return when a session began, and its command line."""
    if (folder / "log").is_file():
        header, _directory, command = _read_start(folder / "log").split("\n", 2)
        return int(header.partition(":")[0]), command
    log = json.loads(_read_start(folder / "log.json"))
    return int(log["timestamp"]["seconds"]), " ".join(log["runargv"])


def _read_start(path: Path) -> str:
    if not path.is_file():  # opening a pipe would block
        raise OSError(0, "the session's command is not recorded")
    with path.open("rb") as file:
        return file.read(_MOST_LOG_BYTES).decode(errors="replace")
