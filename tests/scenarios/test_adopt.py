"""One new host takes over a plaintext KRaft cluster of one node, as docs/adopt.md describes.

In the end, it and a standby cluster mirror each other, as docs/disaster-recovery.md describes.
"""

from __future__ import annotations

import ast
import os
import re
import secrets
import time

import pytest

from lab import network
from lab.load import read_properties
from lab.state import GATEWAY
from tests.support.cluster.foreign_clusters import KINDS, Foreign
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios import mirror
from tests.support.scenarios.adopt import (
    append,
    as_admin,
    assert_group_resumes,
    assert_placement,
    ledger_error,
    live_brokers,
    live_settings,
    open_ports,
    registered_brokers,
    select_client,
    since_switch,
    unregistered_controllers,
    voters,
)
from tests.support.scenarios.scenario import LEDGER

_OLD, _BROKER, _CONTROLLER = 1, 101, 1001
_HOST = "kafka1.lab.test"
_PLAINTEXT_PORTS = {9190, 9192}
# A sole broker needs these only while kafka_joins names a second one.
_ONE_REPLICA = ("kafka_allow_acks_from_one_replica", "kafka_allow_unsafe_restart")
# Its kafka_config would override one in group_data/all.py.
_GROUP_DATA = "group_data/lab.py"


@pytest.fixture(scope="module", autouse=True)
def old(cluster):
    """The existing cluster. It keeps running with a kept lab."""
    inside = network.inside_with_names(cluster.lab)
    existing = Foreign(KINDS["controllers"], cluster.lab.folder / "old", GATEWAY, inside)
    select_client(cluster)
    yield existing
    if not os.environ.get("STRONGBOX_KEEP_LAB"):
        existing.end("combined")


def test_old_cluster_has_records_and_offsets(cluster, old):
    cluster.up("--driver", "nspawn", "--hosts", "1")
    old.folder.mkdir()
    old.start_combined()
    cluster.client.write_text(f"bootstrap.servers={old.address}\n")
    until(lambda: live_brokers(cluster, "-b", old.address), "the old broker")
    cluster.kcat("-P", "-t", "load", str(cluster.client))  # any record creates the topic
    cluster.check_ledger("consumed")
    assert_group_resumes(cluster)


def test_inspection_prints_the_settings(cluster, old):
    result = cluster.within(".venv/bin/strongbox", "adopt", old.address)
    assert result.returncode == 0, result.stderr
    assert "1 broker, " in result.stderr
    assert f"{_OLD}@{GATEWAY}:9190" in result.stdout
    append(cluster.folder / _GROUP_DATA, result.stdout)


def test_run_1_joins_the_new_broker(cluster, old):
    password = cluster.lab.folder / "password"
    password.touch(0o600)
    password.write_text(secrets.token_hex(24))
    cluster.declare(
        "brokers",
        kafka_broker_id=_BROKER,
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"partner": {"sha512_file": str(password)}},
        **dict.fromkeys(_ONE_REPLICA, True),
    )
    append(cluster.folder / INVENTORY, "del controllers\n")
    assert "the passwords of partner are not set or changed until" in cluster.deploy("adopt")
    assert live_brokers(cluster, "-b", old.address, "-m", "300") == {_OLD, _BROKER}
    assert_placement(cluster, _OLD, {_OLD})


def test_run_2_makes_the_new_broker_the_leader(cluster):
    with cluster.loses_nothing():
        cluster.deploy("adopt")
    assert_placement(cluster, _BROKER, {_OLD, _BROKER})


def test_run_3_removes_the_old_replicas(cluster):
    with cluster.loses_nothing():
        cluster.deploy("adopt")
    assert_placement(cluster, _BROKER, {_BROKER})
    assert_group_resumes(cluster)
    assert "as the group controllers" in cluster.refused("adopt")


def test_run_3a_adds_the_new_controller(cluster):
    cluster.declare()  # writes the inventory with all groups
    cluster.deploy("adopt")
    assert voters(cluster) == {_OLD, _CONTROLLER}


def test_application_switches_to_tls(cluster):
    refusal = cluster.refused("adopt", adopt_finalise="lab")
    assert "applications must stop using the plaintext ports first" in refusal
    assert f"rdkafka-{GATEWAY} from {GATEWAY}" in refusal
    listed = cluster.strongbox("adopt", "--applications", INVENTORY)
    needed = ast.literal_eval(listed.partition("=")[2])[f"rdkafka-{GATEWAY}"]
    assert needed["produces"] == needed["consumes"] == [LEDGER, "load"]
    assert needed["groups"] == ["demo"]
    cluster.state["switched_at"] = time.time()
    cluster.issue_bundles()
    select_client(cluster)
    assert_group_resumes(cluster)


def test_run_3b_removes_the_old_voter(cluster):
    assert "adopt_finalise" in cluster.refused("adopt", **since_switch(cluster))
    with cluster.loses_nothing():
        cluster.deploy("adopt", adopt_finalise="lab", **since_switch(cluster))
    assert voters(cluster) == {_CONTROLLER}


def test_old_cluster_is_stopped(cluster, old):
    refusal = cluster.refused("adopt", **since_switch(cluster))
    assert "stop and disable Kafka on the old hosts" in refusal
    old.end("combined")
    until(lambda: live_brokers(cluster, "-b", f"{_HOST}:9192") == {_BROKER}, "its fencing", 1)


def test_run_4_encrypts_inter_broker_traffic(cluster):
    cluster.deploy("adopt", **since_switch(cluster))
    settings = live_settings(cluster, _BROKER)
    assert settings["inter.broker.listener.name"] == "INTERNAL"
    assert settings["auto.create.topics.enable"] == "true"
    assert registered_brokers(cluster) == {_BROKER}
    assert open_ports(cluster) >= _PLAINTEXT_PORTS


def test_used_acls_are_declared(cluster):
    refusal = cluster.refused("adopt", adopt_finalise="lab", **since_switch(cluster))
    assert "declare them in access_acls" in refusal
    assert re.search(rf"demo: Read, Write topic.* {LEDGER}", refusal), refusal
    used = cluster.strongbox("access", "--used")
    cluster.declare(access_acls=ast.literal_eval(used.partition("=")[2]))
    cluster.deploy("access")
    assert "adopt_finalise" in cluster.refused("adopt", **since_switch(cluster))
    assert "partner" not in cluster.kafka("configs", "--describe", "--entity-type", "users")


def test_run_5_closes_the_plaintext_ports(cluster):
    cluster.state["output"] = cluster.deploy("adopt", adopt_finalise="lab", **since_switch(cluster))
    assert not open_ports(cluster) & _PLAINTEXT_PORTS
    settings = live_settings(cluster, _BROKER)
    assert settings["auto.create.topics.enable"] == "false"
    assert settings["log.retention.hours"] == "48"  # as in the old cluster


def test_scram_user_logs_in_and_acls_are_enforced(cluster):
    partner = read_properties(cluster.lab.clients / "demo/librdkafka.properties") | {
        "bootstrap.servers": f"{_HOST}:9095",
        "security.protocol": "sasl_ssl",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "partner",
        "sasl.password": (cluster.lab.folder / "password").read_text(),
    }
    assert "TOPIC_AUTHORIZATION_FAILED" in ledger_error(cluster, partner)


def test_old_controller_is_unregistered(cluster):
    command = re.search(r"sudo (kafka-cli features upgrade .*?)\. This", cluster.state["output"])
    assert command, cluster.state["output"]
    cluster.ssh("kafka1", command[1])
    output = cluster.deploy("site")
    assert "the old cluster is gone" in output
    assert f"unregister controller {_OLD}" in output
    assert "metadata.version is not finalised" not in output
    until(lambda: unregistered_controllers(cluster) == {_OLD}, "the metadata record")
    append(cluster.folder / _GROUP_DATA, "del kafka_joins\n")
    cluster.declare("brokers", **dict.fromkeys(_ONE_REPLICA))


def test_reboot_keeps_the_offsets_and_the_closed_ports(cluster):
    cluster.tool("reboot", "kafka1")
    until(lambda: live_brokers(cluster, *as_admin(cluster)) == {_BROKER}, "the broker")
    assert_group_resumes(cluster)
    assert not open_ports(cluster) & _PLAINTEXT_PORTS


def test_cluster_has_no_drift_and_is_verified(cluster):
    cluster.assert_in_step()
    cluster.assert_verified()


@takes_long
def test_mirror_to_and_from_a_standby_cluster(cluster):
    mirror.create_standby(cluster)
    printed = mirror.run_mirror_command(cluster).splitlines()[-1]
    acls = cluster.state["declared"]["all"]["access_acls"]
    cluster.declare(access_acls=acls | ast.literal_eval(f"{{{printed}}}"))
    cluster.deploy("access")
    (refunds := cluster.lab.folder / "refunds").write_text("\n".join(map(str, range(100))))

    def read(topic):
        sides = (as_admin(cluster), mirror.STANDBY)
        return [mirror.read_records(cluster, topic, *side) for side in sides]

    def is_mirrored(topic):
        assert broker.poll() is mirrormaker.poll() is None
        here, there = read(topic)
        return here == there != []

    with mirror.standby_broker(cluster) as broker:
        until(lambda: live_brokers(cluster, *mirror.STANDBY), "the standby broker", 1)
        produce = ("kcat", *mirror.STANDBY, "-P", "-t", mirror.TOPIC, "-l", str(refunds))
        cluster.within(*produce).check_returncode()
        assert [*map(len, read(mirror.TOPIC))] == [0, 100]
        lag = mirror.run_mirror_command(cluster, "--lag")
        assert f"{mirror.TOPIC}: 100 messages are not mirrored to lab yet" in lag
        with mirror.mirrormaker(cluster) as mirrormaker:
            until(lambda: is_mirrored(mirror.TOPIC), "the standby cluster's records", 2)
            until(lambda: is_mirrored(LEDGER), "the ledger in the standby cluster", 2)
        lag = mirror.run_mirror_command(cluster, "--lag")
    assert f"{mirror.TOPIC}: 0 messages are not mirrored to lab yet" in lag
    assert f"{LEDGER}: 0 messages are not mirrored to standby yet" in lag
