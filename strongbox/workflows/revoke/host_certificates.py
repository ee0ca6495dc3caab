"""Revokes the certificates of a host or connector, and has every server confirm that.

Each subject gets one entry, for all certificates that were issued until now, except those in the
declared hosts' keystores. So no record of them is needed, and a later host may reuse the name.
"""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cryptography import x509

from strongbox.engine.call_format import NoResponseError
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.host_calls import HostCall, advise_making_reachable, host_call, run_calls
from strongbox.engine.host_identity import get_pin, list_pin_paths
from strongbox.engine.run_session import LOCK
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate
from strongbox.pki import (
    certified_hosts,
    cluster_cas,
    issued_client_certs,
    revoked_hosts,
    trust_anchor,
)
from strongbox.pki.certificate_profiles import CLOCK_SKEW
from strongbox.pki.host.revocation_entry import RevocationEntry, parse_revocation_entry
from strongbox.pki.revoked_certificates import (
    RevokedCertificatesError,
    add_revoked_certificates,
)
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.access.operations import make_access_change_call, query_access_listing
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.stored_revocations import encode_revocations
from strongbox.roles.controller.facts import make_quorum_probe
from strongbox.roles.kafka.shell_commands import make_members_probe
from strongbox.roles.tls.certificates_in_use import infer_use_issue_time
from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
from strongbox.roles.tls.host.certificate_uses import CertificateUse, read_certificate_uses
from strongbox.roles.tls.host.clock_probe import read_clock
from strongbox.roles.tls.host.revocation_file import HostRevocations, read_host_revocations
from strongbox.roles.tls.host.run_lock import is_locked
from strongbox.roles.tls.keystore_diff import is_issued_by
from strongbox.roles.tls.revocation_plan import (
    RevocationPlan,
    describe_unenforced_revocations,
    plan_revocations,
)
from strongbox.services.broker_confirmation import is_new_host_error
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.access import build_broker_connections, can_store_revocations
from strongbox.wiring.client_certificates import build_revocation_scope, format_worker_subject
from strongbox.wiring.former_hosts import find_departures, locate_cluster_anchor, record_revocation
from strongbox.wiring.membership import Membership, classify_hosts
from strongbox.wiring.membership_evidence import build_evidence

if TYPE_CHECKING:  # importing it monkey-patches the standard library
    from strongbox.runtime.cli_host_queries import HostConnections

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address
_LIMIT_S = 60
_READ = (
    host_call(read_host_revocations).within(_LIMIT_S),
    host_call(read_certificate_uses).within(_LIMIT_S),
    host_call(read_clock).within(_LIMIT_S),
)
_MAX_HOSTS_TRIED = 3
_SITE = "strongbox run site"
UNCHANGED = "Nothing was changed"
ROTATE = "strongbox run rotate-certs --rotate ca"
_FINISH_REMOVAL = (
    "run `git pull`, or finish its removal. If it is an intruder, add --force to `strongbox "
    f"revoke`. {UNCHANGED}"
)


class RevokeError(OperatorError):
    """A revocation, or the lifting of one, was refused or is incomplete. The message includes the
    fix.
    """


class _StillMemberError(RevokeError):
    """Kafka's metadata has a server that the revocation may cut off."""


class _StillUsedError(RevokeError):
    """Somebody uses a certificate that the revocation would cover."""


@dataclass(frozen=True)
class RevocationTarget:
    """What is revoked.

    :param name: a host's ``common_hostname``, or a connector's name.
    :param subjects: those that are revoked, or else nothing is.
    :param shared: those of all workers, of which a host may have had a copy.
    :param is_removed_host: the inventory lacks it, but the cluster may still have it.
    :param is_in_run: a deploy revokes it. That has the hosts' locks, but nobody has named the host.
    """

    name: str
    subjects: Sequence[str]
    shared: Sequence[str] = ()
    is_removed_host: bool = False
    is_in_run: bool = False


@dataclass(frozen=True)
class RevocationOutcome:
    """What `revoke_target` has done.

    :param kept: the revoked subjects, each with its certificates that stay valid.
    :param failures: a line for each host that has not confirmed.
    :param problems: a line for each refused list or CRL.
    :param is_known: a broker or the trust anchor knew the name.
    """

    kept: Mapping[str, Sequence[x509.Certificate]]
    failures: Sequence[str]
    problems: Sequence[str]
    warnings: Sequence[str]
    is_known: bool


@dataclass(frozen=True)
class _HostReport:
    """The results of `_READ` on one host.

    :param uses: the certificates with which clients have connected, if it is a broker.
    :param clock_s: its time, in seconds since the epoch.
    """

    revocations: HostRevocations
    uses: Sequence[CertificateUse]
    clock_s: float


def revoke_target(
    hosts: HostConnections,
    target: RevocationTarget,
    skipped: Collection[str],
    now: datetime.datetime,
    *,
    force: bool = False,
    dry: bool = False,
) -> RevocationOutcome:
    """Add the entries to the trust anchor and to the hosts.

    :param now: a time before the hosts are read, so that a later run issues later certificates.
    :raises RevokeError: before any change, if the cluster may still need the certificates.
    """
    cluster = hosts.cluster
    applications = {
        format_worker_subject(cluster, name) for name in list_applications(cluster, now)
    }
    kept, warnings = _select_kept_certificates(hosts, target, skipped, applications)
    entries = {_make_entry(subject, kept[subject], now) for subject in kept}

    scope = build_revocation_scope(cluster)
    replies = hosts.query_all(scope.hosts, _read_host_report)
    reports = {name: reply for name, reply in replies.items() if isinstance(reply, _HostReport)}
    _require_right_clock([report.clock_s for report in reports.values()], now)
    uses = [use for name in reports.keys() & scope.brokers for use in reports[name].uses]
    if not force:
        _require_no_longer_needed(hosts, target, entries, uses, reachable=reports)

    on_hosts = {name: report.revocations for name, report in reports.items()}
    if not any(revocations.is_damaged for revocations in on_hosts.values()):
        scope = replace(scope, crls={})  # CRLs are needed only for a repair
    assert scope.anchor
    is_listed = target.name in trust_anchor.list_subjects(scope.anchor, certified_hosts.KIND)
    if not dry:
        revoked_hosts.add_revoked_host(scope.anchor, target.name, entries)
    plan = plan_revocations(scope, on_hosts, now)
    failures = []
    if not dry:
        failures = deliver_revocations(hosts, plan, on_hosts, replies, skipped)
        record_revocation(cluster, target.name, {*kept, *applications.intersection(target.shared)})

    unused_pin = _find_unused_pin(hosts, target.name) if target.is_removed_host else None
    if unused_pin:
        warnings.append(
            f"{target.name} is still pinned, so a run would trust that machine if it were "
            f"listed again: delete {unused_pin}"
        )
    was_used = any(use.subject in target.subjects for use in uses)
    return RevocationOutcome(
        kept=kept,
        failures=failures,
        problems=plan.problems,
        warnings=warnings,
        is_known=is_listed or bool(unused_pin) or was_used,
    )


def _read_host_report(host: Any) -> _HostReport:
    revocations, uses, clock = run_calls(host, *_READ)
    return _HostReport(revocations, uses, clock.seconds)


def _require_no_longer_needed(
    hosts: HostConnections,
    target: RevocationTarget,
    entries: Collection[RevocationEntry],
    uses: Sequence[CertificateUse],
    reachable: Collection[str],
) -> None:
    """Refuse entries that may cut off a client, server or worker. ``--force`` skips this."""
    _require_no_other_user(hosts.cluster, entries, uses)
    if _may_be_server(target):
        _require_departed(hosts, target, reachable)
    if target.is_in_run:
        _require_no_unknown_worker(hosts.cluster, entries, uses)


def _may_be_server(target: RevocationTarget) -> bool:
    return target.is_removed_host or bool(target.is_in_run and target.subjects)


def _predict_refusal(hosts: HostConnections, target: RevocationTarget, may_stop_users: bool) -> str:
    """Return why a deploy that is being planned could not revoke a target at its end, or "".

    What cannot be checked yet is no reason, as the deploy may start servers and write keystores.

    :param may_stop_users: the deploy may stop whatever uses the certificates now.
    """
    skipped = hosts.cluster.excluded_down_hosts
    now = datetime.datetime.now(datetime.UTC)
    try:
        if _may_be_server(target):
            _require_departed(hosts, target, hosts.cluster.nodes.keys() - skipped)
        if not may_stop_users:
            revoke_target(hosts, target, skipped, now, dry=True)
    except (_StillMemberError, _StillUsedError) as error:
        return str(error)
    except OperatorError:
        return ""
    return ""


def select_shared_subjects(cluster: Cluster, subjects: Collection[str]) -> list[str]:
    """Return the subjects that are those of all workers, or of a connector."""
    return sorted(
        subject for subject in subjects if subject.endswith(f",OU=clients,O={cluster.name}")
    )


def deliver_revocations(
    hosts: HostConnections,
    plan: RevocationPlan,
    seen: Mapping[str, HostRevocations],
    replies: Mapping[str, object],
    skipped: Collection[str],
) -> list[str]:
    """Add the entries to the folder, the hosts and Kafka's metadata. Return a line for each host
    that has not confirmed.

    :param replies: the first reply or error of each host. Only those in *seen* are asked again.
    """
    failures = []
    try:
        add_revoked_certificates(plan.scope.anchor, plan.entries - plan.anchored)
    except RevokedCertificatesError as error:
        failures.append(str(error))
    names = [name for name in seen if plan.can_rewrite(name, seen[name])]
    results = hosts.query_all(
        names, lambda host: plan.plan_host(host.name, seen[host.name])[1].run_on(host)
    )
    for name, result in {**replies, **seen, **results}.items():
        if name in skipped:
            continue
        if isinstance(result, HostRevocations):
            lines = plan.plan_host(name, result)[0] + describe_unenforced_revocations(result)
            failures += [f"{name}: {line}" for line in lines]
        elif isinstance(result, NoResponseError) and not is_new_host_error(_READ[0], result):
            advice = advise_making_reachable(result)
            failures.append(f"{name}: {result}{advice}. If it is down, add --skip-hosts {name}")
    # Only a server that lacks the entries depends on the metadata.
    lacking = {*plan.scope.sources}.difference(
        name for name, result in results.items() if isinstance(result, HostRevocations)
    )
    problem = _store_in_metadata(hosts, plan, sorted(seen, key=skipped.__contains__))
    if problem and not lacking.isdisjoint(skipped):
        failures.append(
            f"{abbreviate(sorted(lacking.intersection(skipped)))} may accept them after a start, "
            f"as Kafka has not stored the revocation ({problem}): bring up the other brokers and "
            "the controllers or ZooKeeper"
        )
    return failures


def _store_in_metadata(hosts: HostConnections, plan: RevocationPlan, names: Sequence[str]) -> str:
    """Store the entries through the first of these hosts that can. Return why none could, or ""."""
    if not can_store_revocations(hosts.cluster):
        return ""  # the command warns that the takeover's ports check no revocations
    connections = build_broker_connections(hosts.cluster)
    required = encode_revocations(plan.entries)

    def store(host: Any) -> None:
        connection = connections[host.name]
        # Unlike a change, a listing fails at once if the brokers are down.
        if missing := required - query_access_listing(host, connection).stored_revocations:
            make_access_change_call(connection, DesiredAccess(acls=missing)).run_on(host)

    brokers = [name for name in names if name in connections]
    try:
        hosts.query_first_available(brokers[:_MAX_HOSTS_TRIED], store)
    except NoResponseError as error:
        cause = str(error).partition("\n")[0].partition("; run `strongbox run access`")[0]
        return cause or "no broker's host answers"
    return ""


def list_applications(cluster: Cluster, now: datetime.datetime) -> set[str]:
    """Return the principals that may have a bundle with a valid certificate."""
    records = (
        *issued_client_certs.load_issued_cert_records(cluster.ca_folder),
        *issued_client_certs.load_superseded_certificates(cluster.ca_folder, now),
    )
    trusted = TrustedRecords.locate(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    connectors = cluster.all_connectors
    return {
        *(record.principal for record in records),
        *(bundle.partition("/")[0] for bundle in trusted.list_bundle_names()),
        *(name for name, connector in connectors.items() if connector.same_as_certificate),
    }


def _find_unused_pin(hosts: HostConnections, hostname: str) -> Path | None:
    """Return a removed host's pin, unless a declared host has inherited it with its volumes."""
    tls = hosts.cluster.any_host.tls
    data = {
        "common_cluster": hosts.cluster.name,
        "tls_ca_dir": tls.ca_dir,
        "tls_trust_dir": tls.trust_dir,
    }
    (path,) = list_pin_paths(hostname, data)
    in_use = {pin.path for pin in map(get_pin, hosts.state.inventory) if pin}
    return path if path.exists() and path not in in_use else None


def find_holders(cluster: Cluster, subjects: Collection[str]) -> dict[str, dict[str, str]]:
    """Return, by host and base path, the subject of each declared keystore with one of these."""
    holders: dict[str, dict[str, str]] = {}
    for name in cluster.nodes:
        for base, store in get_host_context(cluster, name).certificates.stores.items():
            subject = store.spec.subject.rfc4514_string()
            if subject in subjects:
                holders.setdefault(name, {})[base] = subject
    return holders


def _select_kept_certificates(
    hosts: HostConnections,
    target: RevocationTarget,
    skipped: Collection[str],
    applications: Collection[str],
) -> tuple[dict[str, list[x509.Certificate]], list[str]]:
    """Return the subjects to revoke with their certificates on declared hosts, and warnings."""
    cluster = hosts.cluster
    subjects = [*target.subjects]
    warnings = []
    for subject in target.shared:
        if subject in applications:
            warnings.append(
                f"{subject} stays valid, as an application shares it: to end a worker's copy, run "
                f"`{ROTATE} --rotate-ca clients`"
            )
        else:
            subjects.append(subject)
    holders = find_holders(cluster, subjects)
    replies = hosts.query_all(
        holders, lambda host: _read_loaded(host, cluster, holders, has_lock=target.is_in_run)
    )
    kept: dict[str, list[x509.Certificate]] = {subject: [] for subject in subjects}
    for name, reply in replies.items():
        if isinstance(reply, dict):
            for base, certificate in reply.items():
                subject = holders[name][base]
                if subject in kept:
                    kept[subject].append(certificate)
            continue
        is_needed = any(subject in target.subjects for subject in holders[name].values())
        if is_needed or name not in skipped:
            raise _make_unknown_certificates_error(name, reply, may_be_skipped=not is_needed)
        # A skipped worker still needs its shared certificates, so none of those is revoked.
        kept = {subject: kept[subject] for subject in target.subjects}
        warnings.append(
            f"if {target.name} was a worker, its certificates for Kafka stay valid, as those of "
            f"{name} are unknown: run this again when {name} is back"
        )
    return kept, warnings


def _make_unknown_certificates_error(
    name: str, cause: object, *, may_be_skipped: bool
) -> RevokeError:
    problem = str(cause)
    if isinstance(cause, NoResponseError):
        problem += advise_making_reachable(cause)
    if may_be_skipped:
        problem += f". If it is down, add --skip-hosts {name}"
    return RevokeError(f"the certificates that {name} needs are unknown: {problem}. {UNCHANGED}")


def _as_call(query: HostQuery[Any]) -> HostCall[Any]:
    return query.call.within(_LIMIT_S)


def _read_loaded(
    host: Any, cluster: Cluster, holders: Mapping[str, Mapping[str, str]], has_lock: bool
) -> dict[str, x509.Certificate] | str:
    """Return a holder's certificates by base path, or why its services may use others."""
    context = get_host_context(cluster, host.name)
    service_probes = [
        service.service.lifecycle.make_probe(service.service_role_input)
        for service in context.services
    ]
    calls = map(_as_call, (make_keystores_probe(context.certificates), *service_probes))
    is_deploy_running, report, *states = run_calls(host, host_call(is_locked, LOCK), *calls)
    if is_deploy_running and not has_lock:
        return "a deploy is running there, and may renew them: wait until it has ended"
    for unit, state in zip(context.node.units, states, strict=True):
        if not state.has_current_keystores:
            return f"{unit} has not loaded its current keystores: run `{_SITE}`"
    cas = cluster_cas.load_cluster_cas(cluster.any_host.tls.ca_dir, cluster.name)
    stores = parse_host_keystore_report(report).stores
    certificates = {}
    for base, subject in holders[context.name].items():
        leaf = stores[base].leaf_certificate if base in stores else None
        if leaf is None:
            return f"{base} has no readable keystore: run `{_SITE}`"
        has_subject = leaf.subject.rfc4514_string() == subject
        is_own = any(is_issued_by(leaf, ca) for ca in cas.all_certificates())
        if not ((has_subject and is_own) or context.certificates.is_externally_signed(base)):
            return f"{base} is not its certificate from this folder's CAs: `git pull`, or `{_SITE}`"
        if has_subject:
            certificates[base] = leaf
    return certificates


def _make_entry(
    subject: str, kept: Collection[x509.Certificate], now: datetime.datetime
) -> RevocationEntry:
    """Return an entry that revokes a subject's certificates up to *now*, except those *kept*."""
    serials = sorted({f"{certificate.serial_number:x}" for certificate in kept})
    serials = serials or [revoked_hosts.NO_SERIAL]
    entry = RevocationEntry(subject, "", int(now.timestamp()), tuple(serials))
    if parse_revocation_entry(str(entry)) != entry:  # hosts would drop it
        raise RevokeError(
            f"one entry cannot keep the {len(serials)} certificates of {subject}: run `{ROTATE}` "
            f"instead. {UNCHANGED}"
        )
    return entry


def _require_right_clock(readings: Collection[float], start: datetime.datetime) -> None:
    """A time in the past would spare certificates, and one in the future revoke their successors.

    One host that agrees is enough, so that no other can prevent a revocation.
    """
    earliest = (start - CLOCK_SKEW).timestamp()
    latest = (datetime.datetime.now(datetime.UTC) + CLOCK_SKEW).timestamp()
    if readings and not any(earliest <= reading <= latest for reading in readings):
        raise RevokeError(
            f"this machine's clock differs from the hosts': set it (timedatectl). {UNCHANGED}"
        )


def parse_address(text: str) -> _Address | None:
    try:
        return ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None


def _find_known_addresses(
    nodes: Iterable[DeclaredHost],
    entries: Collection[RevocationEntry],
    uses: Sequence[CertificateUse],
) -> set[_Address | None]:
    """Return the hosts' declared addresses, and those that use a certificate which stays valid."""
    kept = {(entry.subject, serial) for entry in entries for serial in entry.kept}
    addresses = [address for node in nodes for address in node.common.addresses]
    addresses += [use.address for use in uses if (use.subject, use.serial) in kept]
    return {*map(parse_address, addresses)}


def _require_no_other_user(
    cluster: Cluster, entries: Collection[RevocationEntry], uses: Sequence[CertificateUse]
) -> None:
    """Refuse to cut off a worker, connector or application that only a newer folder has."""
    worker_addresses = _find_known_addresses(cluster.connect_workers.values(), entries, uses)
    renewed_subjects = {
        entry.subject for entry in entries if {*entry.kept} - {revoked_hosts.NO_SERIAL}
    }
    for use in uses:
        # A worker's connections outlive a renewal, and then open again with the new certificate.
        is_renewed = (
            use.subject in renewed_subjects and parse_address(use.address) in worker_addresses
        )
        if use.connections and not is_renewed and _is_revoked(use, entries):
            raise _StillUsedError(
                f"{use.address} is connected with certificate {use.serial} of {use.subject}, which "
                "this folder declares nowhere: run `git pull`, or stop it. If it is an intruder, "
                f"add --force to `strongbox revoke`. {UNCHANGED}"
            )


def _require_no_unknown_worker(
    cluster: Cluster, entries: Collection[RevocationEntry], uses: Sequence[CertificateUse]
) -> None:
    """Refuse to cut off a stopped worker that only a newer folder has.

    Brokers remember closed connections for a day. Each removed worker explains one unknown user.
    """
    known_addresses = _find_known_addresses(cluster.nodes.values(), entries, uses)
    earlier_entries = _load_anchored_entries(cluster)
    departures = find_departures(cluster)
    for subject in select_shared_subjects(cluster, {entry.subject for entry in entries}):
        unknown_uses = [
            use
            for use in uses
            if use.subject == subject
            and parse_address(use.address) not in known_addresses
            and not _is_revoked(use, earlier_entries)
        ]
        serials = {use.serial for use in unknown_uses}
        addresses = {use.address for use in unknown_uses}
        # A worker may have had several certificates, or several addresses.
        unknown_workers = min(len(serials), len(addresses))
        removed_workers = sum(subject in departure.subjects for departure in departures)
        if unknown_workers > removed_workers:
            raise _StillUsedError(
                f"{subject} was used from {abbreviate(sorted(addresses))}, which is more workers "
                f"than have left this folder: run `git pull`, or get the newest copy. {UNCHANGED}"
            )


def _load_anchored_entries(cluster: Cluster) -> list[RevocationEntry]:
    entries_by_name = revoked_hosts.load_revoked_hosts(locate_cluster_anchor(cluster))
    return [entry for entries in entries_by_name.values() for entry in entries if entry]


def _is_revoked(use: CertificateUse, entries: Iterable[RevocationEntry]) -> bool:
    issued_at = infer_use_issue_time(use)
    return any(entry.revokes(use.subject, use.serial, issued_at) for entry in entries)


def _require_departed(
    hosts: HostConnections, target: RevocationTarget, reachable: Collection[str]
) -> None:
    """Refuse to cut off a server that has not left the cluster, or that only a newer folder has."""
    cluster = hosts.cluster
    broker_hostnames = {broker.common.hostname for broker in cluster.brokers.values()}
    if cluster.brokers and target.name not in broker_hostnames:
        _require_no_longer_broker(hosts, target, reachable)
    if cluster.controllers and not cluster.are_controllers_idle:
        _require_no_undeclared_voter(hosts, target, reachable)


def _require_no_longer_broker(
    hosts: HostConnections, target: RevocationTarget, reachable: Collection[str]
) -> None:
    members = _query_members(
        hosts,
        names=[name for name in hosts.cluster.brokers if name in reachable],
        make_probe=_make_members_probe,
        suspicion=f"{target.name} may still be among the brokers",
    )
    standings = classify_hosts(build_evidence(hosts.cluster, brokers=members))
    of_target = [standing for standing in standings if standing.hostname == target.name]
    for standing in of_target:
        if standing.is_live:
            raise _StillMemberError(
                f"{target.name} is still the live broker {standing.broker_id}: {_FINISH_REMOVAL}"
            )
    # A broker that is only down may have been left out of the inventory to get a run through.
    may_be_left_out = any(
        standing.membership in (Membership.UNDECLARED, Membership.FOREIGN) for standing in of_target
    )
    if not (target.is_in_run and may_be_left_out):
        return
    for standing in standings:
        if standing.has_replicas and not standing.is_live:
            raise _StillMemberError(
                f"it may be broker {standing.broker_id}, which is down and still has replicas: put "
                f"it back into the inventory, and see `strongbox help scaling`. {UNCHANGED}"
            )


def _make_members_probe(context: HostContext) -> HostQuery[Any]:
    assert context.broker
    return make_members_probe(context.broker)


def _require_no_undeclared_voter(
    hosts: HostConnections, target: RevocationTarget, reachable: Collection[str]
) -> None:
    controllers = hosts.cluster.controllers
    declared_ids = {node.controller.id for node in controllers.values() if node.controller}
    quorum = _query_members(
        hosts,
        names=[name for name in controllers if name in reachable],
        make_probe=lambda context: make_quorum_probe(context.controllers[context.name].quorum),
        suspicion=f"{target.name} may still be among the KRaft voters",
    )
    undeclared_ids = {voter.id for voter in quorum.voters} - declared_ids
    if undeclared_ids:
        raise _StillMemberError(
            f"the inventory lacks the KRaft voter {min(undeclared_ids)}, which may be "
            f"{target.name}: {_FINISH_REMOVAL}"
        )


def _query_members(
    hosts: HostConnections,
    names: Sequence[str],
    make_probe: Callable[[HostContext], HostQuery[Any]],
    suspicion: str,
) -> Any:
    """Return the brokers or voters, as the first of the named hosts that knows them lists them.

    :param suspicion: the beginning of the refusal if none does.
    """

    def read_members(host: Any) -> Any:
        probe = make_probe(get_host_context(hosts.cluster, host.name))
        if members := _as_call(probe).run_on(host):
            return members
        raise NoResponseError("no active controller answers")

    try:
        _, members = hosts.query_first_available(names[:_MAX_HOSTS_TRIED], read_members)
    except NoResponseError as error:
        reason = str(error).partition("\n")[0] or "no host answers"
        raise RevokeError(
            f"{suspicion}, which could not be listed ({reason}): see `strongbox status -i "
            f"INVENTORY` or, if it has left, add --force. {UNCHANGED}"
        ) from None
    return members
