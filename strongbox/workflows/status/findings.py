"""Turns what ``strongbox status`` has observed into findings, causes before their effects. Pure."""

from __future__ import annotations

import datetime
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

from strongbox.operator_io.problem import Problem
from strongbox.operator_io.suggested_commands import format_option
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.pki.certificate_profiles import CLOCK_SKEW
from strongbox.roles.kafka.restart_safety import (
    PartitionStatus,
    count_brokers_as_down,
    find_blocking_partitions,
)
from strongbox.roles.tls.ca_chain import REQUEST_AND_IMPORT
from strongbox.roles.tls.certificates_in_use import CertificateInUse
from strongbox.roles.tls.expiry_report import (
    RECOVER,
    RENEW,
    SITE,
    CertificateLocation,
    CertificateStatus,
)
from strongbox.services.disk_failure_report import advise_on_disk_failure, describe_disk_failure
from strongbox.services.host.disk_failures import DiskFailure
from strongbox.services.host.service_state import NEARLY_FULL
from strongbox.wiring.membership import (
    Membership,
    Standing,
    explain_declared_host,
    explain_foreign_hosts,
    explain_undeclared_broker,
    select,
    select_undeclared_brokers,
)

UNLOCK = "strongbox run unlock"
_FULL_DISK_PAGE = "'When a disk is full' in `strongbox help outages`"
_GROW_PAGE = "'Grow a volume' in `strongbox help volumes`"
_PULL = "git pull"
FILES_DIFFER = "files differ from the declaration"
FULL = 99  # percent
_CLOCK_TOLERANCE_S = 30  # as in deploys
_REVOKED = (Membership.REVOKED_ELSEWHERE, Membership.REDECLARED)

#: Scripts rely on these. Each needs a row in the tests' table of faults, and in docs/outages.md.
FindingId = Literal[
    "host.unreachable", "host.identity", "host.unknown", "clock.host", "clock.operator",
    "host.undeclared", "host.drained", "host.revoked", "folder.foreign",
    "volume.locked", "volume.unusable", "volume.size", "volume.keys", "volume.rotation",
    "volume.reencryption", "disk.failed", "disk.hung", "disk.full", "disk.low",
    "service.absent", "service.stopped", "service.failing", "service.outdated",
    "quorum.lost", "quorum.degraded",
    "partitions.offline", "partitions.below", "partitions.under-replicated", "partitions.unknown",
    "certificate.expired", "certificate.due", "certificate.outdated", "certificate.in_use",
    "certificate.unknown",
    "revocation.missed", "revocation.in_use", "revocation.unenforced", "revocation.source",
    "rotation.unfinished", "rotation.missed", "rotation.unloaded",
    "migration.unfinished", "folder.uncommitted",
]  # fmt: skip
_PARTITION_FINDINGS: Mapping[str, FindingId] = {
    "offline": "partitions.offline",
    "below min.insync.replicas": "partitions.below",
    "under-replicated": "partitions.under-replicated",
}


@dataclass(frozen=True)
class HostStatus:
    """The state of one service and its host.

    ``unreachable`` and ``unknown`` give the reason if the host was not read. The lines in
    ``volume_problems``, ``key_problems`` and ``unenforced_revocations`` may be `Problem` objects,
    whose fields decide the severity and the fix.

    :param service: ``running``, ``stopped``, ``restarting``, ``not responding``, ``not installed``,
        or ``idle`` for a controller that waits for a migration.
    :param role: in the quorum, if the host is part of it.
    :param volume_problems: what keeps a volume from being unlocked.
    :param key_problems: unfinished or missing work on volume keys.
    :param disk_percent: the space used, by mount point.
    :param volume_mounts: the mount points of the declared volumes, which can grow.
    :param size_problems: disks that do not have their declared size, or that a volume does not
        fill.
    :param reencrypting: the volumes, as ``HOST/VOLUME``, with an unfinished re-encryption.
    :param unrotated_keys: ``machine`` or ``recovery``, for keys that a rotation has not reached.
    :param login_fix: set if the host is unknown because the operator's SSH login failed.
    :param missed_revocations: how the host's list of revoked certificates is behind.
    :param unenforced_revocations: why the service may not enforce that list.
    :param clock_ahead_s: by how much the host's clock is ahead of the operator's, or behind.
    :param pending_change: why the running service needs a restart by ``deploys/site.py``.
    :param outdated_stores: how keystores and truststores differ from the folder, each as a
        description and, if a deploy must wait for that, what to do first.
    :param has_data: the service has data on the host, as far as its volumes are open.
    :param has_faulty_store: an outdated store is unusable, or may have been tampered with.
    :param identity_fix: set if the host is unknown because it does not match its pin.
    :param start_blockers: the lost keystores and truststores of a service that is down.
    :param disk_failures: its hung disks, and the I/O errors that no operator has dealt with yet.
    """

    name: str
    unit: str
    unreachable: str = ""
    unknown: str = ""
    service: str = ""
    role: str = ""
    locked_volumes: Sequence[str] = ()
    volume_problems: Sequence[str] = ()
    key_problems: Sequence[str] = ()
    disk_percent: Mapping[str, int] = field(default_factory=dict)
    has_old_keystores: bool = False
    volume_mounts: Sequence[str] = ()
    size_problems: Sequence[str] = ()
    reencrypting: Sequence[str] = ()
    unrotated_keys: Sequence[str] = ()
    login_fix: str = ""
    missed_revocations: Sequence[str] = ()
    unenforced_revocations: Sequence[str] = ()
    clock_ahead_s: int = 0
    pending_change: str = ""
    outdated_stores: Sequence[tuple[str, str]] = ()
    has_data: bool = False
    broker_id: int | None = None
    has_faulty_store: bool = False
    identity_fix: str = ""
    start_blockers: Sequence[str] = ()
    disk_failures: Sequence[DiskFailure] = ()

    @property
    def has_hung_disk(self) -> bool:
        return any(failure.is_hung for failure in self.disk_failures)

    @property
    def has_closed_volume(self) -> bool:
        return bool(self.locked_volumes or self.volume_problems)


@dataclass(frozen=True)
class QuorumStatus:
    """A ZooKeeper ensemble or KRaft quorum. ``leader`` is a host's name, or empty without one.

    :param is_known: False if the members that could not be read may have a leader.
    """

    kind: str
    members: Sequence[str]
    in_sync: Sequence[str]
    leader: str
    is_known: bool = True

    @property
    def unit(self) -> str:
        return "zookeeper" if self.kind == "ZooKeeper" else "kafka-controller"


@dataclass(frozen=True)
class ClusterStatus:
    """All that was observed. ``partitions`` is None if no broker reported them.

    :param rotating_cas: the CAs with an unfinished rotation.
    :param unfinished: a migration or takeover, as a description and a command.
    :param missed_renewal: the hosts that ``rotate=leaf`` has skipped or not reached.
    :param revocation_problems: refused CRLs and entries of the folder, and stale CRLs.
    :param certificates_problem: why keystores could not be compared with the folder.
    :param uncommitted: the folders of CAs, trust anchor and key backups that Git shows as changed,
        by the root of their repository. That is empty for the current folder's.
    :param notes: what was left out, and work that can wait.
    :param awaits_chain: a new CA cannot issue before it has a chain to the company's root.
    :param awaits_siem: the ID of a new CA that the SIEM is not known to trust, and its file.
    :param standings: whether each host is a member of the cluster.
    :param has_outdated_files: one of the notes is on files that differ from the declaration.
    """

    name: str
    at: datetime.datetime
    hosts: Sequence[HostStatus]
    quorums: Sequence[QuorumStatus] = ()
    partitions: Sequence[PartitionStatus] | None = None
    partitions_problem: str = ""
    certificates: Sequence[CertificateStatus] = ()
    rotating_cas: Sequence[str] = ()
    unfinished: Sequence[tuple[str, str]] = ()
    missed_renewal: Sequence[str] = ()
    in_use: Sequence[CertificateInUse] = ()
    revocation_problems: Sequence[str] = ()
    certificates_problem: str = ""
    uncommitted: Mapping[str, Sequence[str]] = field(default_factory=dict)
    notes: Sequence[str] = ()
    awaits_chain: bool = False
    awaits_siem: tuple[str, str] | None = None
    is_folder_outdated: bool = False
    standings: Sequence[Standing] = ()
    has_outdated_files: bool = False

    def list_names(self, *classes: Membership) -> list[str]:
        """Return the inventory's hosts of these classes."""
        return [standing.name for standing in select(self.standings, *classes)]

    @property
    def has_one_broker(self) -> bool:
        return sum(host.unit == "kafka" for host in self.hosts) == 1

    def list_partitions(self) -> dict[str, list[PartitionStatus]]:
        """Return the unhealthy partitions, each under the worst state that it is in."""
        states: dict[str, list[PartitionStatus]] = {state: [] for state in _PARTITION_FINDINGS}
        for item in self.partitions or ():
            if item.leader is None:
                states["offline"].append(item)
            elif len(item.isr) < len(item.replicas):
                is_below = len(item.isr) < (item.min_isr or item.brokers_min_isr)
                states["below min.insync.replicas" if is_below else "under-replicated"].append(item)
        return states


@dataclass(frozen=True)
class Finding:
    """One thing that is wrong. ``fix`` is empty if it is an effect of an earlier finding.

    :param severity: ``critical``, ``warning``, ``unknown`` for what could not be read, or ``note``
        for routine work, which does not change the exit code.
    :param client_state: set for a client's certificate, as many of these are printed as a count.
    """

    id: FindingId
    severity: str
    hosts: Sequence[str]
    problem: str
    fix: str = ""
    client_state: Literal["", "outdated", "expired"] = ""


def list_findings(status: ClusterStatus) -> list[Finding]:
    """Return what is wrong: causes, then their effects, then what can wait."""
    membership = [*_find_membership_faults(status)]
    status = _omit_leaving_hosts(status)
    clocks = _merge_hosts([*_find_wrong_clocks(status)])
    if any(item.id == "clock.operator" and item.severity == "critical" for item in clocks):
        # By this clock, valid certificates and revocations may look expired or postdated.
        status = replace(
            status, certificates=(), in_use=(), revocation_problems=(), certificates_problem=""
        )
    causes = _merge_hosts([*_find_host_faults(status), *_find_expired_certificates(status)])
    restarts = _RestartAdvice(status, {name for item in causes for name in item.hosts})
    causes += _merge_hosts([*_find_stopped_services(status, causes, restarts)])
    has_lost_broker = any(
        standing.has_replicas and not standing.is_live for standing in status.standings
    )
    is_explained = bool(causes or has_lost_broker or status.list_names(*_REVOKED))
    effects = [
        *_find_quorum_faults(status, is_explained=is_explained),
        *_find_partition_faults(status, is_explained=is_explained),
    ]
    pending = [
        *_find_revocation_faults(status, restarts),
        *_find_outdated_certificates_in_use(status),
        *_find_pending_work(status),
        *_find_due_certificates(status),
        *_find_unapplied_changes(status),
    ]
    findings = [*membership, *clocks, *causes, *effects, *_merge_hosts(pending)]
    return sorted(findings, key=lambda item: item.severity == "note")


def _find_membership_faults(status: ClusterStatus) -> Iterator[Finding]:
    declared_brokers = sum(host.unit == "kafka" for host in status.hosts)
    for broker in select_undeclared_brokers(status.standings):
        problem, fix = explain_undeclared_broker(broker, declared_brokers)
        severity = "warning" if broker.is_live else "critical"
        yield Finding("host.undeclared", severity, [], problem, fix)
    if foreign := select(status.standings, Membership.FOREIGN):
        yield Finding("folder.foreign", "warning", [], *explain_foreign_hosts(foreign))
    for host in select(status.standings, *_REVOKED):
        yield Finding("host.revoked", "warning", [host.name], *explain_declared_host(host))
    for host in select(status.standings, Membership.DRAINED):
        yield Finding("host.drained", "warning", [host.name], *explain_declared_host(host))


def _omit_leaving_hosts(status: ClusterStatus) -> ClusterStatus:
    """Leave out the drained and revoked hosts, as repairing one would undo its removal."""
    names = status.list_names(Membership.DRAINED, *_REVOKED)
    return replace(
        status,
        hosts=[host for host in status.hosts if host.name not in names],
        certificates=[item for item in status.certificates if item.host not in names],
        missed_renewal=[name for name in status.missed_renewal if name not in names],
    )


@dataclass
class _RestartAdvice:
    """Advises restarts by hand, which no deploy's safety check protects.

    Over all findings, only one server gets the commands: the first that is safe to stop.

    :param faulty: the hosts with a fault that stops their services, or soon will.
    """

    status: ClusterStatus
    faulty: set[str]
    chosen: HostStatus | None = None

    def advise(self, host: HostStatus) -> str:
        if self.chosen:
            return (
                f"do not stop it yet: repair {self.chosen.unit} on {self.chosen.name} first, then "
                "check the status again"
            )
        if risk := self._describe_risk(host):
            return (
                f"do not stop it while {risk}, unless you accept an outage "
                "(`strongbox help restarts`)"
            )
        self.chosen = host
        stop = f"sudo systemctl stop {host.unit}"
        if host.unit == "kafka" and host.service != "running":
            stop += (
                ", which waits up to 20 minutes for a hung broker; to end that wait, in another "
                "shell: sudo systemctl kill --signal=KILL kafka"
            )
        return f"{stop}; then: {_without_dead_hosts(self.status, UNLOCK)}"

    def _describe_risk(self, host: HostStatus) -> str:
        """Return why stopping a server is not known to be safe, or an empty string."""
        if host.service == "restarting":  # it serves nobody; one that does not respond still may
            return ""
        down = [
            server
            for server in self.status.hosts
            if (server.service not in ("running", "idle") or server.name in self.faulty)
            and (server.unit != "kafka-connect" or server.unit == host.unit)
        ]
        if host.service == "running" and (risk := self._describe_other_faults(host, down)):
            return risk
        peers = [server for server in down if server.unit == host.unit and server is not host]
        if host.unit == "kafka":
            return self._describe_partition_risk(host, peers)
        for quorum in (item for item in self.status.quorums if item.unit == host.unit):
            left = {*quorum.in_sync} - {server.name for server in (host, *peers)}
            has_vote = host.name in (*quorum.in_sync, quorum.leader) or not quorum.is_known
            if has_vote and 2 * len(left) <= len(quorum.members):
                return f"{quorum.kind} may have no majority without it"
        return ""

    def _describe_other_faults(self, host: HostStatus, down: Sequence[HostStatus]) -> str:
        """Return what must be repaired before a working server is stopped."""
        if down:
            return (
                f"there is another fault on {abbreviate(sorted({server.name for server in down}))}"
            )
        if not all(quorum.leader for quorum in self.status.quorums):
            return "there is no quorum"
        lacks_key = any(
            item.host == host.name and not item.certificate for item in self.status.certificates
        )
        if lacks_key or host.has_faulty_store or host.missed_revocations:
            return "its keystores or its list of revoked certificates may keep it from starting"
        return ""

    def _describe_partition_risk(self, host: HostStatus, down: Sequence[HostStatus]) -> str:
        if self.status.partitions is None or host.broker_id is None:
            brokers = (server for server in self.status.hosts if server.unit == "kafka")
            may_serve = any(broker.service == "running" or broker.unknown for broker in brokers)
            return "the state of the partitions is unknown" if may_serve else ""
        # An ISR lists a broker for some seconds after it has failed.
        partitions = count_brokers_as_down(
            (partition for partition in self.status.partitions if partition.leader is not None),
            [server.broker_id for server in down if server.broker_id is not None],
        )
        if blocking := find_blocking_partitions(partitions, host.broker_id, 1):
            names = abbreviate([item.partition for item in blocking], 3)
            return f"{names} would be below min.insync.replicas without it"
        return ""


def _merge_hosts(findings: Sequence[Finding]) -> list[Finding]:
    """Join findings that differ only in their host, in the order of their first."""
    hosts: dict[Finding, list[str]] = {}
    for finding in findings:
        hosts.setdefault(replace(finding, hosts=()), []).extend(finding.hosts)
    return [replace(finding, hosts=[*dict.fromkeys(names)]) for finding, names in hosts.items()]


def _without_dead_hosts(status: ClusterStatus, command: str) -> str:
    skipped = ",".join(filter(None, [_join_dead_hosts(status), *status.list_names(*_REVOKED)]))
    return f"{command} --skip-hosts {skipped}" if skipped else command


def _once_all_are_back(status: ClusterStatus, command: str) -> str:
    """Return the advice for a command that cannot skip a host."""
    return f"when all hosts are back: {command}" if _join_dead_hosts(status) else command


def _advise_site(status: ClusterStatus, needs_all_hosts: bool = False) -> str:
    """Return the advice for work of ``deploys/site.py``, which refuses while a volume is closed."""
    if status.is_folder_outdated:
        return _PULL
    if leaving := status.list_names(Membership.DRAINED, Membership.REDECLARED):
        return f"finish the removal of {abbreviate(leaving)} first, then check the status again"
    if any(host.has_closed_volume for host in status.hosts):
        return "open the volumes first, then check the status again"
    advise = _once_all_are_back if needs_all_hosts else _without_dead_hosts
    return advise(status, SITE)


def _may_be_restored(status: ClusterStatus) -> bool:
    """Return whether the hosts are new and their disks are not, as in a restore from snapshots."""
    services = {host.service for host in status.hosts} - {"", "idle"}
    has_data = any(host.has_data or host.has_closed_volume for host in status.hosts)
    return services == {"not installed"} and has_data


def _advise_restore(status: ClusterStatus) -> str:
    return (
        f"if the disks are from snapshots (`strongbox help backup`), begin with: {UNLOCK} "
        f"--volumes-snapshot-confirm {status.name}"
    )


def _join_dead_hosts(status: ClusterStatus) -> str:
    return ",".join(
        {host.name: None for host in status.hosts if host.unreachable or host.identity_fix}
    )


def _advise_growing(status: ClusterStatus, host: HostStatus, mount: str) -> str:
    """Return the first of the two remedies for a volume that fills up, or "" for other disks."""
    if mount not in host.volume_mounts:
        return ""
    site = _without_dead_hosts(status, SITE)
    return f"enlarge its disk and its declared size ({_GROW_PAGE}), then run {site}; or "


def _find_wrong_clocks(status: ClusterStatus) -> Iterator[Finding]:
    """Yield each host whose clock differs from the operator's, or the latter if all hosts agree."""
    offsets = {host.name: host.clock_ahead_s for host in status.hosts if host.service}
    wrong = {name: ahead for name, ahead in offsets.items() if abs(ahead) >= _CLOCK_TOLERANCE_S}
    if not wrong:
        return

    def rate(ahead_s: int) -> str:  # deploys refuse a larger difference
        return "critical" if abs(ahead_s) > CLOCK_SKEW.total_seconds() else "note"

    synchronize = "sudo timedatectl set-ntp true"
    spread_s = max(wrong.values()) - min(wrong.values())
    if wrong == offsets and spread_s < _CLOCK_TOLERANCE_S:
        ahead_s = -min(wrong.values(), key=abs)
        problem = (
            f"this machine's clock is {_format_offset(ahead_s)} that of {abbreviate([*wrong])}"
        )
        fix = f"on this machine, or on the hosts if its clock is right: {synchronize}"
        yield Finding("clock.operator", rate(ahead_s), [], problem, fix)
        return
    for name, ahead_s in wrong.items():
        problem = f"its clock is {_format_offset(ahead_s)} this machine's"
        yield Finding("clock.host", rate(ahead_s), [name], problem, f"on the host: {synchronize}")


def _format_offset(ahead_s: int) -> str:
    return f"{datetime.timedelta(seconds=abs(ahead_s))} {'ahead of' if ahead_s > 0 else 'behind'}"


def _has_no_replicas(status: ClusterStatus, host: HostStatus) -> bool:
    if host.broker_id is None or not status.partitions:
        return False
    return not any(host.broker_id in partition.replicas for partition in status.partitions)


def _find_host_faults(status: ClusterStatus) -> Iterator[Finding]:
    for host in status.hosts:
        if host.identity_fix:
            yield Finding("host.identity", "critical", [host.name], host.unknown, host.identity_fix)
        if host.unreachable:
            fix = (
                f"meanwhile, add {format_option('skip_hosts', _join_dead_hosts(status))} to "
                f"deploys; bring the host back, then: {UNLOCK}"
            )
            if _has_no_replicas(status, host):
                fix = (
                    "it holds no replicas: if you are removing it, go on with 'Remove a broker' in "
                    f"`strongbox help scaling`; otherwise, {fix}"
                )
            problem = f"cannot be reached: {host.unreachable}"
            yield Finding("host.unreachable", "critical", [host.name], problem, fix)
        for failure in host.disk_failures:
            problem, fix = describe_disk_failure(failure), advise_on_disk_failure(failure)
            finding_id: FindingId = "disk.hung" if failure.is_hung else "disk.failed"
            yield Finding(finding_id, "critical", [host.name], problem, fix)
    unlock = _without_dead_hosts(status, UNLOCK)
    restore = _advise_restore(status) if _may_be_restored(status) else ""
    for host in status.hosts:
        for refusal in map(Problem.of, host.volume_problems):
            fix = restore
            if not fix and refusal.advises_data_loss:
                fix = f"if that data is lost for good, this shows how to go on: {unlock}"
            yield Finding("volume.unusable", "critical", [host.name], refusal.summary, fix)
        if host.locked_volumes:
            problem = f"locked: volume {', '.join(host.locked_volumes)}"
            fix = f"{restore}; otherwise: {unlock}" if restore else unlock
            yield Finding("volume.locked", "critical", [host.name], problem, fix)
        for mount, percent in host.disk_percent.items():
            if percent >= FULL:
                grow = _advise_growing(status, host, mount)
                fix = f"{grow}free space there ({_FULL_DISK_PAGE}), then: {unlock}"
                yield Finding("disk.full", "critical", [host.name], f"{mount} is full", fix)
        for blocker in host.start_blockers:
            problem, fix = f"{host.unit} cannot start: {blocker}", _advise_site(status)
            yield Finding("certificate.outdated", "critical", [host.name], problem, fix)


def _is_expired_on_server_or_ca(certificate: CertificateStatus) -> bool:
    return certificate.has_expired and certificate.kind != CertificateLocation.IDENTITY


def _find_expired_certificates(status: ClusterStatus) -> Iterator[Finding]:
    expired = [*filter(_is_expired_on_server_or_ca, status.certificates)]
    hosts = {item.host for item in expired}
    # Renewal needs the other hosts to work. Recovery restarts everything.
    fix = _without_dead_hosts(status, RECOVER if len(hosts) > 1 or "" in hosts else RENEW)
    for item in expired:
        problem = "a certificate has expired" if item.host else f"the CA {item.name} has expired"
        yield Finding(
            "certificate.expired", "critical", [item.host] if item.host else [], problem, fix
        )


def _find_stopped_services(
    status: ClusterStatus, causes: Sequence[Finding], restarts: _RestartAdvice
) -> Iterator[Finding]:
    """Yield the services that do not work, unless an earlier finding explains that."""
    explained = {name for finding in causes for name in finding.hosts}
    voters = [host for host in status.hosts if _is_voter(status, host)]
    others = [host for host in status.hosts if not _is_voter(status, host)]
    is_quorum_lost = any(quorum.is_known and not quorum.leader for quorum in status.quorums)
    has_failed_voter = any(host.name in explained or host.service != "running" for host in voters)
    for host in (*voters, *others):
        if host.name in explained:
            continue
        if host.unknown:
            yield Finding("host.unknown", "unknown", [host.name], host.unknown, host.login_fix)
        elif host.service == "not installed":
            yield _describe_absent_service(status, host)
        elif host.service == "stopped":
            fix = _without_dead_hosts(status, UNLOCK)
            yield Finding(
                "service.stopped", "critical", [host.name], f"{host.unit} is stopped", fix
            )
        elif host.service in ("restarting", "not responding"):
            # Without a quorum, brokers can neither start nor respond.
            waits_for_quorum = is_quorum_lost and has_failed_voter and not _is_voter(status, host)
            if not waits_for_quorum:
                yield _describe_failing_service(status, host, restarts)


def _is_voter(status: ClusterStatus, host: HostStatus) -> bool:
    return any(host.unit == item.unit and host.name in item.members for item in status.quorums)


def _describe_absent_service(status: ClusterStatus, host: HostStatus) -> Finding:
    fix = _advise_site(status, needs_all_hosts=True)
    # Mounted volumes show that the restore's first step has run. Plain folders do not.
    if _may_be_restored(status) and not host.volume_mounts:
        fix = f"{_advise_restore(status)}; otherwise, or if that has run: {fix}"
    return Finding("service.absent", "critical", [host.name], f"{host.unit} is not installed", fix)


def _describe_failing_service(
    status: ClusterStatus, host: HostStatus, restarts: _RestartAdvice
) -> Finding:
    fix = (
        f"see on the host when it started: sudo journalctl -u {host.unit} -n 50; a start can take "
        "minutes, and errors are in the service's own log folder; if its log has stopped, it "
        f"hangs: {restarts.advise(host)}"
    )
    if host.pending_change:
        fix += f"; or, if its pending change is the repair: {_advise_site(status)}"
    problem = f"{host.unit} is {host.service}"
    return Finding("service.failing", "critical", [host.name], problem, fix)


def _find_quorum_faults(status: ClusterStatus, *, is_explained: bool) -> Iterator[Finding]:
    """:param is_explained: an earlier finding is the cause, and has the fix."""
    unread = {host.name for host in status.hosts if host.unknown}
    for quorum in status.quorums:
        if not quorum.is_known:
            continue
        fix = "" if is_explained else "check that these hosts reach each other, and their logs"
        behind = [name for name in quorum.members if name not in {*quorum.in_sync, *unread}]
        if not quorum.leader:
            problem = f"{quorum.kind} has no quorum, so no partition can change its leader"
            yield Finding("quorum.lost", "critical", quorum.members, problem, fix)
        elif behind:
            problem = f"not in sync with the leader of {quorum.kind}"
            if not is_explained and quorum.leader in quorum.members:
                fix = f"check the network between there and {quorum.leader}, and the logs of both"
            yield Finding("quorum.degraded", "warning", behind, problem, fix)


def _find_partition_faults(status: ClusterStatus, *, is_explained: bool) -> Iterator[Finding]:
    """:param is_explained: an earlier finding is the cause, and has the fix."""
    if status.partitions is None:
        if not is_explained and all(quorum.leader for quorum in status.quorums):
            problem = f"no broker reported the partitions: {status.partitions_problem}"
            fix = "try again in a minute; otherwise read the brokers' logs"
            yield Finding("partitions.unknown", "unknown", [], problem, fix)
        return
    for state, partitions in status.list_partitions().items():
        if not partitions:
            continue
        count = count_with_noun(len(partitions), "partition")
        brokers = abbreviate(_list_lagging_brokers(status, partitions))
        problem = f"{count} {state}: {abbreviate(partitions, 3)}; replicas missing on {brokers}"
        fix = (
            f"wait if replicas are catching up; otherwise check the network between {brokers} "
            "and the other servers, and read the brokers' logs"
        )
        finding_id = _PARTITION_FINDINGS[state]
        severity = "warning" if finding_id == "partitions.under-replicated" else "critical"
        yield Finding(finding_id, severity, [], problem, "" if is_explained else fix)


def _list_lagging_brokers(
    status: ClusterStatus, partitions: Sequence[PartitionStatus]
) -> list[str]:
    """Return the brokers whose replicas of these partitions are out of sync or offline."""
    names = {host.broker_id: host.name for host in status.hosts if host.unit == "kafka"}
    # An offline partition's ISR may still list its last leader.
    ids = {
        replica
        for partition in partitions
        for replica in partition.replicas
        if partition.leader is None or replica not in partition.isr
    }
    return [names.get(broker_id, f"broker {broker_id}") for broker_id in sorted(ids)]


def _find_revocation_faults(status: ClusterStatus, restarts: _RestartAdvice) -> Iterator[Finding]:
    yield from _find_revoked_certificates_in_use(status)
    yield from _find_missed_revocations(status)
    yield from _find_unenforced_revocations(status, restarts)
    for problem in status.revocation_problems:
        yield Finding("revocation.source", "warning", [], problem)


def _find_revoked_certificates_in_use(status: ClusterStatus) -> Iterator[Finding]:
    behind = {host.name for host in status.hosts if host.missed_revocations}
    for item in status.in_use:
        if item.is_revoked:
            problem = (
                f"{item.name} still gets in with the revoked certificate {item.serial}: "
                f"{item.activity}"
            )
            fix = _without_dead_hosts(status, UNLOCK) if behind.intersection(item.hosts) else ""
            yield Finding("revocation.in_use", "critical", item.hosts, problem, fix)


def _find_missed_revocations(status: ClusterStatus) -> Iterator[Finding]:
    unlock = _without_dead_hosts(status, UNLOCK)
    serving = {host.name for host in status.hosts if host.service in ("running", "not responding")}
    for host in status.hosts:
        # A host gets the list with its first installation, before any service starts.
        if host.service == "not installed":
            continue
        severity = "critical" if host.name in serving else "warning"
        for line in host.missed_revocations:
            problem = f"{line}, so it may accept revoked certificates"
            yield Finding("revocation.missed", severity, [host.name], problem, unlock)


def _find_unenforced_revocations(
    status: ClusterStatus, restarts: _RestartAdvice
) -> Iterator[Finding]:
    for host in sorted(status.hosts, key=lambda host: host.role == "leader"):
        if host.service != "running":
            continue
        for problem in map(Problem.of, host.unenforced_revocations):
            fix = ""
            if not problem.names_its_fix:
                fix = (
                    "a busy host can need minutes; if this remains, see its log on the host; "
                    f"{restarts.advise(host)}"
                )
            yield Finding("revocation.unenforced", "critical", [host.name], problem.summary, fix)


def _find_outdated_certificates_in_use(status: ClusterStatus) -> Iterator[Finding]:
    for item in status.in_use:
        if item.problem and not item.is_revoked:
            problem = (
                f"{item.name} still uses the {item.problem} certificate {item.serial}: "
                f"{item.activity}"
            )
            finding = Finding("certificate.in_use", "warning", [], problem, item.remedy)
            yield _mark_as_client(finding, has_expired=item.not_after < status.at)


def _mark_as_client(finding: Finding, *, has_expired: bool) -> Finding:
    return replace(finding, client_state="expired" if has_expired else "outdated")


def _find_unfinished_key_changes(status: ClusterStatus, host: HostStatus) -> Iterator[Finding]:
    for volume in host.reencrypting:
        problem = f"the re-encryption of volume {volume.partition('/')[2]} is not finished"
        fix = (
            "if it is no longer running: strongbox run reencrypt-volumes "
            f"--volumes-reencrypt-confirm {volume}"
        )
        yield Finding(
            "volume.reencryption", "warning", [host.name], problem, _once_all_are_back(status, fix)
        )
    if kinds := host.unrotated_keys:
        problem = f"a rotation has not replaced the volumes' {' and '.join(kinds)} keys"
        fix = (
            "strongbox run rotate-volume-keys --volumes-rotate "
            f"{'all' if len(kinds) > 1 else kinds[0]}"
        )
        yield Finding(
            "volume.rotation", "warning", [host.name], problem, _once_all_are_back(status, fix)
        )


def _advise_on_rotation(status: ClusterStatus) -> str:
    """Return what a rotation of CAs waits for, and the command that continues it."""
    steps, command = [REQUEST_AND_IMPORT] if status.awaits_chain else [], RENEW
    if any(item.kind == "identity" and item.problem for item in status.certificates):
        steps.append("renew the clients below, and deliver their bundles")
    if status.awaits_siem:
        ca_id, file = status.awaits_siem
        steps.append(f"add {file} to the CAs that the SIEM trusts")
        command += f" --rotate-siem-trusts {ca_id}"
    return "; then, ".join([*steps, _once_all_are_back(status, command)])


def _find_pending_work(status: ClusterStatus) -> Iterator[Finding]:
    renew = _without_dead_hosts(status, RENEW)
    if status.rotating_cas:
        problem = f"the rotation of the CA {', '.join(status.rotating_cas)} is not finished"
        yield Finding("rotation.unfinished", "warning", [], problem, _advise_on_rotation(status))
    if status.missed_renewal:
        problem = "the replacement of the keys has not reached it, so it still has its old ones"
        fix = _advise_site(status)
        yield Finding("rotation.missed", "warning", status.missed_renewal, problem, fix)
    for problem, fix in status.unfinished:
        yield Finding("migration.unfinished", "warning", [], problem, fix)
    for host in status.hosts:
        # A faulty store also differs from the loaded one, but is nothing to load.
        if host.has_old_keystores and host.service == "running" and not host.has_faulty_store:
            problem = "has not loaded its new certificates"
            yield Finding("rotation.unloaded", "warning", [host.name], problem, renew)
        for key_problem in map(Problem.of, host.key_problems):
            fix = "" if key_problem.names_its_fix else _advise_site(status)
            severity = "note" if key_problem.can_wait else "warning"
            yield Finding("volume.keys", severity, [host.name], str(key_problem), fix)
        yield from _find_unfinished_key_changes(status, host)
        yield from _find_size_problems(status, host)


def _find_size_problems(status: ClusterStatus, host: HostStatus) -> Iterator[Finding]:
    if not host.has_closed_volume:
        for problem in host.size_problems:
            yield Finding("volume.size", "warning", [host.name], problem)
    for mount, percent in host.disk_percent.items():
        if NEARLY_FULL <= percent < FULL:
            fix = f"{_advise_growing(status, host, mount)}see {_FULL_DISK_PAGE}"
            yield Finding("disk.low", "warning", [host.name], f"{mount} is {percent}% full", fix)


def _find_due_certificates(status: ClusterStatus) -> Iterator[Finding]:
    commands = {RENEW: _without_dead_hosts(status, RENEW), SITE: _advise_site(status)}
    for item in status.certificates:
        if not item.problem or _is_expired_on_server_or_ca(item):
            continue
        problem = f"certificate {item.name}: {item.problem}"
        hosts = [item.host] if item.host else []
        fix = commands.get(item.remedy, item.remedy)
        finding = Finding("certificate.due", "warning", hosts, problem, fix)
        if item.kind == CertificateLocation.IDENTITY and not item.is_prometheus:
            finding = _mark_as_client(finding, has_expired=item.has_expired)
        yield finding


def _find_outdated_stores(status: ClusterStatus, deploy: str) -> Iterator[Finding]:
    """:param deploy: the command that writes the stores."""
    for host in status.hosts:
        severity = "warning" if host.has_faulty_store else "note"
        for problem, first_step in host.outdated_stores:
            if status.is_folder_outdated:
                fix = _PULL
            elif first_step:
                fix = f"{first_step}: {deploy}"
            else:
                fix = deploy
            yield Finding("certificate.outdated", severity, [host.name], problem, fix)


def _find_unapplied_changes(status: ClusterStatus) -> Iterator[Finding]:
    """Yield what the folder has, and the hosts or Git do not have yet."""
    # In a migration or takeover, the hosts of one run are in different phases.
    restarts = [] if status.unfinished else [host for host in status.hosts if host.pending_change]
    # A restart is rarely safe while a host is down.
    site = _advise_site(status, needs_all_hosts=True)
    for host in restarts:
        yield Finding("service.outdated", "note", [host.name], host.pending_change, site)
    # deploys/site.py writes the stores too, and a rotation may refuse to run before it.
    deploy = site if restarts else _without_dead_hosts(status, RENEW)
    if not status.rotating_cas:
        yield from _find_outdated_stores(status, deploy)
    if status.certificates_problem:
        problem = (
            f"the keystores could not be compared with the folder: {status.certificates_problem}"
        )
        yield Finding("certificate.unknown", "unknown", [], problem)
    for root, folders in status.uncommitted.items():
        git, paths = shlex.join(["git", "-C", root]) if root else "git", shlex.join(folders)
        problem = f"changes in {', '.join(folders)} are not committed"
        fix = (
            f"review them; then: {git} add -- {paths} && {git} commit -m 'Update certificates and "
            f"key backups' -- {paths}; and push that, as other clones need it"
        )
        yield Finding("folder.uncommitted", "note", [], problem, fix)
