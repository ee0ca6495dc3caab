"""A KRaft cluster on containers gets applications and Connect, and is maintained under load."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import sys
from contextlib import contextmanager

import pytest

from lab import encrypted_message
from lab.state import READER, WRITER
from strongbox.pki import revoked_certificates
from strongbox.roles.tls.host import revocation_file
from tests.support.clients.tls_connections import ALL
from tests.support.clients.undeclared_acls import remove_prepared_acls
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.server_restarts import restarted_since
from tests.support.cluster.topologies import KRAFT, hosts_of
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.local.workers import NUMBERS
from tests.support.monitoring.siem_host import received
from tests.support.scenarios import company_root as company
from tests.support.scenarios import kraft as support
from tests.support.scenarios import revocation
from tests.support.scenarios.status_causes import revoke_without_a_host
from tests.support.scenarios.status_faults import repair
from tests.support.scenarios.steady_producers import steady_producers
from tests.support.verification import cbom
from tests.support.verification.verify_runs import answers, read_newest, verify

_ORDERS = 25  # records from each application
_PARTITIONS = 12  # of the topic that is reassigned


@pytest.fixture(scope="module")
def provider(cluster):
    """Runs until the scenario ends, as brokers report a provider that they cannot reach."""
    with support.identity_provider(cluster) as running:
        yield running


def test_install(cluster):
    cluster.up(*hosts_of(KRAFT))
    cluster.deploy("site", "--dry")
    cluster.install()
    assert {*map(cluster.active, cluster.hosts)} == {"active"}


def test_forward_the_audit_log_to_a_siem(cluster, tmp_path):
    with received(cluster, tmp_path) as siem:
        cluster.ssh(siem.sender, "ls /usr/share")
        until(lambda: '"commands":["' in siem.arrived("ls /usr/share"), "the command's event", 1)


def test_short_tests(cluster):
    cluster.run_short_tests(KRAFT)


def test_declare_topics_and_acls(cluster):
    uses_orders = {"produces": ["orders"], "consumes": ["orders"], "groups": ["orders"]}
    support.declare_more(
        cluster,
        access_topics={name: {"partitions": 1} for name in ("orders", encrypted_message.TOPIC)},
        access_acls=dict.fromkeys((WRITER, "partner", "shop"), uses_orders),
    )
    demo = cluster.state["declared"]["all"]["access_acls"]["demo"]
    support.declare_more(
        cluster,
        access_topics={"leaks": {"partitions": 1}},
        access_acls={"demo": demo | {"produces": sorted({*demo["produces"], "leaks"})}},
    )
    cluster.deploy("access")
    support.issue(cluster, WRITER)
    assert support.topics(cluster, WRITER).keys() == {"orders", encrypted_message.TOPIC}
    assert "orders" not in support.topics(cluster, "demo")
    support.exchange(cluster, WRITER, "orders", _ORDERS)


def test_add_listeners_and_a_worker_in_one_run(cluster, provider):
    before = cluster.pids(cluster.brokers)
    cluster.resize(*hosts_of(KRAFT), "--workers", "1")
    connector = {
        "plugin": "numbers",
        "class": NUMBERS,
        "produces": ["numbers"],
        "secrets": {"password": {"file": support.new_secret(cluster, "numbers")}},
        "settings": {
            "topic": "numbers",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "exactly.once.support": "required",
            # A transaction for each record would keep the brokers busy.
            "transaction.boundary": "interval",
            "transaction.boundary.interval.ms": 2000,
            "producer.override.linger.ms": 2000,
        },
    }
    cluster.declare(
        "connect",
        connect_plugins={"numbers": {"archive": support.build_plugin(cluster)}},
        connectors={"numbers": connector},
    )
    oidc = {
        "provider": provider.declared() | {"application_proof": {"sub": "service-{azp}"}},
        "applications": {"shop": "shop-prod"},
    }
    cluster.declare(
        "brokers",
        kafka_listeners={
            "PARTNERS": {"port": support.SCRAM_PORT, "auth": "scram"},
            "STAFF": {"port": support.OIDC_PORT, "auth": "oidc", **oidc},
        },
        kafka_users={"partner": {"sha512_file": support.new_secret(cluster, "partner")}},
    )
    with cluster.loses_nothing():
        repair(cluster, "pending restart")
    assert restarted_since(cluster, before, *before) == {*cluster.brokers}
    support.issue(cluster, "shop", "--listener", "STAFF")
    support.set_client_secret(cluster, "shop", provider.secret("shop-prod"))
    support.exchange(cluster, "shop", "orders", _ORDERS)
    assert support.rest_status(cluster, "admin") == "200"
    assert support.rest_status(cluster, "demo") == "000"


def test_use_the_scram_listener(cluster):
    """The consumer group commits its offset and then falls behind, for the metrics to show."""
    support.issue(cluster, "partner", "--listener", "PARTNERS")
    read = ("-e", "-X", "auto.offset.reset=earliest", "-G", "orders", "orders")
    # Not as partner: the librdkafka of Debian 12's kcat is too old for SCRAM with Kafka 4.
    consumed = support.client(cluster, WRITER).kcat(*read).split()
    assert consumed == support.records(cluster, "orders")
    support.exchange(cluster, "partner", "orders", _ORDERS)


def test_deploy_a_connector(cluster):
    support.declare_more(cluster, access_topics={"numbers": {"partitions": 1}})
    cluster.deploy("access")
    cluster.deploy("connectors")
    listed = json.loads(cluster.strongbox("connectors", "--json"))
    assert {item["name"]: item["state"] for item in listed} == {"numbers": "RUNNING"}
    support.assert_connector_continues(cluster)


def test_send_an_encrypted_message(cluster):
    """The program fails if the broker stores the plaintext, or the reader cannot decrypt it."""
    support.issue(cluster, READER)
    result = cluster.within(sys.executable, "-m", "lab.encrypted_message")
    assert result.returncode == 0, result.stderr
    assert int(result.stdout) > len(encrypted_message.PLAINTEXT)
    remove_prepared_acls(cluster, encrypted_message.TOPIC)


def test_reader_asks_for_offsets_without_a_fatal_error(cluster):
    settings = cluster.lab.clients / READER / "librdkafka.properties"
    assert "\ntransactional.id=" in settings.read_text()
    query = ("-Q", "-m", "60", "-t", f"{encrypted_message.TOPIC}:0:-1")
    result = cluster.within("timeout", "600", "kcat", "-F", str(settings), *query)
    assert " offset " in result.stdout and "fatal" not in result.stderr.lower(), result.stderr


def test_writer_cannot_store_plaintext_in_the_encrypted_topic(cluster, tmp_path):
    value = tmp_path / "value"
    value.write_bytes(encrypted_message.PLAINTEXT)
    settings = cluster.lab.clients / WRITER / "librdkafka.properties"
    write = ("-P", "-z", "none", "-t", encrypted_message.TOPIC, str(value))
    result = cluster.within("timeout", "600", "kcat", "-F", str(settings), *write)
    assert "Broker failed to validate record" in result.stderr, result.stderr
    search = "grep -rlFf - /srv --include='*.log' || :"
    found = cluster.everywhere(search, cluster.brokers, stdin=value.read_text())
    assert {*found.values()} == {""}


@takes_long
def test_reader_that_leaves_the_files_is_cut_off(cluster):
    def can_read():
        settings = cluster.lab.clients / READER / "librdkafka.properties"
        read = ("-C", "-e", "-m", "60", "-t", encrypted_message.TOPIC, "-f", r"%o\n")
        result = cluster.within("timeout", "600", "kcat", "-F", str(settings), *read)
        assert result.stdout or "authorization failed" in result.stderr, result.stderr
        return bool(result.stdout)

    assert can_read()
    topics = {"encrypted-*": {"keys": ["age:lab"], "writers": [WRITER], "readers": []}}
    cluster.declare(messages_topics=topics)
    removal = f"- {READER}: Describe, Read topic encrypted-* (destructive)"
    drift = cluster.python("-m", "strongbox", "drift")
    assert drift.returncode == 2 and removal in drift.stdout, drift.stdout + drift.stderr
    with cluster.approving_nothing():
        refusal = failure_output(cluster.python("-m", "strongbox", "run", "access", "-y"))
        assert removal in refusal and can_read()
        program, *words = shlex.split(re.findall(r"To approve them, run: (.*)", refusal)[-1])
        assert program == "strongbox"
        done = cluster.python("-m", "strongbox", *words)
        output = done.stdout + done.stderr
        assert done.returncode == 0 and f"{READER} may still hold" in output, output
    assert not can_read()
    cluster.declare(messages_topics=None)
    cluster.deploy("access")
    assert can_read()


def test_rotate_leaf_certificates(cluster):
    serials, processes = support.served_serials(cluster), support.processes(cluster)
    former = revocation.steal_broker_keystore(cluster, "kafka1")
    with cluster.loses_nothing():
        cluster.deploy("rotate_certs", rotate="leaf", rotate_again_after_minutes=0)
        held = revocation.hold_internal_ports(cluster, ["kafka2"], former)
        output = cluster.strongbox("revoke", "--host", "kafka1", "--superseded")
        assert "all other certificates of CN=numbers," in output
        assert [it.close_and_list_served() for it in held] == [set()] * len(held)
    assert support.served_serials(cluster).items() & serials.items() == set()
    assert support.processes(cluster) == processes
    support.assert_connector_continues(cluster)


def test_replicate_a_topic_that_is_on_one_broker(cluster):
    support.create_on_first_broker(cluster, "archive", _PARTITIONS)
    support.exchange(cluster, "admin", "archive", 1200, _PARTITIONS)
    assert support.in_sync_replicas(cluster, "archive") == [{1}] * _PARTITIONS
    records, processes = sorted(support.records(cluster, "archive")), support.processes(cluster)
    support.declare_more(cluster, access_topics={"archive": {"replicas": 3}})
    with cluster.loses_nothing():
        cluster.deploy("move_partitions")
    copied = "find /srv/strongbox/kafka/data/archive-* -name '*.log' -size +0 | wc -l"
    assert {*cluster.everywhere(copied, cluster.brokers).values()} == {f"{_PARTITIONS}\n"}
    complete = [{1, 2, 3}] * _PARTITIONS
    until(lambda: support.in_sync_replicas(cluster, "archive") == complete, "full ISRs", 1)
    until(lambda: not support.throttles(cluster, "archive"), "the throttles' removal", 1)
    assert sorted(support.records(cluster, "archive")) == records
    assert support.processes(cluster) == processes


def test_find_the_applications_in_the_audit_log_and_metrics(cluster):
    used = {(name, it) for name in (WRITER, "partner", "shop") for it in ("Produce", "Fetch")}
    until(lambda: used <= support.audited(cluster, "orders"), "the applications' audit events", 2)
    assert ("numbers", "Produce") in support.audited(cluster, "numbers")
    cluster.strongbox("metrics")
    lag = ("kafka_consumergroup_lag", 'consumergroup="orders"')
    until(lambda: support.samples(cluster, *lag) == {_ORDERS}, "the group's lag", 3)
    running = ("kafka_connect_connector_status", 'connector="numbers"', 'status="running"')
    until(lambda: support.samples(cluster, *running) == {1}, "the connector's state", 3)


def test_replace_the_leaked_keys_of_an_application_and_an_administrator(cluster):
    app, admin = (revocation.leak(cluster, name) for name in ("demo", "admin"))
    serials = [revocation.read_serial(it / "keystore.pem") for it in (app, admin)]
    ports = [(host, *it) for host in cluster.brokers for it in ((9094, app), (9093, admin))]
    ports.append(("controller1", 9096, admin))
    held = [revocation.hold(cluster, host, port, it / "keystore.pem") for host, port, it in ports]
    processes = support.processes(cluster)
    with steady_producers(cluster, app, "leaks") as send:
        assert send() == [True, True]
        support.issue(cluster, "demo")
        support.issue(cluster, "admin", "--operator")
        assert support.rest_status(cluster, admin) == "200"
        listed = cluster.python("-m", "strongbox", "certs", "--json")
        outdated = {it["serial"] for it in json.loads(listed.stdout)["in_use"] if it["problem"]}
        assert (listed.returncode, outdated) == (2, {*serials})
        stored = support.records(cluster, "leaks")
        renewed = revocation.hold(
            cluster, "kafka1", 9094, cluster.lab.clients / "demo/keystore.pem"
        )
        with cluster.loses_nothing():
            cluster.strongbox("revoke", "demo", "--superseded")
            assert send(3) == [False, False]
            cluster.strongbox("revoke", "admin", "--operator", "--serial", serials[1])
            assert [it.close_and_list_served() for it in held] == [set()] * len(held)
    assert renewed.close_and_list_served() == ALL
    assert support.records(cluster, "leaks") == stored
    assert [support.rest_status(cluster, it) for it in (admin, "admin")] == ["403", "200"]
    assert support.processes(cluster) == processes
    event = f"certificate {serials[0]} is revoked"
    until(lambda: event in cluster.strongbox("audit", "--who", "demo", "--json"), "the event", 2)
    needed = cluster.python("-m", "strongbox", "revoke", "numbers", "--superseded")
    assert "the cluster itself needs" in needed.stderr


@takes_long
def test_an_old_clone_restores_the_revocations_that_a_host_lacks(cluster):
    anchor = cluster.lab.ca_dir.parent / "ca-trust/lab"
    listed = revoked_certificates.locate_revoked_certificates(anchor)
    entries = sorted(listed.read_text().splitlines())
    listed.unlink()
    cluster.ssh("kafka1", f"rm {revocation_file.FILE}")
    leaked = revocation.locate_leak(cluster, "demo") / "keystore.pem"
    assert ("revocation.missed", ["kafka1"]) in [it[:2] for it in revocation.list_findings(cluster)]
    assert not revocation.can_connect(cluster, "kafka1", 9094, leaked)
    drift = cluster.drift()
    assert drift.returncode == 2 and "revoked certificates" in drift.stdout
    repair(cluster, "lost list of revocations")
    assert sorted(listed.read_text().splitlines()) == entries
    assert len({*cluster.everywhere(f"cat {revocation_file.FILE}").values()}) == 1


@takes_long
def test_status_is_unknown_without_the_hosts_ssh_keys(cluster):
    (cluster.lab.folder / "no_hosts").touch()
    cluster.declare(ssh_known_hosts_file=str(cluster.lab.folder / "no_hosts"))
    result = cluster.python("-m", "strongbox", "status")
    repair(cluster, "unknown SSH keys")
    assert result.returncode == 1, result.stdout
    assert "KRaft: unknown" in result.stdout and "add it to known_hosts" in result.stdout


@takes_long
def test_host_that_was_off_during_a_revocation_refuses_the_client(cluster, tmp_path):
    """It rejoins without a deploy, with its listeners, certificates and earlier revocations."""
    support.assert_connector_continues(cluster)
    serials, before = support.served_serials(cluster), cluster.pids()
    leaked = revocation.locate_leak(cluster, "demo")
    earlier = tmp_path / "earlier.pem"
    shutil.copy(leaked / "keystore.pem", earlier)
    with contextmanager(revoke_without_a_host)(cluster):
        assert support.served_serials(cluster) == serials
        assert not revocation.can_connect(cluster, "kafka3", 9094, earlier)
        repair(cluster, "lost list of revocations")
    assert restarted_since(cluster, before) == {"kafka3"}
    revocation.assert_check_names_revocation(cluster, leaked)
    support.assert_connector_continues(cluster)
    cluster.assert_in_step()


@takes_long
def test_chain_to_the_company_root(cluster):
    cluster.state["processes"] = support.processes(cluster)
    company.import_chains(cluster)
    with cluster.loses_nothing():
        repair(cluster, "chain that the hosts lack")
    company.assert_ports_present_chains(cluster)
    company.assert_clients_need_only_the_root(cluster)
    company.assert_siblings_are_refused(cluster)


@takes_long
def test_renew_the_chain_and_rotate_the_cas(cluster):
    """The rotation's first run also installs the renewed chain."""
    company.import_chains(cluster)
    former = support.trusted_cas(cluster)
    with cluster.loses_nothing():
        assert "company's root would reject" in cluster.refused(
            "rotate_certs", rotate="ca", rotate_again_after_minutes=0
        )
    company.assert_ports_present_chains(cluster)
    company.import_chains(cluster)
    cluster.strongbox("clients", "renew", "--all")
    cluster.strongbox("metrics", "--renew")
    with cluster.loses_nothing():
        cluster.plan_and_deploy("rotate_certs")
    stages = [ca["stage"] for ca in json.loads(cluster.strongbox("ca", "show", "--json"))]
    assert stages.count("issuing") == 2 and {*stages} == {"retired", "issuing"}
    assert former.isdisjoint(support.trusted_cas(cluster))
    company.assert_ports_present_chains(cluster)
    assert support.processes(cluster) == cluster.state["processes"]
    support.assert_connector_continues(cluster)


def test_verify(cluster):
    passed = answers(cluster.assert_verified(), "holds").keys()
    for hosts, checks in (
        (cluster.hosts, ("audit.chain",)),
        (cluster.brokers, ("wire.password", "oidc.applications")),
        (["kafka1"], ("access.declared", "messages.encrypted")),
        (["kafka1"], ("messages.refused", "messages.stored", "messages.recipients")),
        (["connect1"], ("connect.declared", "connect.rest", "connect.secrets")),
    ):
        assert {(check, host) for check in checks for host in hosts} - passed == set()
    listed = cbom.validated(read_newest(cluster, "cbom.json"))["components"]
    kinds = {it.get("cryptoProperties", {}).get("assetType") for it in listed}
    assert kinds >= {"algorithm", "certificate", "protocol", "related-crypto-material"}


@takes_long
def test_verify_finds_a_broker_that_the_inventory_lacks(cluster):
    cluster.declare("kafka3", kafka_broker_id=9)
    report, _ = verify(cluster, "--limit", "kafka1")
    cluster.declare("kafka3", kafka_broker_id=None)
    (line,) = answers(report, "finding")["cluster.members", "kafka1"]
    assert line.startswith("broker 3 at kafka3.lab.test:9093 is not in the inventory")


@takes_long
def test_add_two_brokers(cluster):
    cluster.resize(*hosts_of(KRAFT), "--workers", "1", "--brokers", "5")
    cluster.deploy("site")
    support.create_topic(cluster, "batched", [[1, 2, 3], [4, 2, 3]])
    complete = [{1, 2, 3}, {2, 3, 4}]
    until(lambda: support.in_sync_replicas(cluster, "batched") == complete, "full ISRs", 1)


@takes_long
def test_restart_two_brokers_in_one_batch(cluster, tmp_path):
    """Each leads a partition, and they share none. A batch must leave three brokers running."""
    batch, before = ["kafka1", "kafka4"], cluster.pids()
    cluster.declare("brokers", kafka_restart_batch=2)
    for host in batch:
        cluster.declare(host, kafka_heap="390m")
    load = ("batched", tmp_path / "done", 20, "--partitions", "2")
    with support.client(cluster, "admin").under_load(*load, admin=False) as report:
        cluster.deploy("site")
    nothing_lost(report)
    assert restarted_since(cluster, before) == {*batch}
    stops, starts = zip(*(support.last_downtime(cluster, host) for host in batch), strict=True)
    assert max(stops) < min(starts), "one was back before the other stopped"


@takes_long
def test_remove_the_two_brokers_and_so_revoke_them(cluster):
    brokers, hostname = cluster.brokers[:3], "kafka4.lab.test"
    records = sorted(support.records(cluster, "batched"))
    stolen = revocation.steal_broker_keystore(cluster, "kafka4")
    early = cluster.python("-m", "strongbox", "revoke", "--host", hostname)
    assert "the cluster needs its certificates" in early.stderr
    assert "revoke its certificates" in cluster.deploy("move_partitions", move_off="kafka4,kafka5")
    cluster.hang_up("kafka4", "kafka5")
    cluster.resize(*hosts_of(KRAFT), "--workers", "1")
    until(lambda: support.in_sync_replicas(cluster, "batched") == [{1, 2, 3}] * 2, "full ISRs", 1)
    assert sorted(support.records(cluster, "batched")) == records != []
    findings = answers(verify(cluster, "--limit", "kafka1")[0], "finding")
    assert f"--host {hostname}" in findings["stores.revoked", "kafka1"][0]
    processes = cluster.pids(brokers)
    with cluster.loses_nothing():
        held = revocation.hold_internal_ports(cluster, brokers, stolen)
        assert f"revoked the certificates of the removed host {hostname}" in cluster.deploy("site")
        assert [it.close_and_list_served() for it in held] == [set()] * len(held)
    assert cluster.pids(brokers) == processes  # the worker's list of brokers has changed
    assert not [it for it in revocation.list_findings(cluster) if it[0].startswith("revocation.")]
    support.assert_connector_continues(cluster)
