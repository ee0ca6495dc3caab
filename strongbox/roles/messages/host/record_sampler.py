"""Reads the first bytes of recent records on a broker."""

from __future__ import annotations

import random
import re
import subprocess
from contextlib import suppress
from typing import NamedTuple

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.partition_offsets import EARLIEST, LATEST, Offsets, fetch_partition_offsets
from strongbox.protocol.record_batches import fetch_batches

#: The head of a sample that has no value, such as a tombstone.
NULL = "strongbox-null"
_HEAD_BYTES = 1000
#: For Kafka Streams' internal topics in which one value can hold several messages.
FRAMED_BYTES = 1 << 20
# Kafka's tools unpack libraries, so they get a tmpfs: verification must not change a host.
# The formatter is configured by a file: 4.4 warns on standard output about the options for that,
# and 3.9 lacks the newer ones.
_ON_TMPFS = f"""set -e; mount -t tmpfs -o mode=1777 tmpfs "$1"
(umask 022; printf '%s\\n' line.separator= null.literal={NULL} >"$1/printed")
shift; exec kafka-cli "$@"
"""


class RecordSample(NamedTuple):
    topic: str
    head: bytes


def sample_records(
    topics: str, most: int, folder: str, connection: ServerConnection | None = None
) -> list[RecordSample]:
    """Return a recent record's first bytes from each of some random partitions that have records.

    :param topics: a regular expression for the topic names.
    :param most: the maximum number of partitions to sample.
    :param folder: the broker's temporary directory.
    :param connection: to all brokers, which saves the start of a JVM for each record.
    """
    if connection:
        with suppress(OSError, ProtocolError):
            return _sample_from_leaders(connection, topics, most)
    # Kafka's tools wait for elections, and explain a failure.
    first, last = (_read_offsets(folder, *it) for it in (("--time", "earliest"), ()))
    return [_read_record(folder, *it) for it in _choose_positions(first, last, topics, most)]


def _choose_positions(
    first: Offsets, last: Offsets, topics: str, most: int
) -> list[tuple[str, int, int]]:
    """Return a topic, partition and offset for each sample."""
    # Two offsets before the end, as the last may be a transaction marker instead of a message.
    starts = [
        (topic, partition, max(last[topic, partition] - 2, offset))
        for (topic, partition), offset in first.items()
        if re.fullmatch(topics, topic) and last.get((topic, partition), 0) > offset
    ]
    return random.sample(starts, min(most, len(starts)))


def _sample_from_leaders(
    connection: ServerConnection, topics: str, most: int
) -> list[RecordSample]:
    """:raises OSError, ProtocolError: unless every leader has answered."""
    metadata = query_any_server(connection, fetch_cluster_metadata)
    wanted = [it for it in metadata.partitions if re.fullmatch(topics, it.topic)]
    first, last = fetch_partition_offsets(connection, metadata, wanted, EARLIEST, LATEST)
    leaders = {(it.topic, it.number): metadata.brokers[it.leader] for it in wanted}
    connect_to, samples = make_server_connect_function(connection), []
    for topic, partition, start in _choose_positions(first, last, topics, most):
        with connect_to(leaders[topic, partition]) as ask:
            batches = fetch_batches(ask, topic, partition, start)
            values = (value for it in batches for offset, value in it.values if offset >= start)
            samples.append(_make_sample(topic, next(values, NULL.encode())))
    return samples


def _make_sample(topic: str, value: bytes) -> RecordSample:
    limit = FRAMED_BYTES if topic.endswith(("-changelog", "-repartition")) else _HEAD_BYTES
    return RecordSample(topic, value[:limit])


def _read_offsets(folder: str, *options: str) -> Offsets:
    done = _run_kafka_cli(folder, "get-offsets", *options)
    # It also fails if there is no topic at all.
    if done.returncode and b"not match any topic-partitions" not in done.stderr:
        raise CallError(f"kafka-cli get-offsets failed: {_describe_failure(done)}")
    lines = re.findall(r"^(\S+):(\d+):(\d+)$", done.stdout.decode(errors="replace"), re.M)
    return {(topic, int(partition)): int(offset) for topic, partition, offset in lines}


def _read_record(folder: str, topic: str, partition: int, offset: int) -> RecordSample:
    position = ["--topic", topic, "--partition", str(partition), "--offset", str(offset)]
    limits = ["--max-messages", "1", "--timeout-ms", "60000"]
    formatter = ["--formatter-config", f"{folder}/printed"]
    done = _run_kafka_cli(folder, "console-consumer", *position, *limits, *formatter)
    if not done.stdout:
        raise CallError(
            f"no record could be read from {topic}-{partition}: {_describe_failure(done)}"
        )
    return _make_sample(topic, done.stdout)


def _run_kafka_cli(folder: str, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    command = ["unshare", "--mount", "sh", "-c", _ON_TMPFS, "sh", folder, *arguments]
    return subprocess.run(command, capture_output=True, check=False)


def _describe_failure(done: subprocess.CompletedProcess[bytes]) -> str:
    first_line = done.stderr.decode(errors="replace").strip().partition("\n")[0]
    return first_line[:300] or f"exit status {done.returncode}"
