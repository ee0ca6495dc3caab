"""Manages the files of an audit log folder: delivery offsets, compression and retention.

Only the newest ``audit-TIME.jsonl`` is appended to. Closed files that have been delivered are
compressed to ``audit-TIME.jsonl.gz``. The time in their gzip header is the earliest that any of
their events mentions, or 0 if that is unknown.
"""

from __future__ import annotations

import calendar
import gzip
import json
import math
import os
import re
import shutil
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any

Position = tuple[str, int]
#: A log folder, the name of a file in it, and the byte offset after a line.
LogOffset = tuple[str, str, int]
DeliveryOffsets = dict[str, Position]

_OPEN = re.compile(r"audit-\d{8}T\d{6}Z\.jsonl")
_DAY_S = 86_400
_TAIL_BYTES = 1 << 15
# Fractions of the size limit. Writers keep the space above the first for changes and logins.
PRUNED_ABOVE, _DAILY_SHARE = 0.9, 0.1
# Matches start_time and end_time too.
_ANY_TIME = re.compile(rb'time": ?(\d{1,18})')
# Two changes of a folder within this time may have the same timestamp.
_SETTLES_S = 2


def log_file_name(seconds: float) -> str:
    return time.strftime("audit-%Y%m%dT%H%M%SZ.jsonl", time.gmtime(seconds))


def read_delivery_offsets(file: Path) -> DeliveryOffsets:
    """Return the file and offset up to which each log folder is delivered; empty if none is
    recorded.
    """
    with suppress(OSError, ValueError, KeyError):
        found = json.loads(file.read_bytes())["arrived"]
        return {folder: (str(name), int(at)) for folder, (name, at) in found.items()}
    return {}


def uncompressed_log_names(folder: str) -> list[str]:
    """Return the names of a folder's uncompressed log files, the oldest first."""
    with suppress(FileNotFoundError):
        stat = Path(folder).stat()
        if abs(time.time() - stat.st_mtime) < _SETTLES_S:
            return _list_uncompressed(folder)
        return [*_list_unchanged(folder, stat.st_dev, stat.st_ino, stat.st_ctime_ns)]
    return []


def _list_uncompressed(folder: str) -> list[str]:
    return sorted(path.name for path in Path(folder).iterdir() if _OPEN.fullmatch(path.name))


@lru_cache(maxsize=8)
def _list_unchanged(folder: str, *_version: int) -> list[str]:
    """Cache the listing: the forwarder asks every second, and a year has 8,760 files."""
    return _list_uncompressed(folder)


def read_lines_after(
    folder: str, after: Position | None, most: int
) -> list[tuple[LogOffset, bytes]]:
    """Return up to *most* complete log lines after the position *after*, each with its
    end offset.
    """
    pending: list[tuple[LogOffset, bytes]] = []
    first, start = after or ("", 0)
    for name in uncompressed_log_names(folder):
        if name < first:
            continue
        path = Path(folder, name)
        # A crash may have truncated the file; then all of its remaining lines were sent.
        offset = min(start, path.stat().st_size) if name == first else 0
        with path.open("rb") as file:
            file.seek(offset)
            for line in file:
                if len(pending) == most:
                    return pending
                if not line.endswith(b"\n"):
                    break  # still being written, or left by a crash
                offset += len(line)
                pending.append(((folder, name, offset), line[:-1]))
    return pending


def log_file_start_time(name: str) -> int:
    """Return the time in a log file's name, in seconds since 1970."""
    return calendar.timegm(time.strptime(name[6:22], "%Y%m%dT%H%M%SZ"))


def apply_log_retention(config: Mapping[str, Any], folder: str, part: int, gib: float) -> None:
    """Compress closed log files, and delete those that are too old or exceed the size limit
    (`log_size_limit`).

    1. Delete the files that are past the retention period.
    2. Compress the files that the SIEM has. Without a SIEM, wait a day for other log shippers,
       unless space is short.
    3. While space is still short, delete the oldest compressed files. Without a SIEM they are the
       only copy, so the last day counts for a tenth of the limit at most, and a flood cannot
       displace more than that.
    """
    limit = log_size_limit(folder, gib, part)
    yesterday = time.time() - _DAY_S
    has_siem = bool(config["receiver"])
    stats = _stat_log_files(folder)

    closed = _list_closed_files(folder, stats)
    if has_siem:
        being_delivered, _ = read_delivery_offsets(Path(config["places"])).get(folder, ("", 0))
        closed = [name for name in closed if name < being_delivered]
    elif sum(stat.st_size for stat in stats.values()) <= PRUNED_ABOVE * limit:
        closed = [name for name in closed if stats[name].st_mtime < yesterday]

    _delete_expired_files(folder, stats, closed, keep_days=config["keep"]["days"])
    try:
        for name in closed:
            if Path(folder, name).exists():
                _gzip_log_file(Path(folder, name))
    finally:  # also if the volume is too full to compress
        protected_since = math.inf if has_siem else yesterday
        _delete_files_over_limit(folder, closed, limit=limit, protected_since=protected_since)


def _list_closed_files(folder: str, stats: Mapping[str, os.stat_result]) -> list[str]:
    """Return the uncompressed files before the one with the log's last line, the oldest first.

    The writer continues the chain from that line, so its file stays as it is.
    """
    names = [name for name in uncompressed_log_names(folder) if name in stats]
    while names:
        newest = names.pop()
        if _read_last_line(Path(folder, newest)):
            break
    return names


def _list_deletable_files(stats: Mapping[str, os.stat_result], closed: list[str]) -> list[str]:
    """Return the compressed files and those in *closed*, the oldest first."""
    return sorted(name for name in stats if name in closed or name.endswith(".gz"))


def _delete_expired_files(
    folder: str, stats: Mapping[str, os.stat_result], closed: list[str], *, keep_days: int
) -> None:
    # Days that have events are counted, so a clock that jumps ahead deletes nothing.
    days = sorted({stat.st_mtime // _DAY_S for stat in stats.values()})
    oldest_kept_day = min(days[-keep_days - 1 :], default=0)
    for name in _list_deletable_files(stats, closed):
        if stats[name].st_mtime // _DAY_S < oldest_kept_day:
            Path(folder, name).unlink(missing_ok=True)


def _delete_files_over_limit(
    folder: str, closed: list[str], *, limit: float, protected_since: float
) -> None:
    """Delete the oldest files until the log is back within `PRUNED_ABOVE` of its size limit.

    :param protected_since: files modified since this time are not deleted, and together count for
        `_DAILY_SHARE` of the limit at most.
    """
    stats = _stat_log_files(folder)
    protected = {name for name, stat in stats.items() if stat.st_mtime >= protected_since}
    protected_bytes = sum(stats[name].st_size for name in protected)
    other_bytes = sum(stat.st_size for name, stat in stats.items() if name not in protected)
    used_bytes = other_bytes + min(protected_bytes, int(limit * _DAILY_SHARE))
    for name in _list_deletable_files(stats, closed):
        if used_bytes <= PRUNED_ABOVE * limit or name in protected:
            break
        used_bytes -= stats[name].st_size
        Path(folder, name).unlink()


def _stat_log_files(folder: str) -> dict[str, os.stat_result]:
    return {path.name: path.stat() for path in Path(folder).glob("audit-*")}


def _gzip_log_file(path: Path) -> None:
    temporary, compressed = Path(f"{path}.new"), Path(f"{path}.gz")
    try:
        with path.open("rb") as file, temporary.open("wb") as raw:
            blocks = iter(lambda: file.read(1 << 20) + file.readline(), b"")
            earliest = min(min(map(find_earliest_ms, blocks), default=0) // 1000, (1 << 32) - 1)
            file.seek(0)
            with gzip.GzipFile(fileobj=raw, mode="wb", filename="", mtime=earliest) as packed:
                shutil.copyfileobj(file, packed)
            raw.flush()
            os.fsync(raw.fileno())
        shutil.copystat(path, temporary)  # searches select files by modification time
        temporary.replace(compressed)
        path.unlink()
    finally:
        temporary.unlink(missing_ok=True)


def find_earliest_ms(lines: bytes) -> int:
    """Return the earliest time that log lines mention; 0 if there is none."""
    return min(map(int, _ANY_TIME.findall(lines)), default=0)


def read_earliest_ms(path: Path) -> int:
    """Return a time before which a log file mentions none, without reading its events."""
    if path.suffix != ".gz":
        return 0
    with path.open("rb") as file:
        header = file.read(10)
    # gzip(1) stores the file's own time. It also names the system, which Python leaves at 255.
    return int.from_bytes(header[4:8], "little") * 1000 if header[9:] == b"\xff" else 0


def event_time_s(line: bytes) -> float:
    """Return the time of the event in a log line, in seconds since 1970; 0 if the line is
    invalid.
    """
    try:
        return float(json.loads(line)["time"]) / 1000
    except (ValueError, KeyError, TypeError):  # the hash chain check reports such a line
        return 0


def last_log_line(folder: str) -> bytes:
    """Return the last complete line in a folder's uncompressed log files, without its newline."""
    for name in reversed(uncompressed_log_names(folder)):
        if line := _read_last_line(Path(folder, name)):
            return line
    return b""


def _read_last_line(path: Path) -> bytes:
    """Return a file's last complete line. A power cut can leave any number of zeros after it."""
    with path.open("rb") as file:
        end = file.seek(0, os.SEEK_END)
        while end:
            start = file.seek(max(0, end - _TAIL_BYTES))
            *lines, torn = file.read(end - start).split(b"\n")
            if not torn:
                return next(filter(None, reversed(lines)), b"")
            end -= len(torn)
    return b""


def log_size_limit(folder: str, gib: float, part: int) -> float:
    """Return a log's size limit in bytes: *gib*, but at most the volume's size divided by
    *part*.
    """
    found = os.statvfs(folder)
    return min(gib * (1 << 30), found.f_blocks * found.f_frsize / part)
