"""All fixes of one `strongbox status` together stop no server that the cluster needs."""

import random
import re
from collections import Counter
from dataclasses import replace

import pytest

from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.revocation_plan import describe_unenforced_revocations
from strongbox.workflows.status.findings import HostStatus, QuorumStatus, list_findings
from tests.support.scenarios.status_faults import HEALTHY, observe

_LAGGING = {
    "unenforced_revocations": describe_unenforced_revocations(HostRevocations(lagging=("kafka",)))
}
_HANGS = {"service": "not responding"}
_DOWN = [
    {"service": "stopped"},
    {"service": "restarting"},
    {"service": "", "unreachable": "timed out"},
    {"service": "", "unknown": "no reply"},
]


def _list_stops(status):
    return [
        (name, unit)
        for item in list_findings(status)
        for unit in re.findall(r"systemctl (?:stop|restart) ([\w-]+)", f"{item.problem} {item.fix}")
        for name in item.hosts
    ]


def _draw_cluster(draw):
    """The quorum and the ISRs may still list a server that is down."""
    kind, unit = draw.choice([("KRaft", "kafka-controller"), ("ZooKeeper", "zookeeper")])
    prefix = draw.choice(["kafka", "voter"])  # shared hosts, or their own
    voters = [f"{prefix}{it}" for it in range(draw.choice([1, 3, 5]))]
    brokers = range(draw.randint(1, 5))
    hosts = [HostStatus(it, unit, service="running") for it in voters]
    hosts += [HostStatus(f"kafka{it}", "kafka", service="running", broker_id=it) for it in brokers]
    hosts = [replace(it, **draw.choice([{}, _LAGGING] * 12 + [_HANGS] * 3 + _DOWN)) for it in hosts]
    in_sync = [it for it in voters if draw.random() < 0.85]
    in_sync = in_sync if 2 * len(in_sync) > len(voters) else []
    partitions = []
    for number in range(2):
        replicas = draw.sample(brokers, min(len(brokers), draw.choice([1, 2, 3, 3, 3])))
        isr = frozenset([replicas[0], *(it for it in replicas if draw.random() < 0.85)])
        partitions.append(
            PartitionStatus("a", number, replicas[0], (*replicas,), isr, draw.randint(1, 2))
        )
    quorum = QuorumStatus(kind, voters, in_sync, "".join(in_sync[:1]))
    partitions = partitions if in_sync and draw.random() < 0.9 else None
    return replace(HEALTHY, hosts=hosts, quorums=[quorum], partitions=partitions)


def test_following_every_fix_keeps_the_quorum_and_min_insync_replicas():
    stopped = Counter()
    for seed in range(2000):
        status = _draw_cluster(random.Random(seed))
        stops = _list_stops(status)
        assert len(stops) <= 1, seed
        host = next((it for it in status.hosts if (it.name, it.unit) in stops), None)
        if not host or host.service == "restarting":
            continue
        stopped[host.unit, host.service] += 1
        if host.service == "running":
            assert {it.service for it in status.hosts} == {"running"}, seed
        left = [it for it in status.hosts if (it.unit, it.service) == (host.unit, "running")]
        left = [it for it in left if it is not host]
        (quorum,) = status.quorums
        if host.unit != "kafka":
            votes = sum(it.name in quorum.in_sync for it in left)
            assert host.name not in quorum.in_sync or 2 * votes > len(quorum.members), seed
        elif status.partitions is None:
            assert not left and host.service != "running", seed
        else:
            for item in (it for it in status.partitions if host.broker_id in it.isr):
                assert sum(it.broker_id in item.isr for it in left) >= item.min_isr, seed
    assert len(stopped) == 6 and min(stopped.values()) > 20


def test_unloaded_list_is_reported_without_a_stop_while_a_broker_is_down():
    status = observe({"kafka2": {"service": "stopped"}}, _LAGGING)
    unenforced = [it for it in list_findings(status) if it.id == "revocation.unenforced"]
    assert _list_stops(status) == [] and sum(len(it.hosts) for it in unenforced) == 5
    assert all(it.severity == "critical" and "kafka2" in it.fix for it in unenforced)


def test_repeating_the_status_restarts_every_server_and_the_leader_last():
    hosts = {it.name: _LAGGING for it in HEALTHY.hosts}
    hosts["controller1"] = _LAGGING | {"role": "leader"}
    while hosts:
        ((name, _),) = _list_stops(observe(hosts))
        del hosts[name]
    assert name == "controller1"


def test_one_broker_is_restarted_if_all_hang():
    status = observe(dict.fromkeys(["kafka1", "kafka2", "kafka3"], _HANGS), partitions=None)
    assert _list_stops(status) == [("kafka1", "kafka")]


def test_hung_broker_of_an_offline_partition_is_restarted():
    offline = PartitionStatus("a", 0, None, (2,), frozenset({2}))
    assert _list_stops(observe({"kafka2": _HANGS}, partitions=[offline])) == [("kafka2", "kafka")]


@pytest.mark.parametrize(
    "fault",
    [
        {"missed_revocations": ["its list is damaged"]},
        {"has_faulty_store": True},
        {"disk_percent": {"/srv": 100}},
    ],
)
def test_server_that_may_not_start_again_is_not_stopped(fault):
    assert _list_stops(observe({"kafka1": _LAGGING | fault})) == []


def test_closing_a_substituted_disk_is_the_only_stop():
    substituted = {"volume_problems": ["close it: run `sudo systemctl stop kafka`"]}
    status = observe({"kafka1": _HANGS, "kafka2": _LAGGING, "kafka3": substituted})
    assert _list_stops(status) == [("kafka3", "kafka")]
