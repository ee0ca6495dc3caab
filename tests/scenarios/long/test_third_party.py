"""One shared host on IPv6 serves other vendors' clients, a metrics server and a connector."""

from __future__ import annotations

import json
import shutil

import pytest

from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import kraft as support
from tests.support.scenarios.long import third_party

pytestmark = [
    takes_long,
    pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not in PATH"),
]
_HOSTS = ("--driver", "nspawn", "--ipv6", "--brokers", "1", "--shared-controllers", "1")
_PRINCIPALS = ("billing", "partner")  # with a certificate, and with SCRAM


def test_install(cluster):
    cluster.up(*_HOSTS, "--shared-workers", "1")
    cluster.declare("connect", connect_plugins={"debezium": third_party.pack_debezium(cluster)})
    cluster.declare(
        "brokers",
        kafka_listeners={"PARTNERS": {"port": support.SCRAM_PORT, "auth": "scram"}},
        kafka_users={"partner": {"sha512_file": support.new_secret(cluster, "partner")}},
    )
    topics = ["orders", "compressed"]
    uses = {"produces": topics, "consumes": topics, "groups": [f"{it}-*" for it in topics]}
    support.declare_more(
        cluster,
        access_topics={name: {"partitions": 1} for name in (*topics, "signals")},
        access_acls=dict.fromkeys(_PRINCIPALS, uses),
    )
    cluster.install()


def test_go_and_node_clients_use_unchanged_bundles(cluster):
    support.issue(cluster, "billing")
    support.issue(cluster, "partner", "--listener", "PARTNERS")
    clients = third_party.build_clients(cluster)
    # Confluent's client is last, as only it applies the bundle's compression.type.
    for name in ("kafkajs", *third_party.GO_CLIENTS):
        for principal in _PRINCIPALS:
            before = support.records(cluster, "orders")
            result = third_party.send_and_read(cluster, clients[name], principal, "orders")
            assert result.returncode == 0, (name, principal, result.stderr)
            assert result.stdout.split()[:-1] == before
            assert result.stdout.split() == support.records(cluster, "orders")

    # librdkafka compresses only what gets smaller.
    (record := cluster.lab.folder / "record").write_text("a" * 1000)
    support.client(cluster, "billing").kcat("-P", "-t", "compressed", str(record))
    for name, command in clients.items():
        result = third_party.send_and_read(cluster, command, "billing", "compressed")
        if name == "kafkajs":
            assert "LZ4 compression not implemented" in result.stderr
        else:
            assert result.stdout.split()[:1] == [record.read_text()], (name, result.stderr)


def test_victoria_metrics_scrapes_every_service(cluster):
    cluster.strongbox("metrics")
    with third_party.victoria_metrics(
        cluster, cluster.folder / "metrics/lab/prometheus.yml"
    ) as ask:
        until(lambda: len(ask("up == 1")) == 1, "the target", 3)
        services = {it["service"] for it in ask("node_textfile_mtime_seconds")}
        assert services >= {"kafka", "kafka-controller", "kafka-connect"}


def _read_ids(cluster):
    """Return the ID of each row that Debezium has sent, as often as it was sent."""
    admin = support.client(cluster, "admin")
    if "shop.shop.items" not in support.topics(cluster):
        return []
    keys = admin.kcat("-C", "-e", "-t", "shop.shop.items", "-f", r"%k\n").splitlines()
    return sorted(json.loads(key)["payload"]["id"] for key in keys)


def test_debezium_beside_a_broker_uses_its_history_and_signal_topics(cluster):
    password = support.new_secret(cluster, "shop-db")
    connector = {
        "plugin": "debezium",
        "class": "io.debezium.connector.mysql.MySqlConnector",
        "produces": ["shop.*"],
        "secrets": {"database.password": {"file": password}},
        "settings": {
            "database.hostname": "db1",
            "database.user": "debezium",
            "database.server.id": 2,
            "database.include.list": "shop",
            "topic.prefix": "shop",
            "schema.history.internal.kafka.topic": "shop-history",
            "signal.enabled.channels": "kafka",
            "signal.kafka.topic": "signals",
        },
    }
    cluster.everywhere(f"echo {cluster.lab.gateway.ip} db1 >>/etc/hosts")
    cluster.declare("connect", connectors={"shop-db": connector})
    with third_party.mysql(cluster) as execute:
        execute(f"""
            create user debezium identified by '{(cluster.folder / password).read_text()}';
            grant all on *.* to debezium; create database shop;
            create table shop.items (id int primary key); insert into shop.items values (1)""")
        for deploy in ("site", "access", "connectors"):
            cluster.deploy(deploy)
        until(lambda: _read_ids(cluster) == [1], "the snapshot", 3)
        execute("alter table shop.items add colour text; insert into shop.items values (2, 'red')")
        until(lambda: _read_ids(cluster) == [1, 2], "the change", 3)
        assert "colour" in "".join(support.records(cluster, "shop-history"))

        # A task that starts again can read the binary log only with the history.
        cluster.strongbox("connectors", "restart", "shop-db")
        execute("insert into shop.items values (3, 'blue')")
        until(lambda: _read_ids(cluster) == [1, 2, 3], "the change after the restart", 3)

        snapshot = {"type": "blocking", "data-collections": ["shop.items"]}
        signal = cluster.lab.folder / "record"
        signal.write_text(json.dumps({"type": "execute-snapshot", "data": snapshot}))
        support.client(cluster, "admin").kcat("-P", "-t", "signals", "-k", "shop", str(signal))
        until(lambda: _read_ids(cluster) == [1, 1, 2, 2, 3, 3], "the requested snapshot", 3)
        cluster.assert_verified()

        cluster.declare("connect", connectors=None)
        cluster.deploy("connectors")
