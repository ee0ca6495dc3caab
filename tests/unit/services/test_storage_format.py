"""Kafka's storage is formatted only on mounted volumes, and with the cluster's own ID."""

import re

import pytest

from strongbox.engine.host.probe_helpers import CallError
from strongbox.services.host import storage_format
from strongbox.services.host.quorum_admin import QuorumClient
from strongbox.services.host.storage_format import NodeStorage, format_storage
from strongbox.services.host.zookeeper_migration_state import ZookeeperClient


@pytest.fixture
def calls(monkeypatch):
    calls = []
    monkeypatch.setattr(storage_format, "_run_storage_tool", lambda _, *words: calls.append(words))
    monkeypatch.setattr(storage_format, "fetch_cluster_id", lambda _: "kraft")
    monkeypatch.setattr(storage_format, "run_zookeeper_session", lambda *_: "zookeeper")
    return calls


def test_storage_is_not_formatted_while_a_volume_is_not_mounted(calls, tmp_path):
    with pytest.raises(CallError, match="not mounted"):
        format_storage(NodeStorage([], "kafka", "", ["/proc", str(tmp_path)], []), None)
    assert calls == []


@pytest.mark.parametrize(
    ("source", "cluster"),
    [(QuorumClient(None, 1), "kraft"), (ZookeeperClient(None, ""), "zookeeper"), (None, r"\w{22}")],
)
def test_only_a_new_cluster_gets_a_new_id(calls, source, cluster):
    format_storage(NodeStorage([], "kafka", "", ["/proc"], []), source)
    (words,) = calls
    assert re.fullmatch(f"format --ignore-formatted --cluster-id={cluster}", " ".join(words))
