"""The clients of bench.durability: producers in Java or with librdkafka, and Java's consumer.

Producers send messages of 1 KiB to random partitions. At full speed, each keeps its buffer
full. At a rate, they take turns on a fixed schedule, and a latency runs from a message's scheduled
time to its acknowledgement.
"""

from __future__ import annotations

import itertools
import math
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, Message, Producer

from lab.dist.__main__ import KAFKA_4
from tests.support.local.software import jars

BROKERS = 3
_VALUE = random.Random(1).randbytes(1024)
_CONNECT_S, _FINISH_S = 120, 5


class LoadError(Exception):
    """A client could not start."""


@dataclass(frozen=True)
class Load:
    """What the producers of one turn send.

    :param connection: librdkafka's settings for reaching the cluster.
    :param rate: all producers' messages per second, or 0 for full speed.
    :param messages: how many they send at a rate.
    """

    connection: Mapping[str, Any]
    topic: str
    partitions: int
    producers: int = 1
    rate: int = 0
    messages: int = 0


@dataclass(frozen=True)
class Counts:
    """The messages since the clients' start, and the last error."""

    acknowledged: int
    consumed: int
    failed: int
    error: str


class JavaClients(ExitStack):
    """The JVM that runs the consumer and Java's producers of all turns."""

    def __init__(self) -> None:
        super().__init__()
        source = Path(__file__).with_name("SpreadRecords.java")
        # A collection would copy the producers' buffers, so the heap has room for a whole turn.
        heap = ["-XX:+UseSerialGC", "-Xms3g", "-Xmn2500m", "-XX:+AlwaysPreTouch"]
        options = [*heap, "-Dkeystore.pkcs12.keyPbeIterationCount=1"]
        command = ["java", *options, "-Dlog4j2.level=OFF", "-cp", f"{jars(KAFKA_4)}/*", str(source)]
        self.process = self.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        self.callback(self.process.kill)

    def consume(self, load: Load) -> None:
        """Read all that is written from now on."""
        self._ask("consume", load.topic, *_format_settings(load, {"max.poll.records": "10000"}))

    def produce(self, load: Load, settings: Mapping[str, str]) -> None:
        words = _format_settings(load, settings)
        self._ask("produce", load.topic, load.producers, load.rate, load.messages, *words)

    def count(self) -> Counts:
        acknowledged, consumed, failed, error = self._ask("count").split(" ", 3)
        return Counts(int(acknowledged), int(consumed), int(failed), error)

    def finish(self) -> list[float]:
        """Return the latencies in milliseconds. That of an unacknowledged message is infinite."""
        return [float(word) for word in self._ask("finish", _FINISH_S).split()]

    def stop(self) -> None:
        self._ask("stop")

    def read_cpu_s(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def _ask(self, *words: object) -> str:
        assert self.process.stdout
        print(*words, sep="\t", file=self.process.stdin, flush=True)
        kind, _, text = self.process.stdout.readline().removesuffix("\n").partition(" ")
        if kind == "error":
            raise LoadError(text)
        if kind != "result":
            raise SystemExit(f"the JVM of Java's clients has failed: {kind} {text}")
        return text


def _format_settings(load: Load, settings: Mapping[str, str]) -> list[str]:
    connection = {
        "bootstrap.servers": load.connection["bootstrap.servers"], "security.protocol": "SSL",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": load.connection["ssl.key.location"],
        "ssl.truststore.type": "PEM", "ssl.truststore.location": load.connection["ssl.ca.location"],
    }  # fmt: skip
    return [f"{name}={value}" for name, value in {**connection, **settings}.items()]


class LibrdkafkaProducers:
    """librdkafka's producers for one turn. At full speed, an acknowledgement runs no Python code."""

    def __init__(self) -> None:
        self._producers: list[Producer] = []
        self._threads: list[threading.Thread] = []
        self._is_stopped = False
        self._acknowledged, self._failed, self._error = 0, 0, ""
        self._latencies: list[float] = []

    def connect(self, load: Load, settings: Mapping[str, str], partitions: int = BROKERS) -> None:
        """Have each producer write a message to each of the first *partitions*."""
        config = {
            **load.connection,
            "queue.buffering.max.kbytes": 32 << 10,  # Java's default
            "delivery.report.only.error": not load.rate,
            "on_delivery": self._note_error,
            **settings,
        }
        self._producers = [Producer(config) for _ in range(load.producers)]
        for producer in self._producers:
            for partition in range(min(partitions, load.partitions)):
                producer.produce(load.topic, _VALUE, None, partition)
            producer.list_topics(load.topic, _CONNECT_S)  # or it may wait a second for the leaders
        if any(producer.flush(_CONNECT_S) for producer in self._producers) or self._failed:
            raise LoadError(self._error or "the first messages were not acknowledged")

    def produce(self, load: Load, settings: Mapping[str, str]) -> None:
        self.connect(load, settings)
        if not load.rate:
            self._start(partial(self._keep_buffers_full, load))
            return
        self._latencies = [math.inf] * load.messages
        for producer in self._producers:
            self._start(partial(self._receive, producer))
        self._start(partial(self._send_on_schedule, load))

    def count(self) -> Counts:
        return Counts(self._acknowledged, 0, self._failed, self._error)

    def finish(self) -> list[float]:
        """Return the latencies in milliseconds. That of an unacknowledged message is infinite."""
        deadline = time.monotonic() + _FINISH_S
        while math.inf in self._latencies and time.monotonic() < deadline:
            time.sleep(0.01)
        return [*self._latencies]

    def stop(self) -> None:
        """Discard what is unacknowledged, and disconnect."""
        self._is_stopped = True
        for thread in self._threads:
            thread.join()
        for producer in self._producers:
            producer.purge()
            producer.flush(1)  # frees the purged messages
        self._threads, self._producers = [], []

    def _start(self, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            except Exception as error:  # such as a fatal error of an idempotent producer
                self._failed, self._error = self._failed + 1, str(error)

        self._threads.append(threading.Thread(target=run))
        self._threads[-1].start()

    def _keep_buffers_full(self, load: Load) -> None:
        """Serve all producers in one thread, as several would contend for the GIL."""
        targets = itertools.cycle(random.choices(range(load.partitions), k=100_003))
        topic, sent = load.topic, 0
        while not self._is_stopped:
            is_full = True
            for producer in self._producers:
                producer.poll(0)
                produce = producer.produce
                with suppress(BufferError):
                    for partition in itertools.islice(targets, 2000):
                        produce(topic, _VALUE, None, partition)
                        sent += 1
                    is_full = False
            self._acknowledged = sent - sum(map(len, self._producers)) - self._failed
            if is_full:
                time.sleep(0.005)

    def _send_on_schedule(self, load: Load) -> None:
        def record(number: int, error: KafkaError | None, message: Message) -> None:
            if not error:
                self._latencies[number] = (time.monotonic() - start - number / load.rate) * 1000
                self._acknowledged += 1
            self._note_error(error, message)

        start = time.monotonic()
        for number, producer in zip(range(load.messages), itertools.cycle(self._producers)):
            time.sleep(max(0, start + number / load.rate - time.monotonic()))
            partition = random.randrange(load.partitions)
            producer.produce(load.topic, _VALUE, None, partition, partial(record, number))

    def _receive(self, producer: Producer) -> None:
        while not self._is_stopped:
            producer.poll(0.1)

    def _note_error(self, error: KafkaError | None, _message: Message) -> None:
        if error and not self._is_stopped:
            self._failed, self._error = self._failed + 1, error.str()
