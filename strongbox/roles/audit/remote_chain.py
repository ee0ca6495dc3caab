"""Verifies the hash chain of a host's audit log on the operator's machine.

Root on the host could answer anything about its log, but cannot make up events that have a
checkpoint's hash. So the host sends its events, and nothing else about them is believed. Every
event is hashed here, but few are parsed.
"""

from __future__ import annotations

import io
import time
import zlib
from binascii import hexlify
from collections.abc import Callable, Collection, Iterator, Sequence
from hashlib import sha256
from typing import Any

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.audit.host.event_fields import AuditEvent
from strongbox.roles.audit.host.hash_chain import (
    ENDS_BEFORE,
    ChainReport,
    Checkpoints,
    verify_log_chain,
)
from strongbox.roles.audit.host.log_files import Position
from strongbox.roles.audit.host.log_pages import (
    AFTER_LINK,
    LINE_BYTES,
    LINK_FIELD,
    PAGE_BYTES,
    LogPage,
    read_log_page,
)
from strongbox.roles.audit.host.skimming import ROUTINE_EVENT, skim_events

#: A stall ends at the time limit of one page's call. This limit is for a compromised host, which
#: could send pages forever.
WHOLE_LOG_LIMIT_S = 12 * 3600
_BLOCK_BYTES = 1 << 18
_NO_DIGEST = b"0" * 64


class _PartialReadError(HostCallError):
    """A log was read only in part. *report* covers that part."""

    def __init__(self, report: ChainReport) -> None:
        super().__init__("; ".join(report.unread))
        self.report = report


def verify_remote_chain(
    host: Any,
    folder: str,
    checkpoints: Checkpoints,
    since: int = 0,
    limit_s: int = WHOLE_LOG_LIMIT_S,
    began: float | None = None,
) -> ChainReport:
    """Fetch the log in a folder of a pyinfra host, and verify its hash chain.

    :param since: the time, in milliseconds since 1970, to read back to.
    :param began: when *limit_s* began, on the monotonic clock, if several logs share it.
    :raises HostCallError: if the log could not be read within *limit_s* seconds.
    """
    deadline = (time.monotonic() if began is None else began) + limit_s

    def fetch(start: Position | None) -> LogPage:
        if start and time.monotonic() > deadline:
            reason = (
                f"{folder} could not be read within {limit_s // 60} minutes: copy its files, and "
                "check them with `strongbox audit check FILES`"
            )
            raise HostCallError(reason, host=host.name)
        return host_call(read_log_page, folder, since, start, True).labelled(folder).run_on(host)

    return verify_paged_chain(fetch, folder, checkpoints)


def verify_paged_chain(
    fetch: Callable[[Position | None], LogPage], folder: str, checkpoints: Checkpoints
) -> ChainReport:
    """Verify the hash chain of the log whose pages *fetch* returns, holding one at a time."""
    page, unread = fetch(None), []
    sequences = {sequence for sequence, _ in checkpoints.values()}

    def read_events() -> Iterator[AuditEvent | None]:
        nonlocal page
        try:
            while True:
                yield from _read_page_events(page, folder, sequences)
                if page.following is None:
                    return
                page = fetch(page.following)
        except HostCallError as error:
            unread.append(str(error))

    report = verify_log_chain(read_events(), checkpoints)
    for server in report.servers:
        server.lost += max(0, page.unlogged)
        if unread and server.compared == ENDS_BEFORE:
            server.compared = ""
    if unread:
        report.unread = unread
        raise _PartialReadError(report)
    report.empty = [] if report.servers else [folder]
    return report


def verify_readable_part(
    host: Any,
    folder: str,
    checkpoints: Checkpoints,
    since: int = 0,
    limit_s: int = WHOLE_LOG_LIMIT_S,
    began: float | None = None,
) -> ChainReport:
    """Like `verify_remote_chain`, but return a failure in `ChainReport.unread`."""
    try:
        return verify_remote_chain(host, folder, checkpoints, since, limit_s, began)
    except _PartialReadError as error:
        return error.report
    except HostCallError as error:
        return ChainReport([], 0, unread=[str(error)])


def merge_chain_reports(reports: Sequence[ChainReport]) -> ChainReport:
    return ChainReport(
        [server for report in reports for server in report.servers],
        sum(report.strange for report in reports),
        [folder for report in reports for folder in report.empty],
        [*dict.fromkeys(reason for report in reports for reason in report.unread)],
    )


def _read_page_events(
    page: LogPage, folder: str, sequences: Collection[int]
) -> Iterator[AuditEvent | None]:
    """Yield a page's events, except those whose links are proven without parsing them.

    An omitted link is filled in with the hash that was computed here, so a changed line changes all
    later hashes, up to the checkpoint's or the next link that was sent. It counts only at the end
    of its line: elsewhere, a second link could give one checkpoint two histories.
    """
    stream, digest = io.BytesIO(_unpack(page, folder)), _NO_DIGEST
    template = b"%s" + LINK_FIELD + b"%s"
    while lines := stream.readlines(_BLOCK_BYTES):
        needed: list[int] = []
        for index, sent in enumerate(lines):
            line, is_linked = sent.strip(), None
            head, mark, tail = line.partition(b"\0")
            if mark and page.omits_links:
                line = lines[index] = template % (head, digest, tail)
                is_linked = (tail == b"}" or AFTER_LINK.fullmatch(tail)) and ROUTINE_EVENT.match(
                    head
                )
            if not is_linked:
                needed += (index - 1, index)
            digest = hexlify(sha256(line).digest())
        yield from skim_events(lines, needed, sequences)


def _unpack(page: LogPage, folder: str) -> bytes:
    reader = zlib.decompressobj()
    try:
        lines = reader.decompress(page.packed, PAGE_BYTES + LINE_BYTES)
    except zlib.error:
        lines = b""
    omitted = lines.count(b"\0") if page.omits_links else 0
    size = len(lines) + omitted * (len(LINK_FIELD % _NO_DIGEST) - 1)
    if not reader.eof or size > PAGE_BYTES + LINE_BYTES or (page.following and size < PAGE_BYTES):
        raise HostCallError(
            f"unexpected output from the host: a page of {folder} is damaged or has the wrong size"
        )
    return lines
