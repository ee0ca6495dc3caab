"""A broker and a controller on each host: one host grows to three, and a controller moves out.

The tests are steps in the life of one cluster, and run in this order.
"""

from __future__ import annotations

import json

import pytest

from tests.support.cluster.kraft_quorum import followers
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.cluster.life_cycle_steps import (
    DRIVER,
    RATE,
    assert_second_run_changes_nothing,
    read_service_states,
)
from tests.support.cluster.run_results import changed, failure_output, nothing_lost, serves
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.disks.volume_declarations import unlock
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.monitoring.prometheus import programs as programs
from tests.support.monitoring.prometheus import watching
from tests.support.monitoring.siem_host import received
from tests.support.verification.deviations import Deviation
from tests.support.verification.verify_runs import answers, assert_verified, check

pytestmark = takes_long
NO_REDUNDANCY = "a cluster of one broker has no redundancy"
# The lab's inventory may set these, and one host must not need them.
GUARDED = (
    "--data", "kafka_allow_unsafe_restart=False",
    "--data", "kafka_allow_acks_from_one_replica=False",
)  # fmt: skip
CONTROLLER = "/srv/strongbox/kafka-controller"
OVERRIDE = "/run/systemd/system/host-metrics.service.d"
RESTART_EXPORTER = "systemctl daemon-reload; systemctl restart host-metrics"
DEVIATIONS = (
    Deviation("the broker's account in the controller's group", "kafka1", "service.isolation",
              also=("service.group", "service.login"),
              do="usermod -aG kafka-controller kafka", undo="gpasswd -d kafka kafka-controller"),
    Deviation("an exporter that sees the controller's keys", "kafka2", "service.isolation",
              also=("service.unit",),
              do=f"mkdir {OVERRIDE}; printf '[Service]\\nBindReadOnlyPaths={CONTROLLER}/tls\\n' "
                 f">{OVERRIDE}/x.conf; {RESTART_EXPORTER}",
              undo=f"rm -r {OVERRIDE}; {RESTART_EXPORTER}"),
    Deviation("a controller's log that others can read", "kafka3", "files.private",
              do=f"chmod 644 {CONTROLLER}/logs/gc.log", undo=f"chmod 600 {CONTROLLER}/logs/gc.log"),
)  # fmt: skip


@pytest.fixture(scope="module")
def shared(ready):
    yield from provisioned(lab_beside("s"), ready, *DRIVER, "--hosts", "1")


def count_records(cluster, topic):
    offsets = cluster.kafka("get-offsets", "--topic", topic)
    return sum(int(line.rpartition(":")[2]) for line in offsets.split())


def test_single_host_cluster_restarts_with_a_no_redundancy_warning(shared):
    serves(shared, "early")
    result = shared.pyinfra("-y", "--json", *GUARDED, "--data", "kafka_heap=390m")
    assert result.returncode == 0, result.stderr[-3000:]
    assert any("Kafka: restart" in name for name in changed(json.loads(result.stdout)))
    assert NO_REDUNDANCY in result.stderr
    status = shared.python("-m", "strongbox", "status", INVENTORY)
    # The inventory does not have that heap size, and nothing else is wrong.
    _healthy, pending, _fix, note, *_ = status.stdout.splitlines()
    assert "kafka runs with other settings" in pending and NO_REDUNDANCY in note, status.stdout


def test_single_host_cluster_is_expanded_to_three_hosts_and_keeps_its_records(shared):
    """Follows docs/requirements.md."""
    shared.resize("--brokers", "3", "--shared-controllers", "3")
    meanwhile = (
        "--data", "kafka_min_insync_replicas=1", "--data", "kafka_allow_acks_from_one_replica=True",
    )  # fmt: skip
    shared.site(*meanwhile, "--data", "kafka_allow_unsafe_restart=True")
    moved = shared.pyinfra(
        "-y", *meanwhile, "--data", "move_min_replicas=3", deploy="deploys/move_partitions.py"
    )
    assert moved.returncode == 0, moved.stderr[-3000:]
    shared.site()
    assert followers(shared).keys() == {1001, 1002, 1003}
    assert count_records(shared, "early") == 300
    assert "ReplicationFactor: 1" not in shared.kafka("topics", "--describe")


def test_a_second_run_changes_nothing(shared):
    assert_second_run_changes_nothing(shared)
    assert read_service_states(shared) == {
        (host, unit): "running" for host in shared.hosts for unit in ("kafka", "kafka-controller")
    }


def test_verification_passes_and_its_evidence_names_each_service(shared):
    report = assert_verified(shared)
    passed = answers(report, "holds")
    (accounts,) = passed["service.account", "kafka1"]
    assert (
        "kafka: user kafka," in accounts and "kafka-controller: user kafka-controller" in accounts
    )
    (tried,) = passed["service.isolation", "kafka1"]
    for account in ("kafka", "kafka-controller", "host-metrics", "host-audit"):
        assert f" {account} and its process" in tried
    assert "kafka1.lab.test kafka-controller: event" in passed["audit.chain", "kafka1"][0]


def test_private_key_readable_by_another_service_account_is_a_finding(shared):
    check(shared, DEVIATIONS)


def test_forwarder_and_exporter_serve_the_controller_while_the_broker_is_stopped(
    shared, programs, tmp_path
):
    def list_services(metric):
        series = prometheus.asked(f'{metric}{{instance=~"kafka1.*"}}')
        return {item["metric"]["service"] for item in series}

    with received(shared, tmp_path) as siem, watching(shared, programs) as prometheus:
        for metric in (
            "kafka_network_socketserver_networkprocessoravgidlepercent",
            "strongbox_audit_waiting_seconds",
            "strongbox_certificate_renewal_timestamp_seconds",
            "node_textfile_mtime_seconds",
            "node_systemd_unit_state",
        ):
            until(lambda it=metric: list_services(it) == {"kafka", "kafka-controller"}, metric)
        assert prometheus.asked("node_textfile_scrape_error > 0") == []
        shared.ssh("kafka1", "systemctl stop kafka; systemctl restart kafka-controller")
        try:
            until(lambda: siem.arrived('"svc_name":"kafka-controller"'), "the controller's log")
            until(lambda: siem.arrived('"name":"kafka-controller.service"'), "its restart")
            prometheus.expects("ServiceDown")
            assert prometheus.asked("up == 0") == []
        finally:
            shared.site(*siem.given, "--limit", "kafka1")
    chains = shared.python("-m", "strongbox", "audit", "check", "-i", INVENTORY)
    assert chains.returncode == 0, chains.stdout + chains.stderr
    assert "kafka2.lab.test kafka-controller" in chains.stdout


def test_prometheus_refuses_another_hosts_exporter_certificate(shared, programs, tmp_path):
    def list_hosts(up):
        series = prometheus.asked(f'up{{job="kafka-strongbox"}} == {up}')
        return sorted(item["metric"]["instance"].partition(".")[0] for item in series)

    key = "/srv/strongbox/kafka/exporter/exporter.pem"
    own = shared.ssh("kafka2", f"cat {key}")
    shared.ssh("kafka2", f"cat >{key}", stdin=shared.ssh("kafka1", f"cat {key}"))
    try:
        with watching(shared, programs) as prometheus:
            until(
                lambda: (list_hosts(0), list_hosts(1)) == (["kafka2"], ["kafka1", "kafka3"]), "up"
            )
    finally:
        shared.ssh("kafka2", f"cat >{key}", stdin=own)


def test_a_power_cut_loses_no_record(shared, tmp_path):
    host = "kafka2"
    with shared.under_load("cut", tmp_path / "done", RATE) as report:
        shared.tool("cut", host)
        status = shared.python("-m", "strongbox", "status", INVENTORY)
        assert f"--skip-hosts {host} to deploys" in status.stdout, status.stdout
        # This needs the quorum, and waits for it.
        shared.kafka("topics", "--create", "--topic", "meanwhile", "--replica-assignment", "1:3")
        assert changed(shared.site("--data", f"skip_hosts={host}")) == {}
        shared.tool("start", host)
        unlock(shared)
        shared.kafka("topics", "--delete", "--topic", "meanwhile")
    nothing_lost(report)


def test_moved_controller_is_not_stopped_while_another_controller_is_down(shared):
    shared.resize("--brokers", "3", "--shared-controllers", "3", "--controllers", "1")
    shared.ssh("kafka3", "systemctl stop kafka-controller")
    before = shared.pids(["kafka1"])
    assert "kafka1: not stopped" in failure_output(shared.pyinfra("-y"))
    assert shared.pids(["kafka1"]) == before
    shared.ssh("kafka3", "systemctl start kafka-controller")


def test_moving_a_controller_out_loses_no_record(shared, tmp_path):
    before = followers(shared)
    with shared.under_load("moved", tmp_path / "done", RATE) as report:
        shared.site()
    nothing_lost(report)
    after = followers(shared)
    assert [node for node in before if after[node] != before[node]] == [1001]
    left = shared.ssh(
        "kafka1",
        "ls -d /srv/strongbox/kafka-controller/* /etc/strongbox/kafka-c* "
        "/etc/systemd/system/kafka-c* 2>/dev/null; pgrep -u kafka-controller || :",
    )
    assert left.split() == ["/srv/strongbox/kafka-controller/audit"]
    assert_second_run_changes_nothing(shared)
    assert_verified(shared)
