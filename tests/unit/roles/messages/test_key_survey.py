"""The survey of the keys in stored records, on simulated partitions."""

import random
from contextlib import nullcontext
from itertools import count
from types import SimpleNamespace

import pytest
from strongbox_messages.session_header import SessionHeader

from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.record_batches import Batch
from strongbox.roles.messages.host import key_survey
from strongbox.roles.messages.host.key_survey import (
    MAX_KEYS,
    MAX_SPANS,
    KeySpan,
    PartitionKeys,
    list_origins,
    read_keys,
)
from strongbox.roles.messages.host.plaintext_search import OffsetRange
from strongbox.roles.messages.stored_keys import survey_stored_keys
from tests.support.roles.messages.readers import Readers


def message(scheme, key_id, version, writer="shop"):
    header = SessionHeader(bytes(16), "lab", "orders", writer, scheme, key_id, version, b"wrapped")
    return header.pack() + bytes(32 + 64 + 12 + 16)


def list_keys(value, headers):
    return (it.key for it in list_origins(value, headers))


def age_key(number):
    return f"age:orders,{number:016x}"


class Topic:
    """Has batches of two offsets, and returns two in a fetch, as Kafka does from its log start."""

    def __init__(self, known, partitions=2):
        self.known, self.baseline, self.id, self.fetches = known, [], 0, 0
        self.records = [{} for _ in range(partitions)]
        self.starts, self.ends = [0] * partitions, [0] * partitions
        self.failing = None

    def append(self, partition, version):
        self.records[partition][self.ends[partition]] = version
        self.ends[partition] += 1

    def list_stored(self):
        partitions = zip(self.records, self.starts, strict=True)
        return {age_key(it[at]) for it, start in partitions for at in it if at >= start}

    def fetch(self, wanted):
        self.fetches += 1
        number = wanted.partition
        if number == self.failing or not self.starts[number] <= wanted.start <= self.ends[number]:
            raise ProtocolError("it failed")
        first = wanted.start - wanted.start % 2
        for base in range(first, min(first + 4, self.ends[number]), 2):
            offsets = [at for at in (base, base + 1) if at in self.records[number]]
            versions = [(at, f"{self.records[number][at]:016x}") for at in offsets]
            values = [
                (at, message("age", "orders", version, f"w{at % 3}")) for at, version in versions
            ]
            yield Batch(min(base + 2, self.ends[number]), values)

    def survey(self, steps=10_000):
        ranges = [
            OffsetRange("orders", f"id{self.id}", number, start, end)
            for number, (start, end) in enumerate(zip(self.starts, self.ends, strict=True))
        ]
        taken, self.fetches = count(), 0
        stored = survey_stored_keys(
            self.known,
            self.baseline,
            lambda _, before: read_keys(ranges, before, self.fetch, lambda: next(taken) < steps),
        )
        self.baseline = stored.format_baseline()
        return stored.group_by_topic()["orders"]


@pytest.fixture
def topic(tmp_path):
    folder = Readers(tmp_path)
    folder.declare("billing", "b")
    return Topic(folder.known)


@pytest.mark.parametrize("seed", range(100))
def test_stored_key_is_never_dropped_and_a_removed_one_is_never_seen(topic, seed):
    draw = random.Random(seed)
    random.seed(seed)
    for _ in range(60):
        number = draw.randrange(2)
        match draw.choice(["write", "write", "expire", "compact", "survey", "survey", "recreate"]):
            case "write":
                version = draw.randrange(6)
                for _ in range(draw.randrange(8)):
                    topic.append(number, version)
            case "expire":
                topic.starts[number] = draw.randint(topic.starts[number], topic.ends[number])
            case "compact":
                records = topic.records[number]
                topic.records[number] = {at: records[at] for at in records if draw.random() < 0.5}
            case "recreate" if draw.random() < 0.2:
                topic.id += 1
                topic.records, topic.starts, topic.ends = [{}, {}], [0, 0], [0, 0]
            case "survey":
                topic.failing = draw.choice([None, None, number])
                keys = topic.survey(draw.choice([0, 1, 3, 10_000]))
                assert keys.seen <= topic.list_stored()
                assert keys.unread or topic.list_stored() <= keys.seen | keys.earlier
    topic.failing = None
    keys = topic.survey()
    assert keys.seen == keys.seen | keys.earlier == topic.list_stored() and not keys.unread


def test_large_topic_is_read_in_several_surveys_and_only_once(topic):
    for offset in range(4000):
        topic.append(offset % 2, offset // 2000)
    first = topic.survey(steps=10)
    assert first.seen == {age_key(0)} and first.unread == 3960
    assert not topic.survey().unread
    assert topic.survey().seen == {age_key(0), age_key(1)} and topic.fetches == 2


def test_partition_that_became_shorter_is_read_again(topic):
    for _ in range(5):
        topic.append(0, 1)
    topic.survey()
    topic.records[0], topic.ends[0] = {0: 2}, 1
    assert topic.survey().seen == {age_key(2)}


def test_made_up_keys_leave_the_partition_unread(topic):
    for version in range(2 * MAX_KEYS):
        topic.append(0, version)
    keys = topic.survey()
    assert len(keys.seen) <= MAX_KEYS and keys.unread and "more than 100 keys" in keys.problem


def test_made_up_writers_leave_the_partition_unread():
    values = [(at, message("vault", "a", "1", f"w{at}")) for at in range(MAX_SPANS + 1)]
    stored = OffsetRange("orders", "id", 0, 0, len(values))
    (found,) = read_keys([stored], [], lambda _: [Batch(len(values), values)], lambda: True)
    assert found.offsets == stored and "pairs of key and writer" in found.problem


def test_baseline_without_writers_is_read_again(topic):
    topic.append(0, 1)
    topic.baseline = [f"orders id0 0 1 0:0:{age_key(2)}", "orders id0 1 0"]
    keys = topic.survey()
    assert keys.seen == {age_key(1)} and not keys.earlier


def test_keys_are_found_in_frames_and_not_in_other_values():
    arn = "arn:aws:kms:eu-west-1:111122223333:key/1234"
    framed = b"\1\0" + message("vault", "transit/a", "3") + b"\0" + message("aws-kms", arn, "")
    assert [*list_keys(framed, {})] == ["vault:transit/a", f"aws-kms:{arn}"]
    for value in (b"", b"text", b"\xf8SB\x01", b"\xf8SB\x01\xff\xff" + bytes(40), framed[:40]):
        assert [*list_keys(value, {})] == []


@pytest.mark.parametrize(("name", "key"), [("other", age_key(1)), ("orders", "age:a b")])
def test_reply_with_other_topics_or_keys_is_not_believed(topic, name, key):
    topic.append(0, 1)
    topic.survey()
    reply = [PartitionKeys(OffsetRange(name, "id0", 0, 1, 1), [KeySpan(key, 0, 0, True)])]
    stored = survey_stored_keys(topic.known, topic.baseline, lambda *_: reply)
    assert "impossible" in stored.problem and stored.format_baseline() == topic.baseline


@pytest.mark.parametrize("offsets", [(0, 9, 1), (0, -1, 1)])
def test_reply_with_impossible_offsets_is_not_believed(topic, offsets):
    reply = [PartitionKeys(OffsetRange("orders", "id0", *offsets), [])]
    assert "impossible" in survey_stored_keys(topic.known, [], lambda *_: reply).problem


def test_made_up_headers_take_little_memory_and_hide_no_key():
    made_up = b"".join(b"\xf8SB\x01\xff\xff" + number.to_bytes(4) for number in range(10_000))
    longest = SessionHeader(
        bytes(16), "d" * 64, "t" * 249, "w" * 64, "vault", "k" * 255, "1" * 128, bytes(16384)
    )
    headers = {}
    value = made_up + longest.pack() + bytes(32 + 64 + 12 + 16)
    assert [*list_keys(value, headers)] == ["vault:" + "k" * 255]
    assert sum(map(len, headers)) < 8 << 20


def test_batches_of_a_fetch_are_decompressed_only_up_to_a_limit(monkeypatch):
    """A fetch of 4 MiB can expand to many gigabytes."""
    decoded, value = [], bytes(24 << 20)

    def fetch_batches(_ask, _topic, _partition, offset):
        decoded.append(0)
        for at in range(offset, 12):
            decoded[-1] += len(value)
            yield Batch(at + 1, [(at, message("age", "orders", f"{at:016x}")), (at, value)])

    leader = SimpleNamespace(topic="orders", number=0, leader=1)
    replies = {
        "fetch_topic_ids": {},
        "list_offset_ranges": [OffsetRange("orders", "id", 0, 0, 12)],
        "query_any_server": SimpleNamespace(brokers={1: "kafka1:9092"}, partitions=[leader]),
        "make_server_connect_function": nullcontext,
    }
    for name, reply in replies.items():
        monkeypatch.setattr(key_survey, name, lambda *_, reply=reply: reply)
    monkeypatch.setattr(key_survey, "fetch_batches", fetch_batches)
    (found,) = key_survey.survey_keys(None, "orders", [], 3600)
    assert [it.key for it in found.spans] == [*map(age_key, range(12))]
    assert max(decoded) < 64 << 20
