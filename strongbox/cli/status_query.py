"""Observes a cluster for ``strongbox status``: two calls to each host, and one more to a broker.

Hosts query only those that answered over SSH, so that a dead one delays nothing else. A host
whose services are reloading is asked again. So are a quorum and partitions that are out of sync
while all servers run, as that also follows a pause, an election or a new topic.
"""

from __future__ import annotations

import datetime
import os
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.cli import status_notes
from strongbox.cli.certs_query import report_host_keystores
from strongbox.cli.status_findings import ClusterStatus, HostStatus, QuorumStatus
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.file_plan import PathKind
from strongbox.engine.host_calls import HostCall, HostCallError, host_call, run_calls
from strongbox.engine.host_identity import get_pin
from strongbox.engine.operations import make_paths_probe
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.git import find_work_tree
from strongbox.operator_io.uncommitted import list_uncommitted
from strongbox.protocol.polling import poll
from strongbox.roles.controller.facts import ObservedController
from strongbox.roles.kafka.deploy import describe_pending_record_limit
from strongbox.roles.kafka.facts import ClusterReport, ObservedBroker, build_cluster_report
from strongbox.roles.kafka.host.partition_state import BrokerMembers, read_partition_state
from strongbox.roles.kafka.restart_safety import PartitionStatus
from strongbox.roles.kafka.shell_commands import build_broker_access, make_members_probe
from strongbox.roles.migration import plan as migration
from strongbox.roles.moves.host.added_replicas import list_added_replicas
from strongbox.roles.tls import expiry_report
from strongbox.roles.tls.clock_offset import offset_beyond_round_trip
from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
from strongbox.roles.tls.host.clock_probe import read_clock
from strongbox.roles.tls.host.keystore_probe import HostStoresReport
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.keystore_planning import build_desired_stores
from strongbox.roles.tls.missed_renewals import has_missed_renewal, parse_missed_renewals
from strongbox.roles.tls.pki import cluster_cas, issued_client_certs
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.revoked_certificates import is_certificate_revoked
from strongbox.roles.tls.pki.trust_anchor import locate_anchor
from strongbox.roles.tls.plan import StoreDecision, decide_keystore_action
from strongbox.roles.tls.revocation_plan import (
    RevocationPlan,
    describe_unenforced_revocations,
    plan_revocations,
)
from strongbox.roles.tls.rotation.participants import build_ca_rotation_states
from strongbox.roles.tls.rotation.plan import COMPANY_ROOT, SIEM
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.volumes.facts import make_volumes_probe
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.host.volume_setup import is_substituted
from strongbox.roles.volumes.keys.operations import find_header_deviations
from strongbox.roles.volumes.keys.reencrypt import (
    is_reencryption_in_progress,
    needs_recovery_key_readded,
)
from strongbox.roles.volumes.keys.rotation_requests import list_unrotated_keys
from strongbox.roles.volumes.operations import find_size_deviations, plan_or_refuse_volumes
from strongbox.roles.volumes.plan import (
    FOR_A_NEW_HOST,
    VolumeAction,
    is_open_with_other_key,
    needs_unlocking,
)
from strongbox.roles.zookeeper.facts import ObservedZookeeper
from strongbox.roles.zookeeper.restart_safety import ServerMode, parse_server_state
from strongbox.runtime.cli_host_queries import (
    HostConnections,
    NoResponseError,
    open_inventory_connections,
)
from strongbox.runtime.ssh.login_failures import advise_on_login_failure
from strongbox.services.host.service_state import RELOAD_S, ServiceState, measure_disk_usage
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring._membership import Membership, Standing, classify_hosts, select
from strongbox.wiring._membership_evidence import (
    BrokerUnit,
    build_evidence,
    select_disabled_brokers,
)
from strongbox.wiring.client_certificates import build_revocation_scope, list_certificates_in_use
from strongbox.wiring.host_context import CONTROLLER, KAFKA
from strongbox.wiring.stale_folder import describe_newer_commit

_LIMIT_S = 30
_NO_ARCHIVE = "pending restarts were not looked for, as an archive and its digest are missing"


@dataclass(frozen=True)
class _Observed:
    volumes: ObservedVolumes
    services: Mapping[str, ServiceState]
    stores: HostStoresReport
    disk_percent: Mapping[str, int]
    absent_units: Collection[str]
    clock_ahead_s: int


def collect_status(inventory: str, now: datetime.datetime, connect_s: int) -> ClusterStatus:
    """Return the state of the hosts, the quorum, the partitions and the certificates.

    :param connect_s: how long a host may take to accept a connection.
    """
    with open_inventory_connections(inventory, connect_s) as hosts:
        connected = hosts.query_all(hosts.cluster.nodes, lambda _: None)
        failed = {name: str(error) for name, error in connected.items() if error}
        dead = {name for name, reason in failed.items() if not advise_on_login_failure(reason)}
        cluster, unfinished = _read_migration(hosts, failed)
        contexts = {name: get_host_context(cluster, name) for name in cluster.nodes}
        dead_names = {contexts[name].node.common.hostname for name in dead}
        replies: dict[str, _Observed | NoResponseError] = {}
        asked = cluster.nodes.keys() - failed
        # A file's age would depend on the host's clock, and on whoever touches the file.
        for _attempt in poll(RELOAD_S, 3):
            replies |= hosts.query_all(
                asked, lambda it: _observe(it, contexts[it.name], dead_names)
            )
            asked = {name for name in asked if _may_be_reloading(replies[name])}
            asked |= _list_unsettled_voters(cluster, replies)
            if not asked:
                break
        observed = {name: it for name, it in replies.items() if isinstance(it, _Observed)}
        services = [here for context in contexts.values() for here in context.services]
        states = [
            _describe_host(it, observed[it.name])
            if it.name in observed
            else _describe_unread_host(it, failed.get(it.name, ""), str(replies.get(it.name, "")))
            for it in services
        ]
        states = [_add_failed_proof(it, hosts) for it in states]
        # If no host answers, the fault may as well be in the operator's network.
        unread = cluster.nodes.keys() - observed - (dead if observed else set())
        quorums = _describe_quorums(cluster, observed, unread)
        report = ClusterReport(None)
        if all(quorum.leader or not quorum.is_known for quorum in quorums):
            for _attempt in poll(RELOAD_S, 3):
                report = _read_partitions(hosts, contexts, states)
                if not _may_be_catching_up(report, states):
                    break
        states = [
            _describe_host(here, observed[state.name], report.partitions or ())
            if state.volume_problems
            else state
            for here, state in zip(services, states, strict=True)
        ]
        states = [
            replace(state, broker_id=_get_broker_id(here))
            for here, state in zip(services, states, strict=True)
        ]
        lists = {name: item.stores.revocations for name, item in observed.items()}
        revocations = plan_revocations(build_revocation_scope(cluster), lists, now)
        members = _read_members(hosts, contexts, states, report)
        standings = _classify(cluster, observed, revocations, members)
        is_revoked_elsewhere = bool(select(standings, Membership.REVOKED))
        newer = describe_newer_commit(lambda it: hosts.query_all(observed, _as_call(it).run_on))
        notes = [newer] if newer and not is_revoked_elsewhere else []
        is_leaving = any(it.name and it.membership is not Membership.MEMBER for it in standings)
        # Otherwise, the hosts are ahead or in different phases, or site.py would undo a removal.
        if not (newer or unfinished or is_leaving):
            seen = (state for it in observed.values() for state in it.services.values())
            notes += status_notes.find_outdated_files(hosts, contexts, states)
            notes += status_notes.find_unfinalised_upgrade(states, seen)
    settings = cluster.any_host.tls
    cas = cluster_cas.load_cluster_cas(settings.authority_dir, cluster.name)
    issued = issued_client_certs.load_issued_cert_records(cas.folder)
    certificates = [
        *expiry_report.report_ca_certificates(cas, settings, now),
        *expiry_report.report_client_certificates(issued, cas, settings.renew_fraction, now),
    ]
    records = (line for item in observed.values() for line in item.stores.missed_renewals)
    missed, outdated = parse_missed_renewals(records, now), []
    differences, certificates_problem = dict[str, dict[str, StoreDecision]](), ""
    stores: dict[str, Mapping[str, ObservedStore]] = {}
    blockers: dict[tuple[str, str], dict[str, str]] = {}
    incomplete = {state.name for state in states if not _is_mounted_and_installed(state)}
    for name in (name for name in contexts if name in observed.keys() - incomplete):
        declared = contexts[name].certificates
        disk = parse_host_keystore_report(observed[name].stores)
        rows = [*report_host_keystores(name, declared, disk, cas, now)]
        certificates += rows
        stores[name] = disk.stores
        for here, state in zip(services, states, strict=True):
            if here.name == name and state.service in ("stopped", "restarting", "not responding"):
                blockers[name, state.unit] = _find_start_blockers(here, disk.stores)
        blocking = {base for (host, _), it in blockers.items() if host == name for base in it}
        outdated += [name] if has_missed_renewal(declared, disk.stores, missed) else []
        unreported = {
            base: store
            for (base, store), row in zip(disk.stores.items(), rows, strict=True)
            if not row.problem and base not in blocking
        }
        try:
            differences[name] = dict(_compare_stores(declared, unreported, now))
        except OperatorError as error:
            certificates_problem = str(error)
    roles = {(name, it.unit): "follower" for it in quorums for name in it.in_sync}
    roles |= {(it.leader, it.unit): "leader" for it in quorums}
    states = [replace(it, role=roles.get((it.name, it.unit), "")) for it in states]
    states = [_add_outdated_stores(it, differences.get(it.name, {})) for it in states]
    states = [
        replace(it, start_blockers=[*blockers.get((it.name, it.unit), {}).values()])
        for it in states
    ]
    if is_revoked_elsewhere:  # a finding of its own
        revocations.stale.remove(revocations.unanchored)
    member_names = {item.name for item in select(standings, Membership.MEMBER)}
    states = [_add_revocation_state(it, revocations, lists.get(it.name)) for it in states]
    revocations.problems += [
        f"the certificate {it.name} on {it.host} is revoked: find out who listed it, then run "
        f"{expiry_report.RENEW} --data rotate=leaf --data rotate_again_after_minutes=0"
        for it in certificates
        if it.host in member_names
        and it.certificate
        and is_certificate_revoked(it.certificate, revocations.entries)
    ]
    uses = {name: item.stores.uses for name, item in observed.items()}
    read = {name: contexts[name].certificates for name in stores}
    rotations = build_ca_rotation_states(cas, read, stores, issued, now)
    rotating = [name for name in cas.generations if cas.is_rotating(name)]
    awaited = {it for name in rotating for it in rotations[name].clients_blocking_rotation()}
    newest = cas.generations[CaName.CLUSTER][-1]
    has_expired_ca = any(cas.is_issuer_expired(name, now) for name in cas.generations)
    is_software_known = all(it.service_role_input.is_software_known for it in services)
    notes += status_notes.find_work_in_folder(cluster, cas, uses, standings)
    return ClusterStatus(
        name=cluster.name,
        at=now,
        hosts=states,
        quorums=quorums,
        partitions=report.partitions,
        partitions_problem=report.problem,
        certificates=certificates,
        rotating_cas=[*map(str, rotating)],
        unfinished=unfinished,
        missed_renewal=outdated,
        in_use=list_certificates_in_use(cluster, uses, now, revocations.entries),
        revocation_problems=[*revocations.problems, *revocations.stale],
        certificates_problem="" if has_expired_ca else certificates_problem,
        uncommitted=_list_uncommitted_state(cluster),
        notes=notes if is_software_known else [_NO_ARCHIVE, *notes],
        is_folder_outdated=bool(newer) or is_revoked_elsewhere,
        standings=standings,
        awaits_chain=COMPANY_ROOT in awaited,
        awaits_siem=(newest.id, str(newest.path)) if SIEM in awaited else None,
    )


def _read_members(
    hosts: HostConnections,
    contexts: Mapping[str, HostContext],
    states: Collection[HostStatus],
    report: ClusterReport,
) -> BrokerMembers | None:
    """Return the cluster's brokers; their addresses are read only if one is not declared."""
    if report.partitions is None or hosts.cluster.joins:  # a takeover has undeclared brokers
        return None
    with_replicas = sorted({broker for it in report.partitions for broker in it.replicas})
    # The report has a rack for each live broker.
    if report.racks.keys() <= hosts.cluster.broker_hosts_by_id.keys():
        return BrokerMembers({}, with_replicas)

    def read(host: Any) -> Any:
        return _as_call(make_members_probe(contexts[host.name].brokers[host.name])).run_on(host)

    serving = [it.name for it in states if it.unit == KAFKA.unit and it.service == "running"]
    members: BrokerMembers | None = None
    with suppress(NoResponseError):
        members = hosts.query_first_available(serving[:2], read)[1]
    return members or BrokerMembers(dict.fromkeys(report.racks, ""), with_replicas)


def _classify(
    cluster: Cluster,
    observed: Mapping[str, _Observed],
    revocations: RevocationPlan,
    members: BrokerMembers | None,
) -> list[Standing]:
    units = {}
    for name in observed.keys() & cluster.brokers.keys():
        seen, volumes = observed[name], get_host_context(cluster, name).volumes
        mounts = (seen.volumes.get_disk(it.name).mount_point for it in volumes.desired_volumes)
        units[name] = BrokerUnit(
            seen.services[KAFKA.unit],
            is_installed=KAFKA.unit not in seen.absent_units,
            has_unmounted_volume=any(it.state != "mounted" for it in mounts),
        )
    disabled = select_disabled_brokers(cluster, units)
    return classify_hosts(build_evidence(cluster, revocations.removed, members, disabled))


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


def _compare_stores(
    declared: HostCertificates, seen: Mapping[str, ObservedStore], now: datetime.datetime
) -> Iterator[tuple[str, StoreDecision]]:
    """Yield the name of each of these stores that a deploy would change, and how."""
    desired = build_desired_stores(declared, now)
    for base, store in seen.items():
        decision = decide_keystore_action(store, desired[base], now)
        if not decision.is_up_to_date:
            yield base.rpartition("/")[2], decision


def _find_start_blockers(here: HostContext, seen: Mapping[str, ObservedStore]) -> dict[str, str]:
    """Return, by base path, why a service cannot load a keystore and its truststore.

    If both are missing, they may only be newly declared, and the service then starts without them.
    """
    needed, blockers = here.service_role_input.keystore_and_truststore_files, {}
    for base, store in seen.items():
        paths = here.certificates.get_store_paths(base)
        is_incomplete = bool(store.chain) != bool(store.trusted) and not store.left_over
        if is_incomplete and paths.keystore in needed:
            lost = f"truststore {paths.truststore}" if store.chain else f"keystore {paths.keystore}"
            blockers[base] = f"its {lost} is missing or unreadable"
    return blockers


def _add_outdated_stores(host: HostStatus, stores: Mapping[str, StoreDecision]) -> HostStatus:
    lines = [(f"keystore {name} is outdated: {it}", it.waits) for name, it in stores.items()]
    is_faulty = any(it.shows_fault for it in stores.values())
    return replace(host, outdated_stores=lines, has_faulty_store=is_faulty)


def _has_unloaded_stores(state: ServiceState) -> bool:
    """A missing file also changes the stores' digest, but is nothing to load."""
    return state.askable and not state.has_current_keystores


def _may_be_reloading(reply: _Observed | NoResponseError) -> bool:
    """Return whether a responsive service has yet to load its keystores or revocations."""
    return isinstance(reply, _Observed) and any(
        _has_unloaded_stores(state)
        or describe_unenforced_revocations(reply.stores.revocations, [unit])
        for unit, state in reply.services.items()
        if state.running and not state.silent
    )


def _list_unsettled_voters(
    cluster: Cluster, replies: Mapping[str, _Observed | NoResponseError]
) -> set[str]:
    """Return the members of each quorum that is out of sync, although all of them run."""
    observed = {name: it for name, it in replies.items() if isinstance(it, _Observed)}
    return {
        name
        for quorum in _describe_quorums(cluster, observed, ())
        if len(quorum.in_sync) < len(quorum.members)
        and all(
            it in observed and observed[it].services[quorum.unit].running for it in quorum.members
        )
        for name in quorum.members
    }


def _may_be_catching_up(report: ClusterReport, states: Collection[HostStatus]) -> bool:
    """Return whether partitions are out of sync, although all brokers run."""
    return all(it.service == "running" for it in states if it.unit == KAFKA.unit) and any(
        it.leader is None or len(it.isr) < len(it.replicas) for it in report.partitions or ()
    )


def _without_unfinished_replicas(
    report: ClusterReport, added: Mapping[str, Collection[int]]
) -> ClusterReport:
    """Leave out the replicas that a reassignment is still copying, as Kafka's own metric does."""
    partitions = []
    for item in report.partitions or ():
        copying = {*added.get(str(item), ())} - item.isr
        replicas = tuple(it for it in item.replicas if it not in copying)
        partitions.append(replace(item, replicas=replicas))
    return replace(report, partitions=partitions)


def _get_broker_id(here: HostContext) -> int | None:
    return here.broker.settings.broker_id if here.broker else None


def _describe_unread_host(here: HostContext, ssh_error: str, probe_error: str) -> HostStatus:
    if fix := advise_on_login_failure(ssh_error):
        problem = f"the SSH login failed: {ssh_error}"
        return HostStatus(here.name, here.node.unit, unknown=problem, login_fix=fix)
    return HostStatus(here.name, here.node.unit, ssh_error, probe_error)


def _add_failed_proof(host: HostStatus, hosts: HostConnections) -> HostStatus:
    pin = get_pin(hosts.state.inventory.get_host(host.name))
    if not (pin and pin.refusal):
        return host
    fix = "\n".join(pin.refusal.advice)
    return replace(host, unknown=pin.refusal.reasons[host.name], identity_fix=fix)


def _add_revocation_state(
    host: HostStatus, plan: RevocationPlan, seen: HostRevocations | None
) -> HostStatus:
    if not seen or host.name not in plan.scope.hosts:
        return host
    return replace(
        host,
        missed_revocations=plan.plan_host(host.name, seen)[0],
        unenforced_revocations=describe_unenforced_revocations(seen, [host.unit]),
    )


def _is_mounted_and_installed(host: HostStatus) -> bool:
    return not host.has_closed_volume and host.service != "not installed"


def _read_migration(
    hosts: HostConnections, dead: Collection[str]
) -> tuple[Cluster, list[tuple[str, str]]]:
    """Return the cluster in the phase that its hosts are in, and what is unfinished."""
    cluster, unfinished = hosts.cluster, []
    if cluster.joins:
        unfinished.append(("the takeover is not finished", "see `strongbox help adopt`"))
    if not cluster.is_migrating_to_kraft:
        return cluster, unfinished

    def read_phases(group: Mapping[str, DeclaredHost]) -> list[migration.MigrationPhase]:
        nodes = {name: node for name, node in group.items() if name not in dead}
        found = hosts.read_server_properties(nodes, migration.PROPERTIES, _LIMIT_S)
        return [migration.node_migration_phase(item) for item in found.values() if item]

    controllers, brokers = read_phases(cluster.controllers), read_phases(cluster.brokers)
    if cluster.nodes.keys() <= {*dead}:
        return cluster, unfinished
    phase = migration.cluster_migration_phase(controllers, brokers)
    reached = migration.describe_configured_phase(phase, brokers)
    problem = f"the migration to KRaft is not finished: {reached}"
    return replace(cluster, migration=phase), [
        *unfinished,
        (problem, "see `strongbox help kraft-migration`"),
    ]


def _as_call(query: HostQuery[Any]) -> HostCall[Any]:
    call: HostCall[Any] = query.arguments["asked"]
    return call.within(_LIMIT_S)


def _exclude(servers: Collection[str], hostnames: Collection[str]) -> tuple[str, ...]:
    return tuple(server for server in servers if server.rpartition(":")[0] not in hostnames)


def _make_service_probe(here: HostContext, dead: Collection[str]) -> HostQuery[Any]:
    node = here.service_role_input
    if here.controller:
        brokers = {key: it for key, it in node.quorum.brokers.items() if _exclude([it], dead)}
        quorum = replace(node.quorum, servers=_exclude(node.quorum.servers, dead), brokers=brokers)
        node = replace(node, quorum=quorum)
    return here.service.life.make_probe(node)


def _observe(host: Any, here: HostContext, dead: Collection[str]) -> _Observed:
    mounts = [item.mount for item in here.volumes.desired_volumes]
    folders = ["/", here.root, *mounts, *(here.broker.log_dirs if here.broker else ())]
    unit_files = {unit: f"/etc/systemd/system/{unit}.service" for unit in here.node.units}
    queries: tuple[HostQuery[Any], ...] = (
        make_paths_probe([*unit_files.values()]),
        make_volumes_probe(here.volumes),
        make_keystores_probe(here.certificates),
        *(_make_service_probe(item, dead) for item in here.services),
    )
    usage = host_call(measure_disk_usage, folders).within(_LIMIT_S)
    calls = (*map(_as_call, queries), usage, host_call(read_clock).within(_LIMIT_S))
    asked = time.time()
    paths, volumes, stores, *services, disk_percent, clock = run_calls(host, *calls)
    absent = {path for path, state in paths.items() if state.kind is PathKind.ABSENT}
    return _Observed(
        volumes, dict(zip(here.node.units, services, strict=True)), stores, disk_percent,
        [unit for unit, file in unit_files.items() if file in absent],
        round(offset_beyond_round_trip(clock.seconds, asked)),
    )  # fmt: skip


def _describe_host(
    here: HostContext, observed: _Observed, partitions: Sequence[PartitionStatus] = ()
) -> HostStatus:
    """:param partitions: those of the cluster, which show if a broker has the only replica."""
    volumes, broker = here.volumes, here.whole_host.broker
    if broker and any(item.replicas == (broker.settings.broker_id,) for item in partitions):
        volumes = replace(volumes, has_only_copy=True)
    plans = plan_or_refuse_volumes(volumes, observed.volumes)
    state = observed.services[here.node.unit]
    headers = {it: observed.volumes.get_disk(it.volume).header for it in here.volumes.luks_volumes}
    reencrypting = [
        volume
        for volume, header in headers.items()
        if header.claimed == {volume.uuid}
        and (is_reencryption_in_progress(header) or needs_recovery_key_readded(header))
        and not is_substituted(observed.volumes.get_disk(volume.volume), volume.uuid)
        and not is_open_with_other_key(volume.uuid, observed.volumes.get_disk(volume.volume))
    ]
    for volume in reencrypting:
        if observed.volumes.get_disk(volume.volume).mount_point.state == "mounted":
            del plans[volume.volume]  # runs refuse it, but it works
    unrotated = {kind for item in headers.items() for kind in list_unrotated_keys(*item)}
    steps = {name: plan for name, plan in plans.items() if not isinstance(plan, str)}
    service = "running" if state.running else "restarting" if state.under_way else "stopped"
    if state.silent:
        service = "not responding"
    elif here.is_idle:
        service = "idle"
    elif service == "stopped" and here.node.unit in observed.absent_units:
        service = "not installed"
    elif service == "stopped" and not state.enabled and not state.has_data:
        # What a closed volume holds is unknown.
        is_open = not any(isinstance(it, str) or needs_unlocking(it) for it in plans.values())
        service = "not installed" if is_open else service
    key_problems = [
        f"volume {volume.volume!r}: {problem}"
        for volume, header in headers.items()
        if steps.get(volume.volume) == []
        for problem in sorted(
            find_header_deviations(volume, header, here.volumes),
            key=lambda it: it.endswith(FOR_A_NEW_HOST),  # a note must not hide a warning
        )[:1]
    ]
    key_problems += [
        f"volume {name!r}: its open mapping is not authenticated, as {step.why.value}"
        for name, plan in steps.items()
        for step in plan
        if step.action is VolumeAction.AUTHENTICATE
    ]
    return HostStatus(
        here.name, here.node.unit, service=service,
        locked_volumes=[name for name, plan in steps.items() if needs_unlocking(plan)],
        volume_problems=[plan for plan in plans.values() if isinstance(plan, str)],
        key_problems=key_problems, disk_percent=observed.disk_percent,
        has_old_keystores=_has_unloaded_stores(state),
        volume_mounts=[item.mount for item in here.volumes.desired_volumes],
        size_problems=find_size_deviations(here.volumes, observed.volumes),
        reencrypting=[volume.name for volume in reencrypting],
        unrotated_keys=[kind.display_name.split()[0] for kind in sorted(unrotated, reverse=True)],
        clock_ahead_s=observed.clock_ahead_s, pending_change=_describe_pending_change(here, state),
        has_data=state.has_data,
    )  # fmt: skip


def _describe_pending_change(here: HostContext, state: ServiceState) -> str:
    node = here.service_role_input
    if here.is_idle or not state.running:
        return ""
    if isinstance(state, ObservedBroker) and (limit := describe_pending_record_limit(state, node)):
        return limit
    if not here.service.life.needs_restart(state, node):
        return ""
    return f"{here.node.unit} runs with other settings or software than the folder declares"


def _describe_quorums(
    cluster: Cluster, observed: Mapping[str, _Observed], unread: Collection[str]
) -> list[QuorumStatus]:
    """Return the state of each quorum.

    :param unread: hosts that may be up, but could not be inspected.
    """
    services = [(name, it) for name, host in observed.items() for it in host.services.values()]
    quorums = []
    if cluster.zookeepers:
        servers = {
            name: parse_server_state(state.answer)
            for name, state in services
            if isinstance(state, ObservedZookeeper)
        }
        leading = (ServerMode.LEADER, ServerMode.STANDALONE)
        leader = next((name for name, it in servers.items() if it.role in leading), "")
        synced = [name for name, it in servers.items() if it.synced]
        if synced and not leader:  # a follower is only in sync while it has a leader
            leader = "a host that could not be read"
        quorums.append(QuorumStatus("ZooKeeper", [*cluster.zookeepers], synced, leader))
    if cluster.controllers and not cluster.are_controllers_idle:
        names = {node.settings.id: name for name, node in _controllers(cluster).items()}
        views = (it.quorum for _, it in services if isinstance(it, ObservedController))
        synced, leader = [], ""
        if view := next(filter(None, views), None):
            synced = [name for node, name in names.items() if view.is_node_caught_up(node, True)]
            leader = names.get(view.leader, f"node {view.leader}")
        quorums.append(QuorumStatus("KRaft", [*cluster.controllers], synced, leader))
    return [
        replace(
            it, is_known=bool(it.leader) or 2 * len({*it.members} & {*unread}) <= len(it.members)
        )
        for it in quorums
    ]


def _controllers(cluster: Cluster) -> Mapping[str, Any]:
    return get_host_context(cluster, next(iter(cluster.controllers))).controllers


def _read_partitions(
    hosts: HostConnections, contexts: Mapping[str, HostContext], states: Collection[HostStatus]
) -> ClusterReport:
    def list_failed(unit: str) -> set[str]:
        known = (it for it in states if it.unit == unit and not it.unknown)
        down = (it.name for it in known if it.service != "running")
        return {contexts[name].node.common.hostname for name in down}

    failed, unread = list_failed(KAFKA.unit), {it.name for it in states if it.unknown}
    brokers = {
        name: here.broker
        for name, here in contexts.items()
        if here.broker and here.node.common.hostname not in failed and name not in unread
    }

    def read(host: Any) -> ClusterReport:
        access = build_broker_access(brokers[host.name])
        access = replace(
            access, connection=access.connection.to(*_exclude(access.connection.servers, failed)),
            controllers=_exclude(access.controllers, list_failed(CONTROLLER.unit)),
        )  # fmt: skip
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
