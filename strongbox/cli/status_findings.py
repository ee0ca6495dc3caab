"""Turns what ``strongbox status`` has observed into findings, causes before their effects. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.tls.certificates_in_use import CertificateInUse
from strongbox.roles.tls.expiry_report import RECOVER, RENEW, SITE, CertificateStatus
from strongbox.services.host.service_state import NEARLY_FULL

UNLOCK = "pyinfra INVENTORY deploys/unlock.py"
_FULL_DISK_PAGE = "'When a disk is full' in `strongbox help outages`"
_GROW_PAGE = "'Grow a volume' in `strongbox help volumes`"
FULL = 99  # percent


@dataclass(frozen=True)
class HostStatus:
    """The state of one service and its host.

    ``unreachable`` and ``unknown`` give the reason if the host was not read.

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
    :param missed_renewal: the hosts that were skipped in ``rotate=leaf``, and have not caught up.
    :param revocation_problems: refused CRLs and entries of the folder, and stale CRLs.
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

    @property
    def has_one_broker(self) -> bool:
        return sum(host.unit == "kafka" for host in self.hosts) == 1

    def list_partitions(self) -> dict[str, list[PartitionStatus]]:
        """Return the unhealthy partitions, each under the worst state that it is in."""
        states: dict[str, list[PartitionStatus]] = {
            "offline": [], "below min.insync.replicas": [], "under-replicated": [],
        }  # fmt: skip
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

    :param severity: ``critical``, ``warning``, or ``unknown`` for what could not be read.
    """

    id: str
    severity: str
    hosts: Sequence[str]
    problem: str
    fix: str = ""


def list_findings(status: ClusterStatus) -> list[Finding]:
    """Return what is wrong: causes, then their effects, then what can wait."""
    causes = _merge_hosts([*_find_host_faults(status), *_find_expired_certificates(status)])
    causes += _merge_hosts([*_find_stopped_services(status, causes)])
    effects = [*_find_cluster_faults(status, bool(causes))]
    pending = [*_find_client_certificate_faults(status), *_find_pending_work(status)]
    return [*causes, *effects, *_merge_hosts(pending)]


def _merge_hosts(findings: Sequence[Finding]) -> list[Finding]:
    """Join findings that differ only in their host, in the order of their first."""
    hosts: dict[tuple[str, str, str, str], list[str]] = {}
    for item in findings:
        hosts.setdefault((item.id, item.severity, item.problem, item.fix), []).extend(item.hosts)
    return [Finding(*key[:2], [*dict.fromkeys(names)], *key[2:]) for key, names in hosts.items()]


def _without_dead_hosts(status: ClusterStatus, command: str) -> str:
    dead = _join_dead_hosts(status)
    return f"{command} --data skip_hosts={dead}" if dead else command


def _once_all_are_back(status: ClusterStatus, command: str) -> str:
    """Return the advice for a command that cannot skip a host."""
    return f"when all hosts are back: {command}" if _join_dead_hosts(status) else command


def _join_dead_hosts(status: ClusterStatus) -> str:
    return ",".join({host.name: None for host in status.hosts if host.unreachable})


def _advise_growing(status: ClusterStatus, host: HostStatus, mount: str) -> str:
    """Return the first of the two remedies for a volume that fills up, or "" for other disks."""
    if mount not in host.volume_mounts:
        return ""
    site = _without_dead_hosts(status, SITE)
    return f"enlarge its disk and its declared size ({_GROW_PAGE}), then run {site}; or "


def _find_host_faults(status: ClusterStatus) -> Iterator[Finding]:
    for host in status.hosts:
        if host.unreachable:
            fix = (
                f"meanwhile, add --data skip_hosts={_join_dead_hosts(status)} to deploys; bring "
                f"the host back, then: {UNLOCK}"
            )
            problem = f"cannot be reached: {host.unreachable}"
            yield Finding("host.unreachable", "critical", [host.name], problem, fix)
    unlock = _without_dead_hosts(status, UNLOCK)
    for host in status.hosts:
        for problem in host.volume_problems:
            yield Finding("volume.unusable", "critical", [host.name], problem)
        if host.locked_volumes:
            problem = f"locked: volume {', '.join(host.locked_volumes)}"
            yield Finding("volume.locked", "critical", [host.name], problem, unlock)
        for mount, percent in host.disk_percent.items():
            if percent >= FULL:
                grow = _advise_growing(status, host, mount)
                fix = f"{grow}free space there ({_FULL_DISK_PAGE}), then: {unlock}"
                yield Finding("disk.full", "critical", [host.name], f"{mount} is full", fix)


def _find_expired_certificates(status: ClusterStatus) -> Iterator[Finding]:
    expired = [
        it for it in status.certificates if it.problem == "expired" and it.kind != "identity"
    ]
    hosts = {item.host for item in expired}
    # Renewal needs the other hosts to work. Recovery restarts everything.
    fix = _without_dead_hosts(status, RECOVER if len(hosts) > 1 or "" in hosts else RENEW)
    for item in expired:
        problem = "a certificate has expired" if item.host else f"the CA {item.name} has expired"
        yield Finding(
            "certificate.expired", "critical", [item.host] if item.host else [], problem, fix
        )


def _find_stopped_services(status: ClusterStatus, causes: Sequence[Finding]) -> Iterator[Finding]:
    """Yield the services that do not work, unless an earlier finding explains that."""
    explained = {name for item in causes for name in item.hosts}
    unlock = _without_dead_hosts(status, UNLOCK)
    has_quorum = all(quorum.leader or not quorum.is_known for quorum in status.quorums)
    voters = {(name, quorum.unit) for quorum in status.quorums for name in quorum.members}
    is_quorum_explained = not has_quorum and any(
        host.name in explained or host.service != "running"
        for host in status.hosts
        if (host.name, host.unit) in voters
    )
    for host in sorted(status.hosts, key=lambda host: (host.name, host.unit) not in voters):
        if host.name in explained:
            continue
        fix = (
            "wait a minute if it has just started; otherwise see why on the host: sudo journalctl "
            f"-u {host.unit} -n 50"
        )
        if host.unknown:
            yield Finding("host.unknown", "unknown", [host.name], host.unknown, host.login_fix)
        elif host.service == "not installed":
            problem = f"{host.unit} is not installed"
            yield Finding(
                "service.absent", "critical", [host.name], problem, _once_all_are_back(status, SITE)
            )
        elif host.service == "stopped":
            problem = f"{host.unit} is stopped"
            yield Finding("service.stopped", "critical", [host.name], problem, unlock)
        # Without a quorum, brokers can neither start nor respond.
        elif host.service in ("restarting", "not responding") and (
            (host.name, host.unit) in voters or not is_quorum_explained
        ):
            problem = f"{host.unit} is {host.service}"
            yield Finding("service.failing", "critical", [host.name], problem, fix)


def _find_cluster_faults(status: ClusterStatus, is_explained: bool) -> Iterator[Finding]:
    unread = {host.name for host in status.hosts if host.unknown}
    for quorum in (item for item in status.quorums if item.is_known):
        fix = "" if is_explained else "check that these hosts reach each other, and their logs"
        if not quorum.leader:
            problem = f"{quorum.kind} has no quorum, so no partition can change its leader"
            yield Finding("quorum.lost", "critical", quorum.members, problem, fix)
        elif behind := [name for name in quorum.members if name not in {*quorum.in_sync, *unread}]:
            problem = f"not in sync with the leader of {quorum.kind}"
            yield Finding("quorum.degraded", "warning", behind, problem, fix)
    if status.partitions is None:
        if not is_explained and all(quorum.leader for quorum in status.quorums):
            problem = f"no broker reported the partitions: {status.partitions_problem}"
            yield Finding("partitions.unknown", "unknown", [], problem)
        return
    fix = (
        "" if is_explained else "wait if replicas are catching up; otherwise read the brokers' logs"
    )
    for state, partitions in status.list_partitions().items():
        if partitions:
            count = count_with_noun(len(partitions), "partition")
            problem = f"{count} {state}: {abbreviate(partitions, 3)}"
            severity = "warning" if state == "under-replicated" else "critical"
            yield Finding(f"partitions.{state.split()[0]}", severity, [], problem, fix)


def _find_client_certificate_faults(status: ClusterStatus) -> Iterator[Finding]:
    site = _without_dead_hosts(status, SITE)
    for host in status.hosts:
        for problem in host.missed_revocations:
            yield Finding("revocation.missed", "warning", [host.name], problem, site)
        for problem in host.unenforced_revocations if host.service == "running" else ():
            yield Finding("revocation.unenforced", "critical", [host.name], problem)
    for problem in status.revocation_problems:
        yield Finding("revocation.source", "warning", [], problem)
    for item in status.in_use:
        if item.problem:
            problem = (
                f"{item.name} still uses the {item.problem} certificate {item.serial}: "
                f"{item.activity}"
            )
            yield Finding("certificate.in_use", "warning", [], problem, item.remedy)


def _find_unfinished_key_changes(status: ClusterStatus, host: HostStatus) -> Iterator[Finding]:
    for volume in host.reencrypting:
        problem = f"the re-encryption of volume {volume.partition('/')[2]} is not finished"
        fix = (
            "if it is no longer running: pyinfra INVENTORY deploys/reencrypt_volumes.py --data "
            f"volumes_reencrypt_confirm={volume}"
        )
        yield Finding(
            "volume.reencryption", "warning", [host.name], problem, _once_all_are_back(status, fix)
        )
    if kinds := host.unrotated_keys:
        problem = f"a rotation has not replaced the volumes' {' and '.join(kinds)} keys"
        fix = (
            "pyinfra INVENTORY deploys/rotate_volume_keys.py --data "
            f"volumes_rotate={'all' if len(kinds) > 1 else kinds[0]}"
        )
        yield Finding(
            "volume.rotation", "warning", [host.name], problem, _once_all_are_back(status, fix)
        )


def _find_pending_work(status: ClusterStatus) -> Iterator[Finding]:
    renew = _without_dead_hosts(status, RENEW)
    if status.rotating_cas:
        problem = f"the rotation of the CA {', '.join(status.rotating_cas)} is not finished"
        yield Finding(
            "rotation.unfinished", "warning", [], problem, _once_all_are_back(status, RENEW)
        )
    if status.missed_renewal:
        problem = "was skipped when the keys were replaced, and still has its old ones"
        site = _without_dead_hosts(status, SITE)
        yield Finding("rotation.missed", "warning", status.missed_renewal, problem, site)
    for problem, fix in status.unfinished:
        yield Finding("migration.unfinished", "warning", [], problem, fix)
    for host in status.hosts:
        if host.has_old_keystores and host.service == "running":
            problem = "has not loaded its new certificates"
            yield Finding("rotation.unloaded", "warning", [host.name], problem, renew)
        for problem in host.key_problems:
            fix = "" if "deploys/" in problem else _without_dead_hosts(status, SITE)
            yield Finding("volume.keys", "warning", [host.name], problem, fix)
        yield from _find_unfinished_key_changes(status, host)
        for problem in host.size_problems:
            yield Finding("volume.size", "warning", [host.name], problem)
        for mount, percent in host.disk_percent.items():
            if NEARLY_FULL <= percent < FULL:
                fix = f"{_advise_growing(status, host, mount)}see {_FULL_DISK_PAGE}"
                problem = f"{mount} is {percent}% full"
                yield Finding("disk.low", "warning", [host.name], problem, fix)
    for item in status.certificates:
        if item.problem and (item.problem != "expired" or item.kind == "identity"):
            problem = f"certificate {item.name}: {item.problem}"
            hosts = [item.host] if item.host else []
            fix = renew if item.remedy == RENEW else item.remedy
            yield Finding("certificate.due", "warning", hosts, problem, fix)
