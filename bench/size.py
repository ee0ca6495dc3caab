"""Measures the routine commands on a large cluster, and on a tenth of it.

python -m bench.size

Runs tests/scenarios/long/test_size.py, and prints a Markdown table. Each cell has the cost at a
tenth, at the full size, and their ratio; a ratio of 10 is linear growth. CPU time on hosts is that
of the SSH sessions, without Kafka's. Memory is the peak on the operator's machine.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterable

from bench.figures import median, options, table
from lab.state import PROJECT

_HEADS = ("`strongbox`", "Time (s)", "CPU (s)", "CPU on hosts (s)", "Memory (MiB)")


def _format_costs(lines: Iterable[str]) -> str:
    """:param lines: as written by tests/support/scenarios/long/size.py."""
    costs: dict[str, dict[int, list[float]]] = {}
    for command, size, figures in map(json.loads, lines):
        costs.setdefault(command, {})[size] = figures
    rows = [(name, *map(_compare, it[min(it)], it[max(it)])) for name, it in costs.items()]
    return table(_HEADS, rows)


def _compare(tenth: float, full: float) -> str:
    return f"{median([tenth])} → {median([full])} ({full / tenth:.1f})" if tenth > 0.05 else ""


def main() -> None:
    options(__doc__)
    with tempfile.NamedTemporaryFile("r") as file:
        variables = {"STRONGBOX_THOROUGH": "1", "STRONGBOX_SIZE_COSTS": file.name}
        if code := subprocess.call(
            [sys.executable, "-m", "pytest", "-vx", "tests/scenarios/long/test_size.py"],
            cwd=PROJECT,
            env={"STRONGBOX_LAB": "bsize", **os.environ, **variables},
            stdout=sys.stderr,
        ):
            sys.exit(code)
        print(_format_costs(file))


if __name__ == "__main__":
    main()
