"""The checks messages.refused and messages.stored, and the survey of keys, on real brokers."""

from __future__ import annotations

import os
import uuid
from concurrent.futures import wait
from dataclasses import replace

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)
from strongbox_messages import Encryptor

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.host_calls import host_call
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.kafka.shell_commands import build_broker_connection
from strongbox.roles.messages import checks, signing_keys, stored_plaintext
from strongbox.roles.messages.host.plaintext_search import survey_topics
from strongbox.roles.messages.recipient_history import compute_age_key_version
from strongbox.roles.messages.recipients_without_reader import KnownReaders
from strongbox.wiring.access import desired_access_state
from strongbox.workflows.verify.evaluate import evaluate_check
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.local.brokers.probes import access
from tests.support.roles.access.settings import cluster

RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PLAINTEXT = b"PAN 4111111111111111 " * 20


class Topic:
    """A topic with a partition for each codec, and the verifications of it."""

    def __init__(self, broker, config, folder):
        # It is no topic of Kafka Streams, despite its name.
        self.name = f"cards-{uuid.uuid4().hex[:8]}-subscription-response-topic"
        self.broker, self.config = broker, config
        self.admin, self.baseline, self.rules = AdminClient(config), (), frozenset()
        self.connection = build_broker_connection(broker.node).to(
            *(it.bootstrap_servers[0] for it in (broker.first, broker.node))
        )
        key = folder / "writer.pem"
        key.touch(0o600)
        key.write_bytes(signing_keys.generate_signing_key())
        self.declare()
        self.encryptor = Encryptor(
            {
                "strongbox.domain": self.settings.domain,
                f"strongbox.keys.{self.name}": "age:cards",
                "strongbox.age.recipients.cards": RECIPIENT,
                "strongbox.writer": "till",
                "strongbox.writer.key.file": str(key),
            }
        )

    def create(self, codec="producer", **config):
        topic = NewTopic(self.name, len(CODECS), 2, config={"compression.type": codec, **config})
        until(
            lambda: not self.admin.create_topics([topic])[self.name].exception(HANGS_S), "a topic"
        )

        def has_leaders():
            new = [it for it in self.list_partitions() if it.end == 0]
            return len(new) == len(CODECS)

        until(has_leaders, "the partitions' leaders")

    def delete(self):
        self.admin.delete_topics([self.name])[self.name].result(HANGS_S)

    def list_partitions(self):
        return survey_topics(self.connection, [], self.name).partitions

    def declare(self, name="", **more):
        declared = {"keys": ["age:cards"], "writers": ["till"], "readers": [], **more}
        self.cluster = cluster(
            messages_topics={name or self.name: declared},
            messages_age_recipients={"cards": [RECIPIENT]},
        )
        self.settings = self.cluster.message_encryption_settings

    def apply(self, acls=None):
        """Apply the declaration, and leave the ACLs of other tests alone."""
        acls = desired_access_state(self.cluster).acls if acls is None else acls
        access(self.broker, "change", DesiredAccess(acls=acls, lifted=self.rules - acls))
        self.rules = acls

    def send(self, *values):
        """Send the values to each partition, in its codec."""
        errors = []
        for partition, codec in enumerate(CODECS):
            producer = Producer(self.config | {"compression.type": codec, "acks": "all"})
            for value in values:
                producer.produce(
                    self.name, value, b"key", partition, lambda error, _: errors.append(error)
                )
            assert producer.flush(HANGS_S) == 0
        assert not any(errors)

    def encrypt(self, count):
        return [self.encryptor.encrypt(os.urandom(200), self.name) for _ in range(count)]

    def make_input(self):
        known = KnownReaders(self.settings, {})
        return checks.CheckInput(
            "kafka1", self.settings, "", (), self.connection, lambda _: self.baseline, lambda: known
        )

    def survey_keys(self):
        """Return the keys of the stored records, continuing the previous survey."""
        declared = self.make_input()
        stored = checks.survey_keys(declared, declared.load_readers())
        self.baseline = stored.format_baseline()
        keys = stored.group_by_topic()[self.name]
        assert not (stored.problem or keys.problem or keys.unread)
        return keys.seen | keys.earlier

    def verify(self):
        """Return the outcome and evidence of both checks."""
        declared = self.make_input()
        (refused,), (stored,) = (
            evaluate_check(it.check, "kafka1", lambda it=it: it.judge(declared))
            for it in (checks.check_refusal, checks.check_stored_records)
        )
        self.baseline = stored.baseline
        return [(it.outcome, "\n".join(it.evidence)) for it in (refused, stored)]


@pytest.fixture
def topic(broker, admin_config, tmp_path, monkeypatch, request):
    def run(query, _):
        probe = query.arguments["asked"]
        return call_locally(host_call(probe.function, *probe.arguments))

    monkeypatch.setattr(checks, "get_cached_or_query", run)
    made = Topic(broker, admin_config, tmp_path)
    made.create(getattr(request, "param", "producer"))
    yield made
    made.apply(frozenset())
    made.delete()


def test_brokers_pass_once_they_refuse_plaintext_and_the_test_stores_nothing(topic):
    topic.declare(f"{topic.name}*")
    (outcome, text), _ = topic.verify()
    assert outcome is CheckOutcome.FINDING
    assert text.count(f"accepts plaintext in {topic.name}*") == 2
    topic.declare(mirrors=[f"eu.{topic.name}"])
    assert topic.verify()[0][0] is CheckOutcome.FINDING
    topic.apply()
    passed = f"2 brokers refused a plaintext record for {topic.name}, eu.{topic.name}"
    assert topic.verify()[0] == (CheckOutcome.HOLDS, passed)
    assert {it.end for it in topic.list_partitions()} == {0}
    assert {name for name in topic.admin.list_topics().topics if topic.name in name} == {topic.name}
    topic.connection = replace(topic.connection, servers=(*topic.connection.servers, "127.0.0.1:1"))
    (outcome, text), _ = topic.verify()
    assert outcome is CheckOutcome.UNKNOWN and text.startswith("127.0.0.1:1 could not be tested")


@takes_long
def test_former_rule_that_exempts_one_topic_of_a_pattern_is_a_finding(topic):
    topic.declare(clear_until="9999-12-31")
    former = desired_access_state(topic.cluster).acls
    topic.declare(f"{topic.name[:-1]}*")
    topic.apply(former | desired_access_state(topic.cluster).acls)
    outcome, text = topic.verify()[0]
    assert outcome is CheckOutcome.FINDING and f"accepts plaintext in {topic.name}:" in text
    topic.apply()
    assert topic.verify()[0][0] is CheckOutcome.HOLDS


def test_plaintext_from_before_the_declaration_is_found_in_each_codec_until_it_is_deleted(topic):
    topic.send(*topic.encrypt(300), None, PLAINTEXT, *topic.encrypt(300))
    topic.apply()
    for _ in range(2):
        refused, (outcome, text) = topic.verify()
        assert refused[0] is CheckOutcome.HOLDS and outcome is CheckOutcome.FINDING
        assert "partition 0 from offset 301" in text and "4111" not in text
        assert {word.split(":")[1] for word in topic.baseline[0].split()[3:]} == {"301"}
    offsets = [TopicPartition(topic.name, number, 302) for number in range(len(CODECS))]
    # The reply waits for the followers, and may time out. The check reads from the leaders.
    wait(topic.admin.delete_records(offsets, operation_timeout=1).values(), HANGS_S)
    until(lambda: {it.start for it in topic.list_partitions()} == {302}, "the deletion")
    assert topic.verify()[1] == (
        CheckOutcome.HOLDS,
        f"no plaintext in 5 partitions of {topic.name}",
    )


@takes_long
def test_value_in_a_format_of_kafka_streams_is_found_once_its_topic_is_declared_by_name(topic):
    topic.send(b"\0\0\0\0\7ann@shop.com")
    topic.declare(f"{topic.name}*")
    topic.apply()
    assert topic.verify()[1][0] is CheckOutcome.HOLDS
    topic.declare()
    topic.apply()
    assert topic.verify()[1][0] is CheckOutcome.FINDING


@pytest.mark.parametrize("topic", CODECS[1:], indirect=True)
@takes_long
def test_batches_that_java_has_compressed_are_read(topic):
    topic.send(*topic.encrypt(600), PLAINTEXT)
    assert topic.verify()[1][0] is CheckOutcome.FINDING
    assert {word.split(":")[1] for word in topic.baseline[0].split()[3:]} == {"600"}


@takes_long
def test_plaintext_from_a_clear_until_period_between_two_verifications_is_found(topic):
    topic.apply()
    topic.send(*topic.encrypt(2))
    assert topic.verify()[1][0] is CheckOutcome.HOLDS
    topic.declare(clear_until="9999-12-31")
    topic.apply()
    topic.send(PLAINTEXT)
    topic.declare()
    topic.apply()
    outcome, text = topic.verify()[1]
    assert outcome is CheckOutcome.FINDING and "in partition 0 from offset 2," in text


@takes_long
def test_unread_history_is_unknown_and_a_recreated_topic_is_read_again(topic, monkeypatch):
    topic.send(*topic.encrypt(2))
    topic.apply()
    with monkeypatch.context() as patch:
        patch.setattr(stored_plaintext, "UNGUARDED_LIMIT_S", 0)
        outcome, text = topic.verify()[1]
    assert outcome is CheckOutcome.UNKNOWN and "may have plaintext in 10 unread records" in text
    assert topic.verify()[1][0] is CheckOutcome.HOLDS
    topic.apply(frozenset())
    topic.delete()
    topic.create()
    topic.send(PLAINTEXT, *topic.encrypt(2))
    topic.apply()
    assert topic.verify()[1][0] is CheckOutcome.FINDING


@takes_long
def test_key_is_listed_until_compaction_has_removed_its_records(topic):
    topic.delete()
    compacting = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.ms": "1"}
    topic.create(**compacting, **{"min.compaction.lag.ms": str(1 << 40)})
    version = compute_age_key_version([RECIPIENT])
    current, former = f"age:cards,{version}", f"age:cards,{'0' * 16}"
    topic.send(*(it.replace(version.encode(), b"0" * 16) for it in topic.encrypt(3)))
    assert topic.survey_keys() == {former}
    for _ in range(2):  # the second closes the segment of the first
        topic.send(*topic.encrypt(1))
    assert topic.survey_keys() == {former, current}
    entry = ConfigEntry("min.compaction.lag.ms", "0", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource("topic", topic.name, incremental_configs=[entry])
    topic.admin.incremental_alter_configs([resource])[resource].result(HANGS_S)
    until(lambda: topic.survey_keys() == {current}, "the compaction", 1)
    assert {it.start for it in topic.list_partitions()} == {0}
