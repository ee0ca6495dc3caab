"""What differs for several brokers if ZooKeeper has their metadata."""

from __future__ import annotations

from pathlib import Path

from tests.support.cluster.fencing import assert_revocations_wait_for_first_broker
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import changed, nothing_lost, said
from tests.support.cluster.server_restarts import active_controller, restarted
from tests.support.cluster.topologies import ZOOKEEPER_BROKERS, on
from tests.support.execution.thorough import takes_long

pytestmark = [takes_long, on(ZOOKEEPER_BROKERS)]
DATA = "/srv/strongbox/kafka/data"


def test_changed_broker_id_is_refused(cluster: Cluster) -> None:
    meta = f"{DATA}/meta.properties"
    cluster.ssh("kafka1", f"sed -i.kept 's/^broker.id=.*/broker.id=7/' {meta}")
    try:
        assert "its data folder belongs to broker 7" in said(cluster.pyinfra("-y"))
    finally:
        cluster.ssh("kafka1", f"mv {meta}.kept {meta}")


def test_revoke_and_verify_fail_until_the_fenced_first_broker_has_the_deny_acls(
    cluster: Cluster, tmp_path: Path
) -> None:
    assert_revocations_wait_for_first_broker(cluster, tmp_path)


def test_empty_broker_that_was_the_only_in_sync_replica_is_not_started(cluster: Cluster) -> None:
    cluster.kafka("topics", "--create", "--topic", "alone", "--replica-assignment", "1")
    cluster.ssh("kafka1", f"systemctl stop kafka; mv {DATA} {DATA}.away")
    try:
        assert "it was the only in-sync replica of alone-0" in said(cluster.pyinfra("-y"))
        assert cluster.active("kafka1") != "active"
    finally:
        cluster.ssh("kafka1", f"rm -rf {DATA}; mv {DATA}.away {DATA}")
    cluster.site()
    cluster.kafka("topics", "--delete", "--topic", "alone")


def test_broker_that_lost_its_data_in_a_power_cut_starts_last_and_no_record_is_lost(
    cluster: Cluster,
) -> None:
    """kafka1 led the partition and is still in ZooKeeper's ISR, but its volume is missing."""
    cluster.kafka("topics", "--create", "--topic", "kept", "--replica-assignment", "1:2:3")
    cluster.ssh(
        "kafka2",
        "seq 1000 | kafka-cli console-producer --topic kept --producer-property acks=all",
    )
    for how in (
        "systemctl kill -s STOP kafka",
        "systemctl kill -s KILL kafka; systemctl stop kafka",
    ):
        cluster.everywhere(how, cluster.brokers)
    cluster.ssh("kafka1", f"mv {DATA} {DATA}.lost")
    results = changed(cluster.site())
    assert sorted(results["Kafka: start stopped nodes"]) == ["kafka2", "kafka3"]
    assert results["Kafka: start the nodes without data"] == ["kafka1"]
    assert cluster.kafka("get-offsets", "--topic", "kept").strip() == "kept:0:1000"
    cluster.ssh("kafka1", f"rm -r {DATA}.lost")
    cluster.kafka("topics", "--delete", "--topic", "kept")


def test_rolling_restart_ends_with_the_active_controller_and_loses_no_message(
    cluster: Cluster, tmp_path: Path
) -> None:
    """The last test, as it leaves another heap."""
    controller = active_controller(cluster)
    with cluster.under_load("rolling", tmp_path / "done", 300) as report:
        order = restarted(changed(cluster.site("--data", "kafka_heap=390m")))
    nothing_lost(report)
    assert (sorted(order), order[-1]) == (cluster.brokers, controller)
