"""What a takeover asks the brokers, depending on their state and on its phase."""

from types import SimpleNamespace as Of

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.inventory.cluster import with_takeover_phase
from strongbox.protocol.codec import ProtocolError
from strongbox.roles.adoption.plan import Phase
from strongbox.roles.moves.admin_client import BrokerRelay
from strongbox.wiring.phases import takeover_status
from tests.support.wiring.migration import declare

_JOINS = {
    "brokers": {9: "old1:9092"},
    "listeners": {"PLAINTEXT": 9092},
    "controllers": "9@old1:9093",
}


@pytest.fixture
def observe(tmp_path, monkeypatch):
    """Return a takeover's status, for a state of the new brokers; they lead all partitions."""
    cluster = declare(
        tmp_path,
        ("controllers", "brokers"),
        "kafka-clients-4.4.0",
        kafka_joins=_JOINS,
        controller_listener="SECURED",
    )
    new_id = min(cluster.broker_hosts_by_id)
    assignment = Of(
        addresses={9: "old1:9092"},
        controller="old1:9092",
        leaders={"orders-0": new_id},
        partitions={"orders-0": Of(replicas=[new_id])},
        tries={},
    )

    def run(phase, back=False, silent=False, needs_restart=False, **replaced):
        lifecycle = Of(
            observe_all=lambda hosts: dict.fromkeys(hosts, Of(running=True, silent=silent)),
            needs_restart=lambda *_: needs_restart,
        )
        replies = {
            "KAFKA_WIRING": Of(lifecycle=lifecycle),
            "make_kafka_request_relay": lambda name, _: BrokerRelay(name, []),
            "retry_broker_request": lambda request, _: request(),
            "_observe_partitions": lambda *_: assignment,
            "find_leftover_throttles": lambda *_: Of(brokers=(), topics=("orders",)),
            "select_reporting_brokers": lambda *_: ["brokers1"],
            "_find_old_voters": lambda *_: set(),
            "_find_clients_blocking_takeover": lambda *_: {"plaintext": ["a client"]},
            "_fetch_topic_configs": _fail,
        }
        for name, value in (replies | replaced).items():
            monkeypatch.setattr(takeover_status, name, value)
        return takeover_status.observe_adoption_status(with_takeover_phase(cluster, phase), back)

    return run


def _fail(*_):
    raise ProtocolError("no reply")


def test_outdated_broker_does_not_serve_once_the_quorum_is_shared(observe):
    assert observe(Phase.JOINED, needs_restart=True).serves
    status = observe(Phase.SHARED, needs_restart=True, _observe_partitions=_fail)
    assert (status.serves, {*status.old_votes}) == (False, {9})


def test_rollback_reads_the_partitions_despite_a_silent_broker_but_not_the_clients(observe):
    status = observe(Phase.SHARED, back=True, silent=True)
    assert (status.serves, status.unfinished, status.old) == (False, True, {9: "old1:9092"})
    assert (status.old_votes, status.plaintext) == (set(), ())


def test_clients_are_checked_also_if_the_topic_settings_cannot_be_read(observe):
    assert observe(Phase.JOINED).plaintext == ["a client"]


def test_weak_topic_settings_are_warned_of(observe):
    warnings = []
    observe(
        Phase.JOINED,
        logger=Of(warning=warnings.append, info=print),
        _fetch_topic_configs=lambda *_: {},
        find_durability_warnings=lambda _: ["orders is weak"],
    )
    assert warnings == ["payments: orders is weak"]


def test_unreadable_assignment_stops_the_run(observe):
    with pytest.raises(OperationError, match="assignment could not be read from the brokers: no"):
        observe(Phase.JOINED, _observe_partitions=_fail)
