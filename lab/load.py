"""Test load: an idempotent producer, and a consumer that checks every message.

Runs in the lab's network (``python -m lab exec -- python -m lab.load …``), bounded in count and
time. Prints a `Report` as JSON. With ``--kept``, it only reads earlier messages.
"""

from __future__ import annotations

import argparse
import json
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Mapping, Set
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

MAX_SECONDS = 1800
READY_S = 300.0  # for brokers that do not answer
# Large batches, as brokers and clients share this machine's CPUs.
GATHER_MS, _TICK_S, _BURST = 50, 0.02, 1000
_UNTIL_FLUSHED_MS = 60_000
# With ZooKeeper, a broker that has just started reports every topic as unknown until the controller
# has sent it the metadata. Java clients ignore that reply. librdkafka fails all queued messages,
# unless it first saw the topic within this time, which exceeds MAX_SECONDS. The documented maximum
# of one hour overflows: librdkafka converts it to microseconds in 32 bits.
_RETRY_UNKNOWN_TOPIC = {"topic.metadata.propagation.max.ms": "2100000"}


@dataclass
class Report:
    """Message counts, and latencies from the produce call to the acknowledgement.

    Up to 70 ms of a latency are the client's: a linger of 50 by default, and a poll every 20.

    ``lost`` messages were acknowledged, but not received. ``stored_unacknowledged`` ones were
    received, although the producer reported a failure.

    ``fault`` says why nothing could be counted. ``client_errors`` are those that the clients
    recovered from, such as a broker's restart.
    """

    sent: int = 0
    acknowledged: int = 0
    received: int = 0
    lost: int = 0
    stored_unacknowledged: int = 0
    duplicated: int = 0
    out_of_order: int = 0
    fault: str = ""
    produce_errors: list[str] = field(default_factory=list)
    client_errors: list[str] = field(default_factory=list)
    seconds: float = 0.0
    messages_per_second: float = 0.0
    latency_p50_ms: float = 0.0
    latency_p99_ms: float = 0.0
    latency_max_ms: float = 0.0

    def compare(self, acknowledged: Set[int], stored: Mapping[int, int]) -> None:
        """Fill in the counts from the messages' sequence numbers.

        :param stored: how often each was received.
        """
        self.acknowledged, self.received = len(acknowledged), len(stored)
        self.lost = len(acknowledged - stored.keys())
        self.stored_unacknowledged = len(stored.keys() - acknowledged)
        self.duplicated = sum(count - 1 for count in stored.values())

    @property
    def good(self) -> bool:
        return 0 < self.sent == self.acknowledged == self.received and not (
            self.fault or self.lost or self.duplicated or self.out_of_order or self.produce_errors
        )


def read_properties(path: Path) -> dict[str, str]:
    """A librdkafka properties file: ``key=value`` lines, ``#`` comments."""
    lines = (line.strip() for line in path.read_text().splitlines())
    pairs = (line.partition("=") for line in lines if line and not line.startswith("#"))
    return {key.strip(): value.strip() for key, _, value in pairs}


def prepare(
    admin: dict[str, str], topic: str, principal: str, partitions: int, replicas: int
) -> None:
    """Create the topic and the principal's ACLs to write and read it, unless they exist."""
    client = AdminClient(dict(admin))
    made = client.create_topics([NewTopic(topic, partitions, replicas)])[topic]
    try:
        made.result(READY_S)
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            raise
    if "security.protocol" not in admin:  # where everybody may do everything
        return
    allowed = [
        (ResourceType.TOPIC, topic, AclOperation.WRITE),
        (ResourceType.TOPIC, topic, AclOperation.READ),
        (ResourceType.TOPIC, topic, AclOperation.DESCRIBE),
        (ResourceType.GROUP, topic, AclOperation.READ),
    ]
    bindings = [
        AclBinding(
            kind, name, ResourcePatternType.LITERAL, principal, "*", operation,
            AclPermissionType.ALLOW,
        )
        for kind, name, operation in allowed
    ]  # fmt: skip
    for created in client.create_acls(bindings).values():
        created.result(READY_S)


def list_acl_removal_arguments(*topics: str) -> list[str]:
    """Return the arguments of `kafka-cli` that remove the undeclared ACLs of `prepare`."""
    resources = [word for topic in topics for word in ("--topic", topic, "--group", topic)]
    return ["acls", "--remove", "--force", *resources]


class _Receiver(threading.Thread):
    """Consumes until sending is complete and the end of each partition is reached."""

    def __init__(
        self, client: dict[str, str], topic: str, run: str, partitions: int, gather_ms: int
    ) -> None:
        super().__init__(daemon=True)
        self.topic, self.run_id = topic, run
        self.seen: dict[int, int] = defaultdict(int)
        self.last: dict[int, int] = {}
        self.out_of_order = 0
        self.errors: list[str] = []
        self.ready = threading.Event()  # set after a fault too
        self.fault = ""
        self.complete = threading.Event()
        self.next: dict[int, int] = {}
        self.consumer = Consumer(
            client
            | {
                "group.id": topic,
                "auto.offset.reset": "latest",
                "enable.auto.commit": "false",
                "fetch.min.bytes": str(1 << 20),
                "fetch.wait.max.ms": str(gather_ms),
                "error_cb": lambda error: self.errors.append(str(error)),
            }
        )
        self.partitions = partitions

    def _ends(self) -> list[TopicPartition]:
        """Return each partition's end offset, waiting for the topic and its ACLs to propagate."""
        deadline = time.monotonic() + READY_S
        while True:
            try:
                # Refresh the metadata: the client caches "unknown topic" for a long time.
                self.consumer.list_topics(self.topic, timeout=10)
                parts = [TopicPartition(self.topic, number) for number in range(self.partitions)]
                for part in parts:
                    part.offset = self.consumer.get_watermark_offsets(part, timeout=10)[1]
                return parts
            except KafkaException:
                if time.monotonic() > deadline:
                    raise
                self.consumer.poll(0.2)

    def run(self) -> None:
        try:
            # Offsets are taken before the first message is sent, so none can be missed by a race.
            ends = self._ends()
            self.next = {part.partition: part.offset for part in ends}
            self.consumer.assign(ends)
            self.ready.set()
            self._receive()
        except Exception as error:
            self.fault = str(error)
        finally:
            self.ready.set()
            self.consumer.close()

    def _receive(self) -> None:
        while True:
            message = self.consumer.poll(0.5)
            if message is None:
                if self.complete.is_set() and all(
                    self.next[part.partition] >= part.offset for part in self._ends()
                ):
                    return
                continue
            if message.error():
                self.errors.append(str(message.error()))
                continue
            value, partition, offset = message.value(), message.partition(), message.offset()
            if value is None or partition is None or offset is None:
                continue
            self.next[partition] = offset + 1
            if not value.startswith(f"{self.run_id}:".encode()):
                continue  # of another producer
            sequence = int(value.split(b":")[1])
            self.seen[sequence] += 1
            if sequence <= self.last.get(partition, -1) and self.seen[sequence] == 1:
                self.out_of_order += 1
            self.last[partition] = max(sequence, self.last.get(partition, -1))


def run(
    client: dict[str, str],
    topic: str,
    *,
    messages: int,
    partitions: int,
    rate: float = 0.0,
    size: int = 100,
    until: Path | None = None,
    compression: str = "none",
    gather_ms: int = GATHER_MS,
    flush: bool = False,
) -> Report:
    """Send and receive at the same time.

    :param messages: the maximum number.
    :param rate: messages per second; 0 for no limit.
    :param size: the approximate size of each value, in bytes.
    :param compression: the producer's ``compression.type``.
    :param gather_ms: the producer's ``linger.ms``.
    :param until: stop once this file exists. ``sending`` is printed on standard error when the
        first messages are acknowledged.
    :param flush: wait for each batch's acknowledgement, which distorts latencies. Otherwise, when a
        leader moves, a batch can overtake one that awaits its retry. librdkafka then takes a new
        epoch, and resends what a broker already has (its issue 4953).
    """
    run_id = f"{time.time_ns():x}"
    report = Report()
    client = client | _RETRY_UNKNOWN_TOPIC
    receiver = _Receiver(client, topic, run_id, partitions, gather_ms)
    receiver.start()
    receiver.ready.wait(READY_S + 30)
    if receiver.fault or not receiver.ready.is_set():
        report.fault = f"the consumer was not ready: {receiver.fault or 'no answer'}"
        report.client_errors = receiver.errors
        return report
    producer = Producer(
        client
        | {
            "enable.idempotence": "true",
            "acks": "all",
            "linger.ms": str(_UNTIL_FLUSHED_MS if flush else gather_ms),
            "compression.type": compression,
            "error_cb": lambda error: report.client_errors.append(str(error)),
        }
        # This makes the duplicates rarer that only *flush* rules out.
        | ({"max.in.flight.requests.per.connection": "1"} if until else {})
    )
    latencies: list[float] = []
    acknowledged: set[int] = set()

    def delivered(sequence: int, started: float) -> Any:
        def callback(error: Any, _message: Any) -> None:
            if error is not None:
                report.produce_errors.append(str(error))
            else:
                acknowledged.add(sequence)
                latencies.append((time.monotonic() - started) * 1000)

        return callback

    padding = "x" * max(0, size - 30)

    def send(count: int) -> None:
        while report.sent < min(count, messages):
            producer.produce(
                topic,
                f"{run_id}:{report.sent}:{padding}".encode(),
                partition=report.sent % partitions,
                on_delivery=delivered(report.sent, time.monotonic()),
            )
            report.sent += 1

    # Latencies exclude connecting and getting a producer ID, which needs ZooKeeper.
    send(partitions)
    producer.flush()
    if until is not None:
        print("sending", file=sys.stderr, flush=True)
    latencies.clear()
    began = time.monotonic()
    while report.sent < messages and time.monotonic() - began < MAX_SECONDS:
        if until is not None and until.exists():
            break
        due = int((time.monotonic() - began) * rate) if rate else report.sent + _BURST
        if flush:
            send(min(due, report.sent + _BURST))
            producer.flush()
            time.sleep(gather_ms / 1000)
            continue
        try:
            send(due)
            producer.poll(0)
        except BufferError:
            producer.poll(0.05)
        if rate:
            # Sleep, as poll can return at once and would keep a CPU busy.
            time.sleep(_TICK_S)
    producer.flush()
    report.seconds = round(time.monotonic() - began, 2)
    receiver.complete.set()
    receiver.join(MAX_SECONDS)
    report.fault = "the consumer hangs" if receiver.is_alive() else receiver.fault
    if until is not None and not until.exists() and not report.fault:
        report.fault = f"the load ended by itself after {report.seconds} s, before it was told to"
    report.compare(acknowledged, dict(receiver.seen))
    report.out_of_order = receiver.out_of_order
    report.client_errors += receiver.errors
    latencies.sort()
    if latencies:
        report.latency_p50_ms = round(latencies[len(latencies) // 2], 1)
        report.latency_p99_ms = round(latencies[int(len(latencies) * 0.99)], 1)
        report.latency_max_ms = round(latencies[-1], 1)
    report.messages_per_second = round(report.acknowledged / max(report.seconds, 0.001), 1)
    return report


def kept(client: dict[str, str], topic: str, expected: int) -> int:
    """Return the number of distinct messages in the topic, up to *expected*."""
    own = {"group.id": topic, "enable.auto.commit": "false", "enable.partition.eof": "true"}
    consumer = Consumer(client | own)
    seen: set[bytes] = set()
    ended: set[int | None] = set()
    try:
        parts = consumer.list_topics(topic, timeout=READY_S).topics[topic].partitions
        consumer.assign([TopicPartition(topic, number, 0) for number in parts])
        while len(seen) < expected and len(ended) < len(parts):
            message = consumer.poll(READY_S)
            if message is None:
                break
            if error := message.error():
                if error.code() == KafkaError._PARTITION_EOF:
                    ended.add(message.partition())
            elif value := message.value():
                seen.add(value)
    finally:
        consumer.close()
    return len(seen)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--admin", type=Path, help="librdkafka properties of an operator")
    parser.add_argument("--client", type=Path, required=True, help="librdkafka properties")
    parser.add_argument("--principal", default="User:demo", help="gets the topic's ACLs")
    parser.add_argument("--topic", default="hello")
    parser.add_argument("--messages", type=int, default=1000)
    parser.add_argument("--partitions", type=int, default=3)
    parser.add_argument("--replicas", type=int, default=3)
    parser.add_argument("--rate", type=float, default=0.0, help="messages a second, 0: no limit")
    parser.add_argument("--size", type=int, default=100, help="bytes a message")
    parser.add_argument("--compression", default="none", help="gzip, lz4, snappy or zstd")
    parser.add_argument(
        "--gather-ms", type=int, default=GATHER_MS, help="linger.ms of the producer"
    )
    parser.add_argument("--until", type=Path, help="end once this file exists")
    parser.add_argument("--flush", action="store_true", help="wait for each batch to be stored")
    parser.add_argument("--kept", action="store_true", help="only count the stored ones")
    arguments = parser.parse_args()
    client = read_properties(arguments.client)
    if arguments.kept:
        try:
            found = kept(client, arguments.topic, arguments.messages)
        except KafkaException as error:
            print(f"topic {arguments.topic} cannot be read: {error}", file=sys.stderr)
            return 1
        print(f"{found} of {arguments.messages} messages are in topic {arguments.topic}")
        return 0 if found == arguments.messages else 1
    if arguments.admin:
        admin, replicas = read_properties(arguments.admin), arguments.replicas
        prepare(admin, arguments.topic, arguments.principal, arguments.partitions, replicas)
    report = run(
        client,
        arguments.topic,
        messages=arguments.messages,
        partitions=arguments.partitions,
        rate=arguments.rate,
        size=arguments.size,
        until=arguments.until,
        compression=arguments.compression,
        gather_ms=arguments.gather_ms,
        flush=arguments.flush,
    )
    print(json.dumps(asdict(report)))
    return 0 if report.good else 1


if __name__ == "__main__":
    sys.exit(main())
