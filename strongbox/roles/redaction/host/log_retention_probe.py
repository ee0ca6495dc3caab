"""Probe that reports how far back a service's log files reach."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass
from pathlib import Path

# The timestamp that both log4j versions write for ``%d``, in the host's local time.
_TIME = re.compile(rb"\[(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d),\d{3}\]")
_HEAD = 65536


@dataclass
class LogHistory:
    """The number of rotated files of one log, and the time of its oldest line.

    :param closed: the number of rotated files.
    :param since: the time of the oldest line, in seconds since 1970.
    """

    closed: int
    since: float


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
        oldest = rotated[max(rotated)] if rotated else current
        with oldest.open("rb") as file:
            timestamp = _TIME.search(file.read(_HEAD))
        if timestamp:
            at = time.strptime(timestamp[1].decode(), "%Y-%m-%d %H:%M:%S")
            histories[current.name] = LogHistory(len(rotated), time.mktime(at))
    return histories
