"""The clusters that bench.durability compares, and one turn of load on one of them.

with start_clusters([MEMORY, DEFAULT]) as (memory, default):
    turn = default.take_turn(Row(10, "java"), settings={"batch.size": "262144"})
    print(turn.rate)
"""

from __future__ import annotations

import math
import os
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from bench.broker_work import Meter, read_cpu_ns
from bench.delayed_loopback import enter_own_network
from bench.durability_load import BROKERS, JavaClients, LibrdkafkaProducers, Load, LoadError
from lab.dist.__main__ import KAFKA_4
from strongbox.roles.clients.client_bundle import JAVA_WRITE_SETTINGS, LIBRDKAFKA_WRITE_SETTINGS
from strongbox.services.sizing import choose_replica_fetchers
from tests.support.execution.speed import WAIT_S, until
from tests.support.local.local_cluster import LocalBroker, LocalCluster
from tests.support.local.volumes import mount_volume

CLIENTS = ("java", "librdkafka")
_ALL_VOLUMES_MIB = 36 << 10
_DAY_MS = 86_400_000
_OF_ALL_BROKERS = {
    # A suspended broker must keep its connections, and its place in the ISRs.
    "replica.lag.time.max.ms": _DAY_MS,
    "request.timeout.ms": _DAY_MS,
    "connections.max.idle.ms": _DAY_MS,
    # A deleted topic frees its space at once.
    "log.segment.delete.delay.ms": 500,
}


@dataclass(frozen=True)
class Variant:
    """What distinguishes a cluster and its producers.

    :param properties: these override the brokers' properties.
    :param settings: the producers' settings, by client.
    """

    name: str
    is_stock: bool = False
    acks_from_memory: bool = False
    properties: Mapping[str, str] = field(default_factory=dict)
    jvm_options: Sequence[str] = ()
    settings: Mapping[str, Mapping[str, str]] = field(
        default_factory=lambda: {
            "java": JAVA_WRITE_SETTINGS,
            "librdkafka": LIBRDKAFKA_WRITE_SETTINGS,
        }
    )


MEMORY = Variant("strongbox, from memory", acks_from_memory=True)
DEFAULT = Variant("strongbox")
STOCK = Variant(
    "Stock, `flush.messages=1`",
    is_stock=True,
    properties={"log.flush.interval.messages": "1"},
    settings={client: {"acks": "all"} for client in CLIENTS},
)


@dataclass(frozen=True)
class Row:
    """A load: the topic's partitions, the producers' client, and their number."""

    partitions: int
    client: str
    producers: int = 4

    def __str__(self) -> str:
        return f"{self.partitions:,}, {self.client.replace('java', 'Java')}"


@dataclass(frozen=True)
class Turn:
    """The figures of one turn, without its lead-in.

    :param rate: the messages acknowledged per second.
    :param broker_us: the brokers' CPU time for each, without their JIT compilers.
    :param client_us: that of the producers and the consumer.
    :param compiler_percent: the share of the machine that the brokers' JIT compilers took.
    :param consumed_percent: the messages consumed, relative to those acknowledged.
    :param latencies: in milliseconds, if the turn had a rate.
    :param problem: why messages failed, if any did.
    """

    rate: float = 0
    broker_us: float = 0
    client_us: float = 0
    idle_percent: float = 0
    compiler_percent: float = 0
    consumed_percent: float = 0
    latencies: Sequence[float] = field(default=(), repr=False)
    problem: str = ""

    def __str__(self) -> str:
        return (
            f"{self.rate:,.0f}/s, {self.idle_percent:.0f}% idle, {self.compiler_percent:.0f}% JIT, "
            f"µs/message: brokers {self.broker_us:.0f}, clients {self.client_us:.0f}; "
            f"{self.consumed_percent:.0f}% consumed{self.problem and ', FAILED: '}{self.problem}"
        )


class Cluster:
    """A variant's controller and brokers. They are suspended except during their own turns."""

    def __init__(
        self,
        variant: Variant,
        local: LocalCluster,
        folder: Path,
        volume_mib: int,
        java: JavaClients,
    ) -> None:
        """Start the servers, without waiting for them."""
        self.variant, self._local, self._java = variant, local, java
        self._controller = local.start_controller(session_timeout_ms=_DAY_MS)
        self.brokers = [
            _start_broker(local, folder, number, variant, volume_mib)
            for number in range(1, BROKERS + 1)
        ]
        self._load = Load(
            local.client_config(self.brokers[0], "CLIENT", "ssl"), topic="", partitions=0
        )
        self._topics_created = 0

    def take_turn(
        self,
        row: Row,
        *,
        settings: Mapping[str, str] | None = None,
        seconds: float = 4,
        lead_in_s: float = 1.5,
        rate: int = 0,
    ) -> Turn:
        """Run a load. A change of the number of partitions replaces the topic, which takes time.

        :param settings: these override the variant's for the producers.
        :param rate: messages per second, whose latencies are measured; by default, full speed.
        """
        settings = {**self.variant.settings[row.client], **(settings or {})}
        producers = self._java if row.client == "java" else LibrdkafkaProducers()
        self._signal(signal.SIGCONT)
        try:
            self._prepare_topic(row.partitions)
            messages = round(rate * (lead_in_s + seconds))
            load = replace(self._load, producers=row.producers, rate=rate, messages=messages)
            os.sync()
            self._java.consume(load)
            producers.produce(load, settings)
            time.sleep(lead_in_s)
            turn = self._measure(producers, seconds)
            if rate:
                turn = replace(turn, latencies=producers.finish()[round(rate * lead_in_s) :])
                if math.inf in turn.latencies and not turn.problem:
                    turn = replace(turn, problem="some messages were not acknowledged in time")
        except (LoadError, KafkaException) as error:
            turn = Turn(problem=str(error))
        finally:
            producers.stop()
            self._java.stop()
            self.suspend()
        return turn

    def suspend(self) -> None:
        """Let the brokers finish the requests that they have received, and suspend them."""
        meter = Meter(self.brokers)
        for _ in range(20):
            meter.start()
            time.sleep(0.1)
            if meter.read().cpu_s < 0.03:
                break
        os.sync()  # no turn pays for this one's writeback
        self._signal(signal.SIGSTOP)

    def _signal(self, number: int) -> None:
        self._controller.send_signal(number)
        for broker in self.brokers:
            if broker.process.poll() is not None:
                log = "".join(path.read_text() for path in broker.folder.rglob("server.log"))
                raise SystemExit(f"{log[-3000:]}\na broker of {self.variant.name} has ended")
            broker.process.send_signal(number)

    def _measure(self, producers: JavaClients | LibrdkafkaProducers, seconds: float) -> Turn:
        meter = Meter(self.brokers)
        client_s = -time.process_time() - self._java.read_cpu_s()
        read, first, start = self._java.count(), producers.count(), time.monotonic()
        time.sleep(seconds)
        last, elapsed, reader = producers.count(), time.monotonic() - start, self._java.count()
        client_s += time.process_time() + self._java.read_cpu_s()
        usage, count = meter.read(), last.acknowledged - first.acknowledged
        problem = f"{last.failed:,} messages: {last.error}" if last.failed else reader.error
        if count <= 0:
            return Turn(problem=problem or "no message was acknowledged")
        return Turn(
            rate=count / elapsed,
            broker_us=usage.cpu_s / count * 1e6,
            client_us=client_s / count * 1e6,
            idle_percent=usage.idle_percent,
            compiler_percent=usage.compiler_s / elapsed / (os.cpu_count() or 1) * 100,
            consumed_percent=(reader.consumed - read.consumed) / count * 100,
            problem=problem,
        )

    def _prepare_topic(self, partitions: int) -> None:
        """Have one topic, and room for a turn. Retention would roll and delete during turns."""
        first, *others = self.brokers
        volume = shutil.disk_usage(first.folder)
        if partitions == self._load.partitions and volume.free > volume.total / 2:
            return
        if old := self._load.topic:
            admin = AdminClient(self._local.client_config(first, "INTERNAL", "ssl"))
            admin.delete_topics([old], request_timeout=WAIT_S)[old].result()
            logs = f"**/{old}-*"
            until(lambda: not any(any(it.folder.glob(logs)) for it in self.brokers), "the deletion")
        self._topics_created += 1
        topic, config = f"load-{self._topics_created}", {"min.insync.replicas": "2"}
        self._local.create_topics(first, [topic], partitions, others, config, is_spread=True)
        self._load = replace(self._load, topic=topic, partitions=partitions)
        producer = LibrdkafkaProducers()
        producer.connect(self._load, {}, partitions)  # waits until all followers fetch
        producer.stop()


def _start_broker(
    local: LocalCluster, folder: Path, number: int, variant: Variant, volume_mib: int
) -> LocalBroker:
    mount_volume(local, folder / f"broker{number}", volume_mib)
    fetchers = {} if variant.is_stock else choose_replica_fetchers(BROKERS)
    return local.start_broker(
        number,
        {},
        is_stock=variant.is_stock,
        properties={**_OF_ALL_BROKERS, **variant.properties},
        options=variant.jvm_options,
        kafka_config={name: str(value) for name, value in fetchers.items()},
        kafka_allow_acks_from_memory=variant.acks_from_memory,
    )


def _favor_compilers(broker: LocalBroker) -> None:
    """Shorten the warm-up: under full load, a JIT compiler would get a small share of a core."""
    for thread, is_compiler in read_cpu_ns(broker):
        if is_compiler:
            os.setpriority(os.PRIO_PROCESS, int(thread), -10)


@contextmanager
def start_clusters(variants: Sequence[Variant]) -> Iterator[list[Cluster]]:
    """Start a cluster for each variant. The process must have one thread."""
    enter_own_network()
    volume_mib = _ALL_VOLUMES_MIB // (BROKERS * max(len(variants), 3))
    with ExitStack() as stack:
        java, clusters = stack.enter_context(JavaClients()), []
        for variant in variants:
            temporary = tempfile.TemporaryDirectory(prefix="bench-durability-", dir="/var/tmp")
            folder = Path(stack.enter_context(temporary))
            local = stack.enter_context(LocalCluster(folder, KAFKA_4))
            clusters.append(Cluster(variant, local, folder, volume_mib, java))
        for cluster in clusters:
            for broker in cluster.brokers:
                until(broker.is_started, f"the start of broker {broker.id}")
                _favor_compilers(broker)
            cluster.suspend()
        yield clusters
