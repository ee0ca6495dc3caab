"""Reads the first bytes of recent records on a broker."""

from __future__ import annotations

import random
import re
import subprocess
from typing import NamedTuple

from strongbox.engine.host.probe_helpers import CallError

NULL = "strongbox-null"
_HEAD_BYTES = 1000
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


def sample_records(topics: str, most: int, folder: str) -> list[RecordSample]:
    """Return a recent record's first bytes from each of some random partitions that have records.

    :param topics: a regular expression for the topic names.
    :param most: the maximum number of partitions to sample.
    :param folder: the broker's temporary directory.
    """
    first, last = (_read_offsets(folder, *it) for it in (("--time", "earliest"), ()))
    # Two offsets before the end, as the last may be a transaction marker instead of a message.
    starts = [
        (topic, partition, max(last[topic, partition] - 2, offset))
        for (topic, partition), offset in first.items()
        if re.fullmatch(topics, topic) and last.get((topic, partition), 0) > offset
    ]
    return [_read_record(folder, *it) for it in random.sample(starts, min(most, len(starts)))]


def _read_offsets(folder: str, *options: str) -> dict[tuple[str, str], int]:
    done = _run_kafka_cli(folder, "get-offsets", *options)
    # It also fails if there is no topic at all.
    if done.returncode and b"not match any topic-partitions" not in done.stderr:
        raise CallError(f"kafka-cli get-offsets failed: {_describe_failure(done)}")
    lines = re.findall(r"^(\S+):(\d+):(\d+)$", done.stdout.decode(errors="replace"), re.M)
    return {(topic, partition): int(offset) for topic, partition, offset in lines}


def _read_record(folder: str, topic: str, partition: str, offset: int) -> RecordSample:
    done = _run_kafka_cli(
        folder, "console-consumer", "--topic", topic, "--partition", partition,
        "--offset", str(offset), "--max-messages", "1", "--timeout-ms", "60000",
        "--formatter-config", f"{folder}/printed",
    )  # fmt: skip
    if not done.stdout:
        raise CallError(
            f"no record could be read from {topic}-{partition}: {_describe_failure(done)}"
        )
    return RecordSample(topic, done.stdout[:_HEAD_BYTES])


def _run_kafka_cli(folder: str, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    command = ["unshare", "--mount", "sh", "-c", _ON_TMPFS, "sh", folder, *arguments]
    return subprocess.run(command, capture_output=True, check=False)


def _describe_failure(done: subprocess.CompletedProcess[bytes]) -> str:
    first_line = done.stderr.decode(errors="replace").strip().partition("\n")[0]
    return first_line[:300] or f"exit status {done.returncode}"
