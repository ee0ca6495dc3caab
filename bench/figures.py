"""The benchmarks' options and output formats."""

from __future__ import annotations

import argparse
import math
import statistics
from collections.abc import Iterable, Sequence

# Student's t for 95%, by degrees of freedom. The last is on the safe side for more.
_T95 = (12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26)


def options(about: str | None, **defaults: int) -> argparse.Namespace:
    """Parse a command line whose options are all integers."""
    parser = argparse.ArgumentParser(description=about)
    for name, default in defaults.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    return parser.parse_args()


def median(values: Sequence[float], unit: str = "") -> str:
    """Format the median, with the range if there are several values."""
    digits = 0 if max(values) >= 100 else 1
    text = f"{statistics.median(values):.{digits}f}{unit}"
    several = f" ({min(values):.{digits}f} to {max(values):.{digits}f})"
    return text + several if len(values) > 1 else text


def percentile(values: Sequence[float], share: float) -> float:
    return sorted(values)[int(len(values) * share)]


def format_ratio(ratios: Sequence[float]) -> str:
    """Format the geometric mean, with its 95% confidence interval if there are several ratios."""
    mean, count = statistics.geometric_mean(ratios), len(ratios)
    if count == 1:
        return f"{mean:.2f}"
    error = statistics.stdev(map(math.log, ratios)) / math.sqrt(count)
    factor = math.exp(_T95[: count - 1][-1] * error)
    return f"{mean:.2f} ({mean / factor:.2f} to {mean * factor:.2f})"


def table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Format a Markdown table."""
    lines = [heads, ["---"] * len(heads), *rows]
    return "\n".join(f"| {' | '.join(map(str, line))} |" for line in lines)
