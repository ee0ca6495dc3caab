"""The settings derived from an existing cluster, and the obstacles to adopting it."""

from __future__ import annotations

import pytest

from strongbox.protocol.kafka_api import BY_DEFAULT, ConfigEntry
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.workflows.adopt.compatibility import (
    ExistingBroker,
    derive_new_broker_settings,
    find_cluster_join_problems,
    find_old_broker_cves,
    find_plugin_warnings,
)

OF_FILE = 4
QUORUM = {
    "process.roles": "broker,controller", "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": "1@old1:9093",
    "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
}  # fmt: skip


# Kafka's default listener.security.protocol.map, as a broker reports it. It omits the entries that
# Kafka adds for controller listeners.
UNMAPPED = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"


def member(address: str = "old1:9092", level: int = 0, **settings: str) -> ExistingBroker:
    """Return an existing broker. In the names of `settings`, write ``_`` for each dot."""
    properties = {"listeners": "PLAINTEXT://:9092", "zookeeper.connect": "zk1:2181/old",
            "inter.broker.protocol.version": "2.8-IV1"}  # fmt: skip
    properties |= {name.replace("_", "."): value for name, value in settings.items()}
    found = {name: ConfigEntry(name, value, OF_FILE) for name, value in properties.items()}
    return ExistingBroker(address, found, level=level)


def test_legacy_advertised_port_setting_is_used_for_the_listener() -> None:
    assert member(advertised_port="19092").listeners == {"PLAINTEXT": ("old1:19092", 9092)}


@pytest.mark.parametrize(
    ("found", "message"),
    [
        (member(), None),
        (member(level=33, **QUORUM), None),
        (member(level=30, **QUORUM), "upgrade all nodes to 4.4 first"),
        (member(level=21, **QUORUM), "drops support for client libraries older than 2.1"),
        (member(level=33, **QUORUM | {"listener.security.protocol.map": UNMAPPED}), None),
        (member(delete_topic_enable="false"), "set delete.topic.enable=true"),
        (
            member(
                level=33,
                **QUORUM
                | {"listener.security.protocol.map": "CONTROLLER:SASL_SSL,PLAINTEXT:PLAINTEXT"},
            ),
            "the controllers use SASL_SSL",
        ),
        (
            member(
                level=33,
                **QUORUM
                | {
                    "controller.quorum.voters": "",
                    "controller.listener.names": "QUORUM",
                    "listeners": "PLAINTEXT://:9092,QUORUM://:9093",
                    "listener.security.protocol.map": "QUORUM:PLAINTEXT,PLAINTEXT:PLAINTEXT",
                },
            ),
            None,
        ),
        (
            member(
                listeners="SASL_PLAINTEXT://:9092", security_inter_broker_protocol="SASL_PLAINTEXT"
            ),
            "inter-broker traffic uses SASL_PLAINTEXT",
        ),
        (
            member(
                listeners="PLAINTEXT://:9092,OUT://:9094",
                listener_security_protocol_map="PLAINTEXT:PLAINTEXT,OUT:SASL_SSL",
            ),
            "listener OUT uses SASL_SSL",
        ),
        (
            member(
                listeners="PLAINTEXT://:9092,OUT://:9094",
                listener_security_protocol_map="PLAINTEXT:PLAINTEXT,OUT:SASL_SSL",
            ),
            "so User:ANONYMOUS needs their ACLs",
        ),
        (member(zookeeper_ssl_client_enable="true"), "connects to ZooKeeper with TLS"),
        (member(zookeeper_set_acl="true"), "in ZooKeeper with ACLs"),
        (member(zookeeper_metadata_migration_enable="true"), "revert that migration"),
        (member(zookeeper_set_acl="false", zookeeper_ssl_client_enable="false"), None),
        (member(level=33, zookeeper_set_acl="true", **QUORUM), None),
        (member(remote_log_storage_system_enable="true"), "tiered storage"),
        (member(advertised_listeners="PLAINTEXT://localhost:9092"), "is advertised as localhost"),
        (
            member(listeners="PLAINTEXT://10.0.0.1:9092", advertised_host_name="localhost"),
            "is advertised as localhost",
        ),
        (
            member(advertised_host_name="localhost", advertised_listeners="PLAINTEXT://old1:9092"),
            None,
        ),
        (
            ExistingBroker(
                "old1:9092",
                member().settings
                | {
                    "confluent.balancer.enable": ConfigEntry(
                        "confluent.balancer.enable", "true", BY_DEFAULT
                    )
                },
            ),
            "Confluent Server",
        ),
        (
            member(zookeeper_connect="zk1:2181, localhost:2181"),
            "zookeeper.connect has a loopback address",
        ),
        (
            member(
                listeners="CLIENT://:9092",
                listener_security_protocol_map="CLIENT:PLAINTEXT",
                inter_broker_listener_name="CLIENT",
            ),
            "a name that the new brokers use",
        ),
        # Confluent's community packages report this setting from their file. They are not Confluent
        # Server, so they can be adopted.
        (member(confluent_support_metrics_enable="true"), None),
    ],
)
def test_obstacles_to_adoption_are_reported_once_with_their_brokers(
    found: ExistingBroker, message: str | None
) -> None:
    lines = find_cluster_join_problems({1: found, 2: found})
    assert lines == [] if message is None else message in lines[0]
    assert len(lines) == (message is not None)
    assert all(line.startswith("broker 1, 2: ") for line in lines)


def test_old_broker_config_is_converted_to_inventory_settings() -> None:
    settings = {"log_retention_hours": "48", "min_insync_replicas": "1", "port": "9092",
                "auto_create_topics_enable": "true"}  # fmt: skip
    two = {
        1: member(**settings, log_segment_bytes="1000000"),
        2: member("old2:9092", **settings, log_segment_bytes="2000000",
                  advertised_listeners="PLAINTEXT://kafka.old:19092"),
    }  # fmt: skip
    found = derive_new_broker_settings(two)
    assert found == {
        "kafka_joins": {
            "brokers": {1: "old1:9092", 2: "kafka.old:19092"},
            "listeners": {"PLAINTEXT": 9092},
            "zookeeper": "zk1:2181/old",
            "protocol": "2.8",
            "creates_topics": True,
        },
        "kafka_config": {"log.retention.hours": "48"},
    }
    KafkaSettings.load(found | {"kafka_broker_id": 101, "kafka_archive": "kafka.tgz"})


def test_new_controllers_get_their_own_listener_beside_the_old_one() -> None:
    found = derive_new_broker_settings({1: member(level=33, **QUORUM)})
    assert found["controller_listener"] == "SECURED"
    other = QUORUM | {"controller.listener.names": "QUORUM"}
    found = derive_new_broker_settings({1: member(level=33, **other)})
    assert found["kafka_joins"]["controllers_listener"] == "QUORUM"
    assert "controller_listener" not in found


def test_legacy_port_setting_is_used_when_listeners_is_empty() -> None:
    found = member(listeners="", port="9192", zookeeper_connect="zk1, zk2:2182/")
    joins = derive_new_broker_settings({1: found})["kafka_joins"]
    assert joins["listeners"] == {"PLAINTEXT": 9192}
    assert joins["brokers"] == {1: "old1:9192"}
    assert joins["zookeeper"] == "zk1:2181,zk2:2182"


def test_listener_without_an_advertised_host_uses_the_brokers_address() -> None:
    found = member("old2.example:9092", advertised_listeners="PLAINTEXT://:19092,MORE://more:9095",
                   listeners="PLAINTEXT://0.0.0.0:9092,MORE://:9095",
                   listener_security_protocol_map="PLAINTEXT:PLAINTEXT,MORE:PLAINTEXT")  # fmt: skip
    assert found.listeners == {
        "PLAINTEXT": ("old2.example:19092", 9092), "MORE": ("more:9095", 9095),
    }  # fmt: skip


def test_listener_names_are_case_insensitive() -> None:
    found = member(level=33, **QUORUM | {
        "listeners": "plaintext://:9092, Controller://:9093",
        "controller.listener.names": "controller",
        "advertised.listeners": "PLAINTEXT://old1:9092",
        "listener.security.protocol.map": "controller:plaintext, Plaintext:PLAINTEXT",
    })  # fmt: skip
    assert find_cluster_join_problems({1: found}) == []
    joins = derive_new_broker_settings({1: found})["kafka_joins"]
    assert joins["listeners"] == {"PLAINTEXT": 9092}
    assert "controllers_listener" not in joins


def test_brokers_with_different_listeners_are_reported() -> None:
    other = member(listeners="PLAINTEXT://:9092,MORE://:9095",
                   listener_security_protocol_map="PLAINTEXT:PLAINTEXT,MORE:PLAINTEXT")  # fmt: skip
    assert find_cluster_join_problems({1: member(), 2: other}) == [
        "the brokers have different listeners: configure the same ones on all"
    ]


def test_plugin_classes_of_the_old_cluster_are_dropped_with_a_warning() -> None:
    found = {1: member(metric_reporters="com.example.Reporter")}
    assert "kafka_config" not in derive_new_broker_settings(found)
    assert find_plugin_warnings(found) == [
        "metric.reporters = com.example.Reporter in the old cluster: the new brokers do not use it"
    ]


def test_old_authorizer_gives_a_warning_that_acls_are_not_enforced_during_adoption() -> None:
    found = {1: member(authorizer_class_name="com.example.Rights")}
    assert find_plugin_warnings(found) == [
        "authorizer.class.name = com.example.Rights in the old cluster: the new brokers enforce "
        "no ACLs until run 5"
    ]


def test_old_brokers_with_the_file_disclosure_cve_are_reported() -> None:
    assert find_old_broker_cves({1: member(level=33), 2: member(level=33)}) == []
    (line,) = find_old_broker_cves({1: member(level=33), 2: member()})
    assert "CVE-2026-112375" in line


def test_inter_broker_listener_comes_first() -> None:
    found = member(listeners="APPS://:9092,BETWEEN://old1:9091",
                   inter_broker_listener_name="BETWEEN",
                   listener_security_protocol_map="APPS:PLAINTEXT,BETWEEN:PLAINTEXT")  # fmt: skip
    joins = derive_new_broker_settings({1: found})["kafka_joins"]
    assert list(joins["listeners"].items()) == [("BETWEEN", 9091), ("APPS", 9092)]
    assert joins["brokers"] == {1: "old1:9091"}


def test_kafka_joins_suits_every_old_broker_if_they_differ() -> None:
    joins = derive_new_broker_settings({
        1: member(inter_broker_protocol_version="2.8-IV1", min_insync_replicas="3"),
        2: member(inter_broker_protocol_version="2.4-IV1", min_insync_replicas="2",
                  auto_create_topics_enable="true"),
    })["kafka_joins"]  # fmt: skip
    assert (joins["protocol"], joins["min_insync_replicas"]) == ("2.4", 2)
    assert joins["creates_topics"]
