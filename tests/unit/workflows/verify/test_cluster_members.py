"""`cluster.members` compares the servers that the cluster reports with the inventory."""

from dataclasses import replace

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.call_format import HostCallError
from strongbox.inventory.cluster import with_takeover_phase
from strongbox.protocol.kafka_api import ObservedQuorum, QuorumReplica
from strongbox.roles.adoption.plan import Phase
from strongbox.roles.connect.host.group_members import WorkerMembers
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.roles.kafka.host.partition_state import BrokerMembers
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.zookeeper.host.server_probe import ObservedZookeeper
from strongbox.services import lifecycle
from strongbox.wiring.host_context import get_host_context
from strongbox.workflows.verify import cluster_members
from strongbox.workflows.verify.evaluate import evaluate_check
from strongbox.workflows.verify.role_checks import list_role_checks
from tests.support.verification.outcomes import declare

FINDING, UNKNOWN, OFF, HOLDS = CheckOutcome
_KRAFT = ("controllers", "brokers")  # with the IDs 1 to 3, and 4 to 6
_LIVE = {4: "brokers1:9093", 5: "brokers2:9093", 6: "brokers3:9093"}
_FOLLOWER = "Mode: follower\nzk_quorum_size\t3\nzk_synced_observers\tnull"
_LEADER = "Mode: leader\nzk_quorum_size\t3\nzk_synced_followers\t2"


@pytest.fixture
def judge(monkeypatch):
    """Return a function that evaluates the check on a host, given each host's reply."""
    monkeypatch.setattr(cluster_members, "poll_until_no_problem", lambda it, **_: it())
    monkeypatch.setattr(cluster_members, "is_host_in_limit", lambda _: True)
    monkeypatch.setattr(cluster_members, "fetch_quorum_status", lambda *_: None)

    def evaluate(cluster, name, workers=(), **replies):
        monkeypatch.setattr(cluster_members, "read_workers", lambda _: WorkerMembers(workers))

        def reply(_, host):
            if isinstance(replies[host], Exception):
                raise replies[host]
            return replies[host]

        monkeypatch.setattr(cluster_members, "get_cached_or_query", reply)
        for function in ("get_cached_or_query", "query_uncached"):
            monkeypatch.setattr(lifecycle, function, reply)
        checks = list_role_checks(get_host_context(cluster, name))
        (item,) = (it for it in checks if it.check.id == "cluster.members")
        (answer,) = evaluate_check(item.check, name, item.evaluate)
        return answer.outcome, " ".join(answer.evidence)

    return evaluate


@pytest.mark.parametrize(
    ("reply", "outcome", "text"),
    [
        (BrokerMembers(_LIVE, [4, 5, 6]), HOLDS, "3 brokers"),
        (BrokerMembers({4: _LIVE[4]}, [4, 5, 6]), HOLDS, "3 brokers"),
        (BrokerMembers(_LIVE | {7: "new:9093"}, []), FINDING, "broker 7 at new:9093 is not in"),
        (BrokerMembers(_LIVE | {6: "new:9093"}, []), FINDING, "broker 6 at new:9093 is not in"),
        (BrokerMembers(_LIVE, [4, 7]), FINDING, "broker 7 is down or fenced, holds replicas"),
        (BrokerMembers({}, []), UNKNOWN, "0 brokers"),
        (HostCallError("refused"), UNKNOWN, "the brokers could not be listed: refused"),
    ],
)
def test_brokers(tmp_path, judge, reply, outcome, text):
    found = judge(declare(tmp_path, _KRAFT), "brokers1", brokers1=reply)
    assert found[0] is outcome and text in found[1]


@pytest.mark.parametrize(("running", "outcome"), [(0, HOLDS), (3, HOLDS), (4, FINDING)])
def test_workers(tmp_path, judge, running, outcome):
    cluster, brokers = declare(tmp_path, (*_KRAFT, "connect")), BrokerMembers(_LIVE, [])
    assert judge(cluster, "brokers1", tuple("abcd"[:running]), brokers1=brokers)[0] is outcome


def _quorum(voters=(1, 2, 3), observers=(4, 5, 6), stopped=()):
    def list_replicas(nodes, time=90_000):
        return [QuorumReplica(node, "", time) for node in nodes]

    observing = list_replicas(observers) + list_replicas(stopped, 1)
    return ObservedQuorum(1, list_replicas(voters), observing)


@pytest.mark.parametrize(
    ("quorum", "outcome", "text"),
    [
        (_quorum(), HOLDS, "3 KRaft voters"),
        (_quorum(stopped=[9]), HOLDS, "3 KRaft voters"),
        (_quorum((1, 2), (3, 4)), HOLDS, "2 KRaft voters"),
        (_quorum((1, 2, 3, 9)), FINDING, "the KRaft voter 9 is not in"),
        (_quorum((1, 2, 3, 4)), FINDING, "the KRaft voter 4 is not in"),
        (_quorum(observers=(4, 9)), FINDING, "node 9 replicates the metadata log"),
        (None, UNKNOWN, "the controllers could not be listed"),
    ],
)
def test_controllers(tmp_path, judge, quorum, outcome, text):
    reply = ObservedController(quorum=quorum)
    found = judge(declare(tmp_path, _KRAFT), "controllers1", controllers1=reply)
    assert found[0] is outcome and text in found[1]


@pytest.mark.parametrize(
    ("answers", "outcome", "text"),
    [
        ((_FOLLOWER, _FOLLOWER, _LEADER), HOLDS, "3 ZooKeeper servers"),
        (("", _FOLLOWER, ""), HOLDS, "3 ZooKeeper servers"),
        ((_FOLLOWER.replace("3", "5"), "", ""), FINDING, "5 servers, not 3"),
        ((_FOLLOWER, "", f"{_LEADER}\nzk_synced_observers\t1"), FINDING, "4 servers"),
        ((_FOLLOWER, "", f"{_LEADER}\nzk_synced_non_voting_followers\t1"), FINDING, "4 servers"),
        (("", "", ""), UNKNOWN, "the ZooKeeper servers could not be listed"),
    ],
)
def test_zookeeper_servers(tmp_path, judge, answers, outcome, text):
    replies = {
        f"zookeepers{number}": ObservedZookeeper(running=True, answer=answer)
        for number, answer in enumerate(answers, 1)
    }
    found = judge(declare(tmp_path), "zookeepers1", **replies)
    assert found[0] is outcome and text in found[1]


def _list_checking_hosts(cluster, unavailable=()):
    contexts = [get_host_context(cluster, name) for name in cluster.nodes]
    contexts[0].cluster_context.unavailable = unavailable
    return {it.name for it in contexts if cluster_members.check_members.where(it)}


def test_each_running_service_is_checked_on_one_available_host(tmp_path):
    cluster = declare(tmp_path, ("zookeepers", *_KRAFT, "connect"))
    idle = replace(cluster, migration=MigrationPhase.ZOOKEEPER)
    assert _list_checking_hosts(idle) == {"zookeepers1", "brokers1"}
    hybrid = replace(cluster, migration=MigrationPhase.HYBRID)
    assert _list_checking_hosts(hybrid, {"brokers1"}) == {"zookeepers1", "controllers1", "brokers2"}


@pytest.mark.parametrize(
    ("phase", "migration", "outcome"),
    [
        (Phase.JOINED, MigrationPhase.ZOOKEEPER, OFF),
        (Phase.CLOSED, MigrationPhase.KRAFT, OFF),
        (Phase.OWN, MigrationPhase.FINAL, FINDING),
    ],
)
def test_old_servers_are_expected_only_until_a_takeover_ends(
    tmp_path, judge, phase, migration, outcome
):
    joins = {"brokers": {11: "old1:9092"}, "listeners": {"PLAINTEXT": 9092}}
    joins |= {"zookeeper": "old1:2181/old", "protocol": "2.8"}
    cluster = with_takeover_phase(declare(tmp_path, _KRAFT, kafka_joins=joins), phase)
    reply = BrokerMembers(_LIVE, [11])
    assert judge(replace(cluster, migration=migration), "brokers1", brokers1=reply)[0] is outcome
