"""Kafka's own code reads crafted batches through strongbox's codecs, without a broker."""

import gzip
import os
import struct
import subprocess
from pathlib import Path

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from tests.support.execution.speed import JAVA
from tests.support.local.software import jars

PROJECT = Path(__file__).parents[2]
GZIP, SNAPPY, LZ4, ZSTD = 1, 2, 3, 4
RECORD = bytes([16, 0, 0, 0, 2, *b"k", 2, *b"v", 0])
MANY = 50_000
SNAPPY_HEADER = b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1)
SNAPPY_EMPTY = b"\0\0\0\1\0"
SNAPPY_RECORD = b"\0\0\0\x0b\x09\x20" + RECORD
LZ4_HEADER = bytes.fromhex("04224d18604082")
LZ4_RECORD = b"\x09\0\0\x80" + RECORD + bytes(4)
ZSTD_EMPTY = bytes.fromhex("28b52ffd2000010000")
ZSTD_RECORD = bytes.fromhex("28b52ffd2009490000") + RECORD
READ, REJECTED = {"1"}, {"InvalidRecordException"}
# With both outcomes, the decoder decides: not every Java recurses on gzip members.
CASES = {
    "snappy": (SNAPPY, SNAPPY_HEADER + SNAPPY_RECORD, READ),
    "snappy-headers": (SNAPPY, SNAPPY_HEADER * MANY + SNAPPY_RECORD, REJECTED),
    "snappy-later-headers":
        (SNAPPY, SNAPPY_HEADER + SNAPPY_RECORD + SNAPPY_HEADER * MANY, REJECTED),
    "snappy-blocks": (SNAPPY, SNAPPY_HEADER + SNAPPY_EMPTY * MANY + SNAPPY_RECORD, READ),
    "snappy-streams": (SNAPPY, (SNAPPY_HEADER + SNAPPY_EMPTY) * MANY + SNAPPY_RECORD, READ),
    "gzip":
        (GZIP, b"".join(gzip.compress(bytes([it])) + gzip.compress(b"") for it in RECORD), READ),
    "gzip-members": (GZIP, gzip.compress(b"") * MANY + gzip.compress(RECORD), READ | REJECTED),
    "lz4": (LZ4, LZ4_HEADER + LZ4_RECORD, READ),
    "lz4-blocks": (LZ4, LZ4_HEADER + b"\1\0\0\0\0" * MANY + LZ4_RECORD, READ | REJECTED),
    "zstd": (ZSTD, ZSTD_RECORD, READ),
    "zstd-frames": (ZSTD, ZSTD_EMPTY * MANY + ZSTD_RECORD, READ | REJECTED),
}  # fmt: skip


@pytest.mark.parametrize("kafka", [KAFKA_3, KAFKA_4], ids=lambda kafka: kafka.version)
def test_series_of_empty_parts_overflows_the_stack_in_no_codec(kafka, tmp_path):
    libs = jars(kafka)
    java = PROJECT / "strongbox/java"
    release = java / ("kafka3" if any(libs.glob("zookeeper-*.jar")) else "kafka4")
    names = ("kafka-clients", "slf4j-api", "snappy", "lz4", "zstd")
    path = os.pathsep.join(str(jar) for name in names for jar in libs.glob(f"{name}-*"))
    shared = (it for it in java.glob("kafka/compression/*.java") if it.stem != "CodecTrial")
    subprocess.run(
        [*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-d", tmp_path, "-cp", path,
         PROJECT / "tests/data/ReadBatches.java", *shared,
         release / "Compression.java", release / "LimitedCodec.java"], check=True,
    )  # fmt: skip
    for name, (codec, data, _) in CASES.items():
        body = struct.pack(">ibIhiqqqhii", -1, 2, 0, codec, 0, 0, 0, -1, -1, -1, 1) + data
        (tmp_path / name).write_bytes(struct.pack(">qi", 0, len(body)) + body)
    command = [*JAVA, "-cp", f".:{path}", "ReadBatches", *CASES]
    lines = subprocess.check_output(command, cwd=tmp_path, text=True).splitlines()
    outcomes = zip(CASES, lines, strict=True)
    assert {name: line for name, line in outcomes if line not in CASES[name][2]} == {}
