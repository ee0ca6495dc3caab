"""Drift is found, reported and repaired, and checking for it changes nothing."""

from __future__ import annotations

import json
import re

import pytest

from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.topologies import KRAFT, ZOOKEEPER, on
from tests.support.execution.thorough import takes_long
from tests.support.hosts.state_snapshots import snapshot

TLS = "/srv/strongbox/kafka/tls"


@on(KRAFT, ZOOKEEPER)
def test_drift_check_of_a_clean_cluster_reports_in_sync_and_changes_nothing(
    cluster: Cluster,
) -> None:
    before, pids = snapshot(cluster), cluster.pids()
    result = cluster.drift()
    assert result.returncode == 0, result.stdout + result.stderr
    assert "in sync" in result.stdout
    assert snapshot(cluster) == before
    assert cluster.pids() == pids


ALTERATIONS = {
    "content": ("kafka2", "echo '# by hand' >>/etc/strongbox/kafka/server.properties"),
    "mode": ("controller1", "chmod 644 /etc/strongbox/kafka-controller/controller.properties"),
    "owner": ("kafka3", "chown root:root /srv/strongbox/kafka/tls/internal.pem"),
    "certificate": ("kafka1", f"cp -p {TLS}/internal.pem {TLS}/client.pem"),
    "key mode": ("kafka3", "chmod 644 /srv/strongbox/kafka/tls/client.pem"),
}
WITH_ZOOKEEPER = {
    "mode": ("zk2", "chmod 644 /etc/strongbox/zookeeper/zoo.cfg"),
    "folder": ("zk3", "chmod 755 /srv/strongbox/zookeeper/tls"),
    "truststore": ("zk1", "cat /srv/strongbox/zookeeper/tls/server.pem "
                          "| sed -n '/BEGIN CERT/,/END CERT/p' "
                          ">>/srv/strongbox/zookeeper/tls/server-trust.pem"),
    "key": ("kafka1", f"openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 >/tmp/k; "
                      f"sed -n '/BEGIN CERT/,$p' {TLS}/zookeeper.pem >>/tmp/k; "
                      f"cat /tmp/k >{TLS}/zookeeper.pem; rm /tmp/k"),
}  # fmt: skip


def each_of(alterations: dict[str, tuple[str, str]]) -> pytest.MarkDecorator:
    """The first four are made at once, on four hosts. Each further one is a long case."""
    kinds, changes = [*alterations], [*alterations.values()]
    cases = [
        pytest.param(changes[:4], id=", ".join(kinds[:4])),
        *(pytest.param([alterations[it]], id=it, marks=takes_long) for it in kinds[4:]),
    ]
    return pytest.mark.parametrize("changes", cases)


def assert_reported_as_drift(cluster: Cluster, changes: list[tuple[str, str]]) -> None:
    for host, script in changes:
        cluster.ssh(host, script)
    try:
        result = cluster.drift()
    finally:
        cluster.site()
    assert result.returncode == 2, result.stdout + result.stderr
    assert all(host in result.stdout for host, _ in changes), result.stdout


@each_of(ALTERATIONS)
def test_manual_change_on_a_host_is_reported_as_drift(
    cluster: Cluster, changes: list[tuple[str, str]]
) -> None:
    assert_reported_as_drift(cluster, changes)


@on(ZOOKEEPER)
@each_of(WITH_ZOOKEEPER)
def test_manual_change_to_zookeepers_files_is_reported_as_drift(
    cluster: Cluster, changes: list[tuple[str, str]]
) -> None:
    assert_reported_as_drift(cluster, changes)


def test_the_diff_shows_configuration_and_certificates_but_no_secret(cluster: Cluster) -> None:
    canary = "CANARY-password-typed-into-a-file-by-hand"
    config = "/etc/strongbox/kafka/server.properties"
    key = "/srv/strongbox/kafka-controller/tls/controller.pem"
    cluster.ssh("kafka1", f"cp -a {config} /root/kept; echo 'ssl.key.password={canary}' >>{config}")
    cluster.ssh("controller1", f"mv {key} /root/kept")
    try:
        result = cluster.pyinfra("--dry", "--diff", "-vvv")
    finally:
        cluster.ssh("kafka1", f"mv /root/kept {config}")
        cluster.ssh("controller1", f"mv /root/kept {key}")
    output = result.stdout + result.stderr
    assert result.returncode == 0, output[-3000:]
    assert "-ssl.key.password=********" in output
    assert canary not in output
    assert "+subject CN=controller1.lab.test,OU=controllers,O=lab" in output
    assert "SANs DNS:controller1.lab.test IP:10.77.0.21" in output


@takes_long
@on(ZOOKEEPER, KRAFT)
def test_undeclared_dynamic_settings_are_reported_with_commands_that_remove_them(
    cluster: Cluster,
) -> None:
    def alter(*words: str) -> None:
        cluster.kafka("configs", "--alter", "--entity-type", "brokers", *words)

    def dry_run() -> tuple[list[str], bool]:
        result = cluster.pyinfra("--dry", "--json")
        assert result.returncode == 0, result.stderr[-3000:]
        assert "CANARY" not in result.stderr + result.stdout
        lines = [line for line in result.stderr.splitlines() if "at run time" in line]
        return lines, any(item["hosts_with_change"] for item in json.loads(result.stdout)["plan"])

    throttle = "leader.replication.throttled.rate"
    alter("--entity-default", "--add-config", "log.retention.ms=7200000")
    # kafka-cli takes a secret only from a file.
    file = "/srv/strongbox/kafka/tmp/secret"
    properties = f"plugin.token=CANARY\n{throttle}=1000000000\n"
    cluster.ssh("kafka1", f"install -o kafka -m 600 /dev/stdin {file}", stdin=properties)
    alter("--entity-name", "1", "--add-config-file", file)
    cluster.ssh("kafka1", f"rm {file}")
    expected = [
        "log.retention.ms=7200000 was set at run time for all brokers",
        "plugin.token was set at run time for broker 1",
    ]
    if cluster.controllers:
        server = f"{cluster.lab.host('controller1').fqdn}:9096"
        alter("--entity-name", "1001", "--bootstrap-controller", server,
              "--add-config", "max.connections=5000")  # fmt: skip
        expected.append("max.connections=5000 was set at run time for controller 1001")

    lines, is_drift = dry_run()
    try:
        assert all(any(text in line for line in lines) for text in expected), lines
        assert all(any(text in line for text in expected) for line in lines), lines
        assert is_drift
    finally:
        for command in {line[line.index("sudo kafka-cli") :] for line in lines}:
            cluster.ssh("kafka1", command)
        alter("--entity-name", "1", "--delete-config", throttle)
    assert dry_run() == ([], False)


@takes_long
def test_undeclared_property_of_a_declared_topic_is_a_warning_with_a_command_that_removes_it(
    cluster: Cluster,
) -> None:
    def dry_run() -> str:
        topics = json.dumps({"drifted": {"segment.ms": 3600000}})
        result = cluster.python(
            "-m", "strongbox", "run", "access", "-i", INVENTORY, "--dry",
            "--data", f"access_topics={topics}",
        )  # fmt: skip
        assert result.returncode == 0, result.stderr[-3000:]
        return result.stderr

    cluster.kafka("topics", "--create", "--topic", "drifted",
                  "--config", "segment.ms=3600000", "--config", "retention.ms=7200000")  # fmt: skip
    try:
        (line,) = re.findall(r".*at run time.*", dry_run())
        assert 'add "retention.ms": 7200000 to that topic in access_topics' in line
        cluster.ssh("kafka1", line[line.index("sudo kafka-cli") :])
        assert "at run time" not in dry_run()
    finally:
        cluster.kafka("topics", "--delete", "--topic", "drifted")
