"""Whom ACLs allow to read each topic."""

import pytest

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.plan import revocation_acls
from strongbox.roles.access.topic_readers import group_topics_by_readers


def allow(who, topic, operation="READ", host="*", allows=True):
    pattern = "PREFIXED" if topic != "*" and topic.endswith("*") else "LITERAL"
    name = topic[:-1] if pattern == "PREFIXED" else topic
    return Acl("TOPIC", name, pattern, f"User:{who}", host, operation, allows)


def deny(*arguments, **options):
    return allow(*arguments, **options, allows=False)


def test_topics_with_the_same_readers_are_grouped():
    acls = [allow("audit", "log*"), allow("shop", "orders", "ALL"), allow("till", "*", "WRITE")]
    assert group_topics_by_readers(["orders", "logs-b", "log", "lo"], acls) == {
        (): ["lo"], ("audit",): ["log", "logs-b"], ("shop",): ["orders"],
    }  # fmt: skip


@pytest.mark.parametrize(
    ("acls", "readers"),
    [
        ([allow("a", "*"), allow("b", "orders")], ["a", "b"]),
        ([allow("a", "*"), deny("a", "ord*")], []),
        ([allow("a", "orders"), deny("a", "orders", "WRITE"), deny("a", "other")], ["a"]),
        ([allow("a", "orders"), deny("*", "*", "ALL")], []),
        ([allow("a", "orders"), *revocation_acls("User:a")], []),
        ([allow("*", "orders"), deny("a", "orders")], ["every principal except a"]),
        ([allow("a", "orders", host="192.0.2.1")], ["a from 192.0.2.1"]),
        ([allow("a", "orders"), deny("a", "orders", host="192.0.2.1")], ["a"]),
        ([allow("a", "*", host="192.0.2.1"), deny("a", "orders", host="192.0.2.1")], []),
        ([allow("a", "orders")._replace(kind="GROUP")], []),
        ([allow("a", "kafka-cluster", "ALL")._replace(kind="CLUSTER")], ["a (with ClusterAction)"]),
    ],
)
def test_readers_follow_kafkas_rules(acls, readers):
    assert group_topics_by_readers(["orders"], acls) == {(*readers,): ["orders"]}
