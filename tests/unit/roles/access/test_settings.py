"""Validation of declared topics, ACLs and quotas."""

from __future__ import annotations

from typing import Any

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.protocol.kafka_api import OPERATIONS, Acl
from strongbox.roles.access import acl_format
from strongbox.roles.access.settings import AccessSettings, problems
from strongbox.wiring.access import desired_access_state
from tests.support.roles.access.settings import cluster


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("topics", {"orders": {"partition": 12}}, "did you mean 'partitions'?"),
        ("topics", {"orders": {"partitions": 0}}, "orders.partitions: "),
        ("topics", {"orders": {"retention.ms": "7d"}}, "must be a whole number, without a unit"),
        ("topics", {"orders": {"remote.storage.enable": True}}, "off the encrypted volume"),
        ("topics", {"orders": {"settings": None, "retention.ms": 1}}, "must be a dictionary"),
        ("topics", {"orders!": {}}, "'orders!' is not a valid topic name"),
        ("topics", {"a.b": {}, "a_b": {}}, "a.b and a_b collide"),
        ("topics", {"__consumer_offsets": {}}, "is an internal topic of Kafka"),
        ("topics", ["orders"], "must be a dictionary"),
        ("acls", {"*": {"consumes": "orders"}}, "ALLOW ACLs for every principal"),
        ("acls", {"billing": {"consume": "orders"}}, "did you mean 'consumes'?"),
        ("acls", {"User:billing": {}}, "is not a valid principal"),
        ("acls", {"Anonymous": {}}, "is not a valid principal"),
        ("acls", {"Anna@example.com": {}}, "an e-mail address in lower case"),
        ("acls", {"billing": {"groups": "*-etl"}}, "'*' is allowed only at the end"),
        ("acls", {"billing": {"produces": "o*s"}}, "not a valid topic name, or a prefix"),
        ("acls", {"billing": {"may": "Read orders"}}, "write OPERATION topic NAME"),
        ("acls", {"billing": {"may": "Write group a"}}, "Write is not an ACL operation for a gr"),
        ("acls", {"billing": {"groups": [""]}}, "needs a name without commas"),
        ("acls", {"billing": {"groups": "x,y"}}, "write several as a list"),
        ("acls", {"billing": {"may_not": "All group x, y"}}, "write several as a list"),
        ("acls", {"billing": {"may_not": "Write topic orders, bills"}}, "'orders, bills' is no"),
        ("acls", {"billing": {"may_not": "All topic a from 10.0.0.0/33"}}, "write a single one"),
        ("acls", {"billing": {"may_not": "All topic a from host.example"}}, "write a single one"),
        ("quotas", {"billing": {"consumer": 1}}, "use producer_byte_rate, consumer_byte_rate"),
        ("quotas", {"billing": {"consumer_byte_rate": 0}}, "must be more than 0"),
        ("quotas", {"billing": {"consumer_byte_rate": "10MB"}}, "must be a number"),
        ("quotas", {"ip:10.0.0.1": {"consumer_byte_rate": 1}}, "use connection_creation_rate"),
        ("quotas", {"": {"consumer_byte_rate": 1}}, "a quota applies to USER, USER/CLIENT_ID"),
        (
            "quotas",
            {"User:billing": {"consumer_byte_rate": 1}},
            "'User:billing' is not a valid principal",
        ),
        ("quotas", {"/<default>": {"consumer_byte_rate": 1}}, "write '/*'"),
        ("quotas", {"<default>/x": {"consumer_byte_rate": 1}}, "write '*/x'"),
        ("delete_topics", "orders*", "'orders*' is not a valid topic name"),
        ("complete", "right", "'right' is not one of topics, quotas"),
        ("complete", ["topics", "acls"], 'remove "acls"'),
    ],
)
def test_invalid_access_setting_is_refused_in_one_line_with_the_reason(
    key: str, value: Any, reason: str
) -> None:
    with pytest.raises(SettingsError) as raised:
        AccessSettings.load({f"access_{key}": value})
    (line,) = str(raised.value).splitlines()
    assert line.startswith(f"access_{key}")
    assert reason in line


def test_whitespace_around_names_is_stripped() -> None:
    """Java clients strip it too."""
    rights = {"consumes": " orders", "groups": ["nightly "], "transactions": " t-* "}
    declared = AccessSettings.load(
        {"access_acls": {"billing": rights}, "access_delete_topics": "bills, old"}
    )
    names = {
        (item.name, item.pattern) for item in declared.acls["billing"].to_kafka_acls("billing")
    }
    assert names == {("orders", "LITERAL"), ("nightly", "LITERAL"), ("t-", "PREFIXED")}
    assert declared.delete_topics == ("bills", "old")
    assert acl_format.parse_quota_entity("billing/etl ") == acl_format.parse_quota_entity(
        "billing/etl"
    )


@pytest.mark.parametrize(
    ("typed", "meant"), [(7 * 24 * 3.6e6, "604800000"), ("604800000", "604800000"), (-1, "-1")]
)
def test_numeric_topic_config_is_converted_to_an_integer_string(typed: object, meant: str) -> None:
    declared = AccessSettings.load({"access_topics": {"orders": {"retention.ms": typed}}})
    assert declared.topics["orders"].settings == {"retention.ms": meant}


def test_topic_cannot_be_both_declared_and_marked_for_deletion() -> None:
    with pytest.raises(SettingsError, match="orders is in access_topics: remove it there first"):
        AccessSettings.load({"access_topics": {"orders": {}}, "access_delete_topics": "orders"})


@pytest.mark.parametrize(
    ("declared", "reason"),
    [
        ({"access_topics": {"a": {"replicas": 4}}}, "a has 4 replicas for 3 brokers"),
        ({"access_topics": {"a": {"replicas": 2}}}, "a has 2 replicas, of which 2 must be in sync"),
        ({"access_topics": {"a": {"min.insync.replicas": 3}}}, "of which 3 must be in sync"),
        ({"access_acls": {"admin@operators": {"may_not": "All cluster"}}}, "is a super user"),
        ({"access_acls": {"anna@example.com": {}}}, "`people` have the domain example.com"),
    ],
)
def test_declarations_that_the_brokers_cannot_satisfy_are_refused_at_load_time(
    declared: dict[str, Any], reason: str
) -> None:
    with pytest.raises(SettingsError) as raised:
        cluster(**declared)
    (line,) = str(raised.value).splitlines()
    assert reason in line


@pytest.mark.parametrize(
    ("brokers", "replicas", "min_isr", "fix"),
    [
        (1, 2, 1, "declare fewer replicas"),
        (1, None, 1, "lower kafka_default_replication_factor"),
        (1, 2, 2, "declare fewer replicas, and a min.insync.replicas of at most 1"),
        (1, 1, 2, "declare a lower min.insync.replicas"),
        (2, 1, 1, "declare more replicas"),
        (2, 1, 2, "declare more replicas and a lower min.insync.replicas"),
        (2, 2, 2, "declare a lower min.insync.replicas"),
        (3, 2, 2, "declare more replicas, or a lower min.insync.replicas"),
    ],
)
def test_advice_on_replicas_leads_to_no_other_refusal(brokers, replicas, min_isr, fix):
    declared = AccessSettings.load({"access_topics": {"a": {"replicas": replicas}}})
    (line,) = problems(declared, brokers, 3, min_isr, ())
    assert line.rpartition(": ")[2] == fix


def rights_of(name: str, **declared: Any) -> set[str]:
    return {
        f"{item.operation} {item.kind} {item.name} {item.pattern}"
        for item in desired_access_state(cluster(**declared)).acls
        if item.principal == f"User:{name}"
    }


def test_writers_and_readers_of_encrypted_topics_get_acls_automatically() -> None:
    topic = {"keys": ["vault:transit/a"], "writers": ["shop"], "readers": ["billing"]}
    messages = {
        "messages_topics": {"orders-*": topic},
        "messages_vault_address": "https://vault.test",
        "messages_vault_token_file": "/run/token",
    }
    assert rights_of("shop", **messages) == {
        f"{operation} TOPIC orders- PREFIXED" for operation in ("WRITE", "DESCRIBE", "CREATE")
    }
    read = {"READ TOPIC orders- PREFIXED", "DESCRIBE TOPIC orders- PREFIXED"}
    assert rights_of("billing", **messages) == {*read, "READ GROUP billing LITERAL"}
    # Explicitly declared groups apply to both topics.
    more = {"billing": {"consumes": "bills", "groups": "b-*"}}
    assert rights_of("billing", **messages, access_acls=more) == {
        *read, "READ TOPIC bills LITERAL", "DESCRIBE TOPIC bills LITERAL", "READ GROUP b- PREFIXED",
    }  # fmt: skip


def test_readers_of_an_encrypted_topic_get_read_acls_on_its_mirrors() -> None:
    topic = {"keys": ["vault:transit/a"], "writers": ["shop"], "readers": ["billing"]}
    rights = rights_of(
        "billing",
        messages_topics={"orders": topic | {"mirrors": ["eu.orders"]}},
        messages_vault_address="https://vault.test",
        messages_vault_token_file="/run/token",
    )
    assert {"READ TOPIC orders LITERAL", "READ TOPIC eu.orders LITERAL"} <= rights


def test_may_and_may_not_entries_become_allow_and_deny_acls() -> None:
    rights = {"may": ["Describe topic *"], "may_not": "All group x from 10.0.0.1"}
    declared = AccessSettings.load({"access_acls": {"monitor@operators": rights}})
    principal = "User:monitor@operators"
    assert declared.acls["monitor@operators"].to_kafka_acls("monitor@operators") == {
        Acl("TOPIC", "*", "LITERAL", principal, "*", "DESCRIBE", True),
        Acl("GROUP", "x", "LITERAL", principal, "10.0.0.1", "ALL", False),
    }


@pytest.mark.parametrize(
    ("listed", "meant"),
    [
        ("DESCRIBE_CONFIGS topic orders", "DescribeConfigs topic orders"),
        ("READ,DESCRIBE TOPIC orders", "Read, Describe topic orders"),
        ("idempotent_write cluster kafka-cluster", "IdempotentWrite cluster"),
        ("WRITE TRANSACTIONAL_ID pay-*", "Write transactional-id pay-*"),
        ("Read topic kafka-cluster", "read topic kafka-cluster"),
    ],
)
def test_acl_may_use_the_notation_of_kafka_acls_output(listed: str, meant: str) -> None:
    found = acl_format.parse_acls(listed, "User:a", True)
    assert found == acl_format.parse_acls(meant, "User:a", True)
    assert all(acl.operation in OPERATIONS for acl in found)


@pytest.mark.parametrize(
    ("declared", "compared"),
    [
        ("2001:DB8::1", "2001:db8:0:0:0:0:0:1"),
        ("::ffff:10.0.0.1", "10.0.0.1"),
        ("10.0.0.1", "10.0.0.1"),
        ("*", "*"),
    ],
)
def test_acl_host_address_is_normalized_to_the_java_format(declared: str, compared: str) -> None:
    (acl,) = acl_format.parse_acls(f"All topic a from {declared}", "User:a", False)
    assert acl.host == compared


@pytest.mark.parametrize("key", ["config", "configs", "settings"])
def test_topic_properties_may_be_nested_as_in_other_tools(key):
    topic = {"partitions": 6, "cleanup.policy": "compact", key: {"retention.ms": 7200000}}
    found = AccessSettings.load({"access_topics": {"orders": topic}}).topics["orders"]
    assert found.settings == {"cleanup.policy": "compact", "retention.ms": "7200000"}


@pytest.mark.parametrize(
    ("topic", "reason"),
    [
        ({"properties": {"retention.ms": 1}}, "'properties' is not a key of a topic: write"),
        ({"config": "retention.ms=1"}, "'config' must be a dictionary"),
        ({"retention.ms": 1, "config": {"retention.ms": 2}}, "retention.ms is set twice"),
        ({"config": {"remote.storage.enable": True}}, "tiered storage"),
    ],
)
def test_nested_topic_properties_are_refused_with_the_fix(topic, reason):
    with pytest.raises(SettingsError, match=reason):
        AccessSettings.load({"access_topics": {"orders": topic}})
