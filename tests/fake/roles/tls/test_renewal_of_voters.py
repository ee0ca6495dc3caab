"""A routine renewal fails at its end if the inventory lacks a ZooKeeper server or a controller."""

import pytest

from strongbox.protocol.kafka_api import ObservedQuorum, QuorumReplica
from strongbox.roles.connect.host.group_members import WorkerMembers
from tests.fake.conftest import PROJECT, ended
from tests.support.hosts.call_replies import answer
from tests.support.pki.signing_ca import DAY
from tests.support.pki.tls import CLUSTER
from tests.support.recorded.inventory import controllers
from tests.support.recorded.recorded_certificates import Recorded
from tests.support.recorded.unlock import STOPPED


def _renew(inventory, pyinfra, folder, replies):
    inventory.everywhere(common_cluster=CLUSTER)
    hosts = Recorded(inventory, folder / "ca")
    hosts.issue("@fake/kafka1", "/srv/strongbox/kafka/tls/client", 90 * DAY, 80 * DAY)
    hosts.record()
    for name in hosts.hosts:
        inventory.data(name.removeprefix("@fake/"))["fake_responses"] |= STOPPED | replies
    return pyinfra(inventory, str(PROJECT / "deploys/rotate_certs.py"), "--dry")


def _assert_renews_and_reports(result, is_missing, problem):
    output = ended(result, int(is_missing), "keys and certificates of @fake/kafka1")
    assert output.count(f"not renewed: {problem}") == is_missing


@pytest.mark.parametrize("servers", [3, 5])
def test_zookeeper_servers_that_the_inventory_lacks(inventory, pyinfra, tmp_path, servers):
    state = {"has_data": True, "answer": f"Mode: follower\nzk_quorum_size\t{servers}\n"}
    result = _renew(inventory, pyinfra, tmp_path, {"server_probe.probe_zookeeper": answer(state)})
    _assert_renews_and_reports(result, servers > 3, "a server of the ZooKeeper ensemble")


@pytest.mark.parametrize("voters", [(11, 12, 13), (11, 12, 13, 14)])
def test_controller_that_the_inventory_lacks(inventory, pyinfra, tmp_path, voters):
    controllers(11, 12, 13)(inventory)
    quorum = ObservedQuorum(11, [QuorumReplica(it, "0" * 32, 1) for it in voters], [])
    state = {"has_data": True, "quorum": quorum}
    result = _renew(inventory, pyinfra, tmp_path, {".probe_controller": answer(state)})
    _assert_renews_and_reports(result, 14 in voters, "the KRaft voter 14")


def test_worker_that_the_inventory_lacks(inventory, pyinfra, tmp_path):
    running = answer(WorkerMembers(("connect-new:8083 at 192.0.2.9",)))
    result = _renew(inventory, pyinfra, tmp_path, {".probe_worker_members": running})
    _assert_renews_and_reports(result, True, "a Connect worker")
