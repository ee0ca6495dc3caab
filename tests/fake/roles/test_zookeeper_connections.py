"""ZooKeeper is restarted when a CA is dropped under which a host was revoked."""

import time

import pytest

from strongbox.pki import revoked_hosts, trust_anchor
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.tls.rotation.participants import replaces_compromised_zookeeper_ca
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.pki.tls import CLUSTER
from tests.support.recorded.batches import cluster
from tests.support.recorded.recorded_certificates import Recorded

__all__ = ["cluster"]
RESTART = """\
from pyinfra import host
from strongbox.roles.zookeeper import restart_request
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context

ensemble = get_host_context(begin_deploy(), host.name).ensemble
restart_request.restart_as_requested(ensemble, {})
"""


def revoked(days_ago, unit="brokers"):
    before = int(time.time()) - days_ago * 86_400
    return [RevocationEntry(f"CN=gone.test,OU={unit},O={CLUSTER}", before=before, kept=("0",))]


def test_only_a_hosts_revocation_under_the_replaced_ca_counts(inventory, tmp_path):
    rotation = Recorded(inventory, tmp_path / "ca").rotation  # its CAs are 100 days old
    assert replaces_compromised_zookeeper_ca(rotation, [CaName.ZOOKEEPER], revoked(1))
    assert not replaces_compromised_zookeeper_ca(rotation, [CaName.CLUSTER], revoked(1))
    for entries in ([], revoked(200), revoked(1, "connectors")):
        assert not replaces_compromised_zookeeper_ca(rotation, [CaName.ZOOKEEPER], entries)


def test_servers_restart_in_turn_and_a_killed_run_is_finished(cluster):
    cluster.grow(3)
    cluster.state |= {"outdated": [], "outdated_digest": "compromised", "after": {"zk3": "kill"}}
    assert cluster.run("-y", deploy=RESTART.format(True)).returncode < 0
    assert (cluster.rounds("zk"), cluster.state["outdated"]) == ([[2], [3]], ["zk1"])
    cluster.state["down"] = []
    ended(cluster.run("-y", deploy=RESTART.format(False)), 0)
    assert (cluster.rounds("zk"), cluster.state["outdated"]) == ([[1]], [])


def test_only_server_is_not_restarted(cluster):
    cluster.grow(3)
    del cluster.inventory.groups["zookeepers"][1:]
    ended(cluster.run("-y", deploy=RESTART.format(True)), 0)
    assert cluster.state["events"] == []


@pytest.mark.parametrize("is_revoked", [False, True])
def test_dry_run_of_a_rotation_announces_the_restart(inventory, pyinfra, tmp_path, is_revoked):
    recorded = Recorded(inventory, tmp_path / "ca")
    recorded.record()
    for host in recorded.hosts:
        inventory.data(host.removeprefix("@fake/"))["fake_responses"] |= {
            "server_probe.probe_zookeeper": answer({}),
            "broker_probe.probe_broker": answer({}),
        }
    variables = recorded.seal_keys()
    if is_revoked:
        anchor = trust_anchor.locate_anchor(recorded.authorities.folder, None)
        revoked_hosts.add_revoked_host(anchor, "gone.test", revoked(1))
    options = ("--dry", "--data", "rotate=ca", "--data", "rotate_ca=zookeeper")
    output = ended(pyinfra(inventory, "deploys/rotate_certs.py", *options, variables=variables), 0)
    assert ("ZooKeeper is restarted at the end" in output) == is_revoked
