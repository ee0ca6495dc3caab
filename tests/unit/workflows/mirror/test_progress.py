"""Measuring mirror lag, also after MirrorMaker restarts and partition leader changes."""

import json
from types import SimpleNamespace

import pytest
from confluent_kafka import (
    TIMESTAMP_CREATE_TIME,
    TIMESTAMP_LOG_APPEND_TIME,
    KafkaError,
    KafkaException,
)
from hypothesis import given
from hypothesis import strategies as st

from strongbox.workflows.mirror import progress
from strongbox.workflows.mirror.progress import (
    ClusterClient,
    PartitionRange,
    find_unmirrored_ranges,
    report_last_mirrored_time,
)
from tests.support.execution.thorough import examples

PARTS = [PartitionRange(0, 0, 2)]


@pytest.fixture
def side(monkeypatch):
    def make(**answers):
        monkeypatch.setattr(progress, "Consumer", lambda _: SimpleNamespace(**answers))
        return ClusterClient("east", {})

    return make


def make_message(offset, code=None):
    fields = {"partition": 0, "offset": offset, "error": code and KafkaError(code), "key": b"",
            "value": b"", "timestamp": (TIMESTAMP_LOG_APPEND_TIME, 1_700_000_000_000)}  # fmt: skip
    return SimpleNamespace(**{name: lambda value=value: value for name, value in fields.items()})


def test_partition_is_read_to_its_end_despite_a_premature_eof(side):
    messages = iter([make_message(0), make_message(1, KafkaError._PARTITION_EOF), make_message(1)])
    east = side(assign=lambda _: None, poll=lambda _: next(messages))
    assert [
        message.offset() for message in east.read_messages_in_ranges("orders", PARTS, set())
    ] == [0, 1]


def test_partition_whose_leader_does_not_answer_raises_instead_of_counting_as_mirrored(side):
    """In a failed lookup, the offset field still holds the timestamp that was requested."""
    asked = SimpleNamespace(partition=0, offset=1_700_000_000_000,
                            error=KafkaError(KafkaError.NOT_LEADER_FOR_PARTITION))  # fmt: skip
    east = side(offsets_for_times=lambda *_: [asked])
    with pytest.raises(KafkaException):
        east.narrow_ranges_by_time("orders", PARTS, {0: 1_700_000_000_000})


def test_time_of_the_last_mirrored_message_is_reported(side):
    there = SimpleNamespace(error=None, partitions=[0])
    west = side(list_topics=lambda *_: SimpleNamespace(topics={"orders": there}),
                get_watermark_offsets=lambda *_: (0, 1), assign=lambda _: None,
                poll=lambda _: make_message(0))  # fmt: skip
    assert (
        "was written 2023-11-14 22:13:20 UTC"
        in report_last_mirrored_time("orders", ClusterClient("east", {}), west).line
    )


def test_mirror_lag_is_printed_as_json_even_if_a_cluster_is_down(side, monkeypatch, tmp_path):
    there = SimpleNamespace(error=None, partitions=[0])
    side(list_topics=lambda *_: SimpleNamespace(topics={"orders": there}),
         get_watermark_offsets=lambda *_: (0, 1), assign=lambda _: None,
         poll=lambda _: make_message(0))  # fmt: skip
    monkeypatch.setattr(
        ClusterClient, "find_connection_error", lambda it: "down" * (it.name == "a")
    )
    (file := tmp_path / "client").touch()
    lines = progress.report_lag_or_set_offsets(
        [("a", file), ("b", file)], {"a": ["orders"], "b": []}, False, as_json=True
    )
    assert json.loads(next(lines)) == [
        {"topic": "orders", "source": "a", "target": "b", "unmirrored": None,
         "last_mirrored": "2023-11-14T22:13:20+00:00"}
    ]  # fmt: skip
    with pytest.raises(progress.OperatorError, match="a does not answer"):
        next(lines)


class Kept:
    """A fake cluster client for one partition of (offset, key, value, timestamp) messages."""

    def __init__(self, name, messages, kind=TIMESTAMP_CREATE_TIME, policy="delete"):
        self.name, self.kind, self.policy = name, kind, policy
        self.messages, self.end = messages, messages[-1][0] + 1 if messages else 0

    def fetch_offset_ranges(self, _):
        return [PartitionRange(0, 0, self.end)]

    def fetch_topic_config(self, *_):
        return self.policy

    def narrow_ranges_by_time(self, _, parts, times):
        if 0 not in times:
            return parts
        first = min((it[0] for it in self.messages if it[3] >= times[0]), default=self.end)
        return [parts[0]._replace(first=first)]

    def read_messages_in_ranges(self, _, parts, done):
        for offset, key, value, time in self.messages:
            if parts[0].first <= offset and 0 not in done:
                fields = {"partition": 0, "offset": offset, "key": key, "value": value,
                        "timestamp": (self.kind, time)}  # fmt: skip
                yield SimpleNamespace(**{name: lambda it=it: it for name, it in fields.items()})


def written(*offsets, key=None):
    return [(at, key, f"message {at}", 1000 + at) for at in offsets]


def renumbered(messages):
    return [(at, *item[1:]) for at, item in enumerate(messages)]


@examples(40)
@given(st.lists(st.tuples(st.integers(0, 150), st.integers(0, 150)), max_size=6), st.booleans())
def test_mirror_position_is_found_despite_duplicates_from_mirrormaker_restarts(runs, has_final_run):
    """Each MirrorMaker run rewinds by `back` messages and then mirrors `count` messages."""
    there, copies, at, most = written(*range(400)), [], 0, 0
    for back, count in [*runs, (0, 400)] if has_final_run else runs:
        at = max(0, at - back)
        copies += there[at : at + count]
        at = min(400, at + count)
        most = max(most, at)
    (rest,), lacks = find_unmirrored_ranges(
        "orders", Kept("east", there), Kept("west", renumbered(copies))
    )
    assert not lacks and rest.first <= most
    if has_final_run:
        assert rest.first == 400


def test_records_removed_by_compaction_do_not_count_as_missing():
    states = [(at, f"key {at % 3}", f"state {at}", 1000 + at) for at in range(9)]
    left = [item for item in states if item[0] not in (3, 4, 5)]  # replaced by newer values
    west = Kept("west", states[:6])
    (rest,), lacks = find_unmirrored_ranges("states", Kept("east", left, policy="compact"), west)
    assert not lacks and rest.first == 3
    # Without compaction, messages that only the target has must have been produced there.
    assert find_unmirrored_ranges("states", Kept("east", left), west)[1] == [0]


def test_mirror_position_is_found_for_a_source_with_log_append_time():
    east = Kept("east", written(0, 1, 2), TIMESTAMP_LOG_APPEND_TIME)
    (rest,), lacks = find_unmirrored_ranges("orders", east, Kept("west", written(0, 1)))
    assert not lacks and rest.first == 2


@pytest.mark.parametrize("kind", [TIMESTAMP_CREATE_TIME, TIMESTAMP_LOG_APPEND_TIME])
def test_mirrored_records_with_other_timestamps_are_matched_by_content(kind):
    def of_west(*offsets):
        return Kept("west", [(*item[:3], item[3] + 500) for item in written(*offsets)],
                    TIMESTAMP_LOG_APPEND_TIME)  # fmt: skip

    for count in (2, 3):
        east = Kept("east", written(0, 1, 2), kind)
        (rest,), lacks = find_unmirrored_ranges("orders", east, of_west(*range(count)))
        assert not lacks and rest.first == count
    # A message that only the target has is also detected once the source's oldest are deleted.
    assert find_unmirrored_ranges("orders", Kept("east", written(1, 2), kind), of_west(1, 2, 7))[
        1
    ] == [0]


def test_identical_records_with_other_timestamps_are_not_skipped():
    """The preceding messages identify the position. With duplicates, the first match is used."""
    east = Kept("east", [(at, None, value, at) for at, value in enumerate("abcbabdb")])
    for copies, first in (("ab", 2), ("abcb", 4), ("abcbab", 6), ("abcbabab", 2)):
        west = [(at, None, value, at + 50) for at, value in enumerate(copies)]
        (rest,), lacks = find_unmirrored_ranges(
            "orders", east, Kept("west", west, TIMESTAMP_LOG_APPEND_TIME)
        )
        assert not lacks and rest.first == first
