"""Mirroring lag and resume offsets, with two real brokers. The tests act as MirrorMaker."""

import json
import struct
import subprocess
import sys
import time
from contextlib import closing
from datetime import UTC, datetime

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from tests.machine.conftest import running
from tests.support.execution.speed import HANGS_S, nobody, until
from tests.support.execution.thorough import takes_long

pytestmark = takes_long
NOTES, SYNCS = "mm2-offsets.east.internal", "mm2-offset-syncs.west.internal"
OWN_TIME = {"message.timestamp.type": "LogAppendTime"}
START = int(time.time()) - 3600  # recent, as retention is one week


class Site:
    def __init__(self, broker, *topics):
        self.settings = {"bootstrap.servers": broker.address, "acks": "all", "log_level": 0}
        broker.create_topics(*(NewTopic(*it[:2], config=dict(it[2:])) for it in topics))
        self.producer = Producer(self.settings)

    def write(self, *values, number=0, topic="copied"):
        """Produce numbers with timestamps derived from them, so equal values have equal times."""
        for value in values:
            at = 1000 * (START + int(value))
            self.producer.produce(topic, value, partition=number, timestamp=at)
        self.producer.flush()


@pytest.fixture(scope="module")
def sites(broker, libs, tmp_path_factory):
    with running(libs, tmp_path_factory.mktemp("west")) as other:
        east = Site(broker, ("copied", 2), ("lost", 1), ("timed", 1), ("placed", 2), (SYNCS, 1))
        west = Site(
            other, ("copied", 2), ("timed", 1, *OWN_TIME.items()), ("placed", 2), (NOTES, 3)
        )
        yield east, west


@pytest.fixture
def say(sites, tmp_path):
    def say(resume=False, topics=("copied",), down="", **more):
        files = []
        for name, site in zip(("east", "west"), sites, strict=True):
            address = down if down and name == "east" else site.settings["bootstrap.servers"]
            files.append((name, str(tmp_path / name)))
            (tmp_path / name).write_text(f"bootstrap.servers = {address}\n")
        asked = {"sides": files, "topics": {"east": topics, "west": []}, "resume": resume}
        result = subprocess.run(
            [sys.executable, "-m", "strongbox.workflows.mirror.progress"],
            input=json.dumps(asked | more), capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert result.returncode == bool(result.stderr), result.stderr
        return result.stdout + result.stderr

    return say


def test_unmirrored_messages_are_counted_and_resuming_copies_no_duplicates(sites, say):
    east, west = sites

    def notes():
        """Return the offset at which MirrorMaker would resume, for each partition."""
        consumer = Consumer(west.settings | {"group.id": "notes", "enable.partition.eof": True})
        consumer.assign([TopicPartition(NOTES, number, 0) for number in range(3)])
        found, ends = {}, 0
        while ends < 3:
            message = consumer.poll(HANGS_S)
            ends += bool(message.error())
            if not message.error():
                found[message.key()] = json.loads(message.value())["offset"]
        consumer.close()
        key = '["MirrorSourceConnector",{"cluster":"east","partition":%d,"topic":"copied"}]'
        return [found[(key % number).encode()] + 1 for number in (0, 1)]

    east.write("1", "2", "2", "2", "3")
    east.write("7", number=1)
    assert say() == "copied: 6 messages are not mirrored to west yet\n"
    west.write("1", "2", "2")
    assert say() == "copied: 3 messages are not mirrored to west yet\n"
    assert say(resume=True) == "copied: west will receive 3 remaining messages, and all new ones\n"
    assert notes() == [3, 0]

    # Aborted records are never mirrored. While a transaction is open, its records and all later
    # ones count as lag.
    own = {"transactional.id": "bills", "transaction.timeout.ms": 900_000}  # never times out
    bills = Producer(east.settings | own)
    bills.init_transactions()
    bills.begin_transaction()
    bills.produce("copied", "taken back", partition=1)
    bills.flush()
    east.write("8", number=1)
    assert say() == "copied: 5 messages are not mirrored to west yet\n"
    bills.abort_transaction()  # returns before the broker writes the abort marker
    last = TopicPartition("copied", 1)
    with closing(Consumer(east.settings | {"group.id": "stable"})) as stable:
        until(lambda: stable.get_watermark_offsets(last, HANGS_S)[1] > 1, "the abort marker")
    assert say() == "copied: 4 messages are not mirrored to west yet\n"

    west.write("2", "3", "4")
    assert "west has messages that east does not have" in say(resume=True)
    east.write("4", "5")
    west.write("7", "8", number=1)
    assert say(resume=True) == "copied: west will receive 1 remaining messages, and all new ones\n"
    assert notes() == [6, 3]

    assert "nothing: there is no such topic in east" in say(topics=["nothing"])
    with nobody() as (host, port):
        gone = say(down=f"{host}:{port}")
        at = datetime.fromtimestamp(START + 8, UTC)
        assert f"copied: the last message in west was written {at:%Y-%m-%d %H:%M:%S} UTC" in gone
        assert "east does not answer" in gone


def test_resume_resets_the_mirrormaker_offset_syncs_recorded_for_a_lost_cluster(sites, say):
    """The offset syncs are stored on the other cluster, so they outlive the lost one."""
    east, west = sites
    east.write("1", "2", "3", topic="lost")
    assert "lost: west will receive 3 remaining messages" in say(resume=True, topics=["lost"])

    # A topic that was first mirrored from west, where it has LogAppendTime timestamps.
    west.write("1", "2", topic="timed")
    _copy(west, east, "timed")
    east.write("3", topic="timed")
    assert "timed: west will receive 1 remaining messages" in say(resume=True, topics=["timed"])
    _copy(east, west, "timed", 2)
    assert say(topics=["timed"]) == "timed: 0 messages are not mirrored to west yet\n"

    noted = [(it.key(), struct.unpack(">qq", it.value())) for it in _all(east, SYNCS)]
    lost, timed = (struct.pack(">h", len(name)) + name + bytes(4) for name in (b"lost", b"timed"))
    assert noted[-2:] == [(lost, (-1, -1)), (timed, (1, 1))]


def test_resume_writes_source_offsets_to_a_file_for_connect_workers(sites, say, tmp_path):
    east, west = sites
    file = tmp_path / "places/mirror-east.json"
    asked = {"resume": True, "places": {"west": (str(file), "pyinfra")}}
    east.write("1", "2", "3", topic="placed")
    west.write("1", "2", topic="placed")
    assert "pyinfra" not in say(topics=["placed", "nothing"], **asked)
    assert not file.exists()
    assert say(topics=["placed"], **asked).splitlines() == [
        "placed: west will receive 1 remaining messages, and all new ones",
        "to resume the workers of west from these offsets, run: pyinfra --data "
        f"connectors_offsets={file.parent}",
    ]
    # west has no message of the second partition yet.
    of = {"cluster": "east", "topic": "placed"}
    assert json.loads(file.read_text())["offsets"] == [
        {"partition": of | {"partition": number}, "offset": {"offset": after}}
        for number, after in enumerate((1, 1 << 62))
    ]


def _copy(source, target, topic, first=0):
    """Copy messages with their timestamps, as MirrorMaker does."""
    for message in _all(source, topic, first):
        target.producer.produce(topic, message.value(), timestamp=message.timestamp()[1])
    target.producer.flush()


def _all(site, topic, first=0):
    consumer = Consumer(site.settings | {"group.id": "all", "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, 0, first)])
    found = []
    while not (message := consumer.poll(HANGS_S)).error():
        found.append(message)
    consumer.close()
    return found
