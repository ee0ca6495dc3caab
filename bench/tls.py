"""Measure a broker's CPU time: in plaintext, with stock Kafka's TLS, and with strongbox.

    python -m bench.tls [--rounds 3] [--mib 256] [--warm-up 330] [--java JAVA]

Runs Kafka 4.4 on loopback, without a lab. One broker has the properties and JVM options that
strongbox deploys, with the audit log and metrics. The other has the same, but only Kafka's classes.
Both check the ACLs of an ordinary principal. Topics have one replica, and logs are flushed only every ten minutes.

Each round starts new brokers, as no two JVMs compile alike, and warms them up until compilation
subsides, or for --warm-up seconds. Then long-lived librdkafka clients produce and consume --mib of
1 KiB JSON messages for each variant, in short shuffled turns.

CPU time is that of all threads except the JIT compiler's. Ratios are paired by round, with a 95%
confidence interval that therefore includes the differences between JVMs.
"""

from __future__ import annotations

import argparse
import itertools
import math
import os
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from bench.broker_work import cpu_seconds_since, make_orders, read_cpu_ns
from bench.figures import format_ratio, table
from bench.own_lab import say
from lab.dist.__main__ import KAFKA_4
from tests.support.local.local_cluster import LocalBroker, LocalCluster

_MIB = 1 << 20
_TURN_MIB = 16
_TURN_REQUESTS = 250
_TIMEOUT_S = 120
# The warm-up ends when the compiler's share of each broker's CPU time is below this.
_WARM_COMPILER_SHARE = 0.05
_PHASES = ("Produce", "Consume")
# A flush would be charged to a later turn.
_NO_FLUSHES = {
    "log.flush.interval.ms": 600_000,
    "log.flush.scheduler.interval.ms": 600_000,
    "log.segment.bytes": 2**31 - 1,
}


@dataclass(frozen=True)
class _Variant:
    """One row of the result. With `is_small`, each request has one message."""

    name: str
    is_stock: bool
    listener: str = "CLIENT"
    compression: str = "none"
    is_small: bool = False

    @property
    def baseline(self) -> _Variant:
        """The same workload with stock Kafka's TLS."""
        wanted = (True, "CLIENT", self.compression, self.is_small)
        return next(
            it
            for it in _VARIANTS
            if (it.is_stock, it.listener, it.compression, it.is_small) == wanted
        )


_VARIANTS = (
    _Variant("Stock Kafka, plaintext", True, "PLAIN"),
    _Variant("Stock Kafka, TLS", True),
    _Variant("strongbox", False),
    _Variant("strongbox, `kafka_join_tls_records = False`", False, "UNJOINED"),
    _Variant("Stock Kafka, TLS, lz4", True, compression="lz4"),
    _Variant("strongbox, lz4", False, compression="lz4"),
    _Variant("Stock Kafka, TLS, one message per request", True, is_small=True),
    _Variant("strongbox, one message per request", False, is_small=True),
)
# The cost of each variant and phase in one round.
_Costs = dict[tuple[_Variant, str], float]


class _Workload:
    """A variant's producer and consumer, which stay connected between its turns."""

    def __init__(
        self, cluster: LocalCluster, broker: LocalBroker, variant: _Variant, mib: float
    ) -> None:
        self.broker, self.variant = broker, variant
        self._topic = _name_topic(broker, variant)
        self._offset = 0
        self._errors: list[KafkaError] = []
        size = statistics.fmean(map(len, make_orders()))
        count = _TURN_REQUESTS if variant.is_small else round(mib * _MIB / size)
        self._messages = [*itertools.islice(itertools.cycle(make_orders()), count)]
        # Seconds per million requests are microseconds per request.
        self._units = count / 1e6 if variant.is_small else sum(map(len, self._messages)) / 2**30
        protocol = "plaintext" if variant.listener == "PLAIN" else "ssl"
        config = cluster.client_config(broker, variant.listener, protocol)
        # Batches are always full, so that their size does not depend on the broker's speed.
        self._producer = Producer(config | {
            "compression.type": variant.compression, "linger.ms": 1000, "batch.size": 128 << 10,
            "batch.num.messages": 1 if variant.is_small else 10_000, "max.in.flight": 5,
            "delivery.report.only.error": True,
            "on_delivery": lambda error, _: self._errors.append(error),
        })  # fmt: skip
        self._consumer = Consumer(config | {
            "group.id": "bench", "enable.auto.commit": False, "fetch.wait.max.ms": 100,
            "max.partition.fetch.bytes": 1 if variant.is_small else _MIB,
        })  # fmt: skip

    def take_turn(self) -> dict[str, float]:
        """Produce and consume the messages, and return the cost of each phase."""
        costs = {"Produce": self._measure(self._produce), "Consume": self._measure(self._consume)}
        self._discard_consumed()
        return costs

    def close(self) -> None:
        self._consumer.close()
        del self._producer

    def _measure(self, phase: Callable[[], None]) -> float:
        before = read_cpu_ns(self.broker)
        try:
            phase()
        finally:
            if (status := self.broker.process.poll()) is not None:
                console = (self.broker.folder / "console").read_text()
                say(f"broker {self.broker.id} ended with status {status}:\n{console[-3000:]}")
        return cpu_seconds_since(self.broker, before)[0] / self._units

    def _produce(self) -> None:
        for message in self._messages:
            self._producer.produce(self._topic, message, None, 0)
        if self._producer.flush(_TIMEOUT_S) or self._errors:
            raise SystemExit(f"{self.variant.name}: not all was stored: {self._errors[:1]}")

    def _consume(self) -> None:
        self._consumer.assign([TopicPartition(self._topic, 0, self._offset)])
        end = self._offset + len(self._messages)
        while self._offset < end:
            messages = self._consumer.consume(min(end - self._offset, 2000), _TIMEOUT_S)
            if not messages:
                raise SystemExit(f"{self.variant.name}: {end - self._offset} messages are missing")
            # The consumer needs no group, and only reports that it may use none.
            last = next((it for it in reversed(messages) if not it.error()), None)
            self._offset = last.offset() + 1 if last else self._offset
        self._consumer.unassign()

    def _discard_consumed(self) -> None:
        """Free the log's pages, except for its last batches, before the kernel writes them."""
        for segment in self.broker.folder.rglob(f"{self._topic}-0/*.log"):
            if (length := segment.stat().st_size - _MIB) > 0:
                subprocess.run(["fallocate", "-p", "-l", str(length), segment], check=True)


def _name_topic(broker: LocalBroker, variant: _Variant) -> str:
    return f"bench-{broker.id}-{_VARIANTS.index(variant)}"


def _start_broker(cluster: LocalCluster, number: int, is_stock: bool) -> LocalBroker:
    if is_stock:
        listener = "PLAIN"
        protocols = "INTERNAL:SSL,CLIENT:SSL,CONTROLLER:SSL,PLAIN:PLAINTEXT"
        more = {"listener.security.protocol.map": protocols}
    else:
        listener, more = "UNJOINED", {"strongbox.tls.join.listeners": "INTERNAL,CLIENT"}
    return cluster.start_broker(
        number,
        {listener: {}},
        is_stock=is_stock,
        properties=more,
        kafka_config=_NO_FLUSHES,
        kafka_allow_acks_from_memory=True,
    )


def _warm_up(brokers: Sequence[LocalBroker], workloads: Sequence[_Workload], limit_s: int) -> None:
    start = time.monotonic()
    # Small requests soon make the code hot that runs once per request.
    turns = [*workloads, *[it for it in workloads if it.variant.is_small] * 8]
    while True:
        before = [read_cpu_ns(broker) for broker in brokers]
        for workload in turns:
            workload.take_turn()
        used = map(cpu_seconds_since, brokers, before, strict=True)
        share = max(jit / (work + jit) for work, jit in used)
        elapsed = time.monotonic() - start
        if share < _WARM_COMPILER_SHARE or elapsed > limit_s:
            say(f"after {elapsed:.0f} s of warm-up, compilation takes {share:.0%} of the CPU time")
            return


def _run_round(cluster: LocalCluster, number: int, mib: int, warm_up_s: int) -> _Costs:
    turns, order = math.ceil(mib / _TURN_MIB), random.Random(number)
    cluster.start_controller()
    kinds = (True, False) if number % 2 else (False, True)
    brokers = {kind: _start_broker(cluster, index, kind) for index, kind in enumerate(kinds, 1)}
    workloads = []
    for is_stock, broker in brokers.items():
        variants = [it for it in _VARIANTS if it.is_stock == is_stock]
        cluster.create_topics(broker, [_name_topic(broker, it) for it in variants])
        for variant in variants:
            workloads.append(_Workload(cluster, broker, variant, mib / turns))
            cluster.callback(workloads[-1].close)
    _warm_up([*brokers.values()], workloads, warm_up_s)
    costs = dict.fromkeys(itertools.product(_VARIANTS, _PHASES), 0.0)
    for _ in range(turns):
        order.shuffle(workloads)
        for workload in workloads:
            for phase, cost in workload.take_turn().items():
                costs[workload.variant, phase] += cost / turns
    return costs


def _format_table(rounds: Sequence[_Costs]) -> str:
    rows = []
    for variant in _VARIANTS:
        row = [variant.name]
        for phase in _PHASES:
            cost = statistics.geometric_mean(it[variant, phase] for it in rounds)
            ratios = [it[variant, phase] / it[variant.baseline, phase] for it in rounds]
            row.append(f"{cost:.0f} µs/request" if variant.is_small else f"{cost:.2f} s/GiB")
            row.append("1" if variant == variant.baseline else format_ratio(ratios))
        rows.append(row)
    return table(["Broker", "Produce", "Against stock TLS", "Consume", "Against stock TLS"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--mib", type=int, default=256)
    parser.add_argument("--warm-up", type=int, default=330)
    parser.add_argument("--java", default="java")
    options = parser.parse_args()
    rounds = []
    for number in range(1, options.rounds + 1):
        say(f"round {number} of {options.rounds}")
        with (
            tempfile.TemporaryDirectory(prefix="bench-tls-") as folder,
            LocalCluster(Path(folder), KAFKA_4, options.java) as cluster,
        ):
            rounds.append(_run_round(cluster, number, options.mib, options.warm_up))
    print(f"{_format_table(rounds)}\n\nGiB are uncompressed; load average {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
