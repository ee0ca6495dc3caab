"""A volume and messages for a local broker, and the CPU time that it spends on them."""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from tests.support.local.local_cluster import LocalBroker

_WORDS = ("amber", "basil", "cedar", "dune", "ember", "fjord", "grove", "heath", "iris", "jade")


@cache
def make_orders() -> list[bytes]:
    """Return a few thousand varied orders, as JSON."""
    made, of = [], random.Random(7)
    for number in range(4000):
        lines = [
            {
                "article": f"{of.randrange(10**8):08}", "name": of.choice(_WORDS) + " " + of.choice(_WORDS),
                "count": of.randrange(1, 9), "price": {"amount": of.randrange(10**5) / 100, "currency": "EUR"},
            }
            for _ in range(8)
        ]  # fmt: skip
        order = {
            "order": f"{of.getrandbits(64):016x}",
            "customer": of.randrange(10**7),
            "lines": lines,
        }
        made.append(json.dumps(order | {"number": number}).encode())
    return made


def read_cpu_ns(broker: LocalBroker) -> Counter[tuple[str, bool]]:
    """Return each thread's CPU time, by its ID and whether it is the JIT compiler's."""
    times: Counter[tuple[str, bool]] = Counter()
    for task in Path(f"/proc/{broker.process.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            is_compiler = "CompilerThre" in (task / "comm").read_text()
            times[task.name, is_compiler] = int((task / "schedstat").read_text().split()[0])
    return times


def cpu_seconds_since(
    broker: LocalBroker, before: Counter[tuple[str, bool]]
) -> tuple[float, float]:
    """Return the CPU time of the broker's work, and that of its JIT compiler."""
    used = read_cpu_ns(broker) - before
    compiler = sum(ns for (_, is_compiler), ns in used.items() if is_compiler)
    return (used.total() - compiler) / 1e9, compiler / 1e9


@dataclass(frozen=True)
class Usage:
    """The CPU time of some brokers' work and JIT compilers, and how idle the machine was."""

    cpu_s: float
    compiler_s: float
    idle_percent: float


class Meter:
    """Measures the `Usage` since its creation, or since `start`."""

    def __init__(self, brokers: Sequence[LocalBroker]) -> None:
        self._brokers = brokers
        self.start()

    def start(self) -> None:
        self._cpu_ns = [read_cpu_ns(broker) for broker in self._brokers]
        self._idle_ticks, self._all_ticks = _read_machine_ticks()

    def read(self) -> Usage:
        idle_ticks, all_ticks = _read_machine_ticks()
        idle_share = (idle_ticks - self._idle_ticks) / (all_ticks - self._all_ticks)
        used = [*map(cpu_seconds_since, self._brokers, self._cpu_ns, strict=True)]
        return Usage(sum(work for work, _ in used), sum(jit for _, jit in used), idle_share * 100)


def _read_machine_ticks() -> tuple[int, int]:
    """Return the ticks in which a core had nothing to run, and all ticks."""
    # user, nice, system, idle, iowait, irq, softirq and steal; guests are part of user.
    ticks = [int(text) for text in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)
