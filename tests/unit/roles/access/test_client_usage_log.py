from urllib.parse import quote_plus

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.client_usage_log import (
    filter_application_usage,
    find_missing_acls,
    suggest_acl_entry,
)
from strongbox.roles.access.host.usage_log import UsageRecord, parse_usage_log
from strongbox.roles.access.settings import PrincipalAcls

WORDS = st.text(st.characters(exclude_categories=("Cs",)), max_size=5)


def use(operation, kind, name, who="ANONYMOUS", client="billing-1", at=7):
    return UsageRecord(
        at, who, "CLIENT", "192.0.2.7", client, "librdkafka 2.6", operation, kind, name
    )


@given(st.lists(st.tuples(st.integers(0), *[WORDS] * 8)))
def test_usage_log_is_parsed_with_arbitrary_client_ids(uses):
    lines = [" ".join([str(at), *map(quote_plus, words)]) for at, *words in uses]
    assert parse_usage_log(["5", *lines]) == (5, uses)


@pytest.mark.parametrize(
    ("client", "name"),
    {
        "billing-1": "billing",
        "consumer-billing-3": "billing",
        "producer-billing-tx-0-1": "billing-tx",
        "bills-8d0f2a37-4d5c-4b1e-9a51-0c9f7a9d1f10-StreamThread-1-producer": "bills",
        "producer-1": "producer-192.0.2.7",
        "rdkafka": "rdkafka-192.0.2.7",
        "consumer-null-1": "null-192.0.2.7",
        "": "client-192.0.2.7",
        "Our App": "Our-App",
    }.items(),
)  # fmt: skip
def test_application_name_comes_from_the_principal_or_else_the_client_id(client, name):
    assert use("READ", "TOPIC", "orders", client=client).application_name == name
    assert use("READ", "TOPIC", "orders", who="bill", client=client).application_name == "bill"


def test_suggested_acl_entry_uses_the_produces_and_consumes_shorthand():
    done = [
        use("WRITE", "TOPIC", "bills"), use("CREATE", "TOPIC", "bills"),
        use("READ", "TOPIC", "orders"), use("DESCRIBE", "TOPIC", "orders"),
        use("READ", "GROUP", "billing"), use("DESCRIBE", "GROUP", "billing"),
        use("WRITE", "TRANSACTIONAL_ID", "tx-1"),
        use("IDEMPOTENT_WRITE", "CLUSTER", "kafka-cluster"),
        use("DELETE", "TOPIC", "old"), use("DESCRIBE", "CLUSTER", "kafka-cluster"),
        use("READ", "GROUP", "one, two"),
    ]  # fmt: skip
    declared = suggest_acl_entry("billing", done)
    assert declared == {
        "produces": ["bills"],
        "consumes": ["orders"],
        "transactions": ["tx-1"],
        "may": ["Describe cluster", "Delete topic old"],
    }
    assert suggest_acl_entry("etl", done)["groups"] == ["billing"]
    assert suggest_acl_entry("etl", done[2:3]) == {"consumes": ["orders"], "groups": []}


_DONE = st.one_of(
    st.tuples(st.sampled_from(["READ", "WRITE", "CREATE", "DESCRIBE", "DELETE", "ALTER_CONFIGS",
                               "DESCRIBE_CONFIGS"]), st.just("TOPIC"), st.sampled_from("ab")),
    st.tuples(st.sampled_from(["READ", "DESCRIBE", "DELETE"]), st.just("GROUP"),
              st.sampled_from(["billing", "b"])),
    st.tuples(st.sampled_from(["WRITE", "DESCRIBE"]), st.just("TRANSACTIONAL_ID"), st.just("t")),
    st.tuples(st.sampled_from(["CREATE", "DESCRIBE", "IDEMPOTENT_WRITE"]), st.just("CLUSTER"),
              st.just("kafka-cluster")),
)  # fmt: skip


@given(st.sets(_DONE))
def test_suggested_acls_allow_all_recorded_usage(done):
    uses = [use(*item, who="billing") for item in done]
    rights = PrincipalAcls(**suggest_acl_entry("billing", uses)).to_kafka_acls("billing")
    writes = any(acl[0] == "TOPIC" and acl.operation == "WRITE" for acl in rights)
    missing = find_missing_acls(uses, rights)
    # Write permission on a topic implies idempotent writes.
    assert missing == {} or (writes and missing == {"billing": ["IdempotentWrite cluster"]})


UUID = "8d0f2a37-4d5c-4b1e-9a51-0c9f7a9d1f10"


def test_generated_and_overlong_resource_names_are_suggested_as_prefixes():
    done = [
        use("WRITE", "TRANSACTIONAL_ID", f"totals-{UUID}-1", who="totals"),
        use("READ", "GROUP", "g" * 250, who="totals"),  # may have been truncated
        use("READ", "GROUP", UUID, who="totals"),
    ]
    declared = suggest_acl_entry("totals", done)
    assert declared["transactions"] == ["totals-*"]
    assert declared["groups"] == [UUID, "g" * 249 + "*"]
    assert find_missing_acls(done, PrincipalAcls(**declared).to_kafka_acls("totals")) == {}
    assert find_missing_acls(done[:1], []) == {"totals": ["Write transactional-id totals-*"]}


def test_usage_is_reported_missing_if_denied_or_allowed_only_for_another_principal():
    uses = [use("READ", "TOPIC", "orders", who="billing")]
    allowed = PrincipalAcls(may=["Read topic ord*"])
    assert find_missing_acls(uses, allowed.to_kafka_acls("billing")) == {}
    assert find_missing_acls(uses, allowed.to_kafka_acls("shop")) == {
        "billing": ["Read topic orders"]
    }
    denied = PrincipalAcls(may_not=["All topic orders"]).to_kafka_acls("billing")
    assert find_missing_acls(uses, allowed.to_kafka_acls("billing") | denied) == {
        "billing": ["Read topic orders"]
    }
    elsewhere = PrincipalAcls(may=["Read topic orders from 192.0.2.8"]).to_kafka_acls("billing")
    assert find_missing_acls(uses, elsewhere)


def test_application_usage_excludes_brokers_and_operators():
    read_ = use("READ", "TOPIC", "orders")
    others = [
        use("CLUSTER_ACTION", "CLUSTER", "kafka-cluster", client="broker-1"),
        use("DESCRIBE", "TOPIC", "orders", client="broker-1"),
        use("DESCRIBE", "TOPIC", "orders", client="strongbox"),
        use("DESCRIBE", "TOPIC", "orders", who="admin@operators"),
    ]
    assert filter_application_usage([read_, *others], ["admin@operators"]) == [read_]


def test_acls_are_read_once_however_many_uses_there_are():
    class Counted(list):
        passes = 0

        def __iter__(self):
            self.passes += 1
            return super().__iter__()

    acls = Counted([Acl("TOPIC", "a-", "PREFIXED", "User:*", "*", "READ", True)])
    assert not find_missing_acls([use("READ", "TOPIC", f"a-{it}") for it in range(9)], acls)
    assert acls.passes == 1


def test_merged_use_must_be_allowed_from_every_address():
    merged = [use("READ", "TOPIC", "a")._replace(address="*")]
    allow = Acl("TOPIC", "a", "LITERAL", "User:*", "*", "READ", True)
    deny = Acl("TOPIC", "a", "LITERAL", "User:*", "192.0.2.7", "READ", False)
    assert not find_missing_acls(merged, [allow]) and find_missing_acls(merged, [allow, deny])
