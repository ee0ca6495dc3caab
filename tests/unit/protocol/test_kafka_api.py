"""Encoding of Kafka and ZooKeeper requests, and parsing of their responses."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol import kafka_api, zookeeper_api
from strongbox.protocol.codec import ProtocolError, ResponseReader, encode_value, parse_schema
from strongbox.protocol.kafka_api import (
    Acl,
    ClusterMetadata,
    ConfigEntry,
    KafkaApi,
    ObservedQuorum,
    PartitionState,
    QuorumReplica,
)
from strongbox.protocol.zookeeper_api import ZnodeAclEntry
from strongbox.roles.access import admin_requests
from strongbox.roles.access.admin_requests import ChangeRequest
from tests.support.execution.thorough import examples
from tests.support.protocol.kafka_api import (
    ACTIVE,
    FOLLOWER,
    RECORDED,
    VERSIONS,
    cluster_answer,
    min_isr_answer,
    settings_answer,
)


def test_describe_configs_request_for_a_broker_has_the_expected_bytes():
    assert kafka_api.describe_configs_request(kafka_api.BROKER, "1") == (
        b"\0\x20\0\1\0\0\0\1\0\x09strongbox\0\0\0\1\4\0\x011\xff\xff\xff\xff\0"
    )


def test_describe_configs_request_for_one_setting_of_several_topics_has_the_expected_bytes():
    assert kafka_api.describe_configs_request(kafka_api.TOPIC, "a", "bc", setting="x") == (
        b"\0\x20\0\1\0\0\0\1\0\x09strongbox\0\0\0\2\2\0\1a\0\0\0\1\0\1x\2\0\2bc\0\0\0\1\0\1x\0"
    )


def test_metadata_request_disables_topic_auto_creation():
    head = b"\0\3\0\x08\0\0\0\1\0\x09strongbox"
    assert kafka_api.metadata_request() == head + b"\xff\xff\xff\xff\0\0\0"
    assert kafka_api.metadata_request(["a"]) == head + b"\0\0\0\1\0\1a\0\0\1"


IDS = st.integers(0, 2**31 - 1)
PARTITIONS = st.lists(
    st.builds(PartitionState, st.sampled_from(["a", "b", "€"]), IDS, st.integers(-1, 5),
              st.lists(IDS, max_size=3), st.lists(IDS, max_size=3)),
    max_size=5,
).map(lambda items: sorted(items, key=lambda item: item.topic))  # fmt: skip
CLUSTERS = st.builds(
    ClusterMetadata, st.dictionaries(IDS, st.sampled_from(["kafka1:9093", "fd00::1:443"])),
    st.integers(-1, 5), PARTITIONS,
)  # fmt: skip


APIS = {
    name.strip("_"): item for name, item in vars(kafka_api).items() if isinstance(item, KafkaApi)
}
READ = (
    {name: api.parse_response for name, api in APIS.items()}
    | {
        name: getattr(zookeeper_api, name)
        for name in (
            "parse_znode_acl",
            "parse_znode_children",
            "parse_znode_data",
            "check_znode_deleted",
        )
    }
    | {"VERSIONS": lambda answer: kafka_api.fetch_api_versions(lambda _: answer)}
)
ANSWERS = [
    pytest.param(name, bytes.fromhex(answer), id=f"{name}-{release}-{number}")
    for release, of in RECORDED.items()
    for name, answers in of.items()
    for number, answer in enumerate(answers)
]


def read(name, answer):
    """Parse a response, and ignore the error that a well-formed error response raises."""
    try:
        READ[name](answer)
    except ProtocolError as error:
        if "answers with error" not in str(error):
            raise


@pytest.mark.parametrize(
    ("code", "message", "meaning"),
    [
        (31, None, "CLUSTER_AUTHORIZATION_FAILED"),
        (40, "too large", "INVALID_CONFIG: too large"),
        (999, "new", "new"),
        (999, None, "see the error codes at https://kafka.apache.org/protocol"),
    ],
)
def test_an_error_code_is_explained(code, message, meaning):
    error = kafka_api.response_error({"error": code, "said": message})
    assert str(error) == f"Kafka answers with error {code} ({meaning})"


def test_every_response_parser_has_a_recorded_response():
    of_takeovers = {"CREATE_TOPICS_5", "DELETE_TOPICS_4"}  # the lab's takeover tests send these
    of_workers = {"DESCRIBE_GROUPS"}  # and tests/machine/test_connect.py this one
    recorded = {name for of in RECORDED.values() for name in of}
    assert recorded == READ.keys() - of_takeovers - of_workers


@pytest.mark.parametrize(("name", "answer"), ANSWERS)
def test_truncated_response_or_trailing_bytes_raise_protocol_error(name, answer):
    read(name, answer)
    for size in range(0, len(answer), 1 + len(answer) // 30):
        with pytest.raises(ProtocolError, match="is truncated"):
            read(name, answer[:size])
    with pytest.raises(ProtocolError, match="has trailing bytes"):
        read(name, answer + b"\0")


@pytest.mark.parametrize("release", ["3.9.2", "4.4.0"])
def test_recorded_kafka_responses_parse_to_the_expected_values(release):
    def of(name, number=0):
        return bytes.fromhex(RECORDED[release][name][number])

    known = kafka_api.parse_metadata(of("METADATA"))
    assert sorted(item.replicas for item in known.partitions) == [[1, 2], [2, 1]]
    assert (known.brokers.keys(), known.operations) == ({1, 2}, {"orders": 0b110111111000})
    assert kafka_api.parse_config_entries(of("DESCRIBE_CONFIGS")) == [
        ConfigEntry(kafka_api.MIN_ISR, "1", 1)
    ]
    with pytest.raises(ProtocolError, match="error 3"):
        kafka_api.parse_config_entries(of("DESCRIBE_CONFIGS", 1))
    assert kafka_api.parse_topics_on_disk(of("DESCRIBE_LOG_DIRS")) == {"orders"}
    assert kafka_api.fetch_scram_users(lambda _: of("DESCRIBE_USERS")) == {
        ("billing", "SCRAM-SHA-512")
    }
    with pytest.raises(ProtocolError, match="error 91 for user nobody") as raised:
        kafka_api.alter_scram_users(lambda _: of("ALTER_USERS"), [], {})
    assert raised.value.code == 91
    acl = Acl("TOPIC", "orders", "LITERAL", "User:billing", "*", "READ", True)
    assert kafka_api.parse_acls_response(of("DESCRIBE_ACLS")) == [acl]
    quotas = {(("client-id", None), ("user", "billing")): {"request_percentage": 12.5}}
    assert admin_requests.fetch_quotas(lambda _: of("DESCRIBE_QUOTAS")) == quotas

    refused = [
        ChangeRequest(APIS[name], b"", rights).send(lambda _, at=(name, number): of(*at))
        for name, number, rights in (
            ("CREATE_TOPICS", 0, ()), ("CREATE_TOPICS", 1, ()), ("CREATE_PARTITIONS", 0, ()),
            ("DELETE_TOPICS", 0, ()), ("ALTER_CONFIGS", 0, ()), ("ALTER_QUOTAS", 0, ()),
            ("CREATE_ACLS", 0, [acl, acl]), ("DELETE_ACLS", 0, [acl]),
        )
    ]  # fmt: skip
    assert [item.item for items, _ in refused for item in items] == [
        "topic orders!", "topic none", "topic none", "topic none", "quota of billing",
        "ACL of User:billing",
    ]  # fmt: skip


def test_negative_length_is_null_only_for_nullable_fields():
    nothing = b"\xff\xff\xff\xff"
    for kind in ("[int32]", "bytes"):
        of = parse_schema(f"some:{kind}?")
        assert ResponseReader(nothing).read_value(of) == {"some": None}
        for fields, answer in ((parse_schema(f"some:{kind}"), nothing), (of, b"\xff\xff\xff\xfe")):
            with pytest.raises(ProtocolError, match="invalid length -"):
                ResponseReader(answer).read_value(fields)


# The default alphabet is the same, but Hypothesis finds it by encoding every code point.
TEXT = st.none() | st.text(st.characters(exclude_categories=["Cs"]))
NUMBER = st.integers(-(2**31), 2**31 - 1)
VALUES = st.tuples(TEXT, st.none() | st.lists(NUMBER), st.lists(st.tuples(st.binary(), NUMBER)))


@given(VALUES, st.booleans())
@examples(50)
def test_encoded_values_decode_to_the_same_values(values, flexible):
    fields = parse_schema("text:string? numbers:[int32]? parts:[data:bytes number:int32]")
    reader = ResponseReader(encode_value(fields, values, flexible), flexible)
    found = reader.read_value(fields)
    reader.expect_end()
    parts = [(item["data"], item["number"]) for item in found["parts"]]
    assert (found["text"], found["numbers"], parts) == values


def test_unknown_tagged_fields_are_skipped():
    """After the field come two tagged fields, each with its tag, length and data."""
    reader = ResponseReader(b"\0\0\0\7\2\0\1x\5\2yz", flexible=True)
    assert reader.read_value(parse_schema("number:int32")) == {"number": 7}
    reader.expect_end()


@given(CLUSTERS)
@examples(50)
def test_metadata_response_survives_an_encode_and_parse_round_trip(of):
    assert kafka_api.parse_metadata(cluster_answer(of)) == of


def test_a_topic_that_cannot_be_described_is_an_error():
    of = ClusterMetadata({1: "kafka1:9093"}, 1, [PartitionState("t", 0, 1, [1], [1])])
    with pytest.raises(ProtocolError, match="error 29 for topic t"):
        kafka_api.parse_metadata(cluster_answer(of, error=29))


def test_describe_configs_error_code_raises_protocol_error():
    with pytest.raises(ProtocolError, match="error 31"):
        kafka_api.parse_config_entries(settings_answer([], error=31))


def test_recorded_zookeeper_responses_parse_to_the_expected_values():
    def of(name, number):
        return bytes.fromhex(RECORDED["3.9.2"][name][number])

    assert zookeeper_api.parse_znode_acl(of("parse_znode_acl", 0)) == [
        ZnodeAclEntry(31, "world", "anyone")
    ]
    assert zookeeper_api.parse_znode_acl(of("parse_znode_acl", 1)) is None
    assert zookeeper_api.parse_znode_children(of("parse_znode_children", 0)) == [
        "ids",
        "topics",
        "seqid",
    ]
    assert zookeeper_api.parse_znode_children(of("parse_znode_children", 1)) == []
    assert b"endpoints" in (zookeeper_api.parse_znode_data(of("parse_znode_data", 0)) or b"")
    assert zookeeper_api.parse_znode_data(of("parse_znode_data", 1)) is None, "it holds nothing"
    assert zookeeper_api.parse_znode_data(of("parse_znode_data", 2)) is None
    zookeeper_api.check_znode_deleted(of("check_znode_deleted", 0))
    with pytest.raises(ProtocolError, match="-111"):  # ZooKeeper's NOTEMPTY
        zookeeper_api.check_znode_deleted(of("check_znode_deleted", 1))


def test_zookeeper_session_frames_have_the_expected_bytes():
    assert len(zookeeper_api.ZOOKEEPER_SESSION) == 45
    assert zookeeper_api.znode_acl_request("/a") == b"\0\0\0\1\0\0\0\6\0\0\0\2/a"
    assert zookeeper_api.znode_children_request("/bc") == b"\0\0\0\1\0\0\0\x08\0\0\0\3/bc\0"
    assert zookeeper_api.END_OF_SESSION == b"\0\0\0\0\xff\xff\xff\xf5"


def test_api_versions_response_gives_supported_apis_and_feature_levels():
    """The response is from a Kafka 4.4.0 node that joined a cluster at metadata.version 3.7."""
    found = kafka_api.fetch_api_versions(lambda _: VERSIONS)
    assert {45, 55, 99} & found.apis == {45, 55}
    assert found.newest == {"metadata.version": 33}
    assert found.now == {"kraft.version": 1, "metadata.version": 19}
    assert (
        kafka_api.fetch_api_versions(lambda _: bytes.fromhex("00000001002300000000"))
        == kafka_api.ApiVersions()
    )
    with pytest.raises(ProtocolError, match="error 41"):
        kafka_api.fetch_api_versions(lambda _: bytes.fromhex("00000001002900000000"))


def test_describe_quorum_response_gives_leader_and_voters():
    found = kafka_api.parse_quorum(ACTIVE)
    assert found == ObservedQuorum(
        1001,
        [
            QuorumReplica(1001, "d9946e03bd8e490abf819d0f07c1442c", 0x1A29265DD4D),
            QuorumReplica(1002, "72712feee77e16abf4764d2c11b27b04", 0x1A29265DC00),
        ],
        [],
    )
    assert all(map(found.is_caught_up, found.voters))


def test_describe_quorum_response_of_a_follower_raises_error_6():
    with pytest.raises(ProtocolError, match="error 6") as raised:
        kafka_api.parse_quorum(FOLLOWER)
    assert raised.value.code == 6


def test_topic_configs_are_fetched_in_batches():
    sent = []

    def ask(frame):
        sent.append(frame)
        return min_isr_answer({f"topic{len(sent)}": ("2", kafka_api.OF_TOPIC)})

    found = kafka_api.fetch_topic_configs(ask, "abc", setting="x", per_request=2)
    assert [*found] == ["topic1", "topic2"]
    assert sent == [
        kafka_api.describe_configs_request(kafka_api.TOPIC, *batch, setting="x")
        for batch in ("ab", "c")
    ]


def test_a_topic_is_omitted_only_for_the_skipped_errors():
    answer = min_isr_answer({"a": ("2", kafka_api.OF_TOPIC), "b": (None, 3), "c": (None, 29)})

    def fetch(**options):
        return [*kafka_api.fetch_topic_configs(lambda _: answer, "abc", **options)]

    assert fetch(skipped_errors=None) == fetch(skipped_errors=(3, 29)) == ["a"]
    with pytest.raises(ProtocolError, match="TOPIC_AUTHORIZATION_FAILED"):
        fetch()
    with pytest.raises(ProtocolError, match="UNKNOWN_TOPIC"):
        fetch(skipped_errors=(29,))
