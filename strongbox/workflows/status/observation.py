"""Observes a cluster for ``strongbox status``: two calls to each host, and one more to a broker.

Hosts query only those that answered over SSH, so that a dead one delays nothing else. A host
whose services are reloading is asked again. So are a quorum and partitions that are out of sync
while all servers run, as that also follows a pause, an election or a new topic.
"""

from __future__ import annotations

import datetime
import os
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.call_format import HostCallError, NoResponseError
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import PathKind
from strongbox.engine.host_calls import HostCall, host_call, run_calls
from strongbox.engine.host_identity import get_pin
from strongbox.engine.path_queries import make_paths_probe
from strongbox.engine.ssh.login_failures import advise_on_login_failure
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.operator_io.git import find_work_tree
from strongbox.operator_io.uncommitted import list_uncommitted
from strongbox.pki import cluster_cas, issued_client_certs
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import ClusterCas
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.revoked_certificates import is_certificate_revoked
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.protocol.polling import poll
from strongbox.roles.kafka.facts import ClusterReport, build_cluster_report
from strongbox.roles.kafka.host.broker_probe import ObservedBroker
from strongbox.roles.kafka.host.partition_state import BrokerMembers, read_partition_state
from strongbox.roles.kafka.shell_commands import build_broker_access, make_members_probe
from strongbox.roles.migration import plan as migration
from strongbox.roles.moves.host.added_replicas import list_added_replicas
from strongbox.roles.tls import expiry_report
from strongbox.roles.tls.clock_offset import offset_beyond_round_trip
from strongbox.roles.tls.expiry_report import CertificateStatus
from strongbox.roles.tls.facts import make_keystores_probe
from strongbox.roles.tls.host.clock_probe import read_clock
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.renewal_schedule import find_neglected_renewal
from strongbox.roles.tls.revocation_plan import (
    RevocationPlan,
    describe_unenforced_revocations,
    plan_revocations,
)
from strongbox.roles.tls.rotation.ca_plan import COMPANY_ROOT, SIEM
from strongbox.roles.tls.rotation.participants import build_ca_rotation_states
from strongbox.roles.volumes.facts import make_volumes_probe
from strongbox.roles.volumes.names import MAIN
from strongbox.runtime.cli_host_queries import HostConnections, open_inventory_connections
from strongbox.services.host.disk_failures import read_disk_failures
from strongbox.services.host.service_state import RELOAD_S, measure_disk_usage
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.client_certificates import build_revocation_scope, list_certificates_in_use
from strongbox.wiring.membership import Membership, Standing, classify_hosts, select
from strongbox.wiring.membership_evidence import BrokerUnit, build_evidence
from strongbox.wiring.prechecks.stale_folder import describe_newer_commit
from strongbox.wiring.service_wiring import CONTROLLER_WIRING, KAFKA_WIRING
from strongbox.workflows.renewal_timer import RenewalTimer
from strongbox.workflows.status import pending_work
from strongbox.workflows.status.findings import ClusterStatus, HostStatus, QuorumStatus
from strongbox.workflows.status.keystore_state import KeystoreReview, review_keystores
from strongbox.workflows.status.service_state import (
    ObservedHost,
    describe_quorums,
    describe_service,
    has_unloaded_stores,
)

_LIMIT_S = 30
_NO_ARCHIVE = "pending restarts were not looked for, as an archive and its digest are missing"


@dataclass(frozen=True)
class _Survey:
    """The hosts' replies.

    :param cluster: in the phase of a migration that its hosts are in.
    :param unfinished: a migration or takeover, as a description and a command.
    :param ssh_errors: why no connection was made, by host.
    :param probe_errors: why a connected host was not read, by host.
    :param dead: the hosts whose SSH error is no fault of the operator's login.
    """

    cluster: Cluster
    unfinished: Sequence[tuple[str, str]]
    contexts: Mapping[str, HostContext]
    observed: Mapping[str, ObservedHost]
    ssh_errors: Mapping[str, str]
    probe_errors: Mapping[str, str]
    dead: Collection[str]

    @property
    def services(self) -> list[HostContext]:
        return [service for context in self.contexts.values() for service in context.services]

    @property
    def unread(self) -> set[str]:
        """The hosts that may be up, but could not be inspected."""
        if not self.observed:  # the cause may as well be in the operator's network
            return {*self.cluster.nodes}
        return self.cluster.nodes.keys() - self.observed - {*self.dead}


@dataclass(frozen=True)
class _Drift:
    """How the folder and the hosts differ, apart from keystores and pending restarts."""

    notes: Sequence[str] = ()
    is_folder_outdated: bool = False
    has_outdated_files: bool = False


@dataclass(frozen=True)
class _Rotation:
    """The unfinished rotations of CAs; see the fields of `ClusterStatus`."""

    cas: Sequence[str]
    awaits_chain: bool
    awaits_siem: tuple[str, str] | None


def collect_status(inventory: str, now: datetime.datetime, connect_s: int) -> ClusterStatus:
    """Return the state of the hosts, the quorum, the partitions and the certificates.

    :param connect_s: how long a host may take to accept a connection.
    """
    # 1. Ask the hosts.
    with open_inventory_connections(inventory, connect_s) as hosts:
        survey = _survey_hosts(hosts)
        cluster, contexts, observed = survey.cluster, survey.contexts, survey.observed
        states = _describe_services(hosts, survey)
        quorums = describe_quorums(cluster, observed, survey.unread)
        report = _poll_partitions(hosts, contexts, states, quorums)
        states = _add_broker_details(survey, states, report)
        revoked_by_host = {name: host.stores.revocations for name, host in observed.items()}
        revocations = plan_revocations(build_revocation_scope(cluster), revoked_by_host, now)
        members = _read_members(hosts, contexts, states, report)
        standings = _classify_members(survey, revocations, members)
        drift = _find_drift(hosts, survey, states, standings)

    # 2. Compare their certificates with the folder.
    tls = cluster.any_host.tls
    cas = cluster_cas.load_cluster_cas(tls.ca_dir, cluster.name)
    issued = issued_client_certs.load_issued_cert_records(cas.folder)
    certificates = [
        *expiry_report.report_ca_certificates(cas, tls, now),
        *expiry_report.report_client_certificates(issued, cas, tls.renew_fraction, now),
    ]
    keystores = review_keystores(contexts, observed, states, cas, now)
    certificates += keystores.certificates

    # 3. Complete each service's state.
    states = _add_quorum_roles(states, quorums)
    states = [keystores.add_to(state) for state in states]
    states = _add_revocation_states(states, revocations, revoked_by_host)

    # 4. Find the work that is left.
    revocation_problems = _list_revocation_problems(revocations, certificates, standings)
    uses = {name: host.stores.uses for name, host in observed.items()}
    rotation = _find_rotation(contexts, cas, keystores, issued, now)
    has_expired_ca = any(cas.is_issuer_expired(name, now) for name in cas.generations)
    notes = [*drift.notes]
    if not all(service.service_role_input.is_software_known for service in survey.services):
        notes.insert(0, _NO_ARCHIVE)
    notes += pending_work.find_work_in_folder(cluster, cas, uses, standings)
    notes += RenewalTimer(cluster.name).describe_failure()
    attempts = [host.stores.renewal_attempt for host in observed.values()]
    notes += find_neglected_renewal(attempts, keystores.certificates, tls, now)
    return ClusterStatus(
        name=cluster.name,
        at=now,
        hosts=states,
        quorums=quorums,
        partitions=report.partitions,
        partitions_problem=report.problem,
        certificates=certificates,
        rotating_cas=rotation.cas,
        unfinished=survey.unfinished,
        missed_renewal=keystores.missed_renewal,
        in_use=list_certificates_in_use(cluster, uses, now, revocations.entries),
        revocation_problems=revocation_problems,
        certificates_problem="" if has_expired_ca else keystores.problem,
        uncommitted=_list_uncommitted_state(cluster),
        notes=notes,
        is_folder_outdated=drift.is_folder_outdated,
        has_outdated_files=drift.has_outdated_files,
        standings=standings,
        awaits_chain=rotation.awaits_chain,
        awaits_siem=rotation.awaits_siem,
    )


# The hosts and their services


def _survey_hosts(hosts: HostConnections) -> _Survey:
    connections = hosts.query_all(hosts.cluster.nodes, lambda _: None)
    ssh_errors = {name: str(error) for name, error in connections.items() if error}
    dead = {name for name, reason in ssh_errors.items() if not advise_on_login_failure(reason)}
    cluster, unfinished = _read_migration(hosts, ssh_errors)
    contexts = {name: get_host_context(cluster, name) for name in cluster.nodes}
    dead_hostnames = {contexts[name].node.common.hostname for name in dead}

    def observe(host: Any) -> ObservedHost:
        return _observe(host, contexts[host.name], dead_hostnames)

    replies: dict[str, ObservedHost | NoResponseError] = {}
    to_ask = cluster.nodes.keys() - ssh_errors
    # A file's age would depend on the host's clock, and on whoever touches the file.
    for _attempt in poll(RELOAD_S, 3):
        replies |= hosts.query_all(to_ask, observe)
        to_ask = {name for name in to_ask if _may_be_reloading(replies[name])}
        to_ask |= _list_unsettled_voters(cluster, _select_observed(replies))
        if not to_ask:
            break
    observed = _select_observed(replies)
    return _Survey(
        cluster=cluster,
        unfinished=unfinished,
        contexts=contexts,
        observed=observed,
        ssh_errors=ssh_errors,
        probe_errors={name: str(reply) for name, reply in replies.items() if name not in observed},
        dead=dead,
    )


def _select_observed(
    replies: Mapping[str, ObservedHost | NoResponseError],
) -> dict[str, ObservedHost]:
    return {name: reply for name, reply in replies.items() if isinstance(reply, ObservedHost)}


def _read_migration(
    hosts: HostConnections, unreachable: Collection[str]
) -> tuple[Cluster, list[tuple[str, str]]]:
    """Return the cluster in the phase that its hosts are in, and what is unfinished."""
    cluster = hosts.cluster
    unfinished = []
    if cluster.joins:
        unfinished.append(("the takeover is not finished", "see `strongbox help adopt`"))
    if not cluster.is_migrating_to_kraft:
        return cluster, unfinished

    def read_phases(group: Mapping[str, DeclaredHost]) -> list[migration.MigrationPhase]:
        nodes = {name: node for name, node in group.items() if name not in unreachable}
        found = hosts.read_server_properties(nodes, migration.PROPERTIES, _LIMIT_S)
        return [migration.node_migration_phase(item) for item in found.values() if item]

    controllers, brokers = read_phases(cluster.controllers), read_phases(cluster.brokers)
    if cluster.nodes.keys() <= {*unreachable}:
        return cluster, unfinished
    phase = migration.cluster_migration_phase(controllers, brokers)
    reached = migration.describe_configured_phase(phase, brokers)
    problem = f"the migration to KRaft is not finished: {reached}"
    unfinished.append((problem, "see `strongbox help kraft-migration`"))
    return replace(cluster, migration=phase), unfinished


def _observe(host: Any, context: HostContext, dead: Collection[str]) -> ObservedHost:
    """Read a host in one call.

    :param dead: the host names that its probes must not contact.
    """
    mounts = [volume.mount for volume in context.volumes.desired_volumes]
    log_dirs = context.broker.log_dirs if context.broker else ()
    folders = ["/", context.root, *mounts, *log_dirs]
    unit_files = {unit: f"/etc/systemd/system/{unit}.service" for unit in context.node.units}
    queries: tuple[HostQuery[Any], ...] = (
        make_paths_probe([*unit_files.values()]),
        make_volumes_probe(context.volumes),
        make_keystores_probe(context.certificates),
        *(_make_service_probe(service, dead) for service in context.services),
    )
    usage = host_call(measure_disk_usage, folders).within(_LIMIT_S)
    calls = (*map(_as_call, queries), usage, host_call(read_clock).within(_LIMIT_S))
    asked_at = time.time()
    paths, volumes, stores, *services, disk_percent, clock = run_calls(host, *calls)
    absent = {path for path, state in paths.items() if state.kind is PathKind.ABSENT}
    return ObservedHost(
        volumes=volumes,
        services=dict(zip(context.node.units, services, strict=True)),
        stores=stores,
        disk_percent=disk_percent,
        absent_units=[unit for unit, file in unit_files.items() if file in absent],
        clock_ahead_s=round(offset_beyond_round_trip(clock.seconds, asked_at)),
    )


def _make_service_probe(service: HostContext, dead: Collection[str]) -> HostQuery[Any]:
    node = service.service_role_input
    if service.controller:
        brokers = {
            key: address
            for key, address in node.quorum.brokers.items()
            if _exclude([address], dead)
        }
        quorum = replace(node.quorum, servers=_exclude(node.quorum.servers, dead), brokers=brokers)
        node = replace(node, quorum=quorum)
    return service.service.lifecycle.make_probe(node)


def _as_call(query: HostQuery[Any]) -> HostCall[Any]:
    return query.call.within(_LIMIT_S)


def _exclude(servers: Collection[str], hostnames: Collection[str]) -> tuple[str, ...]:
    return tuple(server for server in servers if server.rpartition(":")[0] not in hostnames)


def _may_be_reloading(reply: ObservedHost | NoResponseError) -> bool:
    """Return whether a responsive service has yet to load its keystores or revocations."""
    return isinstance(reply, ObservedHost) and any(
        has_unloaded_stores(state)
        or describe_unenforced_revocations(reply.stores.revocations, [unit])
        for unit, state in reply.services.items()
        if state.running and not state.silent
    )


def _list_unsettled_voters(cluster: Cluster, observed: Mapping[str, ObservedHost]) -> set[str]:
    """Return the members of each quorum that is out of sync, although all of them run."""
    unsettled: set[str] = set()
    for quorum in describe_quorums(cluster, observed, unread=()):
        if len(quorum.in_sync) >= len(quorum.members):
            continue
        if all(
            name in observed and observed[name].services[quorum.unit].running
            for name in quorum.members
        ):
            unsettled.update(quorum.members)
    return unsettled


def _describe_services(hosts: HostConnections, survey: _Survey) -> list[HostStatus]:
    """Return a state for each of `_Survey.services`, in that order."""
    states = []
    for service in survey.services:
        if service.name in survey.observed:
            state = describe_service(service, survey.observed[service.name])
        else:
            state = _describe_unread_service(service, survey)
        states.append(_add_failed_proof(state, hosts))
    return _add_failed_disks_of_unread_hosts(hosts, survey, states)


def _add_failed_disks_of_unread_hosts(
    hosts: HostConnections, survey: _Survey, states: Sequence[HostStatus]
) -> list[HostStatus]:
    """Ask the hosts whose probes failed only for their records, as a dead disk may be the cause."""
    replies = hosts.query_all(
        survey.probe_errors, host_call(read_disk_failures).within(_LIMIT_S).run_on
    )
    completed = []
    for state in states:
        reply = replies.get(state.name)
        if isinstance(reply, tuple):
            state = replace(state, disk_failures=[it for it in reply if it.unit == state.unit])
        completed.append(state)
    return completed


def _describe_unread_service(service: HostContext, survey: _Survey) -> HostStatus:
    name, unit = service.name, service.node.unit
    ssh_error = survey.ssh_errors.get(name, "")
    if fix := advise_on_login_failure(ssh_error):
        return HostStatus(name, unit, unknown=f"the SSH login failed: {ssh_error}", login_fix=fix)
    return HostStatus(name, unit, unreachable=ssh_error, unknown=survey.probe_errors.get(name, ""))


def _add_failed_proof(state: HostStatus, hosts: HostConnections) -> HostStatus:
    pin = get_pin(hosts.state.inventory.get_host(state.name))
    if not (pin and pin.refusal):
        return state
    if pin.claims_locked:
        return replace(state, unknown="", locked_volumes=[MAIN])
    fix = "\n".join(pin.refusal.advice)
    return replace(state, unknown=pin.refusal.reasons[state.name], identity_fix=fix)


def _add_quorum_roles(
    states: Sequence[HostStatus], quorums: Sequence[QuorumStatus]
) -> list[HostStatus]:
    roles = {}
    for quorum in quorums:
        for name in quorum.in_sync:
            roles[name, quorum.unit] = "follower"
        roles[quorum.leader, quorum.unit] = "leader"
    return [replace(state, role=roles.get((state.name, state.unit), "")) for state in states]


# The partitions


def _poll_partitions(
    hosts: HostConnections,
    contexts: Mapping[str, HostContext],
    states: Collection[HostStatus],
    quorums: Sequence[QuorumStatus],
) -> ClusterReport:
    """Read the partitions unless a quorum is lost, and again while they may be catching up."""
    report = ClusterReport(None)
    if any(quorum.is_known and not quorum.leader for quorum in quorums):
        return report
    for _attempt in poll(RELOAD_S, 3):
        report = _read_partitions(hosts, contexts, states)
        if not _may_be_catching_up(report, states):
            break
    return report


def _read_partitions(
    hosts: HostConnections, contexts: Mapping[str, HostContext], states: Collection[HostStatus]
) -> ClusterReport:
    def list_failed_hostnames(unit: str) -> set[str]:
        return {
            contexts[state.name].node.common.hostname
            for state in states
            if state.unit == unit
            and state.service != "running"
            and (state.has_hung_disk or not state.unknown)
        }

    failed_brokers = list_failed_hostnames(KAFKA_WIRING.unit)
    failed_controllers = list_failed_hostnames(CONTROLLER_WIRING.unit)
    unread = {state.name for state in states if state.unknown}
    brokers = {
        name: context.broker
        for name, context in contexts.items()
        if context.broker
        and context.node.common.hostname not in failed_brokers
        and name not in unread
    }

    def read(host: Any) -> ClusterReport:
        access = build_broker_access(brokers[host.name])
        access = replace(
            access,
            connection=access.connection.to(*_exclude(access.connection.servers, failed_brokers)),
            controllers=_exclude(access.controllers, failed_controllers),
        )
        call = host_call(read_partition_state, access).within(_LIMIT_S)
        report = build_cluster_report(call.run_on(host))
        if _may_be_catching_up(report, states):
            with suppress(HostCallError):  # they then count as out of sync
                added = host_call(list_added_replicas, access.connection).within(_LIMIT_S)
                report = _without_unfinished_replicas(report, added.run_on(host))
        return report

    try:
        return hosts.query_first_available([*brokers][:2], read)[1]
    except NoResponseError as error:
        return ClusterReport(None, problem=str(error).partition("\n")[0])


def _may_be_catching_up(report: ClusterReport, states: Collection[HostStatus]) -> bool:
    """Return whether partitions are out of sync, although all brokers run."""
    if any(state.service != "running" for state in states if state.unit == KAFKA_WIRING.unit):
        return False
    return any(
        partition.leader is None or len(partition.isr) < len(partition.replicas)
        for partition in report.partitions or ()
    )


def _without_unfinished_replicas(
    report: ClusterReport, added: Mapping[str, Collection[int]]
) -> ClusterReport:
    """Leave out the replicas that a reassignment is still copying, as Kafka's own metric does."""
    partitions = []
    for partition in report.partitions or ():
        copying = {*added.get(str(partition), ())} - partition.isr
        replicas = tuple(replica for replica in partition.replicas if replica not in copying)
        partitions.append(replace(partition, replicas=replicas))
    return replace(report, partitions=partitions)


def _add_broker_details(
    survey: _Survey, states: Sequence[HostStatus], report: ClusterReport
) -> list[HostStatus]:
    """Add the broker IDs, and redo the advice on refused volumes, which depends on the replicas."""
    completed = []
    for service, state in zip(survey.services, states, strict=True):
        if state.volume_problems:
            state = describe_service(service, survey.observed[state.name], report.partitions or ())
        broker_id = service.broker.settings.broker_id if service.broker else None
        completed.append(replace(state, broker_id=broker_id))
    return completed


# Membership and revocations


def _read_members(
    hosts: HostConnections,
    contexts: Mapping[str, HostContext],
    states: Collection[HostStatus],
    report: ClusterReport,
) -> BrokerMembers | None:
    """Return the cluster's brokers; their addresses are read only if one is not declared."""
    if report.partitions is None or hosts.cluster.joins:  # a takeover has undeclared brokers
        return None
    with_replicas = sorted({broker for item in report.partitions for broker in item.replicas})
    # The report has a rack for each live broker.
    if report.racks.keys() <= hosts.cluster.broker_hosts_by_id.keys():
        return BrokerMembers({}, with_replicas)

    def read(host: Any) -> Any:
        return _as_call(make_members_probe(contexts[host.name].brokers[host.name])).run_on(host)

    serving = [
        state.name
        for state in states
        if state.unit == KAFKA_WIRING.unit and state.service == "running"
    ]
    members: BrokerMembers | None = None
    with suppress(NoResponseError):
        members = hosts.query_first_available(serving[:2], read)[1]
    return members or BrokerMembers(dict.fromkeys(report.racks, ""), with_replicas)


def _classify_members(
    survey: _Survey, revocations: RevocationPlan, members: BrokerMembers | None
) -> list[Standing]:
    cluster = survey.cluster
    units = {}
    for name in survey.observed.keys() & cluster.brokers.keys():
        host = survey.observed[name]
        volumes = survey.contexts[name].volumes.desired_volumes
        mounts = (host.volumes.get_disk(volume.name).mount_point for volume in volumes)
        units[name] = BrokerUnit(
            cast(ObservedBroker, host.services[KAFKA_WIRING.unit]),
            is_installed=KAFKA_WIRING.unit not in host.absent_units,
            has_unmounted_volume=any(mount.state != "mounted" for mount in mounts),
        )
    return classify_hosts(build_evidence(cluster, revocations.removed, members, units))


def _add_revocation_states(
    states: Sequence[HostStatus], plan: RevocationPlan, by_host: Mapping[str, HostRevocations]
) -> list[HostStatus]:
    completed = []
    for state in states:
        on_host = by_host.get(state.name)
        if on_host and state.name in plan.scope.hosts:
            state = replace(
                state,
                missed_revocations=plan.plan_host(state.name, on_host)[0],
                unenforced_revocations=describe_unenforced_revocations(on_host, [state.unit]),
            )
        completed.append(state)
    return completed


def _list_revocation_problems(
    plan: RevocationPlan, certificates: Sequence[CertificateStatus], standings: Sequence[Standing]
) -> list[str]:
    """Return the refused revocations, the members' revoked certificates, and what is stale."""
    stale = [*plan.stale]
    if select(standings, Membership.REVOKED_ELSEWHERE):  # a finding of its own
        stale.remove(plan.unanchored)
    members = {standing.name for standing in select(standings, Membership.MEMBER)}
    revoked = [
        f"the certificate {item.name} on {item.host} is revoked: find out who listed it, then run "
        f"{expiry_report.RENEW} --rotate leaf --rotate-again-after-minutes 0"
        for item in certificates
        if item.host in members
        and item.certificate
        and is_certificate_revoked(item.certificate, plan.entries)
    ]
    return [*plan.problems, *revoked, *stale]


# The folder


def _find_drift(
    hosts: HostConnections,
    survey: _Survey,
    states: Sequence[HostStatus],
    standings: Sequence[Standing],
) -> _Drift:
    """Find out whether the folder is behind the hosts, or else the hosts behind the folder."""
    newer_commit = describe_newer_commit(
        lambda query: hosts.query_all(survey.observed, _as_call(query).run_on)
    )
    if select(
        standings, Membership.REVOKED_ELSEWHERE
    ):  # by another clone, and a finding of its own
        return _Drift(is_folder_outdated=True)
    if newer_commit:
        return _Drift([newer_commit], is_folder_outdated=True)
    is_leaving = any(item.name and item.membership is not Membership.MEMBER for item in standings)
    if survey.unfinished or is_leaving:
        # The hosts are in different phases, or site.py would undo a removal.
        return _Drift()
    files = pending_work._compare_files(hosts, survey.contexts, states)
    services = (state for host in survey.observed.values() for state in host.services.values())
    notes = files.format_notes() + pending_work.find_unfinalised_upgrade(states, services)
    return _Drift(notes, has_outdated_files=bool(files.outdated))


def _find_rotation(
    contexts: Mapping[str, HostContext],
    cas: ClusterCas,
    keystores: KeystoreReview,
    issued: Sequence[ClientIdentity],
    now: datetime.datetime,
) -> _Rotation:
    declared = {name: contexts[name].certificates for name in keystores.stores}
    rotations = build_ca_rotation_states(cas, declared, keystores.stores, issued, now)
    rotating = [name for name in cas.generations if cas.is_rotating(name)]
    awaited = {
        client for name in rotating for client in rotations[name].clients_blocking_rotation()
    }
    newest = cas.generations[CaName.CLUSTER][-1]
    return _Rotation(
        cas=[*map(str, rotating)],
        awaits_chain=COMPANY_ROOT in awaited,
        awaits_siem=(newest.id, str(newest.path)) if SIEM in awaited else None,
    )


def _list_uncommitted_state(cluster: Cluster) -> dict[str, list[str]]:
    """Return the folders that cannot be recreated, and have changes which Git does not have."""
    anchor = locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    backups = sorted({Path(node.custody.records_dir) for node in cluster.nodes.values()})
    by_root: dict[str, list[str]] = {}
    folders = list_uncommitted([cluster.ca_folder, anchor, *backups])
    if anchor in folders:  # it lists hosts, which other clones would take for removed ones
        folders += list_uncommitted([Path("inventories")])
    for folder in folders:
        root, path = find_work_tree(folder), folder.resolve()
        if root == find_work_tree(Path()):
            by_root.setdefault("", []).append(os.path.relpath(path))
        else:
            by_root.setdefault(str(root), []).append(str(path))
    return by_root
