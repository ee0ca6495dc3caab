"""A host with several services: what the inventory accepts, and what each service gets."""

from unittest.mock import patch

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.settings import SettingsError
from strongbox.roles.tls.role import TlsHostRole
from strongbox.wiring import get_host_context
from strongbox.wiring.access import client_usage_log_paths, super_user_probes
from strongbox.wiring.desired_placement import reassignment_placement
from strongbox.wiring.required_connections import list_required_connections
from tests.support.inventory.shared_hosts import KRAFT, declare_shared

ONE_REPLICA = {"kafka_default_replication_factor": 1, "kafka_min_insync_replicas": 1}
JOINS = {"brokers": {7: "old.test:9092"}, "listeners": {"PLAINTEXT": 9092}}


def test_shared_host_has_separate_broker_controller_and_zookeeper_entries(tmp_path):
    cluster = declare_shared(tmp_path, ("brokers", "controllers", "zookeepers"))
    assert cluster.nodes["node1"].unit == "kafka"
    assert cluster.nodes["node1"].units == ("zookeeper", "kafka-controller", "kafka")
    assert cluster.controllers["node2"].controller.id == 1002
    assert cluster.zookeepers["node3"].zookeeper.id == 3
    assert cluster.is_migrating_to_kraft


def test_broker_and_controller_on_one_host_have_separate_settings_and_folders(tmp_path):
    here = get_host_context(declare_shared(tmp_path), "node1")
    assert (here.controller.quorum.own, here.broker.quorum.own) == ("node1.test:9096", "")
    controller, broker = here.services
    assert (controller.broker, broker.controller) == (None, None)
    assert controller.root == "/srv/strongbox/kafka-controller"


def test_each_keystore_is_in_the_folder_of_the_service_that_uses_it(tmp_path):
    groups = ("zookeepers", "controllers", "brokers", "connect")
    here = get_host_context(declare_shared(tmp_path, groups, connect_beside_broker=True), "node1")
    owners = {here.certificates.get_owner(f"{it}.pem"): it for it in here.certificates.stores}
    assert owners.keys() == {*here.node.units}
    assert all(base.split("/")[3] == owner for owner, base in owners.items())


def test_base_folder_is_traversable_by_all_services_and_the_controller_starts_first(tmp_path):
    files = get_host_context(declare_shared(tmp_path), "node1").managed_files_and_dirs
    assert ManagedDirectory("/srv/strongbox", "root", "root", "751") in files
    units = {item.path.rpartition("/")[2]: item for item in files}
    assert units["beside-broker"].path == "/etc/strongbox/kafka-controller/beside-broker"
    assert b"\nBefore=kafka.service\n" in units["kafka-controller.service"].content


def test_two_roles_may_not_declare_one_path_differently(tmp_path):
    other = [ManagedDirectory("/srv/strongbox", "root", "root", "700")]
    here = get_host_context(declare_shared(tmp_path), "node1")
    with (
        patch.object(TlsHostRole, "files", other),
        pytest.raises(OperationError, match="two roles"),
    ):
        _ = here.managed_files_and_dirs


@pytest.mark.parametrize("settings", [{}, {"connect_beside_broker": "no"}])
def test_broker_in_the_connect_group_gets_no_worker_without_connect_beside_broker(
    tmp_path, settings
):
    assert not declare_shared(tmp_path, (*KRAFT, "connect"), **settings).connect_workers


@pytest.mark.parametrize(
    ("groups", "settings", "message"),
    [
        (KRAFT, {"controller_port": 9093}, "kafka_.*port is 9093, the same as controller_port"),
        (KRAFT, {"metrics_port": 9096}, "metrics_port is 9096, the same as controller_port"),
        (("zookeepers", *KRAFT), {"controller_port": 2888}, "the same as zookeeper_quorum_port"),
        ((*KRAFT, "connect"), {"connect_beside_broker": True, "connect_port": 9096},
         "connect_port is 9096, the same as controller_port"),
        ((*KRAFT, "connect"), {"connect_beside_broker": "maybe"}, "must be True or False"),
        (("zookeepers", "controllers"), {}, "share a host only with a broker"),
        (("controllers", "connect"), {"connect_beside_broker": True}, "unset connect_beside"),
        (KRAFT, {"kafka_joins": {**JOINS, "controllers": "7@old.test:9094"}},
         "kafka_client_port is 9094, the same as the port of kafka_joins: controllers"),
        (KRAFT, ONE_REPLICA, "must be less than kafka_default_replication_factor"),
        (KRAFT, {"controller_heap": "lots"}, "controller_heap"),
    ],
)  # fmt: skip
def test_conflicting_settings_of_services_on_one_host_are_refused(
    tmp_path, groups, settings, message
):
    with pytest.raises(SettingsError, match=message):
        declare_shared(tmp_path, groups, **settings)


def test_single_host_may_restart_unchecked_but_topics_that_need_more_replicas_are_refused(tmp_path):
    cluster = declare_shared(tmp_path, hosts=1, access_topics={"bills": {}}, **ONE_REPLICA)
    assert get_host_context(cluster, "node1").broker.may_restart_unchecked
    assert not get_host_context(declare_shared(tmp_path), "node1").broker.may_restart_unchecked
    sources = {item.source for item in list_required_connections(cluster, {"node1": 22})}
    assert "applications" in sources and not sources & {*KRAFT}
    for topic in ({"replicas": 3}, {"settings": {"min.insync.replicas": 2}}):
        with pytest.raises(SettingsError, match="access_topics: bills has"):
            declare_shared(tmp_path, hosts=1, access_topics={"bills": topic}, **ONE_REPLICA)


def test_move_min_replicas_above_the_remaining_broker_count_is_refused(tmp_path):
    assert reassignment_placement(declare_shared(tmp_path, move_min_replicas=3)).min_replicas == 3
    with pytest.raises(OperationError, match="only 2 brokers"):
        reassignment_placement(declare_shared(tmp_path, move_min_replicas=3, move_off="node1"))


def test_client_usage_and_super_users_are_read_from_both_broker_and_controller(tmp_path):
    cluster = declare_shared(tmp_path, hosts=1, **ONE_REPLICA)
    assert client_usage_log_paths(cluster) == {
        "node1 (kafka-controller)": "/srv/strongbox/kafka-controller/logs/uses",
        "node1": "/srv/strongbox/kafka/logs/uses",
    }
    assert super_user_probes(cluster).keys() == client_usage_log_paths(cluster).keys()
