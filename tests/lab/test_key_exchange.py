"""A KRaft cluster on Debian 13 goes from classical to hybrid-only key exchange under load."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab import java25
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.run_results import changed, failure_output, nothing_lost, serves
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.thorough import takes_long
from tests.support.pki.certificate_rotation import AT_ONCE, rotate
from tests.support.verification.verify_runs import answers, assert_verified, verify

pytestmark = takes_long
JAVA_21 = "/usr/lib/jvm/java-21-openjdk-amd64/bin/java"
LISTENERS = ("controller_key_exchange", "kafka_internal_key_exchange", "kafka_client_key_exchange")
HYBRID = java25.SETTINGS | dict.fromkeys(LISTENERS, "hybrid")
CLASSICAL = "openssl s_client -groups X25519 -connect localhost:{} </dev/null 2>&1 || :"
PORTS = (("kafka1", 9093), ("kafka2", 9094), ("controller1", 9096))
# Kafka's own Java client, as kafka-cli starts it, on the Java without hybrid groups.
ON_JAVA_21 = f"""sed 's#{java25.JAVA}#{JAVA_21}#' $(command -v kafka-cli) >/opt/cli
chmod 755 /opt/cli; /opt/cli topics --list 2>&1; echo exit code $?; rm /opt/cli"""


def data(settings: dict[str, object]) -> list[str]:
    values = {name: it if isinstance(it, str) else json.dumps(it) for name, it in settings.items()}
    return [word for name, value in values.items() for word in ("--data", f"{name}={value}")]


def assert_classical_is_refused(hosts: Cluster) -> None:
    for host, port in PORTS:
        output = hosts.ssh(host, CLASSICAL.format(port))
        assert "alert" in output and "BEGIN CERTIFICATE" not in output, output


def certificates(hosts: Cluster) -> set[str]:
    """Return the serial numbers that the ports present in a hybrid handshake."""
    script = "openssl s_client -groups X25519MLKEM768 -connect localhost:{} </dev/null 2>&1"
    script += " | openssl x509 -noout -serial"
    return {hosts.ssh(host, script.format(port)) for host, port in PORTS}


@pytest.fixture(scope="module")
def hosts(ready) -> Iterator[Cluster]:
    size = ("--driver", "nspawn", "--debian", "13", "--controllers", "1", "--brokers", "2")
    for made in provisioned(lab_beside("q"), ready, *size):
        java25.offer(made.lab)
        yield made


def test_switch_to_hybrid_only_in_a_single_run_is_refused(hosts: Cluster) -> None:
    assert set(hosts.everywhere(". /etc/os-release; echo $VERSION_ID").values()) == {"13\n"}
    before = hosts.pids()
    message = failure_output(hosts.pyinfra("-y", *data(HYBRID)))
    assert "kafka1, kafka2: the running service offers no hybrid key exchange" in message
    assert "Nothing was changed" in message
    assert hosts.pids() == before


def test_missing_java_executable_is_refused_before_any_change(hosts: Cluster) -> None:
    message = failure_output(hosts.pyinfra("-y", *data({"common_java": java25.JAVA})))
    assert f"controller1: {java25.JAVA} (common_java) does not exist" in message
    assert "Nothing was changed" in message


def test_switch_to_hybrid_only_in_two_runs_loses_no_message(hosts: Cluster, tmp_path: Path) -> None:
    with hosts.under_load("hybrid", tmp_path / "done", rate=50) as report:
        hosts.site(*data(java25.SETTINGS))
        for host, port in PORTS:
            assert "BEGIN CERTIFICATE" in hosts.ssh(host, CLASSICAL.format(port))
        hosts.site(*data(HYBRID))
    nothing_lost(report)


def test_hybrid_only_listener_accepts_librdkafka_and_java_but_no_classical_client(
    hosts: Cluster,
) -> None:
    serves(hosts)
    assert "hybrid" in hosts.kafka("topics", "--list")
    assert_classical_is_refused(hosts)
    output = hosts.ssh("kafka1", ON_JAVA_21)
    assert "SSL handshake failed" in output and "exit code 1" in output, output


def test_resumed_tls_session_is_refused_without_a_hybrid_key_exchange_group(hosts: Cluster) -> None:
    key = "/srv/strongbox/kafka/tls/internal.pem"
    client = f"openssl s_client -connect localhost:9093 -cert {key} -key {key}"
    resume = f"{client} -sess_in $file -allow_no_dhe_kex </dev/null 2>&1 -groups"
    output = hosts.ssh(
        "kafka1",
        f"""file=$(mktemp -p /run); trap 'rm $file' EXIT
        for _ in $(seq 600); do [ -s $file ] || sleep 0.1; done | {client} -sess_out $file >&2
        for group in X25519MLKEM768 X25519 X25519MLKEM768; do {resume} $group; echo @; done""",
    )
    # Java 25.0.5 was seen to resume only from the second use of a ticket.
    _, classical, hybrid, _ = output.split("\n@\n")
    assert "alert" in classical and "Reused" not in classical, output
    assert "Reused" in hybrid and "group: X25519MLKEM768" in hybrid, output


def test_check_py_explains_why_a_java_without_hybrid_key_exchange_is_refused(
    hosts: Cluster,
) -> None:
    bundle = hosts.lab.clients / "demo"
    for name in ("check.py", "client.properties", "keystore.pem", "truststore.pem"):
        script = f"umask 077; mkdir -p {bundle}; cat >{bundle / name}"
        hosts.ssh("controller1", script, stdin=(bundle / name).read_text())
    for java, verdict in ((JAVA_21, "FAIL"), (java25.JAVA, "ok  ")):
        script = f"PATH={Path(java).parent}:$PATH python3 {bundle}/check.py || :"
        output = hosts.ssh("controller1", script)
        assert f"{verdict}  key exchange: the listener accepts only hybrid" in output, output


def test_renewed_certificates_are_loaded_and_the_ports_stay_hybrid_only(hosts: Cluster) -> None:
    pids, before = hosts.pids(), certificates(hosts)
    rotate(hosts, *data(HYBRID), "--data", "rotate=leaf", *AT_ONCE)
    assert not certificates(hosts) & before
    assert hosts.pids() == pids
    assert_classical_is_refused(hosts)


def test_verification_passes_and_reports_the_ports_as_hybrid_only(hosts: Cluster) -> None:
    report = assert_verified(hosts, *data(HYBRID))
    held = answers(report, "holds")
    assert held["wire.cipher", "kafka1"][0].count("hybrid only") == 2
    assert {host for check, host in held if check == "wire.hybrid"} == {*hosts.hosts}
    listed = {it["id"]: it.get("key_exchange") for it in report["inventory"]["assets"]}
    assert (listed["tls-1.3-kafka1:9093"], listed["ssh-kafka1"]) == ("hybrid only", "classical")
    assert {listed[f"tls-1.3-{host}:{port}"] for host, port in PORTS} == {"hybrid only"}


def test_a_second_run_changes_nothing(hosts: Cluster) -> None:
    assert changed(hosts.site(*data(HYBRID))) == {}


def test_downgrade_of_java_is_refused_while_running_servers_require_hybrid_key_exchange(
    hosts: Cluster, tmp_path: Path
) -> None:
    message = failure_output(hosts.pyinfra("-y", *data(java25.SETTINGS | {"common_java": JAVA_21})))
    assert "running servers still require it" in message
    with hosts.under_load("back", tmp_path / "done", rate=50) as report:
        hosts.site(*data(java25.SETTINGS))
    nothing_lost(report)


def test_hybrid_only_port_that_accepts_a_classical_client_hello_is_a_finding(
    hosts: Cluster,
) -> None:
    report, _ = verify(hosts, *data(HYBRID))
    found = answers(report, "finding")
    for host in hosts.hosts:
        assert "answers a classical ClientHello with x25519" in found["wire.hybrid", host][0]
    assert "offers hybrid" in answers(report, "holds")["wire.cipher", "controller1"][0]
