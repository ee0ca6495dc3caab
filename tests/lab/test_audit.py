"""A host's audit events reach the SIEM, and a verification confirms their delivery."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import pytest

from tests.support.clients.scram_passwords import set_password_by_hand
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.leaks.secret_search import _RECORDS, assert_none, secrets
from tests.support.monitoring.siem_host import Siem, received
from tests.support.pki.tls import canary
from tests.support.verification.verify_runs import answers, assert_verified, verify

pytestmark = takes_long


@pytest.fixture(scope="module")
def siem(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Siem]:
    with received(cluster, tmp_path_factory.mktemp("siem")) as made:
        yield made
    # A verification of one host cannot scan its ports, and leaves that result for Prometheus.
    assert_verified(cluster)


def test_replaced_audit_log_is_a_finding_until_the_printed_reset_is_run(cluster: Cluster) -> None:
    chain = ("audit.chain", "kafka1")
    assert chain in answers(verify(cluster)[0], "holds")
    cluster.ssh(
        "kafka1",
        "systemctl stop host-audit; rm /srv/strongbox/host-audit/audit-*; "
        "systemctl start host-audit",
    )
    for _ in range(2):
        finding = answers(verify(cluster)[0], "finding")[chain][-1]
    (command,) = re.findall("`(.*)`", finding)
    result = cluster.python("-m", *shlex.split(command), "-i", INVENTORY)  # a report names none
    assert "audit checkpoints of kafka1 reset" in result.stdout, result.stderr[-3000:]
    assert chain in answers(verify(cluster)[0], "holds")


def test_audit_events_reach_the_siem_and_the_audit_checks_pass(
    cluster: Cluster, siem: Siem
) -> None:
    cluster.kafka("topics", "--list", host=siem.sender)
    until(lambda: '"commands":["' in siem.arrived("kafka-cli"), "the sudo command's event")
    report, _ = verify(cluster, "--limit", siem.sender, *siem.given)
    held = answers(report, "holds")
    claims = {"audit.written", "audit.chain", "audit.sent", "audit.arrives", "audit.kept"}
    assert claims == {claim for claim, _ in held if claim.startswith("audit.")}, report
    unit = "$(systemctl show --value -p MainPID host-audit)"
    visible = cluster.ssh(siem.sender, f"ls /proc/{unit}/root/srv/strongbox/kafka")
    assert visible.split() == ["audit", "host-audit-tls"]


def test_audit_events_contain_no_secret_or_message_content(cluster: Cluster, siem: Siem) -> None:
    """On the host and at the SIEM, even if the operator has typed a secret in a command."""
    password, key, message = own = [canary() for _ in range(3)]
    cluster.ssh(siem.sender, "cd /srv/strongbox/kafka/tls; rm client.pem internal.pem")
    cluster.site("--limit", siem.sender, *siem.given)
    scram = f"SCRAM-SHA-512=[iterations=4096,password={password}]"
    user = ("configs", "--entity-type", "users", "--entity-name", "guest", "--alter")
    typed = f"kafka-cli {' '.join(user)} --add-config '{scram}' 2>&1"
    assert "an argument holds a secret" in cluster.ssh(siem.sender, typed, check=False)
    set_password_by_hand(cluster, "guest", password, siem.sender)
    here = str(cluster.brokers.index(siem.sender) + 1)
    cluster.kafka("topics", "--create", "--topic", "canaries", "--replica-assignment", here,
                  "--config", "min.insync.replicas=1")  # fmt: skip
    produce = "kafka-cli console-producer --topic canaries --property parse.key=true"
    cluster.ssh(siem.sender, produce, stdin=f"{key}\t{message}\n")
    cluster.kafka(
        "console-consumer", "--topic", "canaries", "--partition", "0", "--offset", "earliest",
        "--max-messages", "1", host=siem.sender,
    )  # fmt: skip
    cluster.kafka(*user, "--delete-config", "SCRAM-SHA-512", host=siem.sender)
    cluster.kafka("topics", "--delete", "--topic", "canaries")
    for what in ("configs --entity-type users", '"Produce"', '"Fetch"'):
        until(lambda what=what: siem.arrived(what), what)
    found = secrets(cluster) | {*own}
    assert_none(siem.arrived(), found, "what was sent")
    for host, text in cluster.everywhere(_RECORDS).items():
        assert_none(text, found, f"a record of {host}")
