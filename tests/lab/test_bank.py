"""A bank's set-up as a whole, on Kafka 4.4: an external CA in OpenBao, an OIDC listener, two
Connect workers with Debezium and a sink, and the audit log in rsyslog.

The tests are steps in the life of one cluster, and run in this order.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator

import pytest

from lab.dist.__main__ import KAFKA_4
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.roles.access import revocation_list
from tests.support.cluster.bank import APPLICATIONS, DEAD_LETTERS, OIDC_PORT, Bank, declared
from tests.support.cluster.lab_cluster import SITE, Cluster
from tests.support.cluster.run_results import changed, failure_output
from tests.support.cluster.topologies import lab_beside
from tests.support.databases.database_connectors import TOPIC
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE
from tests.support.verification.verify_runs import answers

pytestmark = takes_long
HOSTS = ("--driver", "nspawn", "--brokers", "1", "--shared-controllers", "1")
WORKERS = ("connect1", "connect2")
BAD_RECORD = "not JSON"
_SWITCHED_OFF = {
    # Containers have no kernel and no disks of their own.
    "host.core-pattern", "host.ptrace", "host.suid-dumpable", "host.sysctls", "host.system",
    "volumes.declared", "volumes.encrypted", "volumes.keys", "volumes.tried",
    # The lab has no time server, package mirror, log retention policy or key rotation policy.
    "host.time", "host.updates", "logs.kept", "keys.age",
    # This set-up declares no encryption for its topics' messages.
    "messages.encrypted",
    # Its CA keys are files.
    "stores.ca-keys",
    # It has no vulnerability scanner.
    "service.libraries",
}  # fmt: skip
_PIDS = "systemctl show -P MainPID kafka kafka-controller kafka-connect"
_WORKER_CONFIG = "/etc/strongbox/kafka-connect/worker.properties"
# Monotonic timestamps are comparable, as containers share the machine's clock.
_TIMES = "systemctl show -P ExecMainStartTimestampMonotonic -P InactiveEnterTimestampMonotonic"


@pytest.fixture(scope="module")
def cluster(ready: subprocess.Popen[str]) -> Iterator[Cluster]:
    made = Cluster(lab_beside("b"), ready=ready)
    try:
        made.up(*HOSTS, "--workers", "2", release=KAFKA_4)
        yield made
    finally:
        made.down()


@pytest.fixture(scope="module")
def undeployed(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Bank]:
    with declared(cluster, tmp_path_factory.mktemp("bank")) as made:
        yield made


@pytest.fixture(scope="module")
def bank(undeployed: Bank) -> Bank:
    undeployed.trust_external(undeployed.new_external_ca())
    undeployed.siem.trust(undeployed.ca_dir / "cluster-g1.crt")
    for deploy in ("site", "access", "connectors"):
        undeployed.run(deploy)
    undeployed.issue_bundles()
    return undeployed


def assert_listeners_chain_to(bank: Bank, root: str) -> None:
    file = bank.inventory.with_name("root.pem")
    file.write_text(root)
    for port in (9094, OIDC_PORT):
        shown = bank.cluster.within(
            "openssl", "s_client", "-connect", f"kafka1.lab.test:{port}", "-CAfile", str(file),
            "-verify_hostname", "kafka1.lab.test",
        )  # fmt: skip
        assert "Verification: OK" in shown.stdout, shown.stdout + shown.stderr


def assert_each_order_arrived_once(bank: Bank) -> None:
    bank.arrive()
    keys = bank.kcat("-C", "-e", "-t", TOPIC, "-f", "%k\n").split("\n")
    sent = [json.loads(key)["payload"]["id"] for key in keys if key]  # the bad record has no key
    assert sorted(sent) == [order for order, _, _ in bank.orders("shop")]
    assert bank.states() == {"shop-db": "RUNNING", "shop-copy": "RUNNING"}


def assert_rsyslog_has_every_event(bank: Bank) -> None:
    logs = bank.cluster.everywhere("cd /srv/strongbox; zcat -f */audit/audit-* host-audit/audit-*")
    assert all(logs.values())
    events = {line for log in logs.values() for line in log.splitlines()}
    until(lambda: events <= {*bank.siem.events.read_text().splitlines()}, "rsyslog", every_s=2)


def rest_status(bank: Bank, client: str, worker: str = "connect1") -> str:
    return bank.http_status(f"https://{worker}.lab.test:8083/connectors", client)


def run_site(bank: Bank, *options: str) -> dict[str, list[str]]:
    """Return the hosts that each operation changed."""
    return changed(json.loads(bank.run("site", "--json", *options).stdout))


def dead_letters(bank: Bank) -> list[str]:
    """Connect writes a bad record at least once, so it can be there several times."""
    return bank.kcat("-C", "-e", "-t", DEAD_LETTERS).splitlines()


def test_bad_record_goes_to_the_dead_letter_queue_and_other_records_continue(bank: Bank) -> None:
    assert_listeners_chain_to(bank, (bank.ca_dir / "external/trusted.pem").read_text())
    bank.database.sql("shop", "insert into orders (amount) values (1)")
    bank.arrive()
    record = bank.inventory.with_name("record")
    record.write_text(BAD_RECORD)
    bank.kcat("-P", "-t", TOPIC, str(record))
    assert bank.kcat("-C", "-c1", "-t", DEAD_LETTERS) == f"{BAD_RECORD}\n"
    bank.database.sql("shop", "insert into orders (amount) values (2)")
    assert_each_order_arrived_once(bank)


def test_internal_cas_are_rotated_under_load_without_restart(bank: Bank) -> None:
    """By the steps of docs/certificates.md."""
    rotate = ("-m", "pyinfra", str(bank.inventory), ROTATE, "-y")
    pids = bank.cluster.everywhere(_PIDS)
    with bank.orders_come():
        with bank.under_load():
            stopped = failure_output(bank.cluster.python(*rotate, "--data", "rotate=ca", *AT_ONCE))
        assert re.search(r"strongbox clients renew -i \S+ demo\b", stopped)
        bank.issue_bundles("renew")
        with bank.under_load():
            waiting = failure_output(bank.cluster.python(*rotate))
            assert "cluster-g2.offered.crt" in waiting
            assert "--rotate-siem-trusts cluster-g2" in waiting
            bank.siem.trust(bank.ca_dir / "cluster-g1.crt", bank.ca_dir / "cluster-g2.offered.crt")
            bank.run("rotate_certs", "--data", "rotate_siem_trusts=cluster-g2")
            bank.siem.trust(bank.ca_dir / "cluster-g2.crt")
    for name in ("cluster", "clients"):
        assert (bank.ca_dir / f"{name}-g1.retired.crt").exists()
    assert bank.cluster.everywhere(_PIDS) == pids
    assert_each_order_arrived_once(bank)


def test_external_root_ca_is_replaced_under_load_without_restart(bank: Bank) -> None:
    """By the steps of docs/external-ca.md."""
    pids = bank.cluster.everywhere(_PIDS)
    old = (bank.ca_dir / "external/trusted.pem").read_text().strip()
    with bank.orders_come():
        new = bank.new_external_ca()
        bank.trust_external(old, new)
        bank.issue_bundles("renew")
        with bank.under_load():
            bank.run("site")
            assert_listeners_chain_to(bank, old)
            bank.run("rotate_certs", "--data", "rotate=leaf", *AT_ONCE)
            assert_listeners_chain_to(bank, new)
            bank.trust_external(new)
            bank.run("site")
    assert bank.cluster.everywhere(_PIDS) == pids
    before = dead_letters(bank)
    # Open connections outlive a truststore, so only new ones show that the workers have the root.
    for connector in bank.settings["connectors"]:
        assert bank.connectors("restart", connector).returncode == 0
    bank.database.sql("shop", "insert into orders (amount) values (3)")
    assert_each_order_arrived_once(bank)
    assert dead_letters(bank) == before, "the sink did not resume at its committed offsets"


def test_no_acknowledged_record_or_audit_event_is_lost(bank: Bank) -> None:
    for name in APPLICATIONS:
        count = str(bank.acknowledged[name])
        read = bank.application(name).load("--kept", "--topic", name, "--messages", count)
        kept = bank.cluster.run(*read)
        assert kept.returncode == 0, kept.stdout + kept.stderr
    assert {*dead_letters(bank)} == {BAD_RECORD}
    checkpoints = str(bank.inventory.with_name("checkpoints.txt"))
    bank.strongbox("audit", "check", "--save", checkpoints)
    assert_rsyslog_has_every_event(bank)
    check = ("audit", "check", str(bank.siem.events), "--against", checkpoints)
    checked = bank.cluster.python("-m", "strongbox", *check)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_open_rest_port_is_reported_and_workers_restart_one_at_a_time(bank: Bank) -> None:
    """The last test verifies that the run has closed the port."""
    cluster = bank.cluster
    open_port = f"sed -i /rest.extension/d {_WORKER_CONFIG}; systemctl restart kafka-connect"
    cluster.ssh("connect2", open_port)
    until(lambda: rest_status(bank, "admin", "connect2") == "200", "the worker", every_s=2)
    found = answers(bank.verify(), "finding")
    assert "connect2.lab.test:8083 accepts requests from kafka1" in str(found)
    assert ("connect.rest", "connect1") not in found

    bank.settings["connect_heap"] = "400m"
    bank.declare()
    done = run_site(bank)
    turns = [f"Kafka Connect: restart {turn} of 2" for turn in (1, 2)]
    assert sorted(host for turn in turns for host in done[turn]) == list(WORKERS)
    times = cluster.everywhere(f"{_TIMES} kafka-connect", WORKERS)
    first, second = sorted([*map(int, text.split())] for text in times.values())
    assert max(first) < min(second), "the second ended before the first had started"


def test_operator_has_rest_access_once_declared_and_until_revoked(bank: Bank) -> None:
    """The run that declares the operator also starts a stopped worker."""
    cluster, with_ann = bank.cluster, ("--data", "connect_operators=ann@operators")
    bank.strongbox("clients", "issue", "ann", "--operator", "--out", str(cluster.lab.clients))
    assert rest_status(bank, "ann") == "403"
    cluster.ssh("connect1", "systemctl stop kafka-connect")
    assert run_site(bank, *with_ann)["Kafka Connect: start stopped nodes"] == ["connect1"]
    assert rest_status(bank, "ann") == "200"
    bank.strongbox("revoke", "ann", "--operator")
    assert [rest_status(bank, "ann", worker) for worker in WORKERS] == ["403", "403"]
    assert "ann@operators" in bank.strongbox("audit", "--refused").stdout
    # As for a worker that is rebuilt from a folder whose list lacks the revocation.
    revocation_list.update(bank.ca_dir, locate_anchor(bank.ca_dir, None), remove=["ann@operators"])
    cluster.ssh("connect2", "rm /etc/strongbox/kafka-connect/revoked-ann@operators")
    assert rest_status(bank, "ann", "connect2") == "200"
    run_site(bank, *with_ann)
    assert rest_status(bank, "ann", "connect2") == "403"


def test_connectors_keep_running_when_a_worker_is_removed(bank: Bank) -> None:
    """By the steps of docs/connect.md, except for erasing its disks: a container has none."""
    cluster = bank.cluster
    until(lambda: "connect2" in bank.connectors("--json").stdout, "work for connect2", every_s=3)
    with bank.orders_come():
        cluster.ssh("connect2", "systemctl disable --now kafka-connect")
        cluster.ssh("connect2", "systemctl start host-audit")
        assert_rsyslog_has_every_event(bank)
        cluster.ssh("connect2", "systemctl stop host-audit")
        cluster.hang_up("connect2")
        cluster.resize(*HOSTS, "--workers", "1")
        bank.run("site")
    assert_each_order_arrived_once(bank)
    assert "connect2" not in bank.connectors("--json").stdout


def test_cluster_has_no_drift_and_no_finding(bank: Bank) -> None:
    drift = bank.cluster.python("-m", "strongbox", "drift", str(bank.inventory), SITE)
    assert drift.returncode == 0, (drift.stdout + drift.stderr)[-3000:]
    report = bank.verify()
    assert answers(report, "finding") == answers(report, "could not tell") == {}
    assert answers(report, "switched off") == {}
    assert {check["id"] for check in report["switched_off"]} == _SWITCHED_OFF
