import struct
from contextlib import nullcontext

import pytest

from strongbox.protocol import partition_offsets
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import ClusterMetadata, PartitionState
from strongbox.protocol.record_batches import Batch
from strongbox.roles.messages.host import record_sampler

FROM_BROKER, FROM_TOOL = 70, 90
NOT_LEADER = 6


def sample(monkeypatch, batches, leader=1, error=0):
    """Sample a partition whose leader returns these batches, or raises this exception."""

    def respond(request):
        offset = FROM_BROKER if request.endswith(struct.pack(">q", -1)) else 0
        return struct.pack(">iihciihqq", 1, 1, 1, b"a", 1, 0, error, -1, offset)

    def connect(server):
        if server == "down:1":
            raise ConnectionRefusedError
        return nullcontext(respond)

    def fetch(_, *position):
        assert position == ("a", 0, FROM_BROKER - 2)
        if isinstance(batches, Exception):
            raise batches
        return batches

    partitions = [PartitionState("a", 0, leader, [], []), PartitionState("other", 0, -1, [], [])]
    for name, replacement in {
        "query_any_server": lambda *_: ClusterMetadata({1: "up:1", 2: "down:1"}, 1, partitions),
        "make_server_connect_function": lambda _: connect,
        "fetch_batches": fetch,
        "_read_offsets": lambda _, *earliest: {("a", 0): 0 if earliest else FROM_TOOL},
        "_read_record": lambda _, *position: position,
    }.items():
        monkeypatch.setattr(record_sampler, name, replacement)
    monkeypatch.setattr(partition_offsets, "make_server_connect_function", lambda _: connect)
    return record_sampler.sample_records("a", 9, "", ServerConnection(("up:1",)))


@pytest.mark.parametrize(
    ("batches", "head"),
    [
        ([Batch(70, [(67, b"older"), (68, b"x" * 2000), (69, b"newer")])], b"x" * 1000),
        ([Batch(69, []), Batch(70, [(69, b"after a marker")])], b"after a marker"),
        ([Batch(70, [(67, b"before two tombstones")])], record_sampler.NULL.encode()),
    ],
)
def test_record_is_fetched_from_its_leader_without_kafkas_tools(monkeypatch, batches, head):
    assert sample(monkeypatch, batches) == [("a", head)]


@pytest.mark.parametrize(
    ("leader", "error", "batches"),
    [(1, NOT_LEADER, []), (-1, 0, []), (2, 0, []), (1, 0, ProtocolError("unknown codec"))],
    ids=["leader moved", "offline", "unreachable", "unreadable"],
)
def test_kafkas_tools_sample_unless_every_leader_answers(monkeypatch, leader, error, batches):
    assert sample(monkeypatch, batches, leader, error) == [("a", 0, FROM_TOOL - 2)]
