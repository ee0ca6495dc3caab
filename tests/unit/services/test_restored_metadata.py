"""Which copies of the metadata a restore deletes, and how it reads where they end."""

import struct
import zlib
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.host.probe_helpers import CallError
from strongbox.services.host import metadata_logs
from strongbox.services.host.metadata_logs import (
    MetadataCopy,
    ObservedLog,
    delete_metadata_log,
    probe_metadata_log,
)
from strongbox.services.restored_metadata import _select_brokers, _select_voters

_ENDS = st.none() | st.tuples(st.integers(1, 3), st.integers(0, 4))
RUNNING = ObservedLog((1, 5), is_running=True, is_stopped=False)
LOG = "__cluster_metadata-0"


def _stopped(*ends):
    return {f"host{number}": ObservedLog(end) for number, end in enumerate(ends, 1)}


@given(st.sampled_from([1, 3, 5, 7]).flatmap(lambda n: st.lists(_ENDS, min_size=n, max_size=n)))
def test_every_majority_of_the_remaining_voters_has_the_newest_log(ends):
    voters, majority = _stopped(*ends), len(ends) // 2 + 1
    present = [end for end in ends if end]
    deleted = _select_voters(voters, len(ends))
    left = {name: log for name, log in voters.items() if name not in deleted}
    kept = [log.end for log in left.values() if log.end]
    assert len(kept) >= min(majority, len(present))
    assert all(max(group) == max(present) for group in combinations(kept, majority))
    assert _select_voters(left, len(ends)) == []


@pytest.mark.parametrize(
    ("ends", "deleted"),
    [
        ([(1, 9), (1, 9), (1, 9)], []),
        ([(1, 5), (1, 9), (1, 9)], []),
        ([(1, 5), (1, 4), (1, 9)], ["host2"]),
        ([(1, 50), (2, 9), (1, 60)], ["host1"]),
        ([None, (1, 4), (1, 9)], []),
    ],
)
def test_no_more_than_the_oldest_voter_of_three_is_emptied(ends, deleted):
    assert _select_voters(_stopped(*ends), 3) == deleted


def test_running_voter_is_kept_although_it_is_the_oldest():
    assert _select_voters(_stopped(None, (1, 7), (1, 9)) | {"host1": RUNNING}, 3) == ["host2"]


def test_nodes_that_return_to_a_running_quorum_lose_their_copies():
    voters = {"host1": RUNNING, "host2": RUNNING, "host3": ObservedLog((1, 9))}
    assert _select_voters(voters, 3) == ["host3"]
    assert _select_brokers({"a": RUNNING, "b": ObservedLog((1, 2))}, voters, 3) == ["b"]


def test_broker_loses_a_copy_that_is_newer_than_every_controller():
    brokers = _stopped((1, 8), (1, 9), (1, 10), None)
    assert _select_brokers(brokers, _stopped((1, 4), (1, 5), (1, 9)), 3) == ["host3"]
    assert _select_brokers(brokers, _stopped(None, None, (1, 9)), 3) == []


@pytest.fixture
def unit(monkeypatch):
    properties = {"ActiveState": "inactive"}
    monkeypatch.setattr(metadata_logs, "read_unit_properties", lambda *_: properties)
    return properties


def _batch(base, epoch, records):
    body = struct.pack(">ibIhi", epoch, 2, 0, 0, records - 1) + bytes(50)
    return struct.pack(">qi", base, len(body)) + body


@pytest.fixture
def controller(tmp_path, unit):
    (tmp_path / LOG).mkdir()
    (tmp_path / "meta.properties").write_text("cluster.id=a_B-1\nnode.id=1\n")
    (tmp_path / "bootstrap.checkpoint").touch()
    (tmp_path / LOG / f"{0:020}.log").write_bytes(_batch(0, 1, 3) + _batch(3, 2, 4))
    return MetadataCopy("kafka-controller", str(tmp_path))


@pytest.mark.parametrize(
    ("name", "content", "end"),
    [
        (f"{7:020}.log", b"", (2, 7)),
        (f"{7:020}.log", _batch(7, 3, 1), (3, 8)),
        (f"{7:020}.log", _batch(7, 3, 1) + _batch(8, 3, 1)[:-1], (3, 8)),
        (f"{7:020}.log", _batch(7, 3, 1) + bytes(4096), (3, 8)),
        (f"{5:020}-{2:010}.checkpoint", b"", (2, 7)),
        (f"{90:020}-{4:010}.checkpoint", b"", (4, 90)),
        (f"{90:020}-{4:010}.checkpoint.part", b"", (2, 7)),
    ],
    ids=["new segment", "whole", "torn", "zeros", "old checkpoint", "fetched", "being fetched"],
)
def test_end_of_a_kraft_log(tmp_path, controller, name, content, end):
    (tmp_path / LOG / name).write_bytes(content)
    assert probe_metadata_log(controller) == ObservedLog(end, cluster_id="a_B-1")


def test_end_of_a_zookeeper_log_ignores_a_torn_transaction(tmp_path, unit):
    def transaction(zxid):
        body = struct.pack(">qiqqi", 1, 1, zxid, 0, 1)
        return struct.pack(">qi", zlib.adler32(body), len(body)) + body + b"B"

    copy, folder = MetadataCopy("zookeeper", str(tmp_path), True), tmp_path / "version-2"
    folder.mkdir()
    (folder / "currentEpoch").write_text("0")
    assert probe_metadata_log(copy).end is None
    (folder / "currentEpoch").write_text("2")
    (folder / "log.f").write_bytes(bytes(16) + transaction(15))
    torn = transaction(17)[:-6] + bytes(99)
    (folder / "log.10").write_bytes(bytes(16) + transaction(16) + torn)
    assert probe_metadata_log(copy).end == (2, 16)


def test_emptied_controller_has_no_data(tmp_path, controller):
    delete_metadata_log(controller, probe_metadata_log(controller))
    assert [*tmp_path.iterdir()] == []


def test_broker_keeps_its_identity_and_partitions(tmp_path, controller):
    (tmp_path / "orders-0").mkdir()
    copy = MetadataCopy("kafka", str(tmp_path), is_voter=False)
    delete_metadata_log(copy, probe_metadata_log(copy))
    left = {path.name for path in tmp_path.iterdir()}
    assert left == {"orders-0", "meta.properties", "bootstrap.checkpoint"}
    assert probe_metadata_log(copy).end is None


@pytest.mark.parametrize("active", ["active", "activating", "inactive"])
def test_log_that_was_used_since_the_comparison_is_kept(tmp_path, controller, unit, active):
    seen = probe_metadata_log(controller)
    unit["ActiveState"] = active
    if active == "inactive":
        (tmp_path / LOG / f"{7:020}.log").write_bytes(_batch(7, 3, 1))
    with pytest.raises(CallError, match="was started during this run"):
        delete_metadata_log(controller, seen)
    assert (tmp_path / LOG).is_dir()


def test_broker_that_is_ahead_of_a_bare_majority_loses_its_copy():
    assert _select_brokers(_stopped((1, 9)), _stopped((1, 5), (1, 5), None), 3) == ["host1"]


def test_zookeeper_log_is_deleted_only_while_its_server_is_stopped(tmp_path, monkeypatch):
    unit, copy = {"ActiveState": "active"}, MetadataCopy("zookeeper", str(tmp_path), True)
    monkeypatch.setattr(metadata_logs, "read_unit_properties", lambda *_: unit)
    (tmp_path / "version-2").mkdir()
    (tmp_path / "myid").touch()
    with pytest.raises(CallError, match="its metadata was kept"):
        delete_metadata_log(copy, probe_metadata_log(copy))
    assert (tmp_path / "version-2").exists()
    unit["ActiveState"] = "inactive"
    for _ in range(2):
        delete_metadata_log(copy, probe_metadata_log(copy))
        assert [path.name for path in tmp_path.iterdir()] == ["myid"]
