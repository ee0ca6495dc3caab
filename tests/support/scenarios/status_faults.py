"""The table of faults that `strongbox status` names, and how a test follows its printed advice.

Every row has what `status` observes, for `tests/unit/workflows/status/test_findings.py`. A row
with a ``cause`` is also repaired on a real cluster, by `long/test_status_faults.py` or by the
scenario ``kraft``. That scenario also causes some faults in its own steps. ``also_in`` names a test
that covers a fault which containers cannot have.
"""

from __future__ import annotations

import datetime
import json
import re
import shlex
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass, replace
from inspect import isgeneratorfunction

from strongbox.operator_io.problem import Problem
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.tls.certificates_in_use import CertificateInUse
from strongbox.roles.tls.expiry_report import SITE, CertificateLocation, CertificateStatus
from strongbox.services.host.disk_failures import DiskFailure
from strongbox.wiring.membership import Membership, Standing
from strongbox.workflows.status.findings import ClusterStatus, HostStatus, QuorumStatus
from tests.support.execution.speed import until
from tests.support.scenarios import status_causes as causes

_NOW = datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC)
_VOTERS = ["controller1", "controller2", "controller3"]
_BROKERS = ["kafka1", "kafka2", "kafka3"]
_IN_SYNC = PartitionStatus("orders", 0, 1, (1, 2, 3), frozenset({1, 2, 3}), None, 2)
HEALTHY = ClusterStatus(
    "lab", _NOW,
    [
        HostStatus(
            name, unit, service="running", disk_percent={"/srv": 40}, has_data=True,
            broker_id=number if unit == "kafka" else None,
        )
        for unit, names in (("kafka-controller", _VOTERS), ("kafka", _BROKERS))
        for number, name in enumerate(names, 1)
    ],
    [QuorumStatus("KRaft", _VOTERS, _VOTERS, "controller1")], [_IN_SYNC],
)  # fmt: skip
# A command ends where its sentence goes on.
_COMMAND = re.compile(r"\b(?:strongbox|sudo|git) (?:'[^']*'|[^`,;()'])*[^\s`,;()]")


@dataclass(frozen=True)
class Fault:
    """A fault, its finding, and its repair.

    :param says: a part of the finding's text.
    :param commands: the beginnings of the commands in its fix that repair it, in order.
    :param by_hand: what the fix asks for in words, which is done before the commands.
    :param afterwards: the name of the fault that `status` shows once this one is repaired.
    """

    finding: str
    severity: str
    says: str
    commands: tuple[str, ...]
    observed: ClusterStatus
    cause: Callable | None = None
    by_hand: Callable | None = None
    afterwards: str = ""
    also_in: str = ""


def observe(hosts=None, everywhere=None, **changes):
    """Return the healthy cluster with other fields of some hosts, of all, and of its own."""
    states = [
        replace(host, **(everywhere or {}) | (hosts or {}).get(host.name, {}))
        for host in HEALTHY.hosts
    ]
    return replace(HEALTHY, hosts=states, **changes)


def _certificate(problem, remedy=""):
    return [
        CertificateStatus(CertificateLocation.STORE, "kafka1", "a", None, None, problem, remedy)
    ]


def _in_use(problem, remedy=""):
    used = CertificateInUse("demo", "CN=demo", "CN=CA", "a1", _NOW, _NOW, 1, [], ["kafka3"])
    return [replace(used, problem=problem, remedy=remedy)]


def _partition(**changes):
    return [replace(_IN_SYNC, **changes)]


def _quorum(in_sync, leader):
    return [QuorumStatus("KRaft", _VOTERS, in_sync, leader)]


_STOPPED = {"service": "stopped"}
_HUNG_DISK = DiskFailure("kafka", "hung.prom", "/srv/a", "/dev/b", is_hung=True)
_FAILED_DISK = DiskFailure("kafka", "srv-a.prom", "/srv/a", "/dev/b", "Input/output error", 60)
_BEHIND = {"missed_revocations": ["lacks 1 certificate revocation"]}
_PENDING = {"pending_change": "kafka runs with other settings"}
_UNLOCK, _SITE = ("strongbox run unlock",), ("strongbox run site",)
_ROTATE, _SET_CLOCK = ("strongbox run rotate-certs",), ("sudo timedatectl",)
_STARTS = "tests/lab/test_start_failures.py::test_"
_GROWTH = "tests/lab/test_volumes_growth.py::test_"
_CLASSES = "tests/fake/wiring/test_membership.py::test_each_command_treats_each_class_of_host"
_RECORDED = "tests/fake/workflows/test_status_faults.py::test_"

# On a real cluster, the rows run in this order.
FAULTS = {
    "stopped broker": Fault(
        "service.stopped", "critical", "kafka is stopped", _UNLOCK,
        observe({"kafka2": _STOPPED}), causes.stop_broker,
    ),
    "impostor": Fault(
        "host.identity", "critical", "did not prove", (),
        observe({"kafka1": {"service": "", "unknown": "did not prove", "identity_fix": "Check"}}),
        also_in="tests/machine/test_host_identity.py::test_impostor_is_critical_in_the_status",
    ),
    "unknown SSH keys": Fault(
        "host.unknown", "unknown", "the SSH login failed", (),
        observe({"kafka1": {"service": "", "unknown": "the SSH login failed", "login_fix": "add"}}),
        by_hand=causes.trust_ssh_keys,
    ),
    "host that returns after a revocation": Fault(
        "revocation.in_use", "critical", "demo still gets in with the revoked", _UNLOCK,
        observe({"kafka3": _BEHIND}, in_use=_in_use("revoked")),
    ),
    "lost list of revocations": Fault(
        "revocation.missed", "critical", "may accept revoked certificates", _UNLOCK,
        observe({"kafka1": _BEHIND}), causes.revoke_without_a_host,
    ),
    "invalid revocation": Fault(
        "revocation.source", "warning", "is invalid", (),
        observe(revocation_problems=["line 3 is invalid: remove it"]),
        causes.damage_revocations, causes.remove_invalid_line,
    ),
    "superseded certificate in use": Fault(
        "certificate.in_use", "warning", "still uses the superseded", ("strongbox revoke",),
        observe(in_use=_in_use("superseded", "strongbox revoke -i INVENTORY demo --superseded")),
        causes.keep_using_a_superseded_certificate,
    ),
    "interrupted replacement of keys": Fault(
        "rotation.missed", "warning", "still has its old ones", _SITE,
        observe(missed_renewal=["kafka3"]), causes.interrupt_key_replacement,
    ),
    "chain that the hosts lack": Fault(
        "certificate.outdated", "note", "the certificate chain differs", _ROTATE,
        observe({"kafka3": {"outdated_stores": [("the certificate chain differs", "")]}}),
        causes.import_chains,
    ),
    "stopped broker while a change is pending": Fault(
        "service.stopped", "critical", "kafka is stopped", _UNLOCK,
        observe({"kafka2": _STOPPED, "kafka1": _PENDING}),
        causes.stop_broker_while_a_change_is_pending, afterwards="pending restart",
    ),
    "frozen broker": Fault(
        "service.failing", "critical", "kafka is not responding",
        ("sudo journalctl", "sudo systemctl stop", *_UNLOCK),
        observe({"kafka2": {"service": "not responding"}}), causes.freeze_broker,
    ),
    "expired certificate": Fault(
        "certificate.expired", "critical", "a certificate has expired", _ROTATE,
        observe(certificates=_certificate("expired")), causes.expire_certificate,
    ),
    "deleted keystore": Fault(
        "certificate.due", "warning", "there is none", _SITE,
        observe(certificates=_certificate("there is none", SITE)), causes.delete_keystore,
    ),
    "larger messages": Fault(
        "service.outdated", "note", "max.decompressed.message.bytes", _SITE,
        observe({"kafka1": {"pending_change": "max.decompressed.message.bytes must rise"}}),
        causes.raise_message_size,
    ),
    "host that returns after a replacement of keys": Fault(
        "rotation.missed", "warning", "still has its old ones", _SITE,
        observe(missed_renewal=["kafka3"]), causes.replace_keys_without_a_host,
    ),
    "host that is off": Fault(
        "host.unreachable", "critical", "cannot be reached", _UNLOCK,
        observe({"kafka3": {"service": "", "unreachable": "timed out"}}),
        causes.power_off, causes.power_on,
    ),
    # The fix of an effect is that of its cause.
    "stopped controller": Fault(
        "quorum.lost", "critical", "has no quorum", (),
        observe(dict.fromkeys(_VOTERS, _STOPPED), quorums=_quorum([], ""), partitions=None),
        causes.stop_controller, afterwards="any stopped service",
    ),
    "one replica down": Fault(
        "partitions.under-replicated", "warning", "under-replicated", (),
        observe({"kafka2": _STOPPED}, partitions=_partition(isr=frozenset({1, 3}))),
        causes.stop_broker, afterwards="any stopped service",
    ),
    "two replicas down": Fault(
        "partitions.below", "critical", "below min.insync.replicas", (),
        observe(dict.fromkeys(_BROKERS[1:], _STOPPED), partitions=_partition(isr=frozenset({1}))),
        causes.stop_two_brokers, afterwards="any stopped service",
    ),
    "only replica down": Fault(
        "partitions.offline", "critical", "offline", (),
        observe({"kafka1": _STOPPED}, partitions=_partition(leader=None, replicas=(1,))),
        causes.stop_the_only_replica, afterwards="any stopped service",
    ),
    "unfinished CA rotation": Fault(
        "rotation.unfinished", "warning", "the rotation of the CA clients",
        _ROTATE, observe(rotating_cas=["clients"], awaits_chain=True),
        causes.start_ca_rotation, causes.prepare_new_ca,
    ),
    "new broker": Fault(
        "service.absent", "critical", "kafka is not installed", _SITE,
        observe({"kafka3": {"service": "not installed", "has_data": False}}), causes.add_broker,
    ),
    # These follow other faults, or are caused by a scenario's own steps.
    "any stopped service": Fault(
        "service.stopped", "critical", "is stopped", _UNLOCK, observe({"controller1": _STOPPED}),
    ),
    "pending restart": Fault(
        "service.outdated", "note", "runs with other settings", _SITE,
        observe({"kafka1": _PENDING}),
    ),
    # A removal that is unfinished, or that this folder lacks.
    "drained broker": Fault(
        "host.drained", "warning", "is being removed", (),
        observe({"kafka3": _STOPPED}, standings=[Standing(Membership.DRAINED, "", "kafka3")]),
        also_in=_CLASSES,
    ),
    "broker that the inventory lacks": Fault(
        "host.undeclared", "critical", "broker 4 is down and holds replicas", (),
        observe(standings=[Standing(Membership.UNKNOWN, "", broker_id=4, has_replicas=True)]),
        also_in=_CLASSES,
    ),
    "host that another clone has revoked": Fault(
        "host.revoked", "warning", "was removed and revoked", ("git pull",),
        observe(standings=[Standing(Membership.REVOKED_ELSEWHERE, "", "kafka3")]), also_in=_CLASSES,
    ),
    "second inventory with the same name": Fault(
        "folder.foreign", "warning", "that cluster's ID", ("strongbox revoke",),
        observe(standings=[Standing(Membership.FOREIGN, "other1")]), also_in=_CLASSES,
    ),
    # These need disks.
    "locked volume": Fault(
        "volume.locked", "critical", "locked: volume main", _UNLOCK,
        observe({"kafka3": _STOPPED | {"locked_volumes": ["main"]}}),
        also_in="tests/scenarios/test_one_host.py::test_unlock_after_a_power_cut",
    ),
    "restored disks": Fault(
        "volume.locked", "critical", "locked: volume main",
        ("strongbox run unlock --volumes-snapshot-confirm lab",),
        observe(everywhere=_BEHIND | {"service": "not installed", "locked_volumes": ["main"]}),
        also_in=f"{_RECORDED}restored_disks_are_opened_before_site_is_advised",
    ),
    "substituted disk": Fault(
        "volume.unusable", "critical", "not authentic", (),
        observe({"kafka1": _STOPPED | {"volume_problems": ["not authentic: attach the original"]}}),
        also_in="tests/support/disks/substitution.py::close_as_printed",
    ),
    "failed disk": Fault(
        "disk.failed", "critical", "the disk of /srv/a (/dev/b)", ("sudo rm /var/lib/",),
        observe({"kafka2": {"disk_failures": [_FAILED_DISK]}}),
        also_in="tests/scenarios/long/test_lost_disks.py::test_replace_a_failed_data_disk",
    ),
    "failed disk in a crash loop": Fault(
        "disk.failed", "critical", "Input/output error", ("sudo rm /var/lib/",),
        observe({"kafka2": {"service": "restarting", "disk_failures": [_FAILED_DISK]}}),
        also_in=f"{_RECORDED}failed_disk_is_named_whatever_its_host_does",
    ),
    "hung disk": Fault(
        "disk.hung", "critical", "hangs on the disk of /srv/a (/dev/b)", (),
        observe({"kafka2": {"service": "not responding", "disk_failures": [_HUNG_DISK]}}),
        also_in=f"{_RECORDED}hung_disk_is_the_only_cause_whatever_its_host_does",
    ),
    "full disk": Fault(
        "disk.full", "critical", "/srv is full", _UNLOCK,
        observe({"kafka2": _STOPPED | {"disk_percent": {"/srv": 100}}}),
        also_in=f"{_STARTS}status_reports_a_full_disk_first_and_its_fix_works",
    ),
    "nearly full disk": Fault(
        "disk.low", "warning", "/srv is 90% full", _SITE,
        observe({"kafka2": {"disk_percent": {"/srv": 90}, "volume_mounts": ["/srv"]}}),
    ),
    "volume smaller than its disk": Fault(
        "volume.size", "warning", "does not fill its disk", (),
        observe({"kafka1": {"size_problems": ["does not fill its disk: `strongbox run site`"]}}),
    ),
    "volume without a key backup": Fault(
        "volume.keys", "warning", "back up", _SITE,
        observe({"kafka1": {"key_problems": ["volume 'main': back up its header"]}}),
    ),
    "header backup of an earlier release": Fault(
        "volume.keys", "note", "list a in b", _SITE,
        observe({"kafka1": {"key_problems": [Problem("list a in b", can_wait=True)]}}),
    ),
    "interrupted rotation of volume keys": Fault(
        "volume.rotation", "warning", "machine keys", ("strongbox run rotate-volume-keys",),
        observe({"kafka1": {"unrotated_keys": ["machine"]}}),
        also_in=f"{_GROWTH}status_reports_a_key_rotation_that_stopped_between_hosts",
    ),
    "interrupted re-encryption": Fault(
        "volume.reencryption", "warning", "is not finished", ("strongbox run reencrypt-volumes",),
        observe({"kafka1": {"reencrypting": ["kafka1.lab.test/main"]}}),
        also_in=f"{_GROWTH}volume_growth_waits_until_an_unfinished_reencryption_is_complete",
    ),
    # The lab cannot cause these at will.
    "wrong clock of a host": Fault(
        "clock.host", "critical", "its clock is 2:00:00 behind", _SET_CLOCK,
        observe({"kafka2": {"clock_ahead_s": -7200}}),
        also_in=f"{_RECORDED}wrong_clock_is_named",
    ),
    "wrong clock of the operator": Fault(
        "clock.operator", "note", "this machine's clock is 0:01:00 ahead", _SET_CLOCK,
        observe(everywhere={"clock_ahead_s": -60}), also_in=f"{_RECORDED}wrong_clock_is_named",
    ),
    "files to commit": Fault(
        "folder.uncommitted", "note", "are not committed", ("git ",),
        observe(uncommitted={"": ["ca/lab"]}),
        also_in=f"{_RECORDED}files_are_shown_until_committed",
    ),
    "new CA that the SIEM lacks": Fault(
        "rotation.unfinished", "warning", "the rotation of the CA cluster",
        ("strongbox run rotate-certs --rotate-siem-trusts cluster-g2",),
        observe(rotating_cas=["cluster"], awaits_siem=("cluster-g2", "ca/lab/cluster-g2.crt")),
    ),
    "unusable file of external CAs": Fault(
        "certificate.unknown", "unknown", "could not be compared", (),
        observe(certificates_problem="issuers.pem has no CA certificate: replace it"),
    ),
    "revocations not loaded": Fault(
        "revocation.unenforced", "critical", "has not loaded", ("sudo systemctl stop", *_UNLOCK),
        observe({"kafka1": {"unenforced_revocations": ["kafka has not loaded the list"]}}),
    ),
    "certificates not loaded": Fault(
        "rotation.unloaded", "warning", "has not loaded its new certificates", _ROTATE,
        observe({"kafka1": {"has_old_keystores": True}}),
    ),
    "lagging controller": Fault(
        "quorum.degraded", "warning", "not in sync", (),
        observe(quorums=_quorum(_VOTERS[:2], "controller1")),
    ),
    "brokers that report no partitions": Fault(
        "partitions.unknown", "unknown", "no broker reported", (), observe(partitions=None),
    ),
    "unfinished migration": Fault(
        "migration.unfinished", "warning", "is not finished", ("strongbox help",),
        observe(unfinished=[("it is not finished", "see `strongbox help kraft-migration`")]),
    ),
}  # fmt: skip


def list_commands(text):
    return _COMMAND.findall(text)


def select_commands(fault, finding):
    """Assert a finding's severity, and return the commands for the fault as its fix has them."""
    assert finding["severity"] == fault.severity, finding
    printed, selected = list_commands(finding["fix"]), []
    for beginning in fault.commands:
        matching = [command for command in printed if command.startswith(beginning)]
        assert matching, (beginning, finding)
        selected.append(matching[0])
    return selected


def find_finding(fault, findings):
    named = (it for it in findings if it["id"] == fault.finding and fault.says in it["problem"])
    return next(named, None)


def _wait_for_findings(cluster, condition, what):
    findings = []

    def is_met():
        result = cluster.python("-m", "strongbox", "status", "--json")
        assert result.stdout, result.stderr
        findings[:] = json.loads(result.stdout)["findings"]
        print(*findings or ["healthy"], sep="\n")
        assert bool(result.returncode) == any(it["severity"] != "note" for it in findings)
        return condition(findings)

    until(is_met, what, 5)
    return findings


def repair(cluster, name):
    """See the fault named, follow the printed fix, and see the cluster healthy."""
    fault = FAULTS[name]

    def has_fix(findings):  # a stop is advised only once it is safe
        found = find_finding(fault, findings)
        return found and "do not stop it" not in found["fix"]

    findings = _wait_for_findings(cluster, has_fix, fault.finding)
    finding = find_finding(fault, findings)
    commands = select_commands(fault, finding)
    if fault.by_hand:
        fault.by_hand(cluster)
    for command in commands:
        if command.startswith("sudo "):
            cluster.everywhere(command, finding["hosts"])
        else:
            words = shlex.split(command)[1:]
            cluster.strongbox(*words, *(["-y"] if words[0] == "run" else []))
    if fault.afterwards:
        repair(cluster, fault.afterwards)
    else:
        _wait_for_findings(cluster, lambda it: not it, "a healthy cluster")


def cause_and_repair(cluster, name):
    cause = FAULTS[name].cause
    if isgeneratorfunction(cause):
        with contextmanager(cause)(cluster):
            repair(cluster, name)
    else:
        cause(cluster)
        repair(cluster, name)
