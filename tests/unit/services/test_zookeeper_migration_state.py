"""Reading the state of a KRaft migration from znodes in Kafka 3.9's format."""

import json
from dataclasses import asdict
from types import SimpleNamespace

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.engine.host.probe_helpers import CallError
from strongbox.roles.migration.facts import fetch_migration_state
from strongbox.roles.migration.operations import unwrap_migration_state_or_raise
from strongbox.services.broker_controller_common import ZookeeperAccess
from strongbox.services.host.zookeeper_migration_state import (
    ClusterZnodes,
    delete_kraft_znodes,
    read_cluster_id,
    read_migration_state,
)
from tests.support.roles.kafka.operations import NAMES, Run
from tests.support.services.migration_state import (
    BEFORE,
    MIGRATION,
    MOVED,
    ZooKeeper,
    local_host,
)

WAITING = BEFORE | {"/kafka/migration": MIGRATION % (-1, -1)}


def look(nodes):
    return asdict(read_migration_state(ClusterZnodes(ZooKeeper(nodes), "/kafka")))


def test_migration_phases_are_distinguished_by_their_znodes():
    plain = {
        "left": False,
        "copied": False,
        "decides": False,
        "brokers": [1, 12],
        "passwords": [],
        "epoch": -1,
    }
    assert look(BEFORE) == plain
    assert look(WAITING) == plain | {"left": True}
    assert look(MOVED) == plain | {"left": True, "copied": True, "decides": True, "epoch": 3}


def test_dynamic_password_config_is_reported_without_its_value():
    secret = '{"version":1,"config":{"ssl.key.password":"encryptedPassword:CANARY,salt:x"}}'
    found = look(BEFORE | {"/kafka/config/brokers/<default>": secret})
    assert found["passwords"] == ["<default>"]
    assert "CANARY" not in json.dumps(found)


def test_controller_storage_is_not_formatted_once_metadata_was_migrated():
    assert read_cluster_id(ClusterZnodes(ZooKeeper(WAITING), "/kafka")) == "yT2dNSqMQQmIXjyEIiYfBA"
    with pytest.raises(CallError, match="would erase it: restore the data of a majority"):
        read_cluster_id(ClusterZnodes(ZooKeeper(MOVED), "/kafka"))


def test_rollback_deletes_only_the_znodes_written_by_kraft_controllers():
    for nodes in (BEFORE, WAITING, MOVED):
        zookeeper = ZooKeeper(nodes)
        delete_kraft_znodes(ClusterZnodes(zookeeper, "/kafka"))
        gone = {"/kafka/migration"} | ({"/kafka/controller"} if nodes is MOVED else set())
        assert zookeeper.nodes.keys() == nodes.keys() - gone


def test_zookeeper_connection_failure_is_reported_with_its_cause():
    store = SimpleNamespace(keystore="/absent.pem", truststore="/absent.pem", password="")
    ensemble = ZookeeperAccess(["localhost:1"], "/kafka", store)
    reply = fetch_migration_state(local_host(), ensemble)

    with pytest.raises(OperationError, match="No such file"), Run({}) as run, run.on(NAMES[0]):
        unwrap_migration_state_or_raise(reply)
