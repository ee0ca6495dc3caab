"""Probe that reports how far back a service's log files reach."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

# The timestamp that both log4j versions write for ``%d``, in the host's local time.
_TIME = re.compile(rb"\[(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d),\d{3}\]")
_HEAD_BYTES = 65536
_GROWTH_DAYS, _SAMPLES, _SAMPLE_BYTES = 7, 1000, 8192


@dataclass
class LogHistory:
    """The number of rotated files of one log, and the time of its oldest line.

    :param closed: the number of rotated files.
    :param since: the time of the oldest line, in seconds since 1970.
    :param first: that line's timestamp as written, which no change of the time zone moves.
    :param starts: like *since*, for each rotated file, the newest first; 0 if it has no timestamp.
    :param days: about how many bytes were logged on each recent day, without the log's first.
    """

    closed: int
    since: float
    first: str = ""
    starts: list[float] = field(default_factory=list)
    days: list[int] = field(default_factory=list)


def probe_log_retention(folder: str) -> dict[str, LogHistory]:
    """Return the rotated file count and oldest timestamp of each non-empty log in *folder*, by file
    name.
    """
    histories = {}
    for current in Path(folder).glob("*.log"):
        rotated = {
            int(path.suffix[1:]): path
            for path in current.parent.glob(f"{current.name}.*")
            if path.suffix[1:].isdigit()
        }
        timestamps = [_read_first_timestamp(rotated[number]) for number in sorted(rotated)]
        if first := timestamps[-1] if rotated else _read_first_timestamp(current):
            starts = [_parse_log_time(item) if item else 0.0 for item in timestamps]
            since = _parse_log_time(first)
            days = _sample_daily_bytes([current, *rotated.values()], since)
            histories[current.name] = LogHistory(len(rotated), since, first, starts, days)
    return histories


def _sample_daily_bytes(paths: list[Path], since: float) -> list[int]:
    """Divide a log's recent files into equal parts, and count each for its first line's day."""
    now = time.time()
    days = [0] * min(_GROWTH_DAYS, int((now - since) // 86_400) - 1)
    start = now - len(days) * 86_400
    sizes = {path: stat.st_size for path in paths if (stat := path.stat()).st_mtime > start}
    step = max(_SAMPLE_BYTES, sum(sizes.values()) // _SAMPLES)
    for path, size in sizes.items():
        age = -1
        with path.open("rb") as file:
            for offset in range(0, size, step):
                file.seek(offset)
                if match := _TIME.search(file.read(_SAMPLE_BYTES)):
                    with suppress(ValueError, OverflowError):  # a client's text can look like one
                        age = int((now - _parse_log_time(match[1].decode())) // 86_400)
                if 0 <= age < len(days):
                    days[age] += min(step, size - offset)
    return days


def _read_first_timestamp(path: Path) -> str:
    with path.open("rb") as file:
        match = _TIME.search(file.read(_HEAD_BYTES))
    return match[1].decode() if match else ""


def _parse_log_time(timestamp: str) -> float:
    return time.mktime(time.strptime(timestamp, "%Y-%m-%d %H:%M:%S"))
