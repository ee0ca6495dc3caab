"""Debian's Prometheus watches a cluster with the files that `strongbox metrics` writes."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clients.lab_clients import bundles, forget
from tests.support.cluster.lab_cluster import SITE, Cluster, lab_with
from tests.support.cluster.run_results import failure_output
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.monitoring.prometheus import RULES, TEMPLATES, Prometheus, watching
from tests.support.monitoring.prometheus import programs as programs
from tests.support.pki.certificate_rotation import AT_ONCE, rotate

_ASKS = """
import sys
from pathlib import Path
from confluent_kafka.admin import AdminClient
from lab.load import read_properties
client = AdminClient(read_properties(Path(sys.argv[1])))
for _ in range(30):
    assert client.list_topics("watched", timeout=120).topics["watched"].error
"""
# The tests that restart the servers keep these until the last one.
HEAPS = ("--data", "kafka_heap=390m", "--data", "controller_heap=200m")
# What makes each alert fire, and after how many minutes.
OF = 'cluster="a",instance="b",job="kafka-strongbox"'
FIRES = {
    "HostSilent": (5, {f'up{{{OF}}}': "0x600"}),
    "ServiceDown": (5, {f'node_systemd_unit_state{{name="kafka.service",state="active",{OF}}}':
                        "0x600"}),
    # Independent of Prometheus's own clock.
    "ServiceHangs": (3, {f'node_textfile_mtime_seconds{{file="/m/kafka.prom",{OF}}}': "-9000x600",
                         f'node_time_seconds{{{OF}}}': "-9000+60x600"}),
    "ClockWrong": (5, {f'node_time_seconds{{{OF}}}': "-1200+60x600",
                       f'node_textfile_mtime_seconds{{file="/m/kafka.prom",{OF}}}':
                           "-1200+60x600"}),
    "PartitionsOffline": (
        1, {f"kafka_controller_kafkacontroller_offlinepartitionscount{{{OF}}}": "2x600"}
    ),
    "WritesRefused": (
        1, {f"kafka_server_replicamanager_underminisrpartitioncount{{{OF}}}": "2x600"}
    ),
    "UnderReplicated": (
        10, {f"kafka_server_replicamanager_underreplicatedpartitions{{{OF}}}": "2x600"}
    ),
    "NoActiveController": (
        2, {f"kafka_controller_kafkacontroller_activecontrollercount{{{OF}}}": "0x600"}
    ),
    "LogDirectoryOffline": (0, {f"kafka_log_logmanager_offlinelogdirectorycount{{{OF}}}": "1x600"}),
    "DiskFailed": (  # node_exporter restarts with a broker in a crash loop
        0, {f'strongbox_disk_failure_timestamp_seconds{{folder="/d",{OF}}}': "1 stale _ 1x600"}
    ),
    "DiskHung": (0, {f'strongbox_disk_hung{{folder="/d",device="/dev/b",{OF}}}': "1x600"}),
    "BackgroundTaskStalled": (
        1, {f'strongbox_task_success_age_seconds{{task="flush",{OF}}}': "601+60x600"}
    ),
    "TimerFailing": (  # it tries again every five minutes
        30, {f'node_systemd_unit_state{{name="host-audit-keep.service",state="failed",{OF}}}':
             "1 1 1 1 0 " * 20},
    ),
    "AcknowledgedDataLost": (
        1, {f"kafka_controller_controllerstats_uncleanleaderelectionspersec_total{{{OF}}}":
            "0+1x600"},
    ),
    "CopiesFallBehind": (
        16, {f"kafka_server_replicamanager_isrshrinkspersec_total{{{OF}}}": "0+1x600"}
    ),
    "BrokerBusy": (
        15, {f"kafka_network_socketserver_networkprocessoravgidlepercent{{{OF}}}": "0.1x600"}
    ),
    "FileDescriptorsHigh": (5, {f"strongbox_jvm_open_fds{{{OF}}}": "81x600",
                                f"strongbox_jvm_max_fds{{{OF}}}": "100x600"}),
    "HeapNearlyFull": (10, {f"strongbox_jvm_old_gen_live_ratio{{{OF}}}": "0.9x600"}),
    # Only the sum of both collectors is too high.
    "GcPausesHigh": (13, {f'strongbox_jvm_gc_pause_seconds_total{{gc="{gc}",{OF}}}': "0+5.5x600"
                          for gc in ("young", "old")}),
    "FailedLogins": (
        11, {f'kafka_server_socket_server_metrics_failed_authentication_total{{listener="C",{OF}}}':
            "0+60x600"},
    ),
    "AccessDenied": (
        8, {f'kafka_network_requestmetrics_errorspersec_total{{error="TOPIC_AUTHORIZATION_FAILED"'
            f',{OF}}}': "0+20x600"},
    ),
    "DiskFull": (5, {f'node_filesystem_avail_bytes{{fstype="ext4",{OF}}}': "1x600",
                     f'node_filesystem_size_bytes{{fstype="ext4",{OF}}}': "10x600"}),
    "CertificateDue": (
        1440, {f'strongbox_certificate_renewal_timestamp_seconds{{name="c",{OF}}}': "0x3000"}
    ),
    "OutdatedCertificateInUse": (
        60, {f'strongbox_client_certificate_outdated{{subject="app",{OF}}}': "1x600",
             f'strongbox_client_certificate_outdated{{subject="connector",{OF}}}': "1x600",
             f'strongbox_certificate_reloadable{{subject="connector",{OF}}}': "1x600"},
    ),
    "CrlStale": (15, {f'strongbox_crl_next_update_timestamp_seconds{{{OF}}}': "0x600"}),
    "KeyRotationDue": (
        1440, {f'strongbox_key_rotation_timestamp_seconds{{kind="machine",{OF}}}': "0x3000"}
    ),
    "VerificationFindings": (0, {f"strongbox_verification_findings{{{OF}}}": "1x600",
                                 f"strongbox_verification_unknown{{{OF}}}": "0x600"}),
    "NotVerified": (60, {f'up{{{OF}}}': "1x600"}),
    "PlaintextRefused": (1, {f"strongbox_messages_refused{{{OF}}}": "0+1x600"}),
    "AuditLost": (1, {f"strongbox_audit_lost{{{OF}}}": "0+1x600"}),
    "AuditBudgetExceeded": (1, {f"strongbox_audit_omitted{{{OF}}}": "0+1x600"}),
    "AuditLate": (5, {f'strongbox_audit_waiting_seconds{{of="host",{OF}}}': "901x600"}),
    "AuditSilent": (10, {f'strongbox_audit_silent_periods{{of="kafka",{OF}}}': "3x600"}),
    "ConnectorFailed": (
        2, {f'kafka_connect_connector_status{{connector="c",status="failed",{OF}}}': "1x600"}
    ),
    "ConnectorWaits": (
        10, {f'kafka_connect_worker_connector_unassigned_task_count{{connector="c",{OF}}}': "1x600"}
    ),
    "ConsumersFallBehind": (
        16, {f'kafka_consumergroup_lag{{consumergroup="g",{OF}}}':
             "2000+100x7 stale _x3 3200+100x600"},  # the query fails for four minutes
    ),
    "ConsumerLagUnknown": (5, {f"strongbox_consumer_lag_query_success{{{OF}}}": "0x600"}),
}  # fmt: skip


@takes_long
def test_each_alert_fires_after_its_configured_duration(programs: Path, tmp_path: Path) -> None:
    assert FIRES.keys() == RULES.keys()
    tests = []
    for alert, (minutes, series) in FIRES.items():
        firing = f'count(ALERTS{{alertname="{alert}",alertstate="firing"}})'
        before = [{"expr": firing, "eval_time": f"{minutes - 1}m"}] if minutes else []
        after = [{"expr": firing, "eval_time": f"{minutes + 1}m", "exp_samples": [{"value": 1}]}]
        if alert == "ClockWrong":  # ServiceHangs would prompt a needless restart
            hangs = 'count(ALERTS{alertname="ServiceHangs"})'
            after.append({"expr": hangs, "eval_time": f"{minutes + 1}m"})
        tests.append({
            "interval": "1m",
            "input_series": [{"series": name, "values": it} for name, it in series.items()],
            "promql_expr_test": [*before, *after],
        })  # fmt: skip
    run_rule_tests(programs, tmp_path, tests)


@takes_long
def test_lag_alert_ignores_only_abandoned_groups(programs: Path, tmp_path: Path) -> None:
    """Another broker, which knows of no earlier activity, takes over after five minutes."""
    never = -1_800_000_000  # promtool's clock starts at 0
    lag, active = "kafka_consumergroup_lag", "strongbox_consumergroup_active_timestamp_seconds"
    other, series = OF.replace('"b"', '"c"'), {}
    for group, last in {"died": 0, "yesterday": -86_000, "abandoned": never}.items():
        series[f'{active}{{consumergroup="{group}",{OF}}}'] = f"{last}x4 stale"
        series[f'{active}{{consumergroup="{group}",{other}}}'] = f"_x5 {never}x60"
        series[f'{lag}{{consumergroup="{group}",{other}}}'] = "_x5 2000+100x60"
    check = {
        "expr": 'count by (consumergroup) (ALERTS{alertstate="firing"})',
        "eval_time": "30m",
        "exp_samples": [{"labels": '{consumergroup="died"}', "value": 1}],
    }
    inputs = [{"series": name, "values": it} for name, it in series.items()]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [check]}
    run_rule_tests(programs, tmp_path, [test])


def run_rule_tests(programs: Path, tmp_path: Path, tests: object) -> None:
    file = tmp_path / "alerts.yml"
    file.write_text(json.dumps({"rule_files": [str(TEMPLATES / "rules.yml")], "tests": tests}))
    result = subprocess.run(
        [programs / "promtool", "test", "rules", file], capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.fixture(scope="module")
def prometheus(cluster: Cluster, programs: Path) -> Iterator[Prometheus]:
    with watching(cluster, programs) as found:
        yield found


@takes_long
def test_healthy_cluster_has_data_for_every_panel_and_no_alert(prometheus: Prometheus) -> None:
    prometheus.tells_all()


def test_metrics_port_in_use_is_refused_before_any_change(cluster: Cluster) -> None:
    folder = "/srv/strongbox/kafka/tmp"  # an earlier step of the run would restore its mode
    cluster.ssh("kafka2", f"systemd-run --quiet --unit taken nc -lk 9101; chmod 711 {folder}")
    try:
        message = failure_output(cluster.pyinfra("-y", "--data", "metrics_port=9101"))
        assert "kafka2: metrics_port: another process listens on 9101" in message
        assert cluster.ssh("kafka2", f"stat -c %a {folder}") == "711\n"
    finally:
        cluster.ssh("kafka2", f"systemctl stop taken; chmod 700 {folder}")


@takes_long
def test_no_alert_fires_during_rolling_restarts_and_certificate_rotation(
    prometheus: Prometheus,
) -> None:
    cluster = prometheus.cluster
    cluster.site(*HEAPS)
    rotate(cluster, "--data", "rotate=leaf", *AT_ONCE)
    assert prometheus.asked('max_over_time(ALERTS{alertstate="firing"}[1d])') == []


@takes_long
def test_each_injected_fault_raises_its_alert(prometheus: Prometheus, tmp_path: Path) -> None:
    cluster = prometheus.cluster
    broker, other, asker = cluster.brokers
    config, process = "/etc/strongbox/kafka/server.properties", "systemctl show -P MainPID kafka"
    # With a renewal fraction of 1, every certificate is due.
    look, root = "/usr/local/lib/strongbox-certificates.py", "/srv/strongbox/kafka"
    cluster.ssh(asker, f"setpriv --reuid=kafka --regid=kafka --clear-groups python3 -I {look} 1 "
                f"{root}/metrics/certificates.prom {root}/tls")  # fmt: skip
    prometheus.expects("CertificateDue")
    cluster.ssh(broker, f"kill -STOP $({process})")
    try:
        prometheus.expects("ServiceHangs")
        prometheus.expects("UnderReplicated")
    finally:
        cluster.ssh(broker, f"kill -CONT $({process})")
    cluster.ssh(broker, f"mv {config} {config}.away; kill -KILL $({process})")
    prometheus.expects("ServiceDown")
    cluster.ssh(broker, f"systemctl stop kafka; mv {config}.away {config}")
    prometheus.expects("HostSilent")
    cluster.ssh(other, "systemctl stop kafka")
    prometheus.expects("WritesRefused")
    cluster.site(*HEAPS)
    login = f"openssl s_client -connect $(getent hosts {broker} | cut -d' ' -f1):9094 </dev/null"
    ends = "for _ in $(seq 30); do timeout 5 " + login + " >/dev/null 2>&1; done; :"
    cluster.ssh(asker, ends)
    until(
        lambda: cluster.ssh(asker, ends) or prometheus.asked(RULES["FailedLogins"]["expr"]),
        "failed logins",
    )
    (stranger,) = bundles(cluster, tmp_path, "stranger")
    forget(cluster, "stranger")
    asks = (sys.executable, "-c", _ASKS, str(stranger / "librdkafka.properties"))
    until(
        lambda: (
            cluster.within(*asks).check_returncode()
            or prometheus.asked(RULES["AccessDenied"]["expr"])
        ),
        "refusals",
    )


@takes_long
def test_unsetting_metrics_port_stops_the_exporters(cluster: Cluster, tmp_path: Path) -> None:
    result = cluster.python("-m", "pyinfra", str(lab_with(tmp_path, metrics_port=None)), SITE, "-y")
    assert result.returncode == 0, result.stderr[-3000:]
    there = "ls -d /srv/strongbox/*/exporter /srv/strongbox/*/metrics /etc/strongbox/host-metrics* "
    left = cluster.everywhere(f"{there} 2>/dev/null; systemctl is-active host-metrics || :")
    assert set(left.values()) == {"inactive\n"}
    cluster.site()
