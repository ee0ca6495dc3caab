"""Works out from earlier reports since when each update has been pending. Pure."""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Mapping, Sequence

_SINCE = re.compile(r"missing since (\d{4}-\d\d-\d\d): ([^;]+)")


def parse_pending_updates(lines: Sequence[str]) -> dict[str, datetime.date]:
    """Return the earliest date of each package in lines that `format_pending_updates` wrote."""
    return {
        name: datetime.date.fromisoformat(day)
        for day, names in sorted(_SINCE.findall("; ".join(lines)), reverse=True)
        for name in names.split(", ")
    }


def group_updates_by_date(
    updates: Iterable[str], before: Sequence[str], today: datetime.date
) -> dict[datetime.date, list[str]]:
    """Group packages with pending updates by the date of the first compliance report that listed
    them.

    :param before: the host's pending updates in earlier reports, as written by
        `format_pending_updates`.
    """
    first_reported = parse_pending_updates(before)
    by_date: dict[datetime.date, list[str]] = {}
    for name in sorted(updates):
        by_date.setdefault(first_reported.get(name, today), []).append(name)
    return dict(sorted(by_date.items()))


def format_pending_updates(found: Mapping[datetime.date, Sequence[str]]) -> str:
    """Format pending packages by date for a report. `group_updates_by_date` parses this text in
    later runs.
    """
    return "; ".join(f"missing since {day}: {', '.join(names)}" for day, names in found.items())
