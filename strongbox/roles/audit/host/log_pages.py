"""Reads an audit log in pages, from which the operator's machine verifies its hash chain."""

from __future__ import annotations

import gzip
import os
import zlib
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.audit.host.log_files import Position
from strongbox.roles.audit.host.search import list_log_files_since, read_unlogged_event_loss

#: A page ends with the line that fills it. Even if it does not compress, it fits into a reply.
PAGE_BYTES = 16 << 20
#: A longer line is no event, and is cut.
LINE_BYTES = 1 << 20


@dataclass(frozen=True)
class LogPage:
    """Consecutive lines of an audit log.

    :param packed: the lines, compressed with zlib.
    :param following: where the next page begins; None at the end of the log.
    :param unlogged: how many events were lost without the log saying so yet.
    """

    packed: bytes
    following: Position | None
    unlogged: int


def read_log_page(folder: str, since: int, start: Position | None) -> LogPage:
    """Return a page of a log's complete lines, once they are on disk.

    A checkpoint may be made of any of them, and a power failure must not take that event away.

    :param since: the time, in milliseconds since 1970, that the first page reaches back to.
    :param start: ``following`` of the previous page; None for the first.
    """
    paths = list_log_files_since(folder, 0 if start else since)
    names = [path.name.removesuffix(".gz") for path in paths]
    if start and start[0] not in names:
        raise CallError(f"{folder}/{start[0]} was deleted while it was being read: run again")
    page, following = bytearray(), None
    first, offset = start or ("", 0)
    for name in (name for name in names if name >= first):
        end = _append_synced_lines(page, Path(folder, name), offset if name == first else 0)
        if len(page) >= PAGE_BYTES:
            following = (name, end)
            break
    if names:
        _sync_folder(folder)  # a new file's name
    loss = read_unlogged_event_loss(folder)
    return LogPage(zlib.compress(page, 1), following, loss.count if loss else 0)


def _append_synced_lines(page: bytearray, path: Path, offset: int) -> int:
    """Add a file's lines from *offset* on until the page is full. Return the offset after them."""
    with path.open("rb") if path.exists() else gzip.open(f"{path}.gz") as file:
        file.seek(offset)
        # A line without a newline is still being written, or was left by a crash.
        while len(page) < PAGE_BYTES and (line := file.readline()).endswith(b"\n"):
            page += line if len(line) <= LINE_BYTES else line[: LINE_BYTES - 2] + b"?\n"
            offset += len(line)
        os.fsync(file.fileno())
    return offset


def _sync_folder(folder: str) -> None:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
