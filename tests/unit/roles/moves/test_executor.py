"""Partition reassignment when brokers answer late or fail briefly."""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from strongbox.protocol import kafka_api, polling
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import ClusterMetadata, PartitionState
from strongbox.roles.moves import admin_client, executor, operations
from strongbox.roles.moves.admin_client import BrokerRelay, LeftoverThrottles, RelayHost
from strongbox.roles.moves.plan import TopicPartition
from strongbox.roles.moves.reassignment_assessment import DesiredPlacement, MoveAssessment
from tests.support.protocol.kafka_api import (
    answered,
    cluster_answer,
    log_dirs_answer,
    settings_answer,
)

NAMES = {1: "kafka1", 2: "kafka2"}
ORDERS = TopicPartition("orders", 0)
METADATA, CONFIGS, DISKS, ELECT, ALTER, REASSIGN, REASSIGNMENTS = 3, 32, 35, 43, 44, 45, 46


class Kafka:
    """Two brokers and a partition that moves from the first to the second after enough polls, with
    a clock that only sleeping advances.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.replicas, self.looks, self.now = [1], 0, 0.0
        self.partitions, self.fails, self.fails_next = True, set[int](), set[int]()
        self.relay = BrokerRelay(RelayHost(self.run), ["kafka1:9093", "kafka2:9093"])
        self.answers: dict[int, Callable[[], bytes]] = {
            METADATA: self.metadata, REASSIGN: self.reassign, REASSIGNMENTS: self.reassignments,
            CONFIGS: lambda: answered(kafka_api._DESCRIBE_CONFIGS, []),
            DISKS: lambda: log_dirs_answer("orders"),
            ELECT: lambda: answered(admin_client.ELECT_LEADERS, 0, []),
            ALTER: lambda: answered(kafka_api.ALTER_CONFIGS, []),
        }  # fmt: skip
        monkeypatch.setattr(executor, "time", self)
        monkeypatch.setattr(polling, "time", self)
        monkeypatch.setattr(executor, "gevent", self)

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        assert self.now < 1000, "it does not end"

    def run(self, frames: dict[str, list[bytes]]) -> list[Any]:
        return [*map(self.answer, frames.values())]

    def answer(self, some: list[bytes]) -> Any:
        keys = [struct.unpack_from(">h", frame)[0] for frame in some]
        if self.fails & {*keys}:
            self.fails.clear()
            return "closed in the middle of an answer"
        return [self.answers[key]() for key in keys]

    def metadata(self) -> bytes:
        there = [PartitionState("orders", 0, 1, self.replicas, self.replicas)] * self.partitions
        return cluster_answer(ClusterMetadata({1: "kafka1:9093", 2: "kafka2:9093"}, 1, there))

    def reassign(self) -> bytes:
        self.replicas, self.looks = [2, 1], 9
        self.fails, self.fails_next = self.fails_next, set()
        return answered(admin_client.ALTER_REASSIGNMENTS, 0, None, [])

    def reassignments(self) -> bytes:
        if self.looks:
            self.looks -= 1
            self.replicas = [2, 1] if self.looks else [2]
        moving = [("orders", [(0, self.replicas, [2], [1])])] if self.looks else []
        return answered(admin_client.LIST_REASSIGNMENTS, 0, None, moving)


def test_reassignment_completes_despite_a_failed_metadata_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The request fails right after the last partition has begun to move."""
    kafka = Kafka(monkeypatch)
    wanted, seen = DesiredPlacement(NAMES, draining=[1]), admin_client.fetch_assignment(kafka.relay)
    found = MoveAssessment(wanted, seen, {ORDERS: (2,)}, LeftoverThrottles((), (), ()))
    kafka.fails_next = {METADATA}
    assert [*executor.execute_reassignment(kafka.relay, found)] == []
    assert (kafka.looks, kafka.replicas) == (0, [2])


@pytest.mark.parametrize("request_key", [REASSIGNMENTS, ELECT])
def test_reassignment_survives_a_request_that_fails_after_minutes(monkeypatch, request_key):
    """A connection that a jump host drops silently is noticed only at the call's time limit."""
    kafka = Kafka(monkeypatch)
    wanted, seen = DesiredPlacement(NAMES, draining=[1]), admin_client.fetch_assignment(kafka.relay)
    found = MoveAssessment(wanted, seen, {ORDERS: (2,)}, LeftoverThrottles((), (), ()))
    usual = kafka.answers[request_key]

    def hang():
        kafka.answers[request_key] = usual
        kafka.now += 360
        raise ProtocolError("no reply")

    kafka.answers[request_key] = hang
    list(executor.execute_reassignment(kafka.relay, found))
    assert kafka.now > 360 and kafka.replicas == [2]


def test_no_reassignment_begins_during_an_urgent_run(monkeypatch: pytest.MonkeyPatch) -> None:
    kafka = Kafka(monkeypatch)
    monkeypatch.setattr(executor, "may_urgent_run_be_active", lambda _: kafka.now < 400)
    wanted, seen = DesiredPlacement(NAMES, draining=[1]), admin_client.fetch_assignment(kafka.relay)
    found = MoveAssessment(wanted, seen, {ORDERS: (2,)}, LeftoverThrottles((), (), ()))
    lines = executor.execute_reassignment(kafka.relay, found)
    assert next(lines).endswith("waiting for another run to end") and kafka.replicas == [1]
    list(lines)
    assert kafka.replicas == [2]


def test_controller_without_partition_metadata_raises_an_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise a broker that is being removed would seem to have no partitions."""
    kafka = Kafka(monkeypatch)
    kafka.partitions = False
    with pytest.raises(
        ProtocolError, match="kafka1:9093 has not received the partitions' metadata"
    ):
        admin_client.fetch_assignment(kafka.relay)


def test_reassignment_that_completes_during_the_query_shows_no_extra_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    kafka = Kafka(monkeypatch)
    kafka.replicas, kafka.looks = [2, 1], 1
    assert admin_client.fetch_assignment(kafka.relay).partitions[ORDERS].replicas == (2,)


def test_admin_requests_avoid_a_named_broker_that_cannot_forward_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As an old broker in a takeover, which must still be reported as running."""
    kafka = Kafka(monkeypatch)

    def run(frames: dict[str, list[bytes]]) -> list[Any]:
        kafka.fails = {REASSIGNMENTS} if "kafka1:9093" in frames else set()
        return kafka.run(frames)

    relay = replace(kafka.relay, run=RelayHost(run))
    with pytest.raises(ProtocolError, match="kafka1:9093"):
        admin_client.fetch_assignment(relay)
    seen = admin_client.fetch_assignment(replace(relay, forwarders=[3, 2]))
    assert (seen.controller, [*seen.addresses]) == ("kafka2:9093", [1, 2])


def test_deleted_partition_is_not_reported_as_moving(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise it would be reported as having lost its leader."""
    kafka = Kafka(monkeypatch)
    kafka.partitions, kafka.looks = False, 9
    kafka.answers[DISKS] = log_dirs_answer
    assert admin_client.fetch_assignment(kafka.relay).moving == {}


def test_truncated_relay_reply_raises_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """As when the connection to the relay host is lost during its reply."""
    half = False, SimpleNamespace(stdout='{"kafka1:9093": ["AAAA', stderr="")
    host = SimpleNamespace(name="kafka1", run_shell_command=lambda *_, **__: half)
    monkeypatch.setattr(operations, "inventory", SimpleNamespace(get_host=lambda _: host))
    relay = operations.make_kafka_request_relay(
        "kafka1", ServerConnection(("kafka1:9093",), "internal.pem")
    )
    with pytest.raises(ProtocolError, match="kafka1 could not query the brokers: the reply is inc"):
        relay.send_requests({})


@pytest.mark.parametrize("reply", [[], [[]], [[b"a", b"b"]], [[b"a"], [b"b"]]])
def test_a_host_must_return_one_response_for_each_request(reply: list[Any]) -> None:
    with pytest.raises(ProtocolError, match="one response for each request"):
        BrokerRelay(RelayHost(lambda _: reply), []).send_requests({"kafka1:9093": [b"request"]})


def test_failure_to_read_topic_configs_stops_the_reassignment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Its new brokers might have a shorter retention."""
    kafka = Kafka(monkeypatch)
    seen = admin_client.fetch_assignment(kafka.relay)

    def describe_configs_response(error: int, *kept: str) -> bytes:
        settings = [
            ("retention.ms", value, False, 4, False, [("log.retention.ms", value, 4)])
            for value in kept
        ]
        results = [(error, "timed out", kafka_api.TOPIC, "orders", settings)]
        return answered(kafka_api._DESCRIBE_CONFIGS, results)

    answers = iter(
        [
            describe_configs_response(0, "1000"),
            describe_configs_response(0, "2000"),
            describe_configs_response(7),
        ]
    )
    kafka.answers[CONFIGS] = lambda: next(answers)
    with pytest.raises(ProtocolError, match="timed out"):
        admin_client.find_topic_configs_to_preserve(kafka.relay, seen, ["orders"])


@pytest.mark.parametrize(
    ("name", "overrides"),
    [
        ("max.message.bytes", {"orders": {"max.message.bytes": "2000"}}),
        ("max.decompressed.message.bytes", {}),
    ],
)
def test_inherited_settings_are_preserved_except_the_decompressed_record_size_limit(
    monkeypatch: pytest.MonkeyPatch, name: str, overrides: object
) -> None:
    kafka = Kafka(monkeypatch)
    seen = admin_client.fetch_assignment(kafka.relay)

    def describe_configs_response(value: str) -> bytes:
        settings = [(name, value, False, 4, False, [(name, value, 4)])]
        results = [(0, "", kafka_api.TOPIC, "orders", settings)]
        return answered(kafka_api._DESCRIBE_CONFIGS, results)

    answers = iter([describe_configs_response("1000")])
    kafka.answers[CONFIGS] = lambda: next(answers, describe_configs_response("2000"))
    assert admin_client.find_topic_configs_to_preserve(kafka.relay, seen, ["orders"]) == overrides


def test_leftover_cordon_is_found_even_if_the_broker_hides_its_value(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Kafka 3.9 stores this 4.4 setting without knowing it; it would apply after an upgrade."""
    kafka = Kafka(monkeypatch)
    kept = settings_answer([kafka_api.ConfigEntry("cordoned.log.dirs", None, kafka_api.OF_BROKER)])
    kafka.answers[CONFIGS] = lambda: kept
    seen = admin_client.fetch_assignment(kafka.relay)
    assert {*admin_client.find_leftover_throttles(kafka.relay, seen).closed} == {1}


def test_preferred_leader_elections_are_sent_in_batches(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A controller refuses a request with more than 10,000 changes."""
    sent: list[Any] = []
    monkeypatch.setattr(
        admin_client, "ELECT_LEADERS", lambda _ask, _kind, topics, _ms: sent.append(topics)
    )
    names = {
        TopicPartition(f"topic {topic}", number) for topic in range(30) for number in range(500)
    }
    admin_client.elect_preferred_leaders(lambda _: b"", names)
    assert max(sum(len(numbers) for _, numbers in topics) for topics in sent) < 10_000
    assert {
        TopicPartition(topic, it) for topics in sent for topic, some in topics for it in some
    } == names


_NEVER = str(2**63 - 1)


@pytest.mark.parametrize(
    ("old", "is_set", "new", "overrides"),
    [
        (_NEVER, False, _NEVER, {}),
        ("1000", False, _NEVER, {}),
        (_NEVER, True, "5000", {}),
        ("5000", True, _NEVER, {"orders": {"flush.ms": "5000"}}),
    ],
    ids=["from stock Kafka", "from an earlier release", "to an interval", "from an interval"],
)
def test_only_a_chosen_flush_interval_is_preserved(monkeypatch, old, is_set, new, overrides):
    """The responses are those of Kafka 3.9, which lists no synonym for the scheduler's interval."""
    kafka = Kafka(monkeypatch)
    seen = admin_client.fetch_assignment(kafka.relay)

    def describe(value, is_set):
        synonyms = [("log.flush.interval.ms", value, 4)] if is_set else []
        settings = [("flush.ms", value, False, 4 if is_set else 5, False, synonyms)]
        return answered(kafka_api._DESCRIBE_CONFIGS, [(0, "", kafka_api.TOPIC, "orders", settings)])

    answers = iter([describe(new, True)])
    kafka.answers[CONFIGS] = lambda: next(answers, describe(old, is_set))
    assert admin_client.find_topic_configs_to_preserve(kafka.relay, seen, ["orders"]) == overrides
