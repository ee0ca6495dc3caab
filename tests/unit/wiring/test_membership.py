"""Cases of the classification that recorded hosts do not show, and the advice around it."""

import pytest

from strongbox.roles.kafka import settings as kafka_settings
from strongbox.roles.kafka.host.partition_state import BrokerMembers
from strongbox.wiring.membership import (
    Evidence,
    InventoryHost,
    Membership,
    classify_hosts,
    explain_undeclared_broker,
    select_undeclared_brokers,
)

_FIRST = InventoryHost("kafka1", "kafka1.test", 1)


def _classify(**evidence):
    return {it.hostname: it.membership for it in classify_hosts(Evidence([_FIRST], **evidence))}


def test_broker_that_is_down_protects_only_former_brokers():
    certified = {"kafka1.test": True, "kafka2.test": True, "worker.test": False}
    classes = _classify(certified=certified, brokers=BrokerMembers({}, [1, 2]))
    assert classes["kafka2.test"] is Membership.UNDECLARED
    assert classes["worker.test"] is Membership.AWAITS_REVOCATION


def test_former_host_that_still_serves_under_a_declared_id_is_not_removed():
    brokers = BrokerMembers({1: "old.test:9093"}, [1])
    classes = _classify(certified={"kafka1.test": True, "old.test": True}, brokers=brokers)
    assert classes["old.test"] is Membership.UNDECLARED


def test_disabled_broker_stays_stopped_until_kafka_shows_its_replicas():
    assert _classify(disabled=["kafka1.test"]) == {"kafka1.test": Membership.DRAINED}
    classes = _classify(disabled=["kafka1.test"], brokers=BrokerMembers({}, [1]))
    assert classes == {"kafka1.test": Membership.MEMBER}


def test_inventory_that_has_shrunk_to_one_broker_is_not_sent_to_move_off():
    standings = classify_hosts(Evidence([_FIRST], brokers=BrokerMembers({}, [1, 2])))
    (broker,) = select_undeclared_brokers(standings)
    assert explain_undeclared_broker(broker, 1)[1].endswith("to one broker is not supported")
    assert "Remove a broker" in explain_undeclared_broker(broker, 2)[1]


@pytest.mark.parametrize(("brokers", "factor"), [(2, 1), (1, 2)])
def test_each_step_from_two_brokers_to_one_is_refused_as_unsupported(brokers, factor):
    hosts = {
        f"kafka{number}": kafka_settings.KafkaSettings.model_construct(
            broker_id=number, default_replication_factor=factor, min_insync_replicas=1
        )
        for number in range(1, brokers + 1)
    }
    assert "shrinking to one broker is not supported" in kafka_settings.problems(hosts)[0]


@pytest.mark.parametrize(
    ("is_broker", "evidence", "is_foreign"),
    [
        (True, {"anchored_id": "a", "cluster_ids": ["a"]}, False),
        (False, {"anchored_id": "a", "cluster_ids": ["a"]}, False),
        (True, {"anchored_id": "a", "cluster_ids": ["b"]}, True),
        (True, {"anchored_id": "a", "cluster_ids": ["a", "b"]}, True),
        (True, {"anchored_id": "a", "unused": ["kafka1.test"]}, True),
        (True, {"anchored_id": "a"}, False),  # its volumes are locked
        (True, {"cluster_ids": ["a"]}, False),  # the first run after an upgrade
        (False, {"cluster_ids": ["a"]}, True),
    ],
)
def test_common_host_name_does_not_make_it_the_same_cluster(is_broker, evidence, is_foreign):
    classes = _classify(certified={"kafka1.test": is_broker, "other.test": True}, **evidence)
    assert (classes["other.test"] is Membership.FOREIGN) == is_foreign


def test_controller_with_the_name_of_another_clusters_broker_does_not_make_it_that_cluster():
    inventory = [InventoryHost("kafka1", "kafka1.test"), InventoryHost("new", "new.test", 1)]
    certified = {"kafka1.test": True, "other.test": True}
    evidence = Evidence(inventory, certified, anchored_id="a", unused=["new.test"])
    classes = {it.hostname: it.membership for it in classify_hosts(evidence)}
    assert classes["other.test"] is Membership.FOREIGN
