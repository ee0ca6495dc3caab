"""Reassignment with brokers that are down, undeclared or keep failing."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.protocol import polling
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import ClusterMetadata
from strongbox.roles.moves import executor
from strongbox.roles.moves.admin_client import (
    BrokerRelay,
    LeftoverThrottles,
    ObservedAssignment,
    RelayHost,
    fetch_assignment,
)
from strongbox.roles.moves.plan import ReplicaSet, TopicPartition
from strongbox.roles.moves.reassignment_assessment import (
    DesiredPlacement,
    MoveAssessment,
    find_reassignment_problems,
)
from tests.support.protocol.kafka_api import cluster_answer

ORDERS = TopicPartition("orders", 0)
NAMES = {1: "kafka1", 2: "kafka2"}
OBSERVED = ObservedAssignment(
    {1: "kafka1:9093", 2: "kafka2:9093"},
    "kafka1:9093",
    partitions={ORDERS: ReplicaSet((1,), 0)},
    leaders={ORDERS: 1},
)
MOVE = MoveAssessment(
    DesiredPlacement(NAMES), OBSERVED, {ORDERS: (2,)}, LeftoverThrottles((), (), ())
)


@pytest.mark.parametrize(
    ("names", "original", "ending"),
    [
        ({**NAMES, 3: "kafka3"}, [1], "if the broker is lost, remove it from the inventory"),
        ({**NAMES, 3: "kafka3"}, [3], "if the broker is lost, remove it from kafka_joins"),
        ({1: "kafka1"}, [1], "add 2: 'kafka2:9093' to 'brokers' in kafka_joins"),
        ({1: "kafka1"}, [], "to remove it from the cluster, name it in --data move_off=HOST"),
    ],
)
def test_fix_for_a_stopped_or_undeclared_broker_depends_on_a_takeover(names, original, ending):
    move = replace(MOVE, wanted=DesiredPlacement(names, old=original))
    (problem,) = find_reassignment_problems(move)
    assert problem.endswith(ending)


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        ("connection refused", "no answer from kafka1:9093: connection refused"),
        ([cluster_answer(ClusterMetadata({1: "kafka1:9093"}, -1, []))], "no active controller"),
    ],
    ids=["no broker", "no controller"],
)
def test_assignment_is_not_read_without_a_broker_and_a_controller(reply, message):
    with pytest.raises(ProtocolError, match=message):
        fetch_assignment(BrokerRelay(RelayHost(lambda _: [reply]), ["kafka1:9093"]))


class Clock:
    """Advances only by sleeping."""

    now = 0.0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds
        assert self.now < 1000, "the retries do not end"


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(executor, "time", clock)
    monkeypatch.setattr(executor, "gevent", clock)
    monkeypatch.setattr(polling, "time", clock)
    monkeypatch.setattr(executor, "track_wait_status", lambda _: nullcontext(SimpleNamespace()))
    return clock


def test_failing_request_is_retried_at_once_and_then_until_its_limit(clock):
    attempts = []

    def fail():
        attempts.append(clock.now)
        raise ProtocolError(f"failure {len(attempts)}")

    with pytest.raises(ProtocolError, match="failure 4"):
        executor.retry_broker_request(fail, 2)
    assert attempts == [0, 0, 1, 2]


def test_reassignment_stops_after_five_minutes_of_failures(clock):
    relay = BrokerRelay(RelayHost(lambda _: ["connection refused"]), ["kafka1:9093"])
    with pytest.raises(ProtocolError, match="connection refused"):
        list(executor._run_reassignments(relay, MOVE, None))
    assert 300 <= clock.now <= 301
