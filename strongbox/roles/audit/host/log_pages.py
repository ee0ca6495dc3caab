"""Reads an audit log in pages, from which the operator's machine verifies its hash chain."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import re
import zlib
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.audit.host.log_files import Position
from strongbox.roles.audit.host.search import list_log_files_since, read_unlogged_event_loss
from strongbox.roles.audit.host.skimming import ROUTINE_EVENT

#: A page ends with the line that fills it. Even if it does not compress, it fits into a reply.
PAGE_BYTES = 16 << 20
#: A longer line is no event, and is cut.
LINE_BYTES = 1 << 20
#: The field that links a routine event to the line before, and what may follow it in its line.
LINK_FIELD = b',"unmapped":{"previous":"%s"}'
AFTER_LINK = re.compile(rb'(?:,"user":\{"name":"[^"\\]*"\})?\}')


@dataclass(frozen=True)
class LogPage:
    """Consecutive lines of an audit log.

    :param packed: the lines, compressed with zlib.
    :param following: where the next page begins; None at the end of the log.
    :param unlogged: how many events were lost without the log saying so yet.
    :param omits_links: a zero byte stands for `LINK_FIELD` with the SHA-256 of the line before.
        The receiver has to compute that anyway, and it would be half of the compressed page.
    """

    packed: bytes
    following: Position | None
    unlogged: int
    omits_links: bool = False


def read_log_page(
    folder: str, since: int, start: Position | None, omits_links: bool = False
) -> LogPage:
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
    packed = zlib.compress(_omit_links(page) if omits_links else page, 1)
    return LogPage(packed, following, loss.count if loss else 0, omits_links)


def _omit_links(page: bytearray) -> bytearray:
    shortened, link = bytearray(), b"\0"
    # A line with either byte is not an event.
    for line in io.BytesIO(page.replace(b"\0", b"\1")):
        head, found, tail = line.rpartition(link)
        is_linked = found and ROUTINE_EVENT.match(head) and AFTER_LINK.fullmatch(tail[:-1])
        shortened += head + b"\0" + tail if is_linked else line
        link = LINK_FIELD % hashlib.sha256(line.strip()).hexdigest().encode()
    return shortened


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
