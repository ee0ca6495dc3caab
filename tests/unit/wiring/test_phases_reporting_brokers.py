"""One broker cannot hide the brokers or voters that a migration or takeover has to wait for."""

from types import SimpleNamespace as Of

import pytest

from strongbox.inventory.cluster import with_takeover_phase
from strongbox.roles.adoption.plan import Phase
from strongbox.roles.moves.admin_client import BrokerRelay, ObservedAssignment
from strongbox.services.host.zookeeper_migration_state import ZookeeperMigrationState
from strongbox.wiring.phases import migration_status, takeover_status
from tests.support.wiring.migration import declare

OLD = {"brokers": {1: "old1:9092"}, "listeners": {"PLAINTEXT": 9092}}


@pytest.fixture(autouse=True)
def hiding_first_broker(monkeypatch):
    """All hosts are ready. Only brokers1 omits the old broker 1, the old voter 9, and broker 7,
    which is known to ZooKeeper alone.
    """

    def read_zookeeper(name, _):
        is_hiding = name == "brokers1"
        return ZookeeperMigrationState(True, is_hiding, True, [] if is_hiding else [7])

    def read_quorum(name, _):
        return Of(voters=[] if name == "brokers1" else [Of(id=9)])

    class Relay(BrokerRelay):
        def transport_to(self, server):
            return lambda _: Of(brokers={} if self.run == "brokers1" else {1: "old1:9092"})

    monkeypatch.setattr(migration_status, "inventory", Of(get_host=str))
    monkeypatch.setattr(migration_status, "fetch_migration_state", read_zookeeper)
    monkeypatch.setattr(migration_status, "_find_unready_hosts", lambda *_: [])
    for name, value in {
        "KAFKA_WIRING": Of(lifecycle=Of(observe_all=lambda _: {})),
        "require_quorum_status": read_quorum,
        "make_kafka_request_relay": lambda name, _: Relay(name, []),
        "parse_metadata": lambda it: it,
        "_observe_partitions": lambda *_: ObservedAssignment({}, ""),
        "find_leftover_throttles": lambda *_: Of(brokers=(), topics=()),
        "_CLIENT_CHECK_PHASES": (),
    }.items():
        monkeypatch.setattr(takeover_status, name, value, raising=False)


def test_migration_waits_for_what_only_the_second_broker_reports(tmp_path):
    cluster = declare(tmp_path, ("zookeepers", "controllers", "brokers"))
    known = migration_status.observe_migration_status(cluster).known
    assert (known.brokers, known.copied) == ([7], False)


def test_takeover_waits_for_brokers_that_only_the_second_broker_reports(tmp_path):
    joins = OLD | {"zookeeper": "old1:2181/old", "protocol": "2.8"}
    cluster = declare(
        tmp_path, ("controllers", "brokers"), kafka_joins=joins, controller_listener="SECURED"
    )
    assert takeover_status.observe_adoption_status(cluster, False).old == {1: "old1:9092", 7: ""}


def test_takeover_waits_for_voters_that_only_the_second_broker_reports(tmp_path):
    cluster = declare(
        tmp_path, ("controllers", "brokers"), "kafka-clients-4.4.0",
        kafka_joins=OLD | {"controllers": "9@old1:9093"}, controller_listener="SECURED",
    )  # fmt: skip
    shared = with_takeover_phase(cluster, Phase.SHARED)
    assert takeover_status.observe_adoption_status(shared, False).old_votes == {9}
