"""Shortens lists of host names: kafka1 to kafka27 become ``kafka1..27``."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

#: Shorter series are written out, so that each name can be searched for.
_LEAST = 4


def in_order(names: Collection[str]) -> list[str]:
    """kafka2 before kafka10."""
    return sorted(names, key=lambda name: re.sub(r"\d+", lambda found: found[0].zfill(9), name))


def folded(names: Collection[str]) -> list[str]:
    """Return the names in order, with each series of consecutive numbers as one range."""
    ordered, found, at = in_order(names), [], 0
    while at < len(ordered):
        count, text = max(_ranges(ordered, at), default=(0, ""))
        if count < _LEAST:
            count, text = 1, ordered[at]
        found.append(text)
        at += count
    return found


def _ranges(names: list[str], at: int) -> Iterator[tuple[int, str]]:
    """For each number in that name: how many names count up in it, and their range."""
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
