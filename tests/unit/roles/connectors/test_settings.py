"""Validation of declared connectors, and the configs and ACLs derived from them."""

import json
import os
import re
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.connectors import mirrors
from strongbox.roles.connectors.acls import connector_acls
from strongbox.roles.connectors.connector_config import WorkerContext
from strongbox.roles.connectors.host import secret_files
from strongbox.roles.connectors.host.retrying_rest_client import read_stored_secrets
from strongbox.roles.connectors.settings import CLIENT_OVERRIDES
from strongbox.wiring.connectors import load_connector_offsets
from tests.support.pki.tls import canary
from tests.support.roles.access.settings import cluster
from tests.support.roles.connectors.settings import SHOP, declared, load

MIRRORS = {"a": {"bundle": "a", "topics": ["orders"]}}
WORKERS = WorkerContext(
    "workers-payments",
    "/srv/secrets",
    lambda name: (f"/srv/tls/connector-{name}.pem", f"/srv/tls/connector-{name}-trust.pem"),
)


@pytest.mark.parametrize(
    ("more", "message"),
    [
        ({"class": "Postgres connector"}, "is not a Java class name"),
        (
            {"class": "org.apache.kafka.connect.file.FileStreamSinkConnector"},
            "all of a worker's files",
        ),
        ({"produces": []}, "name the topics"),
        ({"tasks": 0}, "greater than or equal to 1"),
        ({"plugin": "debezium"}, "connect_plugins has no 'debezium'"),
        ({"secrets": {"database.password": {}}}, "needs exactly one of 'file' and 'command'"),
        (
            {"secrets": {"database.password": {"file": "a", "command": "b"}}},
            "one of 'file' and 'command'",
        ),
        ({"secrets": {"a b": {"file": "a"}}}, "is not a valid connector property name"),
        ({"secrets": {"topic.prefix": {"file": "a"}}}, "in both 'secrets' and 'settings'"),
        ({"settings": {"name": "other"}}, "its key in connectors"),
        ({"settings": {"tasks.max": 3}}, "set 'tasks'"),
        ({"settings": {"connector.class": "a.B"}}, "set 'class'"),
        ({"settings": {"database.password": "x"}}, "name its file or command in 'secrets'"),
        ({"settings": {"offsets.storage.topic": "a"}}, "its own offsets topic"),
        ({"settings": {"errors.log.include.messages": True}}, "writes messages to the log"),
        ({"settings": {"source.cluster.sasl.jaas.config": "a"}}, "run any code"),
        (
            {"settings": {"producer.override.ssl.keystore.location": "/a"}},
            "only these client properties",
        ),
        ({"settings": {"topic": "${dir:/etc:shadow}"}}, "has a config provider reference"),
        ({"encrypted": True, "settings": {"value.converter": "a.B"}}, "together with 'encrypted'"),
        ({"secrets": {"source.cluster.sasl.jaas.config": {"file": "a"}}}, "run any code"),
        ({"secrets": {"connector.class": {"file": "a"}}}, "set 'class'"),
        ({"secrets": {"errors.log.include.messages": {"file": "a"}}}, "writes messages to the log"),
        ({"secrets": {"admin.override.ssl.keystore.location": {"file": "a"}}}, "only these client"),
        ({"encrypted": True, "secrets": {"value.converter": {"file": "a"}}}, "together with"),
        ({"setings": {}}, "did you mean 'settings'?"),
    ],
)
def test_invalid_connector_definition_is_refused(more, message):
    with pytest.raises(SettingsError) as refused:
        declared(**more)
    assert message in str(refused.value)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"connectors": {"connect": SHOP}}, "reserved for the workers"),
        ({"connectors": {"a b": SHOP}}, "cannot be a client's name"),
        ({"connectors": {"a-trust": SHOP}}, "reserved for truststores"),
        (
            {"connectors": {"mirror-a": SHOP}, "connect_mirrors": MIRRORS},
            "mirror-a is also the name of a mirror's connector",
        ),
        ({"connectors": {"a": {"produces": ["b"]}}}, "has no 'class'"),
        (
            {"connect_plugins": {"A": {"archive": "a.tgz"}}},
            "is not a valid plugin name: use 1 to 40 of a-z",
        ),
        ({"connect_plugins": {"a": {"archive": "http://a.test/a.tgz"}}}, "https://HOST/"),
        ({"connectors_offset": "a"}, "did you mean 'connectors_offsets'?"),
    ],
)
def test_invalid_connector_names_and_global_settings_are_refused(settings, message):
    with pytest.raises(SettingsError) as refused:
        load(**settings)
    assert message in str(refused.value)


def test_source_connector_gets_its_own_offsets_topic_certificate_and_secrets(tmp_path):
    secret = canary()
    (tmp_path / "password").write_text(f"{secret}\n")
    (tmp_path / "password").chmod(0o600)
    item = declared(
        tasks=2,
        secrets={"database.password": {"file": str(tmp_path / "password")}},
        may=["Describe cluster"],
    )
    found = WORKERS.render_connector_config("shop-db", item, 3, {})
    assert found["database.password"] == "${dir:/srv/secrets/shop-db/3:database.password}"
    assert found["snapshot.fetch.size"] == "100"
    assert found["offsets.storage.topic"] == "workers-payments-offsets-shop-db"
    assert found["producer.override.ssl.keystore.location"] == "/srv/tls/connector-shop-db.pem"
    assert connector_acls("shop-db", item, WORKERS.group) == [
        "Write, Describe transactional-id workers-payments-shop-db-0",
        "Write, Describe transactional-id workers-payments-shop-db-1",
        "Read, Write, Create, Describe, DescribeConfigs topic workers-payments-offsets-shop-db",
        "Describe cluster",
    ]
    assert item.read_secrets("shop-db")["database.password"].reveal() == secret


def test_sink_topics_and_group_acl_follow_from_consumes():
    item = declared(produces=[], consumes=["orders", "bills"])
    assert WORKERS.render_connector_config("copy", item, 0, {})["topics"] == "orders,bills"
    assert connector_acls("copy", item, WORKERS.group) == ["Read group connect-copy"]
    some = declared(produces=["failed"], consumes=["shop.*", "bills"])
    assert WORKERS.render_connector_config("copy", some, 0, {})["topics.regex"] == r"shop\..*|bills"
    own = declared(consumes=["orders"], settings={"topics.regex": "ord.*"})
    assert "topics" not in WORKERS.render_connector_config("copy", own, 0, {})


def test_encrypted_connector_gets_the_encrypting_converter_and_key_files():
    file = "value.converter.strongbox.age.identity.file"
    item = declared(encrypted=True, secrets={file: {"file": "reader.age", "as_file": True}})
    found = WORKERS.render_connector_config("shop-db", item, 2, {"strongbox.domain": "production"})
    converter = {key: value for key, value in found.items() if key.startswith("value.converter")}
    assert converter == {
        "value.converter": "strongbox.messages.EncryptingConverter",
        "value.converter.strongbox.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.strongbox.domain": "production",
        file: f"/srv/secrets/shop-db/2/{file}",
    }


def test_allowed_client_overrides_match_the_java_policy():
    java = (Path(__file__).parents[4] / "strongbox/java/connect/OwnIdentity.java").read_text()
    (java_list,) = re.findall(r"HARMLESS = Set\.of\(([^)]*)\)", java)
    assert tuple(re.findall(r'"([^"]+)"', java_list)) == CLIENT_OVERRIDES


def test_mirror_expands_to_a_source_and_a_checkpoint_connector(tmp_path):
    mirror = {"bundle": str(tmp_path), "topics": ["orders", "shop.*"]}
    settings = load(connect_mirrors={"payments": mirror})
    found = mirrors.declared_and_mirror_connectors(settings)
    assert [*found] == ["mirror-payments", "mirror-payments-groups"]
    copies = WORKERS.render_connector_config("mirror-payments", found["mirror-payments"], 1, {})
    assert copies["topics"] == "orders,shop[.].*"
    assert copies["source.consumer.isolation.level"] == "read_committed"
    assert copies["source.consumer.receive.buffer.bytes"] == "-1"
    assert copies["value.converter"].endswith(".ByteArrayConverter")
    place = "/srv/secrets/mirror-payments/1/source.cluster.ssl.keystore.location"
    assert copies["source.cluster.ssl.keystore.location"] == place

    with pytest.raises(SettingsError, match="is not a client bundle"):
        mirrors.source_cluster_properties(settings.mirrors["payments"])
    (tmp_path / "truststore.pem").write_text("trusted")
    (tmp_path / "client.properties").write_text("security.protocol=SASL_SSL\n")
    with pytest.raises(SettingsError, match="not an mTLS client bundle"):
        mirrors.source_cluster_properties(settings.mirrors["payments"])
    properties = "# A comment\nbootstrap.servers=b1:9092,b2:9092\nsecurity.protocol=SSL\n"
    (tmp_path / "client.properties").write_text(properties)
    connects = mirrors.source_cluster_properties(settings.mirrors["payments"])
    assert connects["source.cluster.bootstrap.servers"] == "b1:9092,b2:9092"
    assert connects["source.cluster.ssl.truststore.certificates"] == "trusted"


def test_mirror_with_an_invalid_topic_name_is_refused(tmp_path):
    with pytest.raises(SettingsError, match="is not a topic name"):
        load(connect_mirrors={"payments": {"bundle": "a", "topics": ["a|b"]}})


def test_source_connector_gets_acls_for_its_topics_and_offsets():
    source = {"class": "a.Source", "produces": ["shop.*"]}
    found = (
        cluster(connectors={"shop-db": source})
        .access_settings.acls["shop-db"]
        .to_kafka_acls("shop-db")
    )
    assert {(item.kind, item.name, item.pattern) for item in found} == {
        ("TOPIC", "shop.", "PREFIXED"),
        ("TOPIC", "workers-a-offsets-shop-db", "LITERAL"),
        ("TRANSACTIONAL_ID", "workers-a-shop-db-0", "LITERAL"),
    }
    with pytest.raises(SettingsError, match="connectors: shop-db: 'a b' is not a valid topic name"):
        cluster(connectors={"shop-db": source | {"produces": ["a b"]}})


PLACE = '{"offsets": [{"partition": {"server": "shop"}, "offset": {"lsn": 9}}]}'


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({}, "contains no file named CONNECTOR.json"),
        ({"bills": PLACE}, "bills is not a declared connector"),
        ({"shop": "{}"}, "no valid offsets: stop the connector on the old workers, and save their"),
        ({"shop": '{"offsets": []}'}, "contains no valid offsets"),
        ({"shop": "<html>"}, "contains no valid offsets"),
        ({"shop": "[" * 100_000}, "contains no valid offsets"),
        ({"shop": PLACE.ljust(33 << 20)}, "shop.json: it is larger than 32 MiB"),
        ({"shop": PLACE.replace('{"lsn": 9}', "null")}, "contains no valid offsets"),
    ],
)
def test_invalid_offsets_import_is_refused(tmp_path, files, message):
    for name, text in files.items():
        (tmp_path / f"{name}.json").write_text(text)
    with pytest.raises(SettingsError, match=re.escape(message)):
        load_connector_offsets(str(tmp_path), ["shop"])


def test_offsets_file_with_bom_and_crlf_is_read(tmp_path):
    (tmp_path / "shop.json").write_bytes(b"\xef\xbb\xbf" + PLACE.replace(", ", ",\r\n").encode())
    (place,) = load_connector_offsets(str(tmp_path), ["shop"])["shop"]["offsets"]
    assert place["offset"] == {"lsn": 9}
    assert load_connector_offsets("", ["shop"]) == {}


def test_misnamed_offsets_file_is_refused(tmp_path):
    for name in ("shop.json", ".gitkeep", "stock.json.txt"):
        (tmp_path / name).write_text(PLACE)
    with pytest.raises(SettingsError, match=r"stock\.json\.txt is not named CONNECTOR\.json"):
        load_connector_offsets(str(tmp_path), ["shop", "stock"])


@pytest.mark.parametrize(
    ("content", "arrives"),
    [
        (b"\x30\x81\x87\x02\x01\x00\r\n\xff \n", None),
        (b"\xff\xfe\x90\x91\x92\x93", None),  # no byte-order mark
        (b"-----BEGIN KEY-----\r\nabcd\r\n-----END KEY-----\r\n", None),
        (b"a password\n", b"a password"),
        ("one\r\ntwo\r\n".encode("utf-16"), b"one\ntwo"),
    ],
)
@pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")
def test_a_secret_file_arrives_unchanged(tmp_path, content, arrives):
    file = tmp_path / "client.pk8"
    file.touch(0o600)
    file.write_bytes(content)
    for number, source in enumerate(({"file": str(file)}, {"command": ["cat", str(file)]}), 1):
        item = declared(secrets={"database.sslkey": source | {"as_file": True}})
        read = {key: it.reveal() for key, it in item.read_secrets("shop-db").items()}
        sent = json.loads(json.dumps({"shop-db": read}).encode())
        secret_files.write_secret_versions(tmp_path, 0, {"shop-db": number}, sent)
        assert (tmp_path / f"shop-db/{number}/database.sslkey").read_bytes() == (arrives or content)
        assert number in secret_files.probe_secret_versions(str(tmp_path), sent)["shop-db"].same
        assert read["database.sslkey"] in read_stored_secrets(str(tmp_path))


MYSQL = {"topic.prefix": "stock", "schema.history.internal.kafka.topic": "history.stock"}
WRITE = "Write, Describe, Create topic"


@pytest.mark.parametrize(
    ("more", "implied"),
    [
        ({}, []),
        ({"consumes": ["a"], "settings": {"errors.deadletterqueue.topic.name": "a-dlq"}},
         [f"{WRITE} a-dlq"]),
        ({"consumes": ["a"], "settings": {"errors.deadletterqueue.topic.name": "*"}}, []),
        ({"settings": {"topic.prefix": "shop", "heartbeat.interval.ms": 0}}, []),
        ({"settings": {"topic.prefix": "shop", "heartbeat.interval.ms": 1000,
                       "provide.transaction.metadata": True}},
         [f"{WRITE} __debezium-heartbeat.shop", f"{WRITE} shop.transaction"]),
        ({"settings": MYSQL},
         ["Read, Write, Create, Describe, DescribeConfigs topic history.stock",
          "Read group stock-schemahistory", f"{WRITE} stock"]),
        ({"settings": {"signal.kafka.topic": "signals"}},
         ["Read, Describe topic signals", "Read group kafka-signal"]),
    ],
)  # fmt: skip
def test_a_connector_gets_the_acls_that_its_properties_imply(more, implied):
    own = 1 if "consumes" in more else 2
    assert connector_acls("shop-db", declared(**more), WORKERS.group)[own:] == implied


def test_schema_history_clients_of_a_connector_use_its_keystore():
    at = replace(WORKERS, brokers=["kafka1:9094"], broker_names=["10.0.0.1"])
    history = "schema.history.internal"

    def config(**more):
        settings = MYSQL | {f"{history}.{key}": value for key, value in more.items()}
        return at.render_connector_config("stock-db", declared(settings=settings), 0, {})

    for found in (config(), config(**{"kafka.bootstrap.servers": "10.0.0.1:9094"})):
        for client in ("producer", "consumer"):
            assert found[f"{history}.{client}.security.protocol"] == "SSL"
            own = found[f"{history}.{client}.ssl.keystore.location"]
            assert own == "/srv/tls/connector-stock-db.pem"
    assert config()[f"{history}.kafka.bootstrap.servers"] == "kafka1:9094"
    for left in ({"kafka.bootstrap.servers": "other:9092"}, {"producer.security.protocol": "SSL"}):
        assert f"{history}.producer.ssl.keystore.location" not in config(**left)
