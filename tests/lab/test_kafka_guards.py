"""Brokers that do not start or serve, are out of sync, or have lost their data."""

from __future__ import annotations

import re

from tests.support.cluster.lab_cluster import WAYS, Cluster
from tests.support.cluster.run_results import changed, failure_output, serves
from tests.support.cluster.server_restarts import restarted
from tests.support.execution.thorough import takes_long

DATA = "/srv/strongbox/kafka/data"
# Holds a start after it has recorded its configuration, until a run has written another.
HELD_START = """\
folder=/run/systemd/system/kafka.service.d; mkdir -p $folder
cat >$folder/held.conf <<EOF
[Service]
TimeoutStartSec=900
ExecStartPre=+/bin/sh -c 'rm -r $folder; \\
  while grep -qw 22 /etc/strongbox/kafka/server.properties; do sleep 0.2; done'
EOF
systemctl daemon-reload; systemctl restart --no-block kafka
while [ -d $folder ]; do sleep 0.2; done
"""


def test_kafka_cli_runs_without_capabilities_and_with_no_new_privs(cluster: Cluster) -> None:
    script = (
        "kafka-cli console-consumer --topic __consumer_offsets --timeout-ms 20000 >/dev/null 2>&1 "
        "& until pid=$(pgrep -u kafka -f consumer.ConsoleConsumer); do kill -0 $! || exit; done; "
        "grep -E '^(Uid|Cap|NoNew)' /proc/$pid/status; kill $pid"
    )
    shown = dict(re.findall(r"^(\w+):\t(\w+)", cluster.ssh("kafka1", script), re.MULTILINE))
    assert shown.pop("NoNewPrivs") == "1"
    assert shown.pop("Uid") == cluster.ssh("kafka1", "id -u kafka").strip()
    assert set(shown) == {"CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"}
    assert {int(value, 16) for value in shown.values()} == {0}


@takes_long
def test_frozen_broker_is_drift_and_the_wait_for_it_times_out(cluster: Cluster) -> None:
    cluster.ssh("kafka3", "systemctl kill -s STOP kafka")
    try:
        found = cluster.drift()
        assert found.returncode == 2, found.stdout + found.stderr
        assert "Kafka: start stopped nodes" in found.stdout
        output = failure_output(cluster.pyinfra("-y", "--data", "kafka_start_timeout_s=10"))
        assert "wait for Kafka: it is running, but not ready" in output
        assert (
            "kafka did not come back within" in output and "kafka_start_timeout_s is 10" in output
        )
    finally:
        cluster.ssh("kafka3", "systemctl kill -s CONT kafka")
    cluster.site()
    cluster.assert_in_step()


@takes_long
def test_a_broker_is_not_restarted_while_another_is_out_of_sync(cluster: Cluster) -> None:
    serves(cluster)  # creates a topic with a replica on each broker
    before = cluster.pids(["kafka1"])
    cluster.ssh("kafka3", "systemctl stop kafka")
    try:
        output = failure_output(
            cluster.pyinfra("-y", "--limit", "kafka1", "--data", "kafka_heap=410m")
        )
        assert "kafka1: not restarted" in output
        assert "has no in-sync replica to spare: 2 of 3 replicas in sync" in output
        assert cluster.pids(["kafka1"]) == before
    finally:
        cluster.site()
    cluster.assert_in_step()


@takes_long
def test_restart_is_refused_if_a_partition_has_no_spare_in_sync_replica(
    cluster: Cluster,
) -> None:
    cluster.kafka("topics", "--create", "--if-not-exists", "--topic", "single", "--partitions", "3",
                  "--replication-factor", "1")  # fmt: skip
    settings = ("--data", "controller_heap=218m", "--data", "kafka_heap=410m")
    try:
        before = cluster.pids()
        for how in WAYS:
            refused = cluster.pyinfra(how, *settings)
            output = refused.stdout + refused.stderr
            assert refused.returncode == 1, output[-3000:]
            assert "Traceback" not in output
            assert "single-" in output
            assert "has too few replicas for a safe restart" in output
            assert "kafka_allow_unsafe_restart" in output
        assert cluster.pids() == before, "something was restarted before the refusal"
    finally:
        cluster.kafka("topics", "--delete", "--topic", "single")


@takes_long
def test_broker_that_fails_to_start_stops_the_rolling_restart(cluster: Cluster) -> None:
    """The first broker cannot open its new port. The others keep serving, and a run with the
    right setting repairs it, also in the middle of a start."""
    serves(cluster)  # creates its topic while all brokers are up
    before = cluster.pids()
    taken = ("--data", "kafka_client_port=22", "--data", "kafka_start_timeout_s=60")
    assert "did not come back" in failure_output(cluster.pyinfra("-y", *taken))
    after = cluster.pids()
    (crashing,) = [host for host in cluster.hosts if before[host] != after[host]]
    serves(cluster)
    cluster.ssh(crashing, HELD_START)
    assert restarted(changed(cluster.site())) == [crashing]
    cluster.assert_in_step()


@takes_long
def test_empty_broker_that_was_the_only_in_sync_replica_is_not_started(cluster: Cluster) -> None:
    cluster.kafka("topics", "--create", "--topic", "alone", "--replica-assignment", "1")
    cluster.ssh("kafka1", f"systemctl stop kafka; mv {DATA} {DATA}.away")
    try:
        output = failure_output(cluster.pyinfra("-y"))
        assert "it may have been the only in-sync replica of alone-0" in output
        assert cluster.ssh("kafka1", "systemctl is-active kafka", check=False).strip() != "active"
    finally:
        cluster.ssh("kafka1", f"rm -rf {DATA}; mv {DATA}.away {DATA}")
    cluster.site()
    cluster.kafka("topics", "--delete", "--topic", "alone")


@takes_long
def test_config_that_kafka_rejects_is_refused_before_any_change(cluster: Cluster) -> None:
    def state() -> str:
        return cluster.ssh(
            "kafka1", "sha256sum /etc/strongbox/kafka/*; systemctl show -p MainPID kafka"
        )

    before = state()
    setting = 'kafka_config={"replica.fetch.wait.max.ms": 99999999}'
    output = failure_output(cluster.pyinfra("-y", "--data", setting))
    assert "Kafka would not start with the declared" in output
    assert "should always be at least" in output
    assert "Nothing was changed" in output
    assert state() == before


@takes_long
def test_changed_internal_port_or_broker_id_is_refused_before_any_change(cluster: Cluster) -> None:
    before = cluster.ssh("kafka1", "sha256sum /etc/strongbox/kafka/* /usr/local/bin/kafka-cli")
    meta = f"{DATA}/meta.properties"
    for how in WAYS:
        moved = failure_output(cluster.pyinfra(how, "--data", "kafka_internal_port=9193"))
        assert "kafka_internal_port cannot change from 9093 to 9193" in moved
    cluster.ssh("kafka1", f"sed -i.kept 's/^node.id=.*/node.id=7/' {meta}")
    try:
        for how in WAYS:
            assert "its data folder belongs to broker 7" in failure_output(cluster.pyinfra(how))
    finally:
        cluster.ssh("kafka1", f"mv {meta}.kept {meta}")
    after = cluster.ssh("kafka1", "sha256sum /etc/strongbox/kafka/* /usr/local/bin/kafka-cli")
    assert after == before
