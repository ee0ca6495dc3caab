"""Measure what acknowledging from disk costs. Needs root.

Compares strongbox's default with strongbox acknowledging from memory, both with a bundle's client
settings, and with stock Kafka that has log.flush.interval.messages=1 and its default clients. Stock
brokers have the same JVM options, mTLS and ACLs, and otherwise Kafka's defaults.

Runs Kafka 4.4 without a lab, and takes up to 36 GiB in /var/tmp, and 5 GiB of memory for each variant.
A variant has three brokers, each on its own XFS volume, without LUKS. Its one topic has three
replicas, min.insync.replicas=2 and evenly spread leaders. The producers send messages of 1 KiB to
random partitions, each as fast as its buffer allows. One Java consumer reads them all.

The variants take turns in rotating order, and the others' brokers are suspended meanwhile. A turn
counts the messages that are acknowledged after a lead-in. Figures are medians. A ratio is the
geometric mean of each round's ratio, with a 95% confidence interval; all rounds use the same JVMs.
The brokers' CPU time excludes their JIT compilers and the kernel's writeback. With idempotence,
librdkafka's threads spin while they wait for acknowledgements, and take CPU time from the brokers.

Latency has its own turns, at --rate messages a second: by default 400, or 80 with more than 100
partitions. Its percentiles are those of all these turns together.

--compare adds a variant of strongbox's default. A CHANGE is broker:PROPERTY=VALUE, jvm:OPTION,
java:PROPERTY=VALUE or librdkafka:PROPERTY=VALUE.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace

from bench.durability_clusters import (
    CLIENTS,
    DEFAULT,
    MEMORY,
    STOCK,
    Cluster,
    Row,
    Turn,
    Variant,
    start_clusters,
)
from bench.figures import format_ratio, percentile, table
from bench.own_lab import say

# Each round's turn, by the variant's name.
_Turns = Mapping[str, Sequence[Turn]]
# Batches reach their size only once the producers' buffers are full.
_LEAD_IN_S = 4
_LATENCY_TURN_S = 5


def _choose_rate(row: Row) -> int:
    """Return messages per second that brokers sustain with a request for each."""
    return 400 if row.partitions <= 100 else 80


def warm_up(clusters: Sequence[Cluster], row: Row, seconds: float) -> None:
    """Load the clusters for about this time in all, without their topics' creation.

    The JIT compiler optimises a method only after thousands of calls. So the first half has a rate,
    at which requests are small and many.
    """
    half = seconds / len(clusters) / 2
    for cluster in clusters:
        for rate in (2 * _choose_rate(row), 0):
            # Short turns leave the volume room.
            count = max(round(half / 5), 1)
            for _ in range(count):
                turn = cluster.take_turn(row, seconds=half / count, lead_in_s=0, rate=rate)
                say(f"{row}, warm-up, {cluster.variant.name}: {turn}")


def take_rounds(
    clusters: Sequence[Cluster], row: Row, rounds: int, seconds: float, rate: int = 0
) -> _Turns:
    turns: dict[str, list[Turn]] = {cluster.variant.name: [] for cluster in clusters}
    order = [*clusters]
    for number in range(1, rounds + 1):
        for cluster in order:
            turn = cluster.take_turn(row, seconds=seconds, lead_in_s=_LEAD_IN_S, rate=rate)
            turns[cluster.variant.name].append(turn)
            say(f"{row}, {'latency' if rate else 'round'} {number}, {cluster.variant.name}: {turn}")
        order.append(order.pop(0))
    return turns


def _compare(turns: Sequence[Turn], baseline: Sequence[Turn]) -> str:
    """Format the ratio of the rates, without the rounds in which either failed."""
    pairs = zip(turns, baseline, strict=True)
    ratios = [one.rate / other.rate for one, other in pairs if not (one.problem or other.problem)]
    return format_ratio(ratios) if ratios and turns is not baseline else ""


def _describe(name: str, fast: _Turns, timed: _Turns) -> dict[str, str]:
    """Return a variant's cells in a row, by column."""
    turns = fast[name]
    cells = {"Broker": name, "Messages/s": f"{statistics.median(it.rate for it in turns):,.0f}"}
    baselines = {"To memory": MEMORY.name, "To stock": STOCK.name}
    if fast.keys() - {MEMORY.name, STOCK.name, DEFAULT.name}:
        baselines["To default"] = DEFAULT.name
    cells |= {head: _compare(turns, fast[it]) for head, it in baselines.items() if it in fast}
    cells["Brokers, µs/message"] = f"{statistics.median(it.broker_us for it in turns):.0f}"
    cells["Clients, µs/message"] = f"{statistics.median(it.client_us for it in turns):.0f}"
    cells["Idle, %"] = f"{statistics.median(it.idle_percent for it in turns):.0f}"
    if timed[name]:
        latencies = [latency for turn in timed[name] for latency in turn.latencies]
        for head, share in (("p50, ms", 0.5), ("p99, ms", 0.99)):
            cells[head] = f"{percentile(latencies, share):,.1f}" if latencies else ""
    if problems := [turn.problem for turn in (*turns, *timed[name]) if turn.problem]:
        cells["Broker"] += f" (FAILED in {len(problems)} turns: {problems[0]})"
    return cells


def _format(lines: Sequence[Mapping[str, str]]) -> str:
    return table([*lines[0]], [[*cells.values()] for cells in lines])


def _parse_variant(changes: Sequence[str]) -> Variant:
    jvm_options = []
    settings = {client: dict(DEFAULT.settings[client]) for client in CLIENTS}
    properties: dict[str, str] = {}
    targets = {"broker": properties, **settings}
    for change in changes:
        target, _, text = change.partition(":")
        name, equals, value = text.partition("=")
        if target == "jvm":
            jvm_options.append(text)
        elif target in targets and equals:
            targets[target][name] = value
        else:
            raise SystemExit(f"--compare: {change} is not a CHANGE: see --help")
    name = f"strongbox, {' '.join(changes)}"
    return replace(
        DEFAULT, name=name, properties=properties, jvm_options=jvm_options, settings=settings
    )


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--partitions", type=int, nargs="+", default=[10, 1000], metavar="COUNT")
    add("--clients", nargs="+", choices=CLIENTS, default=CLIENTS)
    add("--producers", type=int, default=4)
    add("--rounds", type=int, default=5)
    add("--seconds", type=float, default=6, help="of a turn, without its lead-in")
    add("--warm-up", type=float, default=300, metavar="SECONDS", help="of all variants and rows")
    add("--latency-rounds", type=int, default=1, help="0 skips the latency")
    add("--rate", type=int, metavar="MESSAGES")
    add("--no-stock", action="store_true")
    add("--compare", action="append", nargs="+", default=[], metavar="CHANGE")
    options = parser.parse_args()
    counts = (*options.partitions, options.producers, options.rounds)
    if min(*counts, options.seconds, options.warm_up) <= 0:
        parser.error(
            "--partitions, --producers, --rounds, --seconds and --warm-up must be positive"
        )
    return options


def main() -> None:
    options, start = _parse_options(), time.monotonic()
    variants = [MEMORY, DEFAULT, *map(_parse_variant, options.compare)]
    if not options.no_stock:
        variants.append(STOCK)
    rows = [
        Row(partitions, client, options.producers)
        for partitions in options.partitions
        for client in options.clients
    ]
    lines: list[dict[str, str]] = []
    with start_clusters(variants) as clusters:
        for row in rows:
            # The first row gets most, as the others use its code too.
            share = (3 if row is rows[0] else 1) / (len(rows) + 2)
            warm_up(clusters, row, options.warm_up * share)
            fast = take_rounds(clusters, row, options.rounds, options.seconds)
            rate = options.rate or _choose_rate(row)
            timed = take_rounds(clusters, row, options.latency_rounds, _LATENCY_TURN_S, rate)
            lines += [{"Partitions": str(row), **_describe(name, fast, timed)} for name in fast]
            say(f"after {time.monotonic() - start:.0f} s:\n{_format(lines[-len(fast) :])}")
    print(_format(lines))


if __name__ == "__main__":
    main()
