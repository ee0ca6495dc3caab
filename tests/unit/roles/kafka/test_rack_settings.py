"""The rack setting, and the check of the replicas' racks."""

from dataclasses import replace

import pytest

from strongbox.compliance.check_types import InspectionError
from strongbox.engine.settings import SettingsError
from strongbox.roles.ebs import ec2_host_discovery
from strongbox.roles.ebs.aws_resource_types import Ec2Instance
from strongbox.roles.kafka import operations
from strongbox.roles.kafka.checks import evaluate_rack_placement
from strongbox.roles.kafka.facts import ClusterReport
from strongbox.roles.kafka.files import expected_start_digests, render_server_properties
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.kafka.settings import problems
from tests.support.roles.controller.files import in_kraft
from tests.support.roles.kafka.operations import NAMES, Run, answers, broker, brokers, observed

RACKS = {1: "a", 2: "b", 3: "c", 4: "a"}


@pytest.mark.parametrize("more", [{}, {"background.threads": 4, "num.partitions": 6}])
def test_moving_the_rack_out_of_kafka_config_restarts_nothing(more):
    before = broker(1, kafka_config={"broker.rack": "a"} | more)
    after = broker(1, kafka_rack="a", kafka_config=more, kafka_restart_batch=4)
    assert b"\nbroker.rack=a\n" in render_server_properties(after)
    assert expected_start_digests(after) == expected_start_digests(before)


def test_broker_rack_in_kafka_config_overrides_kafka_rack():
    own = {"broker.rack": "euc1-az2"}
    after = broker(1, kafka_rack="eu-central-1a", kafka_config=own)
    assert expected_start_digests(after) == expected_start_digests(broker(1, kafka_config=own))
    assert after.settings.broker_rack == "euc1-az2"


@pytest.mark.parametrize("rack", ["a\nsuper.users=User:x", "${env:HOME}", " a", "a" * 101])
def test_invalid_rack_name_is_refused(rack):
    with pytest.raises(SettingsError, match=r"kafka_rack.*is not a rack name"):
        broker(1, kafka_rack=rack)


def test_racks_are_set_on_all_brokers_or_on_none():
    def found(*settings):
        return problems({f"k{at}": broker(at, **it).settings for at, it in enumerate(settings, 1)})

    in_config = {"kafka_config": {"broker.rack": "b"}}
    (problem,) = found({"kafka_rack": "a"}, in_config, {})
    assert problem.startswith("k3: kafka_rack is not set, but other brokers have it")
    assert found({"kafka_rack": "a"}, in_config, in_config) == []
    assert found(in_config, {}, {}) == [], "as before there was a setting"


@pytest.mark.parametrize("other", [{"kafka_rack": "DC1"}, {"kafka_config": {"broker.rack": "DC1"}}])
def test_racks_that_differ_only_in_case_are_refused(other):
    declared = [{"kafka_rack": "dc1"}, other, other, {"kafka_rack": "dc2"}]
    hosts = {f"k{at}": broker(at, **it).settings for at, it in enumerate(declared, 1)}
    assert problems(hosts) == ["kafka_rack: 'dc1' and 'DC1' would be two racks: spell them alike"]


def test_an_instance_is_discovered_with_its_zone():
    tags = {ec2_host_discovery.ROLE: "broker", ec2_host_discovery.NUMBER: "1"}
    (found,) = ec2_host_discovery.hosts_from_instances(
        "c", [Ec2Instance("i-1", "running", "eu-central-1b", tags=tags)]
    )
    assert found.zone == "eu-central-1b"


def batch_size(count, **settings):
    numbers = range(1, count + 1)
    return operations._max_restart_batch_size({f"k{it}": broker(it, **settings) for it in numbers})


def test_brokers_that_join_another_cluster_restart_one_at_a_time():
    joins = {"brokers": {9: "old:9092"}, "listeners": {"PLAINTEXT": 9092}, "controllers": "old:1"}
    assert batch_size(8, kafka_restart_batch=4) == 4
    assert batch_size(8, kafka_restart_batch=4, kafka_joins=joins) == 1


def test_restart_batch_leaves_enough_brokers_to_create_a_topic():
    assert [batch_size(count, kafka_restart_batch=9) for count in (3, 4, 5)] == [1, 1, 2]


@pytest.mark.parametrize(("has_quorum", "leader"), [(False, NAMES[0]), (True, None)])
def test_no_broker_is_the_controller_once_all_have_migrated_to_kraft(
    monkeypatch, has_quorum, leader
):
    nodes = brokers()
    seen = {name: observed(node, has_quorum=has_quorum) for name, node in nodes.items()}
    nodes = {name: replace(node, quorum=in_kraft().quorum) for name, node in nodes.items()}
    with Run(answers(seen)) as run, run.on(NAMES[0]):
        assert (
            operations._fetch_replica_placement(nodes).leader
            == operations.KAFKA.leader(nodes)
            == leader
        )


def cluster_report(racks, *placed):
    partitions = [
        PartitionStatus("t", at, it[0], it, frozenset(it)) for at, it in enumerate(placed)
    ]
    return ClusterReport(partitions, racks=racks)


def test_replicas_that_share_a_rack_are_a_finding():
    found = evaluate_rack_placement(
        cluster_report(RACKS, (1, 2, 3), (1, 2, 4), (1,), (1, 2, 3, 4), (4, 1)), RACKS
    )
    assert found.findings == [
        "replicas share a rack in 2 partitions (t-1, t-4): run `strongbox run move-partitions`"
    ]


def test_check_uses_live_racks_and_the_declared_rack_of_a_stopped_broker():
    assert evaluate_rack_placement(
        cluster_report(RACKS | {2: "a", 4: "b"}, (1, 2, 3)), RACKS
    ).findings
    passed = evaluate_rack_placement(cluster_report({1: "a", 2: "b"}, (1, 2, 3)), RACKS)
    assert passed.findings == [] and passed.evidence


def test_a_live_broker_that_has_not_restarted_with_its_rack_is_a_finding():
    found = evaluate_rack_placement(cluster_report({1: "a", 2: "b", 3: ""}, (1, 2, 3)), RACKS)
    assert found.findings[0].startswith("the brokers with these IDs run without a rack: 3")


def test_replica_on_a_removed_broker_is_a_finding_and_counts_towards_no_rack():
    (gone,) = evaluate_rack_placement(cluster_report(RACKS, (1, 2, 99)), RACKS).findings
    assert "neither running nor in the inventory: 99" in gone
    assert (
        "share a rack in 1 partition"
        in evaluate_rack_placement(cluster_report(RACKS, (1, 4, 99)), RACKS).findings[1]
    )


@pytest.mark.parametrize("partitions", [[(1, 2, 3)], [(1,)], []])
def test_a_single_rack_is_a_finding(partitions):
    racks = dict.fromkeys(RACKS, "a")
    (wrong,) = evaluate_rack_placement(cluster_report(racks, *partitions), racks).findings
    assert "at least two racks" in wrong


def test_rack_check_does_not_pass_without_broker_data():
    with pytest.raises(InspectionError, match="timed out"):
        evaluate_rack_placement(ClusterReport(None, problem="timed out"), RACKS)
    assert not evaluate_rack_placement(cluster_report({}, (1, 2, 3)), RACKS).evidence
