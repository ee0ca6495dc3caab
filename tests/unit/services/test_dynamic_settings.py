"""Detecting and reporting dynamic broker settings that contradict the inventory."""

import ast
import re
import shlex

import pytest

from strongbox.roles.kafka.settings import validate_kafka_config
from strongbox.services.dynamic_settings import (
    describe_controller_setting,
    describe_override,
    describe_topic_setting,
    describe_undeclared,
)
from strongbox.services.kafka_config_validation import stringify_config_values

DECLARED = {
    "message.max.bytes": "5000000",
    "log.retention.hours": "24",
    "log.roll.hours": "-1",
    "log.cleaner.min.cleanable.ratio": ".50",
    "log.cleanup.policy": "compact, delete",
    "log.preallocate": "TRUE",
    "plugin.url": "https://user:declared-secret@example.test",
    "plugin.secret": "1234",
}


def test_dynamic_override_message_shows_both_values_and_how_to_declare_or_delete_it():
    assert describe_override("message.max.bytes", "2000000", None, DECLARED) == (
        "message.max.bytes=2000000 was set at run time for all brokers, and overrides the declared "
        "message.max.bytes=5000000; declare that value if strongbox allows it, or on a broker, run "
        "sudo kafka-cli configs --alter --entity-type brokers --entity-default --delete-config "
        "message.max.bytes"
    )
    assert "--entity-name 0 " in describe_override("message.max.bytes", "1", 0, DECLARED)


def test_override_of_a_declared_property_in_another_unit_is_reported():
    assert "declared log.retention.hours=24" in describe_override(
        "log.retention.ms", "24", 1, DECLARED
    )


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("message.max.bytes", "5000000"),
        ("log.retention.ms", "86400000"),
        ("log.roll.ms", "-1"),
        ("log.cleaner.min.cleanable.ratio", "0.5"),
        ("log.cleanup.policy", "compact,delete"),
        ("log.preallocate", "true"),
        ("leader.replication.throttled.rate", "1000"),
    ],
)
def test_dynamic_config_that_is_undeclared_or_equals_the_declared_value_is_not_drift(name, value):
    assert describe_override(name, value, 1, DECLARED) == ""


@pytest.mark.parametrize("name", ["plugin.url", "plugin.secret", "ssl.keystore.key"])
@pytest.mark.parametrize("value", [None, "dynamic-secret"])
def test_no_value_that_may_be_secret_is_printed(name, value):
    line = describe_override(name, value, 1, DECLARED)
    assert line.endswith(f"--delete-config {name}") and "=" not in line


@pytest.mark.parametrize("name", ["plugin.access.key", "plugin.hmac", "plugin.salt", "plugin.key"])
def test_numeric_value_of_a_property_with_a_secret_name_is_not_printed(name):
    assert "=" not in describe_override(name, None, 1, {name: "73019462"})


def test_config_name_from_a_broker_is_shell_quoted_in_the_printed_command():
    name = "ssl.x; touch y"
    assert shlex.split(describe_override(name, "1", 1, {}).partition("sudo ")[2])[-1] == name


def test_undeclared_setting_comes_with_the_entry_that_declares_it_and_its_removal():
    assert describe_undeclared("log.retention.ms", "7200000", None, {}) == (
        "log.retention.ms=7200000 was set at run time for all brokers, and is not declared; add "
        '"log.retention.ms": 7200000 to kafka_config, or on a broker, run sudo kafka-cli configs '
        "--alter --entity-type brokers --entity-default --delete-config log.retention.ms"
    )


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("log.retention.ms", "-1"),
        ("log.cleanup.policy", "compact,delete"),
        ("log.preallocate", "true"),
        ("log.cleaner.min.cleanable.ratio", "0.25"),
        ("num.io.threads", "016"),
    ],
)
def test_suggested_entry_is_accepted_by_kafka_config_and_ends_the_report(name, value):
    entry = re.search("add (.*) to that broker's", describe_undeclared(name, value, 2, {}))[1]
    declared = validate_kafka_config(stringify_config_values(ast.literal_eval(f"{{{entry}}}")))
    assert describe_undeclared(name, value, 2, declared) == ""
    assert describe_override(name, value, 2, declared) == ""


@pytest.mark.parametrize(
    "name", ["follower.replication.throttled.rate", "remote.log.reader.threads", "plugin.size"]
)
def test_property_that_kafka_config_does_not_take_gets_only_its_removal(name):
    assert "and is not declared; on a broker, run" in describe_undeclared(name, "1", 1, {})


@pytest.mark.parametrize("name", ["message.max.bytes", "log.retention.ms", "ssl.keystore.location"])
def test_override_is_not_also_reported_as_undeclared(name):
    assert describe_undeclared(name, "1", 1, DECLARED) == ""


@pytest.mark.parametrize(
    "name",
    [
        "leader.replication.throttled.rate",
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "cordoned.log.dirs",
    ],
)
def test_what_a_reassignment_sets_is_reported_only_as_a_default_of_all_brokers(name):
    assert describe_undeclared(name, "1000", 1, {}) == ""
    assert describe_undeclared(name, "1000", None, {})


@pytest.mark.parametrize(
    ("name", "value"), [("plugin.url", "https://a:73019462@b"), ("plugin.secret", "73019462")]
)
def test_no_undeclared_value_that_may_be_secret_is_printed(name, value):
    for line in (
        describe_undeclared(name, value, 1, {}),
        describe_controller_setting(name, value, 1001, "c:9096", {}),
        describe_topic_setting("orders", name, value),
    ):
        assert line.endswith(name) and "73019462" not in line


def test_removal_that_would_delete_records_says_which():
    assert "or if Kafka may delete records older than 7 days (so far: no limit), in topics" in (
        describe_undeclared("log.retention.ms", "-1", None, {})
    )
    assert "records older than 1 day (so far: 2 days)" in describe_override(
        "log.retention.ms", "172800000", None, DECLARED
    )
    assert "records older than 1 hour (so far: 1 day)" in describe_undeclared(
        "log.retention.ms", "86400000", 1, {}, {"log.retention.ms": "3600000"}
    )
    assert "may delete its records" in describe_topic_setting("orders", "retention.ms", "-1")
    assert "may delete" not in describe_undeclared("log.retention.ms", "never", None, {})


def test_controller_setting_is_removed_through_that_controller_unless_it_is_as_declared():
    line = describe_controller_setting("message.max.bytes", "1", 1001, "c:9096", DECLARED)
    assert "--entity-name 1001 --bootstrap-controller c:9096 --delete-config" in line
    assert describe_controller_setting("message.max.bytes", "5000000", 1, "c:1", DECLARED) == ""


def test_dynamic_flush_interval_overrides_only_one_that_the_user_declared():
    setting = ("log.flush.interval.ms", "5000", None)
    assert describe_override(*setting, {"log.flush.interval.ms": "1000"})
    declared = {"log.flush.interval.ms": str(2**63 - 1)}
    assert not describe_override(*setting, declared)
    assert "is not declared" in describe_undeclared(*setting, declared)
