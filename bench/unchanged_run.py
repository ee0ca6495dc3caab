"""Compares routine commands with those of an earlier commit, and on more hosts.

    python -m bench.unchanged_run COMMIT [--rounds 10] [--delay-ms 50] [--hosts 30] [--clone FOLDER]

The commit and the working tree each provision six containers with their own code. They then take
turns at a run without changes, a verification and the renewal of a client bundle. --delay-ms
repeats the first two with that round-trip time between the operator and the hosts. --hosts then
measures the working tree's lab alone, before and after adding brokers. Prints Markdown tables.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from bench.figures import median, table
from bench.first_run import Tree, clone, own_cpu_s
from bench.own_lab import say
from lab import network
from lab.state import INVENTORY, PROJECT

_SITE, _VERIFY, _BUNDLE = "A run without changes", "Verification", "A client bundle"
_COMMANDS = {
    _SITE: ("pyinfra", "-y", INVENTORY, "deploys/site.py"),
    _VERIFY: ("pyinfra", "-y", INVENTORY, "deploys/verify.py"),
    _BUNDLE: (
        "strongbox",
        "clients",
        "renew",
        "-i",
        INVENTORY,
        "demo",
        "--out",
        ".lab/first/clients",
    ),
}
_ZOOKEEPERS = 3
_Runs = list[tuple[float, float]]


def measure(tree: Tree, work: str = _SITE) -> tuple[float, float]:
    """Returns the elapsed seconds and the operator's CPU seconds of one command."""
    program, *arguments = _COMMANDS[work]
    cpu_s, began = own_cpu_s(), time.monotonic()
    output = tree.run(tree.folder / ".venv/bin" / program, *arguments)
    measured = time.monotonic() - began, own_cpu_s() - cpu_s
    if work == _SITE and "nothing changed" not in output:
        raise SystemExit(f"{tree.folder}: the run made changes:\n{output[-4000:]}")
    say(f"{work}, {tree.folder}: {measured}")
    return measured


def _take_turns(trees: Sequence[Tree], work: str, rounds: int) -> list[_Runs]:
    """Returns each tree's measurements, after one round of warm-up."""
    runs: dict[Tree, _Runs] = {tree: [] for tree in trees}
    for number in range(1 + rounds):
        for tree in trees[:: 1 if number % 2 else -1]:
            runs[tree].append(measure(tree, work))
    return [runs[tree][1:] for tree in trees]


def _print_table(first: str, second: str, results: dict[str, list[_Runs]]) -> None:
    rows = []
    for work, pair in results.items():
        for column, name in enumerate((work, "... CPU time on the operator's machine")):
            before, after = ([run[column] for run in runs] for runs in pair)
            ratio = statistics.median(after) / statistics.median(before)
            rows.append((name, median(before, " s"), median(after, " s"), f"{ratio:.2f}"))
    print(table(("", first, second, "Ratio"), rows), end="\n\n", flush=True)


def _provision(tree: Tree, hosts: int = 6) -> None:
    tree.python(
        "-m", "lab", "run", "--driver", "nspawn", "--no-verify", "--messages", "100",
        "--zookeepers", str(_ZOOKEEPERS), "--brokers", str(hosts - _ZOOKEEPERS),
    )  # fmt: skip


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--delay-ms", type=int, default=0)
    parser.add_argument("--hosts", type=int, default=0)
    parser.add_argument("--clone", type=Path, default=PROJECT / ".lab/first-run")
    options = parser.parse_args()
    trees = earlier, current = clone(options.commit, options.clone.resolve()), Tree(PROJECT)
    with ExitStack() as labs:
        for tree in trees:
            tree.prepare()
            labs.callback(tree.python, "-m", "lab", "down")
            _provision(tree)
        results = {work: _take_turns(trees, work, options.rounds) for work in _COMMANDS}
        if options.delay_ms:
            with ExitStack() as delays:
                for tree in trees:
                    delays.enter_context(network.delay(tree.lab, None, options.delay_ms / 2))
                for work in (_SITE, _VERIFY):
                    name = f"{work}, {options.delay_ms} ms away"
                    results[name] = _take_turns(trees, work, options.rounds)
        _print_table(options.commit, "Working tree", results)
        if options.hosts:
            earlier.python("-m", "lab", "down")
            results = {it: _take_turns([current], it, options.rounds) for it in (_SITE, _VERIFY)}
            _provision(current, options.hosts)
            for work, pair in results.items():
                pair.extend(_take_turns([current], work, options.rounds))
            _print_table("6 hosts", f"{options.hosts} hosts", results)


if __name__ == "__main__":
    main()
