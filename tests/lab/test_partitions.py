"""Unevenly placed partitions are reassigned; `test_moves.py` adds and removes brokers."""

from __future__ import annotations

import json
import re

from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import failure_output
from tests.support.execution.thorough import takes_long

MOVE = "deploys/move_partitions.py"


def leaders(cluster: Cluster, topic: str) -> list[str]:
    output = cluster.kafka("topics", "--describe", "--topic", topic)
    return re.findall(r"Leader: (\d+)", output)


@takes_long
def test_partitions_on_a_single_broker_are_rebalanced_without_restart(cluster: Cluster) -> None:
    on_one = ",".join(["1"] * 30)
    cluster.kafka("topics", "--create", "--topic", "uneven", "--replica-assignment", on_one)
    try:
        before = cluster.pids()
        cluster.kafka("configs", "--alter", "--entity-type", "brokers", "--entity-name", "2",
                      "--add-config", "log.retention.ms=60000")  # fmt: skip
        result = cluster.pyinfra("-y", deploy=MOVE)
        assert result.returncode == 0, result.stderr
        assert {*leaders(cluster, "uneven")} == {"1", "2", "3"}
        # The topic keeps the retention that it had on its first broker.
        settings = cluster.kafka("configs", "--describe", "--entity-type", "topics",
                                 "--entity-name", "uneven")  # fmt: skip
        assert "retention.ms=604800000" in settings and "throttled" not in settings
        dry = cluster.pyinfra("--dry", "--json", deploy=MOVE)
        assert not [item for item in json.loads(dry.stdout)["plan"] if item["hosts_with_change"]]
        refused = failure_output(cluster.pyinfra("-y", "--data", "move_off=kafka2", deploy=MOVE))
        assert "2 brokers would be left for 3 replicas" in refused
        assert cluster.pids() == before
    finally:
        cluster.kafka("configs", "--alter", "--entity-type", "brokers", "--entity-name", "2",
                      "--delete-config", "log.retention.ms")  # fmt: skip
        cluster.kafka("topics", "--delete", "--topic", "uneven")
