"""The order of the findings of `strongbox status`, and their fixes."""

import datetime
from dataclasses import replace

import pytest

from strongbox.cli.status import build_status_json, format_status
from strongbox.engine.ssh.login_failures import advise_on_login_failure
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.tls.expiry_report import CertificateLocation, CertificateStatus
from strongbox.workflows.status.findings import (
    ClusterStatus,
    HostStatus,
    QuorumStatus,
    list_findings,
)

VOTERS = ["zk1", "zk2", "zk3"]
HOSTS = [
    HostStatus(name, unit, service="running", disk_percent={"/": 40})
    for unit, names in (("kafka", ["kafka1", "kafka2"]), ("zookeeper", VOTERS))
    for name in names
]
IN_SYNC = PartitionStatus("orders", 0, 1, (1, 2, 3), frozenset({1, 2, 3}), None, 2)
HEALTHY = ClusterStatus(
    "pay", datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC), HOSTS,
    [QuorumStatus("ZooKeeper", VOTERS, VOTERS, "zk1")], [IN_SYNC],
)  # fmt: skip
NO_QUORUM = {"quorums": [QuorumStatus("ZooKeeper", VOTERS, [], "")], "partitions": None}
DEAD = {"unreachable": "timed out", "service": ""}


def cluster(hosts, **changes):
    states = [replace(host, **hosts.get(host.name, {})) for host in HOSTS]
    return replace(HEALTHY, hosts=states, **changes)


def summary(status):
    return [(item.id, " ".join(item.hosts)) for item in list_findings(status)]


def expired(host):
    return CertificateStatus(CertificateLocation.STORE, host, "internal", None, None, "expired")


def test_a_healthy_cluster_has_no_finding():
    assert next(format_status(HEALTHY, list_findings(HEALTHY))) == "pay: healthy"


def test_locked_volume_is_one_finding_listed_before_the_under_replication_it_causes():
    locked = {"locked_volumes": ["main"], "service": "stopped"}
    status = cluster({"kafka2": locked}, partitions=[replace(IN_SYNC, isr=frozenset({1, 3}))])
    assert [*format_status(status, list_findings(status))][:4] == [
        "critical: kafka2: locked: volume main",
        "    fix: strongbox run unlock",
        "warning: 1 partition under-replicated: orders-0; replicas missing on broker 2",
        "",
    ]


def test_suggested_fix_commands_use_skip_hosts_for_unreachable_hosts():
    status = cluster({"zk3": DEAD, "kafka1": {"service": "stopped"}}, rotating_cas=["clients"])
    assert [item.fix.partition("strongbox run ")[2] for item in list_findings(status)] == [
        "unlock",
        "unlock --skip-hosts zk3",
        "rotate-certs",
    ]
    dead, _, rotation = list_findings(status)
    assert "add --data skip_hosts=zk3 to deploys" in dead.fix
    assert rotation.fix.startswith("when all hosts are back: ")


def test_services_that_fail_for_lack_of_a_quorum_are_not_listed_as_causes():
    hosts = {"zk2": DEAD, "zk3": {"service": "stopped"}, "kafka1": {"service": "restarting"}}
    assert summary(cluster(hosts, **NO_QUORUM)) == [
        ("host.unreachable", "zk2"),
        ("service.stopped", "zk3"),
        ("quorum.lost", "zk1 zk2 zk3"),
    ]


def test_restarting_broker_is_not_reported_when_the_stopped_quorum_is_the_cause():
    hosts = {name: {"service": "stopped"} for name in VOTERS}
    hosts["kafka1"] = {"service": "restarting"}
    assert [id_ for id_, _ in summary(cluster(hosts, **NO_QUORUM))] == [
        "service.stopped",
        "quorum.lost",
    ]


@pytest.mark.parametrize(
    ("percent", "found"),
    [(84, ["service.failing"]), (85, ["service.failing", "disk.low"]), (99, ["disk.full"])],
)
def test_disk_usage_is_reported_as_a_crash_loops_cause_only_when_the_disk_is_full(percent, found):
    status = cluster({"kafka1": {"service": "restarting", "disk_percent": {"/data": percent}}})
    assert summary(status) == [(id_, "kafka1") for id_ in found]


@pytest.mark.parametrize(("hosts", "recovers"), [(["kafka1"], False), (["kafka1", "zk1"], True)])
def test_recovery_is_advised_only_if_certificates_of_several_hosts_have_expired(hosts, recovers):
    (finding,) = list_findings(cluster({}, certificates=[*map(expired, hosts)]))
    assert (finding.hosts, "--rotate recover" in finding.fix) == (hosts, recovers)


def test_each_partition_is_counted_once_in_its_most_severe_state():
    partitions = [
        IN_SYNC,
        replace(IN_SYNC, leader=None, isr=frozenset({1})),
        replace(IN_SYNC, isr=frozenset({1})),
        replace(IN_SYNC, isr=frozenset({1}), min_isr=1),
    ]
    assert build_status_json(cluster({}, partitions=partitions), [])["partitions"] == {
        "total": 4, "offline": 1, "below min.insync.replicas": 1, "under-replicated": 1,
    }  # fmt: skip


def test_unreadable_partitions_or_hosts_are_findings():
    assert summary(cluster({}, partitions=None)) == [("partitions.unknown", "")]
    assert summary(cluster({"kafka1": {"unknown": "no reply"}})) == [("host.unknown", "kafka1")]


def test_unreadable_quorum_is_reported_as_unknown_and_not_as_lost():
    unread = {name: {"unknown": "wrong sudo password", "service": ""} for name in VOTERS}
    status = cluster(unread, quorums=[QuorumStatus("ZooKeeper", VOTERS, [], "", is_known=False)])
    assert summary(status) == [("host.unknown", "zk1 zk2 zk3")]
    assert "ZooKeeper: unknown" in format_status(status, [])


@pytest.mark.parametrize("percent", [90, 100])
def test_growing_a_full_disk_is_advised_only_for_managed_volumes(percent):
    disks = {"disk_percent": {"/srv": percent, "/": percent}, "volume_mounts": ["/srv"]}
    volume, root = list_findings(cluster({"kafka1": disks}))
    assert "'Grow a volume'" in volume.fix and "strongbox run site" in volume.fix
    assert "Grow" not in root.fix


def test_unfinished_changes_of_volume_keys_name_the_command_that_finishes_them():
    unrotated = {"unrotated_keys": ["machine", "recovery"]}
    status = cluster({"kafka1": {"reencrypting": ["k1.test/main"]}, "zk1": unrotated,
                      "zk2": unrotated})  # fmt: skip
    assert [(it.hosts, it.fix.partition("strongbox run ")[2]) for it in list_findings(status)] == [
        (["kafka1"], "reencrypt-volumes --volumes-reencrypt-confirm k1.test/main"),
        (["zk1", "zk2"], "rotate-volume-keys --volumes-rotate all"),
    ]


def test_host_that_missed_a_certificate_renewal_is_a_finding():
    (finding,) = list_findings(cluster({}, missed_renewal=["kafka2"]))
    assert (finding.id, finding.hosts) == ("rotation.missed", ["kafka2"])
    assert finding.fix.endswith("strongbox run site")


def test_unreachable_shared_host_is_one_finding_and_a_failing_service_is_named():
    names = ["node1", "node2", "node3"]
    states = {"node1": DEAD, "node2": {"service": "not responding"}}
    hosts = [
        replace(HostStatus(name, unit, service="running"), **states.get(name, {}))
        for name in names
        for unit in ("kafka-controller", "kafka")
    ]
    quorum = QuorumStatus("KRaft", names, [], "")
    findings = list_findings(replace(HEALTHY, hosts=hosts, quorums=[quorum], partitions=None))
    assert [it.id for it in findings] == ["host.unreachable", "service.failing", "quorum.lost"]
    assert "skip_hosts=node1 to" in findings[0].fix
    assert findings[1].problem == "kafka-controller is not responding"


def test_hundreds_of_due_clients_are_summarized_and_hide_no_expired_one():
    fix, kind = "strongbox clients renew NAME", CertificateLocation.IDENTITY
    clients = [
        CertificateStatus(kind, "", f"app{at}", None, None, problem, fix)
        for at, problem in enumerate(["is due"] * 500 + ["expired"])
    ]
    status = replace(HEALTHY, certificates=clients)
    assert [*format_status(status, list_findings(status))][20:22] == [
        "warning: and 490 more outdated client certificates, which --json lists",
        "warning: certificate app500: expired",
    ]


def test_a_sole_brokers_lack_of_redundancy_is_noted_only_before_a_restart():
    status = replace(HEALTHY, hosts=HOSTS[1:])
    assert "redundancy" not in "".join(format_status(status, list_findings(status)))
    status = replace(status, hosts=[replace(it, pending_change="changed") for it in HOSTS[1:]])
    healthy, _pending, _fix, note, *_ = format_status(status, list_findings(status))
    assert (healthy, "has no redundancy" in note) == ("pay: healthy, but not as declared", True)


@pytest.mark.parametrize(
    ("error", "fix"),
    [
        ("SSH error (No host key for k1 found in known_hosts)", "add it to known_hosts"),
        ("SSH host key error (Host key for k1 does not match.)", "verify its new SSH key"),
        ("SSH error (hosts:1 has only a @cert-authority entry for k1)", "correct known_hosts"),
        ("Authentication error (username=anna) (Authentication failed.)", "ssh_key"),
        ("SSH error (No authentication methods available)", "ssh-agent"),
        ("No such private key file: id", "ssh_key"),
        ("Could not resolve hostname ([Errno -2] Name or service not known)", "DNS"),
        ("through the jump host or proxy: anna@b: Permission denied (publickey)", "ssh_key"),
        ("through the jump host or proxy: ssh: connect to host b port 22: timed out", "jump host"),
        ("through the jump host or proxy: channel 0: open failed: connect failed", ""),
        ("Could not connect (timed out)", ""),
    ],
)
def test_failed_login_is_told_from_a_host_that_is_down(error, fix):
    advice = advise_on_login_failure(error)
    assert fix in advice and bool(advice) == bool(fix)


def test_unloaded_certificates_and_revocations_are_reported_only_once_a_service_responds():
    behind = {"has_old_keystores": True, "unenforced_revocations": ["has not loaded the list"]}
    hosts = {"kafka1": behind | {"service": "not responding"}, "kafka2": behind}
    assert summary(cluster(hosts)) == [
        ("service.failing", "kafka1"),
        ("revocation.unenforced", "kafka2"),
        ("rotation.unloaded", "kafka2"),
    ]
