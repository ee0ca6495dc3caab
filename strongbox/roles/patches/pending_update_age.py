"""Works out from earlier reports since when each update has been pending. Pure."""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Mapping, Sequence

_SINCE = re.compile(r"missing since (\d{4}-\d\d-\d\d): ([^;]+)")


def group_updates_by_date(
    updates: Iterable[str], before: Sequence[str], today: datetime.date
) -> dict[datetime.date, list[str]]:
    """Group packages with pending updates by the date of the first compliance report that listed
    them.

    :param before: the host's pending updates in the latest report that has a result for it, as
        written by `format_pending_updates`.
    """
    first_reported = {
        name: datetime.date.fromisoformat(day)
        for day, names in _SINCE.findall("; ".join(before))
        for name in names.split(", ")
    }
    by_date: dict[datetime.date, list[str]] = {}
    for name in sorted(updates):
        by_date.setdefault(first_reported.get(name, today), []).append(name)
    return dict(sorted(by_date.items()))


def format_pending_updates(found: Mapping[datetime.date, Sequence[str]]) -> str:
    """Format pending packages by date for a report. `group_updates_by_date` parses this text in
    later runs.
    """
    return "; ".join(f"missing since {day}: {', '.join(names)}" for day, names in found.items())
