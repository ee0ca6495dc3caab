"""Measure the broker as strongbox deploys it, beside stock Kafka with TLS. Needs root.

    python -m bench.broker [--rounds 3] [--warm-up 120] [--only distance|partitions]
                           [--compare PROPERTY=VALUE ...]

Runs Kafka 4.4 without a lab, and writes up to 30 GB to /var/tmp.

strongbox's brokers have its properties, classes, audit log and
metrics. Stock brokers have the same JVM options, mTLS and ACLs, and Kafka's defaults for flushing
and socket buffers. --compare adds strongbox brokers with that kafka_config. Clients are librdkafka,
with acks=all and uncompressed JSON messages of 1 KiB.

Distance: ten partitions with two replicas. A client produces as fast as it can, and then consumes,
at each round-trip time, which applies to clients and replication. The variants take turns. CPU time
is that of both brokers.

Partitions: one replica, and 2,000 messages a second to random partitions, from a producer for every
200. The variants run at the same time, each on its own XFS volume, without LUKS. A round lasts 30
seconds and ends with a sync, as the kernel's writeback has that period. Disk writes are the volume's
write requests.

CPU time is that of all of a broker's threads except the JIT compiler's, so without the kernel's
writeback. Ratios are paired by round, with a 95% confidence interval; all rounds use the same JVMs.
"""

from __future__ import annotations

import argparse
import itertools
import os
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from bench.broker_work import cpu_seconds_since, make_orders, read_cpu_ns
from bench.delayed_loopback import enter_own_network, round_trip
from bench.figures import format_ratio, table
from bench.own_lab import say
from lab.dist.__main__ import KAFKA_4
from tests.machine.local_cluster_support import LocalCluster

_STOCK = "Stock Kafka"
_PARTITIONS_PER_TOPIC = 10
# librdkafka visits all its partitions for each request, and would be the bottleneck.
_TOPICS_PER_PRODUCER = 20
_BUSY_PARTITIONS = (10, 1000, 4000)
_RATE, _ROUND_S, _TIMEOUT_S = 2000, 30, 120
# The messages of one turn, by round-trip time in milliseconds.
_MESSAGES = {0: 200_000, 2: 100_000, 20: 50_000}
# One variant's figures in one round, by column.
_Figures = dict[str, float]


class _Variant:
    """A leader on a volume of its own, its follower, and their topics."""

    def __init__(
        self, cluster: LocalCluster, folder: Path, number: int, name: str, config: Mapping[str, str]
    ) -> None:
        self.name, self._cluster = name, cluster
        self._volume = folder / f"broker{number}"
        _mount_volume(cluster, self._volume)
        self.leader, self.follower = (
            cluster.start_broker(it, {}, is_stock=name == _STOCK, kafka_config=config)
            for it in (number, number + 1)
        )
        self.client = cluster.client_config(self.leader, "CLIENT", "ssl")
        self.replicated = f"replicated-{number}"
        self.topics: list[str] = []
        cluster.create_topics(
            self.leader,
            [self.replicated],
            _PARTITIONS_PER_TOPIC,
            [self.follower],
            {"min.insync.replicas": "2"},
        )

    def grow_to(self, partitions: int) -> None:
        numbers = range(len(self.topics), partitions // _PARTITIONS_PER_TOPIC)
        names = [f"busy-{self.leader.id}-{number}" for number in numbers]
        self._cluster.create_topics(self.leader, names, _PARTITIONS_PER_TOPIC)
        self.topics += names

    def sync_and_count_writes(self) -> int:
        subprocess.run(["sync", "--file-system", self._volume], check=True)
        device = self._volume.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
        return int(counters.split()[4])


def _mount_volume(cluster: LocalCluster, target: Path) -> None:
    image = target.with_suffix(".img")
    target.mkdir()
    subprocess.run(["truncate", "--size", "32G", image], check=True)
    subprocess.run(["mkfs.xfs", "-q", image], check=True)
    # Direct I/O, or a flush would copy its data into a second page cache.
    attach = ["losetup", "--find", "--show", "--direct-io=on", str(image)]
    device = subprocess.check_output(attach, text=True).strip()
    cluster.callback(subprocess.run, ["losetup", "--detach", device], check=True)
    subprocess.run(["mount", "-o", "noatime", device, target], check=True)
    cluster.callback(subprocess.run, ["umount", target], check=True)


class _Sender:
    """Connected producers that record the latency of sampled messages."""

    def __init__(self, variant: _Variant, topics: Sequence[str]) -> None:
        self._latencies: list[float] = []
        self._errors: list[KafkaError] = []
        self._messages = itertools.cycle(make_orders())
        self.partitions = [*itertools.product(topics, range(_PARTITIONS_PER_TOPIC))]
        # Java's producer has a buffer of this size.
        config = variant.client | {"queue.buffering.max.kbytes": 32 << 10}
        self._producers = [Producer(config) for _ in topics[::_TOPICS_PER_PRODUCER]]
        self._producer_by_topic = dict(zip(topics, itertools.cycle(self._producers)))
        for topic, partition in self.partitions:
            self.send(topic, partition)
        self.finish()

    def send(self, topic: str, partition: int, count: int = 1) -> None:
        """Send messages, of which the last is the sample."""
        producer = self._producer_by_topic[topic]
        while count:
            callback = self._record if count == 1 else None
            try:
                producer.produce(topic, next(self._messages), None, partition, callback)
                count -= 1
            except BufferError:
                producer.poll(0.001)

    def poll(self) -> None:
        for producer in self._producers:
            producer.poll(0)

    def finish(self) -> float:
        """Wait for all acknowledgements, and return the p99 latency in milliseconds."""
        if any(it.flush(_TIMEOUT_S) for it in self._producers) or self._errors:
            raise SystemExit(f"not all messages were stored: {self._errors[:1]}")
        latencies, self._latencies = sorted(self._latencies), []
        return latencies[len(latencies) * 99 // 100] * 1000

    def _record(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self._errors.append(error)
        self._latencies.append(message.latency() or 0)


def _consume(consumer: Consumer, count: int) -> None:
    while count:
        messages = consumer.consume(min(count, 2000), _TIMEOUT_S)
        if not messages:
            raise SystemExit(f"{count} messages are missing")
        # The consumer needs no group, and only reports that it may use none.
        count -= sum(not it.error() for it in messages)


def _measure_transfer(variant: _Variant, count: int) -> _Figures:
    """Produce messages to the replicated topic at full speed, and then consume them."""
    mib = count * statistics.fmean(map(len, make_orders())) / 2**20
    sender = _Sender(variant, [variant.replicated])
    settings = {"group.id": "bench", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
    with closing(Consumer(variant.client | settings)) as consumer:
        positions = [
            TopicPartition(*it, consumer.get_watermark_offsets(TopicPartition(*it), _TIMEOUT_S)[1])
            for it in sender.partitions
        ]
        os.sync()  # no turn pays for an earlier one's writeback
        brokers = (variant.leader, variant.follower)
        cpu_before, start = [*map(read_cpu_ns, brokers)], time.monotonic()
        for topic, partition in itertools.islice(itertools.cycle(sender.partitions), count // 200):
            sender.send(topic, partition, 200)
            sender.poll()
        p99, produced = sender.finish(), time.monotonic()
        consumer.assign(positions)
        _consume(consumer, count)
        consumed = time.monotonic()
        cpu_s = sum(work for work, _ in map(cpu_seconds_since, brokers, cpu_before))
    return {
        "Produce, MiB/s": mib / (produced - start),
        "Consume, MiB/s": mib / (consumed - produced),
        "p99, ms": p99,
        "CPU, s/GiB": cpu_s / mib * 1024,
    }


def _send_steadily(senders: Sequence[_Sender], seconds: int) -> None:
    start, choice, order = time.monotonic(), random.Random(1), [*senders]
    for number in range(_RATE * seconds):
        for sender in order:
            sender.send(*choice.choice(sender.partitions))
        if number % 4 == 0:
            time.sleep(max(0, start + number / _RATE - time.monotonic()))
            order.reverse()
            for sender in order:
                sender.poll()


def _measure_steady_load(senders: Mapping[_Variant, _Sender], seconds: int) -> dict[str, _Figures]:
    writes = {it: it.sync_and_count_writes() for it in senders}
    cpu, start = {it: read_cpu_ns(it.leader) for it in senders}, time.monotonic()
    _send_steadily([*senders.values()], seconds)
    p99 = {it: sender.finish() for it, sender in senders.items()}
    elapsed = time.monotonic() - start
    cpu_s = {it: cpu_seconds_since(it.leader, cpu[it])[0] for it in senders}
    return {
        it.name: {
            "Messages/s": _RATE * seconds / elapsed,
            "p99, ms": p99[it],
            "CPU, % of a core": cpu_s[it] / elapsed * 100,
            "Disk writes/s": (it.sync_and_count_writes() - writes[it]) / elapsed,
        }
        for it in senders
    }


def _measure_distance(variants: Sequence[_Variant], rounds: int, warm_up_s: int) -> str:
    end = time.monotonic() + warm_up_s
    while time.monotonic() < end:
        for variant in variants:
            _measure_transfer(variant, min(_MESSAGES.values()))
    results: dict[str, list[dict[str, _Figures]]] = {}
    order = [*variants]
    for milliseconds, count in _MESSAGES.items():
        label = f"{milliseconds} ms" if milliseconds else "Loopback"
        say(f"round trip: {label}")
        results[label] = []
        with round_trip(milliseconds):
            # Turns on loopback are short, and vary most.
            for _ in range(rounds if milliseconds else 3 * rounds):
                results[label].append({it.name: _measure_transfer(it, count) for it in order})
                order.reverse()
    return _format_table("Round trip", results, ["Produce, MiB/s", "Consume, MiB/s"])


def _measure_partitions(variants: Sequence[_Variant], rounds: int, warm_up_s: int) -> str:
    results = {}
    for partitions in _BUSY_PARTITIONS:
        say(f"busy partitions: {partitions}")
        for variant in variants:
            variant.grow_to(partitions)
        senders = {it: _Sender(it, it.topics) for it in variants}
        _measure_steady_load(senders, max(1, warm_up_s // len(_BUSY_PARTITIONS)))
        results[f"{partitions:,}"] = [
            _measure_steady_load(senders, _ROUND_S) for _ in range(rounds)
        ]
    return _format_table("Busy partitions", results, ["CPU, % of a core"])


def _format_table(
    title: str, results: Mapping[str, Sequence[Mapping[str, _Figures]]], compared: Sequence[str]
) -> str:
    """Format each figure's median, and for the *compared* columns its ratio to stock Kafka's."""
    rows = []
    for label, rounds in results.items():
        for name in sorted(rounds[0]):
            cells = [(title, label), ("Broker", name)]
            for column in rounds[0][name]:
                value = statistics.median(it[name][column] for it in rounds)
                cells.append((column, f"{value:,.{0 if value >= 100 else 1}f}"))
                if column in compared:
                    ratios = [it[name][column] / it[_STOCK][column] for it in rounds]
                    cells.append(("Ratio", "" if name == _STOCK else format_ratio(ratios)))
            rows.append(cells)
    return table([head for head, _ in rows[0]], [[text for _, text in row] for row in rows])


_PARTS: dict[str, Callable[[Sequence[_Variant], int, int], str]] = {
    "distance": _measure_distance,
    "partitions": _measure_partitions,
}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--warm-up", type=int, default=120)
    parser.add_argument("--only", choices=_PARTS)
    parser.add_argument("--compare", nargs="+", default=[], metavar="PROPERTY=VALUE")
    options = parser.parse_args()
    configs: dict[str, dict[str, str]] = {_STOCK: {}, "strongbox": {}}
    if options.compare:
        configs["strongbox, compared"] = dict(it.partition("=")[::2] for it in options.compare)
    enter_own_network()
    with (
        tempfile.TemporaryDirectory(prefix="bench-broker-", dir="/var/tmp") as folder,
        LocalCluster(Path(folder), KAFKA_4) as cluster,
    ):
        cluster.start_controller()
        variants = [
            _Variant(cluster, Path(folder), 2 * index + 1, name, config)
            for index, (name, config) in enumerate(configs.items())
        ]
        for part in [options.only] if options.only else _PARTS:
            print(_PARTS[part](variants, options.rounds, options.warm_up), end="\n\n", flush=True)
    print(f"Load average {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
