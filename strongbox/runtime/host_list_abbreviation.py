"""Shortens lists of host names: kafka1 to kafka27 become ``kafka1..27``."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

#: Shorter series are written out, so that each name can be searched for.
_MIN_RANGE_LENGTH = 4


def sort_naturally(names: Collection[str]) -> list[str]:
    """Return `names` sorted with their numbers compared by value, so that kafka2 precedes
    kafka10.
    """
    return sorted(names, key=lambda name: re.sub(r"\d+", lambda found: found[0].zfill(9), name))


def collapse_host_ranges(names: Collection[str]) -> list[str]:
    """Return the sorted host names, with consecutively numbered ones as a range such as
    ``kafka1..27``.
    """
    ordered, collapsed, at = sort_naturally(names), [], 0
    while at < len(ordered):
        count, text = max(_find_numbered_ranges_from(ordered, at), default=(0, ""))
        if count < _MIN_RANGE_LENGTH:
            count, text = 1, ordered[at]
        collapsed.append(text)
        at += count
    return collapsed


def _find_numbered_ranges_from(names: list[str], at: int) -> Iterator[tuple[int, str]]:
    """For each number in the host name ``names[at]``, yield how many names from there count it
    upwards, and their range, such as ``(3, "kafka1..3")``.
    """
    first = names[at]
    for number in re.finditer(r"[0-9]+", first):
        before, after = first[: number.start()], first[number.end() :]
        count, last = 1, number[0]
        while at + count < len(names):
            following = str(int(last) + 1).zfill(len(last))
            if names[at + count] != f"{before}{following}{after}":
                break
            count, last = count + 1, following
        yield count, f"{before}{number[0]}..{last}{after}"
