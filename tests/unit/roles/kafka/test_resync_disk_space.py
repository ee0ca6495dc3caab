"""How much data a stopped broker would replicate, and whether its disks have room for it."""

from types import SimpleNamespace

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.kafka_api import ClusterMetadata, PartitionState
from strongbox.roles.kafka.host import resync_disk_space
from strongbox.roles.kafka.operations import KAFKA
from strongbox.services.broker_controller_common import keystore_credential_paths
from strongbox.services.lifecycle import ensure_service_started
from tests.support.execution.speed import nobody
from tests.support.hosts.call_replies import answer, problem
from tests.support.protocol.kafka_api import cluster_answer, log_dirs_answer
from tests.support.roles.kafka import partition_state
from tests.support.roles.kafka.operations import NAMES, Run, brokers, observed

stores = partition_state.stores
GIB = 1 << 30


def test_resync_size_is_estimated_from_the_partition_leaders(stores, tmp_path, monkeypatch):
    """Partitions that are already on its disk are not counted."""
    names = ["orders", "bills", "others", "here"]
    answers = {partition_state.DESCRIBE_LOG_DIRS: log_dirs_answer(*names, old=True)}
    (tmp_path / "b" / "here-0").mkdir(parents=True)
    disk = SimpleNamespace(f_bavail=3, f_frsize=4096)
    monkeypatch.setattr(resync_disk_space.os, "statvfs", lambda _: disk)
    with (
        partition_state.broker(stores, answers) as port,
        nobody() as (_, down),
    ):
        known = ClusterMetadata({1: f"localhost:{down}", 2: f"localhost:{port}"}, 2, [
            PartitionState("orders", 0, 2, [1, 2], [2]),
            PartitionState("bills", 0, 1, [1, 2], [1]),  # not yet noticed to be down
            PartitionState("others", 0, 2, [2, 3], [2]),
            PartitionState("here", 0, 2, [1, 2], [2]),
        ])  # fmt: skip
        answers[partition_state.METADATA] = cluster_answer(known)
        servers = (f"localhost:{down}", f"localhost:{port}")
        connection = ServerConnection(servers, **keystore_credential_paths(stores.internal))
        folders = [str(tmp_path), str(tmp_path / "b")]  # both are on one disk
        result = resync_disk_space.estimate_resync(connection, 1, folders)
    assert result == resync_disk_space.ResyncEstimate(3 * 4096, {"orders": 1 << 40})


def begin(reply, **seen):
    nodes = brokers()
    state = answer(observed(nodes[NAMES[0]], **seen))
    with Run(
        {
            NAMES[0]: {
                "estimate_resync": problem(reply["problem"])
                if "problem" in reply
                else answer(reply),
                "broker_probe.probe_broker": state,
            }
        }
    ) as run:
        return run.commands(NAMES[0], ensure_service_started, service=KAFKA, hosts=nodes)


def test_broker_is_not_started_if_the_resync_would_fill_its_disk():
    topics = {"bills": GIB // 2, "orders": 2 * GIB}
    with pytest.raises(OperationError) as refused:
        begin({"free": 2 * GIB, "topics": topics}, running=False)
    assert "2 GiB are free, and 2.5 GiB would be replicated" in str(refused.value)
    assert "mostly of orders, bills\n" in str(refused.value)


@pytest.mark.parametrize(
    ("reply", "seen"),
    [
        ({"free": GIB, "topics": {"orders": GIB}}, {"running": False}),
        ({"free": 0, "topics": {}}, {"running": False}),
        ({"problem": "nobody serves"}, {"running": False}),
        ({"free": 0, "topics": {"orders": GIB}}, {"silent": True}),
        ({"free": 0, "topics": {"orders": GIB}}, {"enabled": False}),
    ],
)
def test_start_proceeds_if_the_resync_fits_is_unknown_or_the_broker_runs(reply, seen):
    assert len(begin(reply, **seen)) == 2
