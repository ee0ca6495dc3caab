"""Measure the broker as strongbox deploys it, beside stock Kafka with TLS. Needs root.

    python -m bench.broker [--only latency|distance|partitions] [--rounds 3]
                           [--warm-up 120] [--rate MESSAGES] [--partitions COUNT ...]
                           [--compare PROPERTY=VALUE ...]

Runs Kafka 4.4 without a lab, and writes up to 30 GB to /var/tmp. Each part starts its own brokers,
each on its own XFS volume, without LUKS.

strongbox's brokers have its properties, classes, audit log and metrics. Stock brokers have the same
JVM options, mTLS and ACLs, and Kafka's defaults for flushing and socket buffers. All acknowledge
from memory: bench.durability measures the default. --compare adds strongbox brokers with that
kafka_config. Clients are librdkafka, with acks=all and uncompressed JSON messages of 1 KiB, and one
producer for every 200 partitions.

Latency: --rate (1,000) messages a second to random partitions, from at least five producers that do
not linger: ten partitions with two replicas, then --partitions (1,000) with one. A latency runs from
the message's scheduled time to its acknowledgement, so a stall counts for every message it delays.
The variants take turns of 15 seconds, the period of strongbox's metrics; the idle variant's
background threads keep running. Percentiles are those of all rounds together. Choose a rate that
leaves the machine half idle.

Distance: ten partitions with two replicas. A client produces as fast as it can, and then consumes,
at each round-trip time, which applies to clients and replication. The variants take turns. One more
stock variant has strongbox's socket buffers.

Partitions: --rate (500) messages a second to --partitions (10, 1,000 and 4,000) with one replica. The
variants run at the same time. A round lasts 30 seconds and ends with a sync, as the kernel's
writeback has that period. Disk writes are the volume's write requests. One more stock variant
flushes every second.

CPU time is that of the brokers that hold the partitions, without their JIT compiler threads and
without the kernel's writeback. Idle is the share of the whole machine. Except for latency, figures
are medians, and a ratio is the geometric mean of each round's ratio, with a 95% confidence
interval; all rounds use the same JVMs.
"""

from __future__ import annotations

import argparse
import gc
import itertools
import math
import os
import random
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from bench.broker_work import Meter, make_orders
from bench.delayed_loopback import enter_own_network, round_trip
from bench.figures import format_ratio, percentile, table
from bench.own_lab import say
from lab.dist.__main__ import KAFKA_4
from tests.support.local.local_cluster import LocalCluster
from tests.support.local.volumes import mount_volume

_PARTITIONS_PER_TOPIC = 10
# librdkafka visits all its partitions for each request, and would be the bottleneck.
_PARTITIONS_PER_PRODUCER = 200
# A broker handles one request of a connection at a time, so a single one would have a queue.
_MIN_TIMED_PRODUCERS = 5
_ROUND_S, _TIMEOUT_S = 30, 120
# A turn's lead-in is not counted: the flush begins up to a second after the first message.
_LEAD_IN_S, _TURN_S = 1, 15
# The JIT compiler optimises a method only after thousands of calls.
_WARM_UP_RATE = 2000
# The default messages per second. The second is lower, as its variants run at the same time.
_LATENCY_RATE, _STEADY_RATE = 1000, 500
_PERCENTILES = {"p50": 0.5, "p99": 0.99, "p99.9": 0.999}
# The messages of one turn, by round-trip time in milliseconds.
_MESSAGES = {0: 100_000, 2: 100_000, 20: 50_000}
# One variant's figures in one round, by column.
_Figures = dict[str, float]


@dataclass(frozen=True)
class _Setup:
    """What distinguishes a variant's brokers.

    :param properties: a stock broker's additional properties, or else strongbox's kafka_config.
    """

    name: str
    is_stock: bool
    properties: Mapping[str, str] = field(default_factory=dict)


_STOCK = _Setup("Stock Kafka", is_stock=True)
_STRONGBOX = _Setup("strongbox", is_stock=False)
_STOCK_WITH_BUFFERS = _Setup(
    "Stock, same buffers",
    is_stock=True,
    properties={
        "socket.send.buffer.bytes": "-1",
        "socket.receive.buffer.bytes": "-1",
        "replica.socket.receive.buffer.bytes": "-1",
    },
)
_STOCK_WITH_FLUSH = _Setup(
    "Stock, `flush.ms=1000`",
    is_stock=True,
    # Without the scheduler's interval, Kafka never looks at flush.ms.
    properties={"log.flush.interval.ms": "1000", "log.flush.scheduler.interval.ms": "1000"},
)


class _Variant:
    """A leader, its follower if it has one, and their topics."""

    def __init__(
        self, cluster: LocalCluster, folder: Path, number: int, setup: _Setup, replicas: int
    ) -> None:
        self.name, self._cluster = setup.name, cluster
        self._volume = folder / f"broker{number}"
        for broker_id in range(number, number + replicas):
            mount_volume(cluster, folder / f"broker{broker_id}", 32 << 10)
        self.brokers = [
            cluster.start_broker(
                broker_id,
                {},
                is_stock=setup.is_stock,
                properties=setup.properties if setup.is_stock else {},
                kafka_config={} if setup.is_stock else setup.properties,
                kafka_allow_acks_from_memory=True,
            )
            for broker_id in range(number, number + replicas)
        ]
        self.leader, *followers = self.brokers
        self.client = cluster.client_config(self.leader, "CLIENT", "ssl")
        self.replicated = f"replicated-{number}"
        self.topics: list[str] = []
        if followers:
            config = {"min.insync.replicas": str(replicas)}
            cluster.create_topics(
                self.leader, [self.replicated], _PARTITIONS_PER_TOPIC, followers, config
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


class _Sender:
    """Producers that are connected to the topics' leader."""

    def __init__(
        self,
        variant: _Variant,
        topics: Sequence[str],
        min_producers: int = 1,
        settings: Mapping[str, object] | None = None,
    ) -> None:
        self._errors: list[KafkaError] = []
        self._messages = itertools.cycle(make_orders())
        self.partitions = [*itertools.product(topics, range(_PARTITIONS_PER_TOPIC))]
        defaults = {
            "queue.buffering.max.kbytes": 32 << 10,  # as Java's producer
            "delivery.report.only.error": True,
            "on_delivery": self._note_error,
        }
        config = variant.client | defaults | dict(settings or {})
        count = max(min_producers, math.ceil(len(self.partitions) / _PARTITIONS_PER_PRODUCER))
        self._producers = [Producer(config) for _ in range(count)]
        # Adjacent partitions share a producer, which then knows few topics.
        self._producer_by_partition = {
            partition: self._producers[index * count // len(self.partitions)]
            for index, partition in enumerate(self.partitions)
        }
        self.write_to_each_partition()

    def write_to_each_partition(self) -> None:
        for topic, partition in self.partitions:
            self.send(topic, partition)
        self.finish()

    def send(self, topic: str, partition: int, count: int = 1) -> None:
        producer = self._producer_by_partition[topic, partition]
        while count:
            try:
                producer.produce(topic, next(self._messages), None, partition)
                count -= 1
            except BufferError:
                producer.poll(0.001)

    def finish(self) -> None:
        """Wait for all acknowledgements."""
        if any(producer.flush(_TIMEOUT_S) for producer in self._producers) or self._errors:
            raise SystemExit(f"not all messages were stored: {self._errors[:1]}")

    def _note_error(self, error: KafkaError | None, _message: Message) -> None:
        if error:
            self._errors.append(error)


class _TimedSender(_Sender):
    """Producers that send each message at once, and time it."""

    def __init__(self, variant: _Variant, topics: Sequence[str]) -> None:
        timed = {
            "linger.ms": 0,
            "socket.nagle.disable": True,
            "delivery.report.only.error": False,
        }
        super().__init__(variant, topics, _MIN_TIMED_PRODUCERS, timed)

    def time_messages(self, rate: int, seconds: float) -> list[float]:
        """Send on a fixed schedule, whether or not earlier messages are acknowledged.

        Returns each message's milliseconds from its scheduled time to its acknowledgement.
        """
        latencies = [0.0] * round(rate * seconds)
        targets = random.choices(self.partitions, k=len(latencies))

        def record(number: int, error: KafkaError | None, message: Message) -> None:
            latencies[number] = (time.monotonic() - start - number / rate) * 1000
            self._note_error(error, message)

        with self._receiving_promptly():
            start = time.monotonic()
            for number, (topic, partition) in enumerate(targets):
                time.sleep(max(0, start + number / rate - time.monotonic()))
                producer = self._producer_by_partition[topic, partition]
                callback = partial(record, number)
                producer.produce(topic, next(self._messages), None, partition, callback)
            self.finish()
        return latencies

    @contextmanager
    def _receiving_promptly(self) -> Iterator[None]:
        """Handle acknowledgements as they arrive, and keep Python's collector from pausing."""
        has_ended = threading.Event()

        def receive(producer: Producer) -> None:
            while not has_ended.is_set():
                producer.poll(0.1)

        threads = [threading.Thread(target=receive, args=(one,)) for one in self._producers]
        gc.disable()
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            has_ended.set()
            for thread in threads:
                thread.join()
            gc.enable()


@dataclass(frozen=True)
class _Turn:
    """A variant's latencies in milliseconds, and its other figures, in one round."""

    latencies: Sequence[float]
    figures: _Figures


def _take_latency_turn(sender: _TimedSender, meter: Meter, rate: int) -> _Turn:
    os.sync()  # no turn pays for an earlier one's writeback
    sender.write_to_each_partition()  # the kernel may have evicted the idle logs' last pages
    meter.start()
    latencies = sender.time_messages(rate, _LEAD_IN_S + _TURN_S)
    usage = meter.read()
    figures = {"CPU, µs/message": usage.cpu_s / len(latencies) * 1e6, "Idle, %": usage.idle_percent}
    return _Turn(latencies[rate * _LEAD_IN_S :], figures)


def _compare_latencies(
    variants: Sequence[_Variant], options: argparse.Namespace, *, is_replicated: bool
) -> dict[str, list[_Turn]]:
    """Warm the variants up, and return their turns by name."""
    senders, meters = {}, {}
    for variant in variants:
        topics = [variant.replicated] if is_replicated else variant.topics
        senders[variant.name] = _TimedSender(variant, topics)
        meters[variant.name] = Meter(variant.brokers if is_replicated else [variant.leader])
    # Most of the warm-up goes to the first case, whose code the others use too.
    end = time.monotonic() + options.warm_up / (1 if is_replicated else 4)
    while time.monotonic() < end:
        for sender in senders.values():
            sender.time_messages(_WARM_UP_RATE, 2)
    turns: dict[str, list[_Turn]] = {name: [] for name in senders}
    order = [*reversed(senders)]  # the first turn is the least warm, and must not be stock Kafka's
    for _ in range(options.rounds):
        for name in order:
            turn = _take_latency_turn(senders[name], meters[name], options.rate or _LATENCY_RATE)
            turns[name].append(turn)
            p99 = percentile(turn.latencies, _PERCENTILES["p99"])
            say(f"{name}: p99 {p99:.1f} ms, {turn.figures['Idle, %']:.0f}% idle")
        order.reverse()
    return turns


def _measure_latency(variants: Sequence[_Variant], options: argparse.Namespace) -> str:
    say(f"latency: {_PARTITIONS_PER_TOPIC} partitions with two replicas")
    turns = _compare_latencies(variants, options, is_replicated=True)
    results = {f"{_PARTITIONS_PER_TOPIC}, two replicas": turns}
    for partitions in options.partitions or (1000,):
        say(f"latency: {partitions} partitions with one replica")
        for variant in variants:
            variant.grow_to(partitions)
        turns = _compare_latencies(variants, options, is_replicated=False)
        results[f"{partitions:,}, one replica"] = turns
    return _format_latencies(results)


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
    sender, meter = _Sender(variant, [variant.replicated]), Meter(variant.brokers)
    settings = {"group.id": "bench", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
    with closing(Consumer(variant.client | settings)) as consumer:
        positions = []
        for topic, partition in sender.partitions:
            _, end = consumer.get_watermark_offsets(TopicPartition(topic, partition), _TIMEOUT_S)
            positions.append(TopicPartition(topic, partition, end))
        os.sync()  # no turn pays for an earlier one's writeback
        meter.start()
        start = time.monotonic()
        for topic, partition in itertools.islice(itertools.cycle(sender.partitions), count // 200):
            sender.send(topic, partition, 200)
        sender.finish()
        produced = time.monotonic()
        consumer.assign(positions)
        _consume(consumer, count)
        consumed = time.monotonic()
        usage = meter.read()
    say(f"{variant.name}: {usage.idle_percent:.0f}% idle")
    return {
        "Produce, MiB/s": mib / (produced - start),
        "Consume, MiB/s": mib / (consumed - produced),
        "CPU, s/GiB": usage.cpu_s / mib * 1024,
    }


def _measure_distance(variants: Sequence[_Variant], options: argparse.Namespace) -> str:
    end = time.monotonic() + options.warm_up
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
            for _ in range(options.rounds if milliseconds else 3 * options.rounds):
                figures = {variant.name: _measure_transfer(variant, count) for variant in order}
                results[label].append(figures)
                order.append(order.pop(0))
    return _format_medians("Round trip", results, ["Produce, MiB/s", "Consume, MiB/s"])


def _send_steadily(senders: Sequence[_Sender], rate: int, seconds: int) -> None:
    start, choice, order = time.monotonic(), random.Random(1), [*senders]
    for number in range(rate * seconds):
        for sender in order:
            sender.send(*choice.choice(sender.partitions))
        time.sleep(max(0, start + number / rate - time.monotonic()))
        order.append(order.pop(0))
    for sender in senders:
        sender.finish()


def _measure_steady_load(senders: Mapping[_Variant, _Sender], rate: int) -> dict[str, _Figures]:
    writes = {variant: variant.sync_and_count_writes() for variant in senders}
    meters = {variant: Meter([variant.leader]) for variant in senders}
    start = time.monotonic()
    _send_steadily([*senders.values()], rate, _ROUND_S)
    elapsed = time.monotonic() - start
    usages = {variant: meter.read() for variant, meter in meters.items()}
    return {
        variant.name: {
            "Messages/s": rate * _ROUND_S / elapsed,
            "CPU, % of a core": usage.cpu_s / elapsed * 100,
            "Disk writes/s": (variant.sync_and_count_writes() - writes[variant]) / elapsed,
            "Idle, %": usage.idle_percent,
        }
        for variant, usage in usages.items()
    }


def _measure_partitions(variants: Sequence[_Variant], options: argparse.Namespace) -> str:
    results = {}
    counts = options.partitions or (10, 1000, 4000)
    rate = options.rate or _STEADY_RATE
    for partitions in counts:
        say(f"busy partitions: {partitions}")
        for variant in variants:
            variant.grow_to(partitions)
        senders = {variant: _Sender(variant, variant.topics) for variant in variants}
        _send_steadily([*senders.values()], rate, options.warm_up // len(counts))
        results[f"{partitions:,}"] = [
            _measure_steady_load(senders, rate) for _ in range(options.rounds)
        ]
    return _format_medians("Partitions", results, ["CPU, % of a core"])


def _format_figure(column: str, value: float) -> str:
    digits = 0 if value >= 100 or column == "Idle, %" else 1
    return f"{value:,.{digits}f}"


def _format_latencies(results: Mapping[str, Mapping[str, Sequence[_Turn]]]) -> str:
    """Format the percentiles of all rounds together, with the range of the rounds' p99."""
    rows = []
    for label, turns_by_name in results.items():
        for name, turns in turns_by_name.items():
            cells = {"Partitions": label if name == _STOCK.name else "", "Broker": name}
            latencies = [latency for turn in turns for latency in turn.latencies]
            for head, share in _PERCENTILES.items():
                cells[f"{head}, ms"] = f"{percentile(latencies, share):.1f}"
            p99s = [percentile(turn.latencies, _PERCENTILES["p99"]) for turn in turns]
            cells["p99, ms"] += f" ({min(p99s):.1f} to {max(p99s):.1f})"
            for column in turns[0].figures:
                value = statistics.median(turn.figures[column] for turn in turns)
                cells[column] = _format_figure(column, value)
            rows.append(cells)
    return table([*rows[0]], [[*row.values()] for row in rows])


def _format_medians(
    title: str,
    results: Mapping[str, Sequence[Mapping[str, _Figures]]],
    compared: Sequence[str],
) -> str:
    """Format each figure's median, and for the *compared* columns its ratio to stock Kafka's."""
    rows = []
    for label, rounds in results.items():
        for name in sorted(rounds[0], key=lambda name: (name != _STOCK.name, name)):
            is_stock = name == _STOCK.name
            cells = [(title, label if is_stock else ""), ("Broker", name)]
            for column in rounds[0][name]:
                value = statistics.median(figures[name][column] for figures in rounds)
                cells.append((column, _format_figure(column, value)))
                if column in compared:
                    ratios = [one[name][column] / one[_STOCK.name][column] for one in rounds]
                    cells.append(("Ratio", "" if is_stock else format_ratio(ratios)))
            rows.append(cells)
    return table([head for head, _ in rows[0]], [[text for _, text in row] for row in rows])


@dataclass(frozen=True)
class _Part:
    """One table of the result, and the brokers that it compares."""

    measure: Callable[[Sequence[_Variant], argparse.Namespace], str]
    setups: Sequence[_Setup]
    replicas: int


_PARTS = {
    "latency": _Part(_measure_latency, (_STOCK, _STRONGBOX), replicas=2),
    "distance": _Part(_measure_distance, (_STOCK, _STOCK_WITH_BUFFERS, _STRONGBOX), replicas=2),
    "partitions": _Part(_measure_partitions, (_STOCK, _STOCK_WITH_FLUSH, _STRONGBOX), replicas=1),
}


def _run_part(part: _Part, options: argparse.Namespace) -> str:
    setups = [*part.setups]
    if options.compare:
        config = dict(text.partition("=")[::2] for text in options.compare)
        setups.append(_Setup("strongbox, compared", is_stock=False, properties=config))
    with (
        tempfile.TemporaryDirectory(prefix="bench-broker-", dir="/var/tmp") as folder,
        LocalCluster(Path(folder), KAFKA_4) as cluster,
    ):
        cluster.start_controller()
        variants = [
            _Variant(cluster, Path(folder), part.replicas * index + 1, setup, part.replicas)
            for index, setup in enumerate(setups)
        ]
        return part.measure(variants, options)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=_PARTS)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--warm-up", type=int, default=120, metavar="SECONDS")
    parser.add_argument("--rate", type=int, metavar="MESSAGES")
    parser.add_argument("--partitions", type=int, nargs="+", metavar="COUNT")
    parser.add_argument("--compare", nargs="+", default=[], metavar="PROPERTY=VALUE")
    options = parser.parse_args()
    if options.partitions:
        if any(count < 1 or count % _PARTITIONS_PER_TOPIC for count in options.partitions):
            parser.error(f"--partitions must be positive multiples of {_PARTITIONS_PER_TOPIC}")
        options.partitions = sorted(set(options.partitions))  # topics are only added
    enter_own_network()
    for name in [options.only] if options.only else _PARTS:
        print(_run_part(_PARTS[name], options), end="\n\n", flush=True)


if __name__ == "__main__":
    main()
