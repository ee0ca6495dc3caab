"""Verifies the hash chain of a host's audit log on the operator's machine.

Root on the host could answer anything about its log, but cannot make up events that have a
checkpoint's hash. So the host sends its events, and nothing else about them is believed.
"""

from __future__ import annotations

import io
import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from strongbox.engine.host_calls import HostCallError, host_call
from strongbox.roles.audit.host.event_fields import AuditEvent, parse_event
from strongbox.roles.audit.host.hash_chain import ChainReport, Checkpoints, verify_log_chain
from strongbox.roles.audit.host.log_files import Position
from strongbox.roles.audit.host.log_pages import LINE_BYTES, PAGE_BYTES, LogPage, read_log_page

#: How long reading a whole log may take. A compromised host could send pages forever.
WHOLE_LOG_LIMIT_S = 12 * 3600


def verify_remote_chain(
    host: Any, folder: str, checkpoints: Checkpoints, since: int = 0,
    limit_s: int = WHOLE_LOG_LIMIT_S,
) -> ChainReport:  # fmt: skip
    """Fetch the log in a folder of a pyinfra host, and verify its hash chain.

    :param since: the time, in milliseconds since 1970, to read back to.
    :raises HostCallError: if the log could not be read within *limit_s* seconds.
    """
    deadline = time.monotonic() + limit_s

    def fetch(start: Position | None) -> LogPage:
        if start and time.monotonic() > deadline:
            reason = (
                f"{folder} could not be read within {limit_s // 60} minutes: copy its files, and "
                "check them with `strongbox audit check FILES`"
            )
            raise HostCallError(reason, host=host.name)
        return host_call(read_log_page, folder, since, start).labelled(folder).run_on(host)

    return verify_paged_chain(fetch, folder, checkpoints)


def verify_paged_chain(
    fetch: Callable[[Position | None], LogPage], folder: str, checkpoints: Checkpoints
) -> ChainReport:
    """Verify the hash chain of the log whose pages *fetch* returns, holding one at a time."""
    page = fetch(None)

    def read_events() -> Iterator[AuditEvent | None]:
        nonlocal page
        while True:
            yield from map(parse_event, filter(bytes.strip, io.BytesIO(_unpack(page, folder))))
            if page.following is None:
                return
            page = fetch(page.following)

    report = verify_log_chain(read_events(), checkpoints)
    for server in report.servers:
        server.lost += max(0, page.unlogged)
    report.empty = [] if report.servers else [folder]
    return report


def merge_chain_reports(reports: Sequence[ChainReport]) -> ChainReport:
    return ChainReport(
        [server for report in reports for server in report.servers],
        sum(report.strange for report in reports),
        [folder for report in reports for folder in report.empty],
    )


def _unpack(page: LogPage, folder: str) -> bytes:
    reader = zlib.decompressobj()
    try:
        lines = reader.decompress(page.packed, PAGE_BYTES + LINE_BYTES)
    except zlib.error:
        lines = b""
    if not reader.eof or (page.following and len(lines) < PAGE_BYTES):
        raise HostCallError(
            f"unexpected output from the host: a page of {folder} is damaged or has the wrong size"
        )
    return lines
