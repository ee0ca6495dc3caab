"""Estimates how fast a log grows, for the checks of its retention. Pure."""

from __future__ import annotations

import statistics
from collections.abc import Sequence

#: A suggested size limit is this multiple of the forecast.
HEADROOM = 1.2
_FEWEST_DAYS = 3


def estimate_daily_bytes(days: Sequence[int]) -> float:
    """Return a log's usual growth, given that of recent whole days; 0 if they are too few.

    The median ignores a burst, and the mean allows for quiet weekends.
    """
    return min(statistics.median(days), statistics.mean(days)) if len(days) >= _FEWEST_DAYS else 0
