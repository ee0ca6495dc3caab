"""What differs for several brokers if ZooKeeper has their metadata.

The tests run in this order, as the last ones leave other settings.
"""

from __future__ import annotations

from pathlib import Path

from lab.state import PROJECT
from tests.support.clients.added_listeners import (
    Declared,
    assert_no_password_in_files,
    assert_oidc_principals_lose_access,
    bundle,
    install_without_leaks,
)
from tests.support.clients.lab_clients import exchange
from tests.support.clients.oversized_records import assert_rejects_oversized_record
from tests.support.cluster.fencing import assert_revocations_wait_for_first_broker
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import changed, failure_output, nothing_lost
from tests.support.cluster.server_restarts import active_controller, restarted
from tests.support.cluster.topologies import ZOOKEEPER_BROKERS, on
from tests.support.execution.thorough import takes_long
from tests.support.pki.expired_cluster import assert_recovers_from_expiry

pytestmark = [takes_long, on(ZOOKEEPER_BROKERS)]
DATA = "/srv/strongbox/kafka/data"


def test_oversized_record_is_rejected(cluster: Cluster) -> None:
    assert_rejects_oversized_record(cluster)


def test_records_are_deleted_as_printed(cluster: Cluster) -> None:
    section = (PROJECT / "docs/operations.md").read_text().split("### Delete records\n")[1]
    script = section.split("```")[1].removeprefix("sh")
    cluster.kafka("topics", "--create", "--topic", "orders", "--partitions", "1")
    cluster.ssh("kafka1", f"set -e; seq 1200 | kafka-cli console-producer --topic orders{script}")
    first = cluster.kafka("get-offsets", "--topic", "orders", "--time", "earliest")
    assert first.strip() == "orders:0:1000"


def test_changed_broker_id_is_refused(cluster: Cluster) -> None:
    meta = f"{DATA}/meta.properties"
    cluster.ssh("kafka1", f"sed -i.kept 's/^broker.id=.*/broker.id=7/' {meta}")
    try:
        assert "its data folder belongs to broker 7" in failure_output(cluster.pyinfra("-y"))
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
        assert "it was the only in-sync replica of alone-0" in failure_output(cluster.pyinfra("-y"))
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


def test_brokers_with_expired_certificates_are_recovered(cluster: Cluster) -> None:
    assert_recovers_from_expiry(cluster, with_cas=False)


def test_rolling_restart_ends_with_the_active_controller_and_loses_no_message(
    cluster: Cluster, tmp_path: Path
) -> None:
    controller = active_controller(cluster)
    with cluster.under_load("rolling", tmp_path / "done", 300) as report:
        order = restarted(changed(cluster.site("--data", "kafka_heap=390m")))
    nothing_lost(report)
    assert (sorted(order), order[-1]) == (cluster.brokers, controller)


def test_client_uses_an_added_scram_listener_and_no_password_leaks(
    cluster: Cluster, tmp_path: Path
) -> None:
    declared = Declared(
        tmp_path, {"kafka_listeners": {"PARTNERS": {"port": 9095, "auth": "scram"}}}
    )
    declared.write(kafka_users={"billing": {"sha512_file": declared.password("billing")}})
    install_without_leaks(cluster, declared)
    folder = bundle(cluster, declared, "clients", "billing", "PARTNERS")
    exchange(cluster, "of-billing", "through an added listener", folder)
    assert_no_password_in_files(cluster, declared)


def test_oidc_principal_loses_access_on_its_open_connection(
    cluster: Cluster, tmp_path: Path
) -> None:
    assert_oidc_principals_lose_access(cluster, tmp_path)
