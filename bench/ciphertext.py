"""Measure the CPU time that a broker needs to refuse plaintext in encrypted topics.

    python -m bench.ciphertext [--rounds 20] [--records 30000] [--warm-up 8] [--kafka 4]

One broker without a lab, as strongbox deploys it, which writes about 9 GB to /var/tmp.

A librdkafka producer sends the same encrypted messages over mTLS, in batches of 100, to a topic
that is declared as encrypted and to one that is not. Nobody consumes or replicates them, so the
check has the largest share that it can have.

The last workload has no encrypted topic: it compares an ordinary topic while 100 other topics and
patterns are declared with the same topic while none is. Both look the topic up.

The two sides take turns, in alternating order. CPU time leaves out the JIT compiler's threads. A
ratio is the geometric mean of each round's ratio, with a 95% confidence interval.
"""

from __future__ import annotations

import os
import statistics
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from bench.broker_work import Meter
from bench.figures import format_ratio, options, table
from bench.own_lab import say
from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.support.clients.produce_requests import make_header
from tests.support.local.local_cluster import LocalBroker, LocalCluster

_CHECKED, _UNCHECKED = "encrypted", "unchecked"
_OTHER_RULES = [f"other-{number}{'*' * (number % 2)}" for number in range(100)]
_NONCE_AND_TAG, _BATCH, _TIMEOUT_S = 28, 100, 300
#: The codec and the message's size before encryption.
_WORKLOADS = (("none", 1024), ("lz4", 1024), ("lz4", 100), ("zstd", 1024))


def _produce(broker: LocalBroker, producer: Producer, topic: str, values: list[bytes]) -> float:
    """Return the broker's CPU time per record, in microseconds."""
    errors: list[object] = []
    meter = Meter([broker])
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(_TIMEOUT_S) or errors:
        raise RuntimeError(f"{topic} did not store all records: {errors[:1]}")
    return meter.read().cpu_s / len(values) * 1e6


def _compare(
    without: Callable[[], float], with_check: Callable[[], float], rounds: int, warm_up: int
) -> list[str]:
    times: dict[Callable[[], float], list[float]] = {without: [], with_check: []}
    for number in range(warm_up + rounds):
        for side in (without, with_check) if number % 2 else (with_check, without):
            times[side].append(side())
    before, after = (times[side][warm_up:] for side in (without, with_check))
    medians = [f"{statistics.median(side):.2f}" for side in (before, after)]
    return [*medians, format_ratio([one / other for one, other in zip(after, before, strict=True)])]


def main() -> None:
    given = options(__doc__, rounds=20, records=30_000, **{"warm-up": 8}, kafka=4)
    compare = partial(_compare, rounds=given.rounds, warm_up=given.warm_up)
    header, rows = make_header(_CHECKED), []
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as folder,
        LocalCluster(Path(folder), KAFKA_4 if given.kafka == 4 else KAFKA_3) as cluster,
    ):
        cluster.start_controller()
        broker = cluster.start_broker(1, {})
        cluster.create_topics(broker, [_CHECKED, _UNCHECKED])
        config = cluster.client_config(broker, "CLIENT", "ssl") | {
            "batch.num.messages": _BATCH, "linger.ms": 100, "delivery.report.only.error": True,
            "queue.buffering.max.messages": given.records,
        }  # fmt: skip

        def make_turn(codec: str, size: int) -> Callable[[str], float]:
            values = [header + os.urandom(size + _NONCE_AND_TAG) for _ in range(given.records)]
            producer = Producer(config | {"compression.type": codec})
            return lambda topic: _produce(broker, producer, topic, values)

        cluster.declare_encrypted(broker, [_CHECKED])
        for codec, size in _WORKLOADS:
            turn = make_turn(codec, size)
            figures = compare(partial(turn, _UNCHECKED), partial(turn, _CHECKED))
            rows.append([f"Encrypted topic, {size} B, {codec}", *figures])
            say(" ".join(rows[-1]))

        turn = make_turn("lz4", 1024)

        def send_beside(rules: list[str]) -> float:
            cluster.declare_encrypted(broker, rules)
            return turn(_UNCHECKED)

        figures = compare(partial(send_beside, []), partial(send_beside, _OTHER_RULES))
        rows.append(["Other topic, 1024 B, lz4", *figures])
    print(table(["Workload", "Without, µs/record", "With, µs/record", "Ratio"], rows))


if __name__ == "__main__":
    main()
