"""Clients that Kafka 4 will lock out are named before the upgrade."""

import logging
from types import SimpleNamespace

import pytest

from strongbox.roles.access.host.usage_log import UsageLog, UsageRecord
from strongbox.roles.kafka.host.broker_probe import ObservedBroker, has_kafka_3_classpath
from strongbox.roles.kafka.kafka_4_client_compat import find_kafka_4_client_problem
from strongbox.services.broker_defaults import describe_changed_defaults
from strongbox.wiring.prechecks import kafka_4_client_warnings
from tests.support.wiring.migration import declare

GROUPS = ("controllers", "brokers")
SCRAM = {"kafka_listeners": {"APPS": {"port": 9095, "auth": "scram"}}}
LOCKED_OUT = (
    "billing (from 192.0.2.7, last seen 1970-01-01 00:01 UTC) will be locked out by Kafka 4: SCRAM "
    "needs librdkafka 2.6.1 or later, and it uses librdkafka 2.0.2; upgrade that first"
)


def use(library, who="billing", listener="APPS", at=60):
    return UsageRecord(
        at, who, listener, "192.0.2.7", "rdkafka", library, "READ", "TOPIC", "orders"
    )


@pytest.mark.parametrize(
    ("library", "verdict"),
    {
        "librdkafka 2.0.2": "will",
        "librdkafka 2.6.0": "will",
        "librdkafka 2.6.1": "",
        "librdkafka 2.10.0": "",
        "confluent-kafka-python 2.3.0-rdkafka-2.3.0": "will",
        "confluent-kafka-python 2.3.0-rdkafka-2.8.0": "",
        "node-rdkafka 3.0.0-librdkafka-2.3.0": "will",
        "confluent-kafka-go 1.9.2": "will",
        "rust-rdkafka 0.36.2": "may",
        "apache-kafka-java 2.4.0": "",
        "": "may",
    }.items(),
)
def test_scram_client_library_versions_are_classified_for_kafka_4(library, verdict):
    assert find_kafka_4_client_problem(library, uses_scram=True).partition(" ")[0] == verdict


def test_kafka_4_warning_considers_only_the_latest_library_of_each_scram_client(tmp_path):
    uses = [
        use("librdkafka 2.0.2"),
        use("librdkafka 2.0.2", "with-certificate", "CLIENT"),
        use("librdkafka 2.8.0", "upgraded", at=120),
        use("librdkafka 2.0.2", "upgraded"),
        use("", "admin@operators", "INTERNAL"),
    ]
    assert kafka_4_client_warnings.find_incompatible_clients(
        declare(tmp_path, GROUPS, **SCRAM), uses
    ) == [LOCKED_OUT]


@pytest.mark.parametrize(("jar", "expected"), [("zookeeper-3.8.6", True), ("kafka-4.4.0", False)])
def test_running_kafka_3_is_detected_from_the_process_class_path(tmp_path, jar, expected):
    (tmp_path / f"{jar}.jar").touch()
    (tmp_path / "cmdline").write_text(f"java\0-Xlog:gc*:file=/a\0-cp\0{tmp_path}/*:/b\0Start\0")
    assert has_kafka_3_classpath(tmp_path / "cmdline") is expected
    assert not has_kafka_3_classpath(tmp_path / "no-process")


@pytest.mark.parametrize(
    ("declared", "runs_kafka_3", "warns"),
    [("4.4.0", True, True), ("4.4.0", False, False), ("3.9.2", True, False)],
)
def test_incompatible_client_warning_is_given_only_by_the_run_that_upgrades_to_kafka_4(
    tmp_path, monkeypatch, caplog, declared, runs_kafka_3, warns
):
    jars = [f"kafka_2.13-{declared}", *["zookeeper-3.8.6"] * (declared < "4")]
    cluster = declare(tmp_path, GROUPS, *jars, **SCRAM)

    def get_host(name):
        noted = None if name == "brokers3" else UsageLog(0, [use("librdkafka 2.0.2")])
        return SimpleNamespace(get_fact=lambda *_, **__: runs_kafka_3, noted=noted)

    def observe_all(_self, hosts):
        return dict.fromkeys(hosts, ObservedBroker(running=True))

    monkeypatch.setattr(kafka_4_client_warnings, "host", SimpleNamespace(name="brokers1"))
    monkeypatch.setattr(kafka_4_client_warnings, "inventory", SimpleNamespace(get_host=get_host))
    monkeypatch.setattr(kafka_4_client_warnings, "fetch_usage_log", lambda of, _: of.noted)
    monkeypatch.setattr(kafka_4_client_warnings, "is_host_in_limit", lambda _: True)
    monkeypatch.setattr(kafka_4_client_warnings, "once_per_run", lambda _, compute: compute())
    monkeypatch.setattr(kafka_4_client_warnings, "logger", logging.getLogger(__name__))
    monkeypatch.setattr(type(kafka_4_client_warnings.KAFKA), "observe_all", observe_all)
    kafka_4_client_warnings.warn_of_incompatible_clients(cluster)
    assert caplog.text.count("default of log.message.timestamp.after.max.ms") == warns
    assert (LOCKED_OUT in caplog.messages) is warns
    assert ("brokers3: has no record of its clients" in caplog.text) is warns


def test_changed_defaults_that_clients_notice_are_named_unless_declared():
    lines = describe_changed_defaults("3.9", "4.4", ["group.consumer.migration.policy"])
    assert [line.split()[6] for line in lines] == [
        "group.coordinator.rebalance.protocols",
        "group.share.partition.max.record.locks",
        "log.message.timestamp.after.max.ms",
    ]
    assert "from 9223372036854775807 to 3600000, so brokers reject records" in lines[-1]
    assert "share.version" in lines[0] and "kafka_config" not in lines[0]
