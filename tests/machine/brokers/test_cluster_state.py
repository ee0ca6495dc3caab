"""The state and the ID that a running cluster reports, on real brokers."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from lab.load import read_properties
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.kafka.host.partition_state import measure_lagging_replicas
from strongbox.roles.kafka.shell_commands import make_in_sync_call, make_partition_state_call
from strongbox.services.broker_controller_common import QuorumAccess, ZookeeperAccess
from strongbox.services.host import quorum_admin, zookeeper_migration_state
from strongbox.services.host.readiness import StartWait
from tests.support.execution.speed import HANGS_S, until
from tests.support.hosts.call_replies import call_locally
from tests.support.local.brokers.cluster import Running


def test_a_running_broker_is_in_sync_and_reports_its_cluster(broker: Running) -> None:
    for node in (broker.first, broker.node):
        until(lambda node=node: call_locally(make_in_sync_call(node)), "the broker's readiness")
    assert call_locally(make_partition_state_call(broker.node)).racks == {1: "", 2: ""}
    (access,) = make_partition_state_call(broker.node).arguments
    assert call_locally(host_call(measure_lagging_replicas, access)) == 0


def test_new_kraft_storage_is_formatted_with_the_running_clusters_id(
    broker, libs, tmp_path
) -> None:
    """A migration's first controller reads the ID from ZooKeeper; others ask the quorum."""
    (tmp_path / "libs").symlink_to(libs)
    node = SimpleNamespace(
        common=SimpleNamespace(java="java"), software=str(tmp_path), guard=None,
        layout=SimpleNamespace(service="root", tmp=str(tmp_path)),
    )  # fmt: skip
    quorum, ensemble = broker.node.quorum or QuorumAccess([], None, 9), None
    if broker.node.quorum:
        port = broker.node.settings.internal_port
        wait = StartWait("kafka", HANGS_S, "")
        call_locally(host_call(quorum_admin.wait_until_voter, wait, port, quorum.client))
        assert call_locally(host_call(quorum_admin.observe_quorum, quorum.client)).quorum.leader
    else:
        port = read_properties(next(broker.run.parent.glob("zoo.cfg")))["clientPort"]
        ensemble = ZookeeperAccess([f"127.0.0.1:{port}"], "", None)
        call_locally(host_call(zookeeper_migration_state.delete_migration_state, ensemble.client))
        state = host_call(zookeeper_migration_state.probe_migration_state, ensemble.client)
        assert (call_locally(state).left, call_locally(state).brokers) == (False, [1, 2])

    def format_(name, *arguments):
        (tmp_path / f"{name}.properties").write_text(
            f"process.roles=controller\nnode.id=9\nlog.dirs={tmp_path}/{name}\n"
            "controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://localhost:1\n"
            "controller.quorum.bootstrap.servers=localhost:1\n"
        )
        call_locally(quorum.format_storage_call(node, f"{tmp_path}/{name}.properties", *arguments))
        assert not (tmp_path / name).stat().st_mode & 0o077
        return read_properties(tmp_path / name / "meta.properties")["cluster.id"]

    running = read_properties(next(broker.run.parent.rglob("meta.properties")))["cluster.id"]
    for _ in range(2):  # the second call finds it formatted
        assert format_("joins", bool(ensemble), ensemble) == running
    assert format_("new", True) != running
    with pytest.raises(HostCallError, match=r"(?s)StorageTool exited with status 1.*missing"):
        call_locally(quorum.format_storage_call(node, "missing", True))
