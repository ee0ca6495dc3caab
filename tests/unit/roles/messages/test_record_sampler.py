import struct
from contextlib import nullcontext

import pytest

from strongbox.protocol import partition_offsets
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import ClusterMetadata, PartitionState
from strongbox.roles.messages.host import record_sampler

FROM_BROKER, FROM_TOOL = 70, 90
NOT_LEADER = 6


@pytest.mark.parametrize(
    ("leader", "error", "end"),
    [(1, 0, FROM_BROKER), (1, NOT_LEADER, FROM_TOOL), (-1, 0, FROM_TOOL), (2, 0, FROM_TOOL)],
    ids=["answered", "leader moved", "offline", "unreachable"],
)
def test_kafkas_tool_lists_offsets_unless_every_leader_answers(monkeypatch, leader, error, end):
    def respond(request):
        offset = FROM_BROKER if request.endswith(struct.pack(">q", -1)) else 0
        return struct.pack(">iihciihqq", 1, 1, 1, b"a", 1, 0, error, -1, offset)

    def connect(server):
        if server == "down:1":
            raise ConnectionRefusedError
        return nullcontext(respond)

    partitions = [PartitionState("a", 0, leader, [], []), PartitionState("other", 0, -1, [], [])]
    for name, replacement in {
        "query_any_server": lambda *_: ClusterMetadata({1: "up:1", 2: "down:1"}, 1, partitions),
        "_read_offsets": lambda _, *earliest: {("a", "0"): 0 if earliest else FROM_TOOL},
        "_read_record": lambda _, *position: position,
    }.items():
        monkeypatch.setattr(record_sampler, name, replacement)
    monkeypatch.setattr(partition_offsets, "make_server_connect_function", lambda _: connect)
    sampled = record_sampler.sample_records("a", 9, "", ServerConnection(("up:1",)))
    assert sampled == [("a", "0", end - 2)]
