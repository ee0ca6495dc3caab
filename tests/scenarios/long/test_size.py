"""The routine commands on a large cluster, while messages flow and topics come and go.

Three containers get 1,000 topics, 4,000 replicas each, 500 applications and 1,000 consumer groups.
Every step first runs at a tenth of that.
"""

import json
from collections import Counter

import pytest

from tests.support.cluster.server_restarts import restarted_since
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.scenarios.kraft import create_topic, declare_more, in_sync_replicas
from tests.support.scenarios.long.size import Stage
from tests.support.scenarios.long.size_clients import PARTITIONS, list_topics, name_application
from tests.support.verification.verify_runs import answers, read_newest

pytestmark = takes_long
_STAGES = {"tenth": range(50), "full": range(50, 500)}
_TOPIC = {"partitions": PARTITIONS, "retention.ms": 30 * 86_400_000}


def _count_in_sync_replicas(cluster):
    """Return the number of each broker's in-sync replicas in the applications' topics."""
    admin = cluster.lab.clients / "admin/librdkafka.properties"
    listed = json.loads(cluster.within("kcat", "-F", str(admin), "-L", "-J", "-m", "300").stdout)
    topics = [it for it in listed["topics"] if it["topic"].startswith("app")]
    return Counter(it["id"] for one in topics for part in one["partitions"] for it in part["isrs"])


def declare(stage):
    """A fiftieth of the topics exist already, without the third broker."""
    existing = stage.added[: stage.applications // 50]
    stage.run_clients("create_on_two_brokers", existing.start, existing.stop)
    topics = dict.fromkeys(list_topics(*stage.added), _TOPIC)
    acls = {
        name_application(it): dict.fromkeys(("produces", "consumes", "groups"), list_topics(it))
        for it in stage.added
    }
    quotas = {name: {"producer_byte_rate": 1 << 20} for name in acls}
    declare_more(stage.cluster, access_topics=topics, access_acls=acls, access_quotas=quotas)
    stage.run("run access -y", max_lines=60)


def issue_bundles(stage):
    stage.run_clients("issue", stage.added.start, stage.added.stop)


def use_topics(stage):
    stage.run_clients("fill", stage.added.start, stage.added.stop)


def move(stage):
    topics = dict.fromkeys(list_topics(*stage.added), _TOPIC | {"replicas": 3})
    declare_more(stage.cluster, access_topics=topics)
    expected = dict.fromkeys((1, 2, 3), 2 * PARTITIONS * stage.applications)
    before = expected | {3: expected[3] * 49 // 50}
    until(lambda: _count_in_sync_replicas(stage.cluster) == before, "the new replicas", 2)
    with stage.busy():
        stage.run("run move-partitions -y", max_lines=35)
    until(lambda: _count_in_sync_replicas(stage.cluster) == expected, "full ISRs", 2)


def change_nothing(stage):
    before = stage.cluster.pids()
    with stage.busy():
        stage.run("run site -y", max_lines=10)
        stage.run("run access -y", max_lines=10)
        assert stage.run("status", max_lines=20).startswith("lab: healthy\n")
    assert stage.cluster.pids() == before


def verify(stage):
    with stage.busy():
        stage.run("run verify", max_lines=40)
    report = json.loads(read_newest(stage.cluster))
    assert answers(report, "finding") == answers(report, "could not tell") == {}


def renew_hosts(stage):
    cluster = stage.cluster
    before = {cluster.served_certificate(it, 9094) for it in cluster.hosts}
    options = "--data rotate=leaf --data rotate_again_after_minutes=0"
    with stage.busy():
        stage.run(f"run rotate-certs -y {options}", max_lines=50)
    assert before.isdisjoint(cluster.served_certificate(it, 9094) for it in cluster.hosts)


def restart(stage):
    cluster, before = stage.cluster, stage.cluster.pids()
    cluster.declare(kafka_heap=f"{1024 + stage.applications // 50}m")
    with stage.busy():
        stage.run("run site -y", max_lines=45)
        assert cluster.strongbox("status").startswith("lab: healthy\n")
    assert restarted_since(cluster, before) == {*cluster.brokers}


def renew_clients(stage):
    bundles = stage.applications + 2  # with demo and admin
    assert "0 bundles renewed" in stage.run("clients renew --due", max_lines=5)
    assert "User:app000" in stage.run("clients renew app000", max_lines=15)
    output = stage.run("clients renew --all", max_lines=bundles + 10)
    assert f"{bundles} bundles renewed" in output


def read_everything(stage):
    stage.run_clients("check", stage.applications)


_STEPS = (
    declare, issue_bundles, use_topics, move, change_nothing, verify, renew_hosts, restart,
    renew_clients, read_everything,
)  # fmt: skip


def test_install(cluster):
    cluster.up("--driver", "nspawn", "--hosts", "3")
    cluster.declare(kafka_heap="1g", controller_heap="512m", access_quotas={})
    # Six servers share a few cores, so a heartbeat can be late.
    patient = {"broker.session.timeout.ms": 45_000, "controller.quorum.fetch.timeout.ms": 10_000}
    cluster.declare(kafka_config=patient)
    cluster.install()


@pytest.mark.parametrize("step", _STEPS)
@pytest.mark.parametrize("size", _STAGES)
def test_step(cluster, size, step):
    step(Stage(cluster, _STAGES[size]))


def test_status_is_healthy_while_a_new_replica_is_copied(cluster):
    create_topic(cluster, "slow", [[1, 2]])
    options = ("--topic", "slow", "--partitions", "1", "--messages", "400", "--size", "100000")
    assert cluster.run(*cluster.load(*options)).returncode == 0
    plan = {"version": 1, "partitions": [{"topic": "slow", "partition": 0, "replicas": [1, 2, 3]}]}
    reassign = "reassign-partitions --execute --throttle 1000 --reassignment-json-file /tmp/plan"
    script = f"cat >/tmp/plan; chmod 644 /tmp/plan; kafka-cli {reassign}"
    assert "started" in cluster.ssh("kafka1", script, stdin=json.dumps(plan))
    assert cluster.strongbox("status").startswith("lab: healthy\n")
    assert in_sync_replicas(cluster, "slow") == [{1, 2}]
