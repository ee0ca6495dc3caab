"""The refusal of plaintext in encrypted topics, on real brokers."""

import base64
import os
import re
import subprocess
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from lab.load import read_properties
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.protocol.any_server_query import query_any_server
from strongbox.protocol.codec import ProtocolError
from strongbox.roles.kafka.shell_commands import build_broker_connection
from strongbox.wiring.access import desired_access_state
from tests.support.clients.produce_requests import (
    CODECS,
    INVALID_RECORD,
    UNKNOWN_PARTITION,
    make_batch,
    make_legacy_batch,
    make_message,
    send_batches,
)
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.brokers.cluster import MEASURED
from tests.support.local.brokers.probes import access, count_api_events, read_audit_lines
from tests.support.roles.access.settings import cluster

CANARY = f"CANARY-{os.urandom(8).hex()}".encode()
KEY = {"keys": ["vault:transit/cards"], "writers": ["till"], "readers": []}
DECLARED = {
    "cards": KEY | {"mirrors": ["eu.cards"]},
    "vault-*": KEY,
    "vault-open-*": KEY | {"clear_until": "2099-12-31"},
    "vault-open-cards": KEY,
    "vault-ended": KEY | {"clear_until": "2020-01-01"},
}


def declare(broker, topics):
    """Apply messages_topics as `strongbox run access` does, but keep other tests' ACLs."""
    vault = {"messages_vault_address": "https://vault.test", "messages_vault_token_file": "/token"}
    desired = desired_access_state(cluster(messages_topics=topics, **vault))
    assert not access(broker, "change", replace(desired, complete=frozenset()))["changes"]


def send(node, batches, version=3):
    connection = build_broker_connection(node)
    own = connection.to(node.bootstrap_servers[0])
    return query_any_server(own, partial(send_batches, batches=batches, version=version))


def is_refused(node, topic, value=CANARY):
    """Ask about a partition that cannot exist, as `verify` does."""
    error = send(node, [(topic, -1, make_batch(value))])[topic]
    assert error in (INVALID_RECORD, UNKNOWN_PARTITION)
    return error == INVALID_RECORD


def create_topic(broker, config, name, replicas):
    admin = AdminClient(config)
    admin.create_topics([NewTopic(name, 1, replica_assignment=[replicas])])[name].result()
    batch = [(name, 0, make_batch(make_message(name)))]
    until(lambda: send(broker.node, batch) == {name: 0}, "a leader")


def read_values(config, topic):
    options = {"group.id": "search", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer = Consumer(config | options | {"isolation.level": "read_uncommitted"})
    consumer.assign([TopicPartition(topic, 0, 0)])
    values = []
    while not (record := consumer.poll(HANGS_S)).error():
        values.append(record.value())
    consumer.close()
    assert record.error().code() == KafkaError._PARTITION_EOF
    return values


def read_segments(broker, topic):
    return [path.read_bytes() for path in broker.log.parent.rglob(f"{topic}-0/*.log")]


@pytest.fixture(scope="module", autouse=True)
def declared(broker, admin_config):
    declare(broker, DECLARED)
    create_topic(broker, admin_config, "cards", [2, 1])
    create_topic(broker, admin_config, "receipts", [2])
    yield
    declare(broker, {})
    admin = AdminClient(admin_config)
    for result in admin.delete_topics(["cards", "receipts"]).values():
        result.result()


@pytest.fixture(autouse=True)
def no_canary(broker, admin_config):
    """Compression may hide the canary in a segment, so the records are read too."""
    yield
    segments = read_segments(broker, "cards")
    assert any(b"production" in segment for segment in segments)
    assert not any(CANARY in segment for segment in segments)
    assert not any(CANARY in (value or b"") for value in read_values(admin_config, "cards"))


@pytest.fixture(scope="module")
def till(broker, tmp_path_factory):
    return broker.bundle(tmp_path_factory.mktemp("till"), "till", "CLIENT")


@pytest.mark.parametrize("codec", CODECS)
def test_kcat_is_refused_with_each_codec(till, codec):
    """librdkafka compresses only what gets smaller."""
    command = ["kcat", "-F", till / "librdkafka.properties", "-P", "-t", "cards", "-z", codec]
    options = ["-X", "broker.address.family=v4"]
    result = subprocess.run(
        [*command, *options], input=CANARY * 50, capture_output=True, timeout=HANGS_S, check=False
    )
    assert result.returncode and b"Broker failed to validate record" in result.stderr, result.stderr


def test_java_producer_with_the_wrong_serializer_is_told_why_and_can_go_on(broker, libs, tmp_path):
    """It is a super user. With Kafka 4, its requests name topics by their IDs."""
    settings = broker.bundle(tmp_path, "admin", "INTERNAL") / "client.properties"
    program = Path(__file__).parents[2] / "data/ProduceValues.java"
    values = [CANARY.decode() * 50, base64.b64encode(make_message("cards")).decode()]
    output = subprocess.check_output(
        [*JAVA, "-cp", f"{libs}/*", program, settings, "cards", "receipts", *values], text=True
    )
    refused = "org.apache.kafka.common.InvalidRecordException: "
    for codec in CODECS:
        assert (
            f"{codec} alone: {refused}strongbox: topic cards is encrypted, and the broker refused "
            "a value that is not encrypted: produce with strongbox's encrypting serializer\n"
        ) in output
        assert re.search(f"{codec} together: {refused}.*\n{codec} together: stored\n", output)
        assert f"{codec} encrypted: stored\n" in output


@pytest.mark.parametrize("codec", CODECS)
def test_one_plaintext_value_refuses_its_batch_and_other_batches_are_stored_unchanged(
    admin_config, codec
):
    def produce(values):
        errors = []
        for value in values:
            producer.produce("cards", value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(HANGS_S) == 0
        return {error and error.code() for error in errors}

    producer = Producer(admin_config | {"compression.type": codec, "linger.ms": 60_000})
    values = [None, *[make_message("cards")] * 50, make_message("cards")]
    assert produce(values) == {None}
    assert produce([*values, CANARY, *values]) == {INVALID_RECORD}
    assert read_values(admin_config, "cards")[-len(values) :] == values


def test_request_that_decompresses_to_a_quarter_of_the_heap_is_refused(broker, admin_config):
    sizes = dict.fromkeys(("batch.size", "message.max.bytes"), 100 << 20)
    options = {"compression.type": "zstd", "linger.ms": 60_000, "client.id": "large"}
    producer, value = Producer(admin_config | sizes | options), make_message("cards")
    producer.list_topics("cards", HANGS_S)  # so that all records go into one batch
    for _ in range(70):
        producer.produce("cards", value + bytes(1 << 20))
    assert producer.flush(HANGS_S) == 0
    cause = "REFUSAL a request that is too large when decompressed"
    event = ("admin@operators", "large", "Produce", cause, "TOPIC cards", False)
    until(lambda: count_api_events(broker)[event], "the audit event")


def test_other_topic_of_the_same_request_is_stored(broker):
    batches = [(topic, 0, make_batch(CANARY)) for topic in ("cards", "receipts")]
    assert send(broker.node, batches) == {"cards": INVALID_RECORD, "receipts": 0}
    assert any(CANARY in segment for segment in read_segments(broker, "receipts"))


def test_old_message_format_is_refused_and_never_reported_as_stored(broker, ours):
    batches = [(topic, 0, make_legacy_batch(CANARY)) for topic in ("cards", "receipts")]
    if ours.release.zookeeper:
        assert send(broker.node, batches, version=2)["cards"] == INVALID_RECORD
    else:
        with pytest.raises((OSError, ProtocolError)):
            send(broker.node, batches, version=2)


def test_writer_that_wants_no_acknowledgement_stores_nothing(broker, till):
    config = read_properties(till / "librdkafka.properties") | {"enable.idempotence": False}
    producer = Producer(config | {"acks": 0, "client.id": "hasty"})
    producer.produce("cards", CANARY)
    assert producer.flush(HANGS_S) == 0
    event = ("till", "hasty", "Produce", "REFUSAL a value that is not encrypted", "TOPIC cards")
    until(lambda: count_api_events(broker)[*event, False], "the audit event")


def test_refusal_is_counted_and_no_log_has_the_value(broker):
    assert send(broker.node, [("cards", 0, make_batch(CANARY))]) == {"cards": INVALID_RECORD}
    metrics = broker.log.parent / "2" / MEASURED
    until(lambda: re.search(r"strongbox_messages_refused{} [1-9]", metrics.read_text()), "a count")
    assert CANARY not in b"".join([*read_audit_lines(broker), broker.log.read_bytes()])


def test_topic_follows_its_own_declaration_or_else_the_longest_pattern(broker):
    refused = {"cards", "eu.cards", "vault-", "vault-a", "vault-open-cards", "vault-ended"}
    for node in (broker.first, broker.node):
        topics = (*refused, "cards2", "card", "vault", "vault-open-a")
        assert {topic for topic in topics if is_refused(node, topic)} == refused


def test_message_must_be_for_the_topic_or_for_the_one_that_it_mirrors(broker):
    accepted = {("cards", "cards"), ("eu.cards", "cards"), ("vault-a", "vault-a")}
    others = {("cards", "eu.cards"), ("eu.cards", "eu.cards"), ("vault-a", "vault-b")}
    for topic, source in accepted | others:
        assert is_refused(broker.node, topic, make_message(source)) == ((topic, source) in others)


def test_topic_that_is_named_like_a_joins_stores_no_value_with_a_schema_id(broker, admin_config):
    topic = "vault-news-subscription-registration-topic"
    batch = [(topic, 0, make_batch(b"\0\0\0\0\7" + CANARY))]
    create_topic(broker, admin_config, topic, [2])
    try:
        for declared in (DECLARED | {topic: KEY}, DECLARED):
            declare(broker, declared)
            assert send(broker.node, batch) == {topic: INVALID_RECORD}
        assert not any(CANARY in segment for segment in read_segments(broker, topic))
    finally:
        declare(broker, DECLARED)
        admin = AdminClient(admin_config)
        admin.delete_topics([topic])[topic].result()


@takes_long
def test_formats_of_kafka_streams_pass_only_in_a_topic_that_a_pattern_declares(broker):
    lines = (Path(__file__).parents[2] / "data/streams/values.txt").read_text().splitlines()
    values = [(topic, base64.b64decode(value)) for _, topic, value in map(str.split, lines)]
    frames = {(topic, it) for topic, it in values if b"canary" not in it and it[0] != 0xF8}
    frames.add(("shop-late-Buffer-changelog", make_message("shop-late")))
    named = {topic: KEY | {"mirrors": [f"shop-eu.{topic}"]} for topic, _ in frames}
    try:
        declare(broker, DECLARED | {"shop-*": KEY})
        assert not any(is_refused(broker.node, *frame) for frame in frames)
        declare(broker, DECLARED | {f"{topic}*": KEY for topic in named})
        assert not any(is_refused(broker.node, *frame) for frame in frames)
        declare(broker, DECLARED | {"shop-*": KEY} | named)
        for topic, value in frames:
            assert is_refused(broker.node, topic, value), topic
            assert is_refused(broker.node, f"shop-eu.{topic}", value), topic
        assert not any(is_refused(broker.node, topic, make_message(topic)) for topic in named)
    finally:
        declare(broker, DECLARED)


@takes_long
def test_later_declaration_takes_effect_at_once_and_keeps_the_old_records(broker, admin_config):
    batch = [("receipts", 0, make_batch(b"old"))]
    try:
        declare(broker, DECLARED | {"receipts": KEY | {"clear_until": str(today_utc())}})
        assert send(broker.node, batch) == {"receipts": 0}
        declare(broker, DECLARED | {"receipts": KEY})
        assert send(broker.node, batch) == {"receipts": INVALID_RECORD}
        assert read_values(admin_config, "receipts")[-1] == b"old"
    finally:
        declare(broker, DECLARED)
    assert send(broker.node, batch) == {"receipts": 0}


def test_super_user_can_neither_delete_a_rule_nor_add_an_exception(broker, admin_config):
    admin = AdminClient(admin_config)
    kind, literal = ResourceType.TRANSACTIONAL_ID, ResourcePatternType.LITERAL
    denial = ("*", AclOperation.WRITE, AclPermissionType.DENY)
    every = AclBindingFilter(kind, None, literal, None, *denial)
    principal = "EncryptedTopic:vault-a:2099-12-31"
    exception = AclBinding(kind, "strongbox-encrypted:vault-a", literal, principal, *denial)
    for result in (*admin.delete_acls([every]).values(), *admin.create_acls([exception]).values()):
        with pytest.raises(KafkaException, match="change messages_topics"):
            result.result()
    assert is_refused(broker.node, "vault-a")
