"""The clients of `bench.power_cut`, which runs them inside the lab's network.

    python -m bench.acknowledged send PROPERTIES KIND...
    python -m bench.acknowledged find-lost PROPERTIES

`send` writes numbers, as records, records at full speed, transactions or committed offsets. It prints
a line once each kind is acknowledged and, when its input ends, the acknowledged numbers of each kind
as JSON.
`find-lost` reads that JSON, and prints the numbers that Kafka does not have.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from lab.load import MAX_SECONDS, read_properties

#: Each kind has a topic with this prefix. The offsets are those of its first partition.
TOPIC_PREFIX, PARTITIONS = "cut-", 12
_RECORDS_PER_SECOND = 200
# At full speed, requests are small, so that each connection has many and the disks do not fill.
_FAST = {"batch.num.messages": "4", "queue.buffering.max.messages": "500"}
# Idempotence limits a connection to five unanswered requests.
_FAST_PRODUCERS = [_FAST, _FAST | {"enable.idempotence": "false"}] * 2
# About 20 MB for each cut.
_MAX_FAST_RECORDS = 500_000
_PATIENCE_S = 300
# After a restart, the end of a partition can lag until its followers have fetched.
_SETTLE_S = 30
_OFFSETS = TopicPartition(f"{TOPIC_PREFIX}offsets", 0)
_Client = dict[str, str]


def _count_from_now() -> Iterator[int]:
    """Return numbers above those of any earlier run, for a limited time.

    Each is a time in microseconds that precedes its use.
    """
    deadline = time.monotonic() + MAX_SECONDS
    numbers = itertools.count(time.time_ns() // 1000)
    return itertools.takewhile(lambda _: time.monotonic() < deadline, numbers)


def _note(
    acknowledge: Callable[[int], None], number: int, error: KafkaError | None, _record: object
) -> None:
    if not error:
        acknowledge(number)


def _send_records(client: _Client, acknowledge: Callable[[int], None]) -> None:
    producer = Producer(client)
    for number in _count_from_now():
        value, partition = f"{number:<1024}", number % PARTITIONS
        note = partial(_note, acknowledge, number)
        producer.produce(f"{TOPIC_PREFIX}records", value, None, partition, note)
        time.sleep(1 / _RECORDS_PER_SECOND)
        producer.poll(0)


def _send_fast_records(client: _Client, acknowledge: Callable[[int], None]) -> None:
    producers = [Producer(client | settings) for settings in _FAST_PRODUCERS]
    numbers = itertools.islice(_count_from_now(), _MAX_FAST_RECORDS)
    topic, number = f"{TOPIC_PREFIX}fast-records", next(numbers, None)
    while number is not None:
        for producer in producers:
            producer.poll(0)
            with suppress(BufferError):
                while number is not None:
                    note = partial(_note, acknowledge, number)
                    producer.produce(topic, str(number), None, number % PARTITIONS, note)
                    number = next(numbers, None)
        time.sleep(0.005)


def _start_transactional_producer(client: _Client) -> Producer:
    """Return the producer, once Kafka has ended the transaction of its predecessor."""
    producer = Producer(client | {"transactional.id": "cut"})
    producer.init_transactions(_PATIENCE_S)
    return producer


def _send_transactions(client: _Client, acknowledge: Callable[[int], None]) -> None:
    producer = _start_transactional_producer(client)
    for number in _count_from_now():
        producer.begin_transaction()
        producer.produce(f"{TOPIC_PREFIX}transactions", str(number), None, number % PARTITIONS)
        producer.commit_transaction()
        acknowledge(number)


def _send_offsets(client: _Client, acknowledge: Callable[[int], None]) -> None:
    consumer = Consumer(client | {"group.id": "cut"})
    for number in _count_from_now():
        with suppress(KafkaException):  # the coordinator is still loading
            position = TopicPartition(_OFFSETS.topic, _OFFSETS.partition, number)
            (result,) = consumer.commit(offsets=[position], asynchronous=False) or ()
            if not result.error:
                acknowledge(number)
        time.sleep(0.02)


SENDERS = {
    "records": _send_records,
    "fast-records": _send_fast_records,
    "transactions": _send_transactions,
    "offsets": _send_offsets,
}


def _send(client: _Client, kinds: Sequence[str]) -> None:
    acknowledged: dict[str, list[int]] = {kind: [] for kind in kinds}
    for kind, numbers in acknowledged.items():
        threading.Thread(target=SENDERS[kind], args=(client, numbers.append), daemon=True).start()
    deadline = time.monotonic() + _PATIENCE_S
    while not all(acknowledged.values()):
        if time.monotonic() > deadline:
            os._exit(1)
        time.sleep(0.1)
    print("sending", flush=True)
    sys.stdin.read()
    print(json.dumps({kind: [*numbers] for kind, numbers in acknowledged.items()}), flush=True)
    os._exit(0)  # the clients would wait for the brokers


def _find_lost(client: _Client, kind: str, numbers: Sequence[int]) -> list[int]:
    settings = {"group.id": "cut", "enable.auto.commit": "false", "enable.partition.eof": "true"}
    with closing(Consumer(client | settings)) as consumer:
        if kind == "offsets":
            committed = _read_committed_offset(consumer)
            return [number for number in numbers if number > committed]
        if kind == "transactions":
            _start_transactional_producer(client)
        consumer.assign(_find_first_offsets(consumer, TOPIC_PREFIX + kind, min(numbers) // 1000))
        missing, ended = {*numbers}, set[int | None]()
        while missing and (
            record := consumer.poll(_SETTLE_S if len(ended) == PARTITIONS else _PATIENCE_S)
        ):
            if not (error := record.error()):
                missing.discard(int(record.value() or 0))
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(record.partition())
        return sorted(missing)


def _find_first_offsets(consumer: Consumer, topic: str, since_ms: int) -> list[TopicPartition]:
    """Return where to find the records since that time: at the start, unless Kafka knows better."""
    times = [TopicPartition(topic, number, since_ms) for number in range(PARTITIONS)]
    with suppress(KafkaException):  # a partition has no leader yet
        found = consumer.offsets_for_times(times, _SETTLE_S)
        return [
            TopicPartition(topic, it.partition, 0 if it.error else max(it.offset, 0))
            for it in found
        ]
    return [TopicPartition(topic, number, 0) for number in range(PARTITIONS)]


def _read_committed_offset(consumer: Consumer) -> int:
    deadline = time.monotonic() + _PATIENCE_S
    while time.monotonic() < deadline:
        with suppress(KafkaException):  # the coordinator is still loading
            (position,) = consumer.committed([_OFFSETS], _PATIENCE_S)
            if not position.error:
                return position.offset
        time.sleep(1)
    raise SystemExit("the committed offset could not be read")


def main() -> None:
    command, properties, *kinds = sys.argv[1:]
    client = read_properties(Path(properties)) | {"log_level": "2"}  # not each attempt to connect
    if command == "send":
        _send(client, kinds)
    acknowledged = json.load(sys.stdin)
    with ThreadPoolExecutor() as pool:
        lost = pool.map(partial(_find_lost, client), acknowledged, acknowledged.values())
        print(json.dumps(dict(zip(acknowledged, lost, strict=True))))


if __name__ == "__main__":
    main()
