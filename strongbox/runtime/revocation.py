"""Revokes the certificates of a host or connector, and has every server confirm that.

Each subject gets one entry, for all certificates that were issued until now, except those in the
declared hosts' keystores. So no record of them is needed, and a later host may reuse the name.
"""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cryptography import x509

from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.host_calls import (
    HostCall,
    NoResponseError,
    advise_making_reachable,
    host_call,
    run_calls,
)
from strongbox.engine.host_identity import get_pin, list_pin_paths
from strongbox.engine.run_session import LOCK
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate
from strongbox.roles.controller.facts import make_quorum_probe
from strongbox.roles.kafka.shell_commands import make_members_probe
from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
from strongbox.roles.tls.host.certificate_uses import CertificateUse, read_certificate_uses
from strongbox.roles.tls.host.clock_probe import read_clock
from strongbox.roles.tls.host.revocation_file import (
    HostRevocations,
    RevocationEntry,
    parse_revocation_entry,
    read_host_revocations,
)
from strongbox.roles.tls.host.run_lock import is_locked
from strongbox.roles.tls.keystore_diff import is_issued_by
from strongbox.roles.tls.pki import (
    certified_hosts,
    cluster_cas,
    issued_client_certs,
    revoked_hosts,
    trust_anchor,
)
from strongbox.roles.tls.pki.certificate_profiles import CLOCK_SKEW
from strongbox.roles.tls.pki.revoked_certificates import (
    RevokedCertificatesError,
    add_revoked_certificates,
    infer_issue_time,
)
from strongbox.roles.tls.pki.trusted_records import TrustedRecords
from strongbox.roles.tls.revocation_plan import (
    RevocationPlan,
    describe_unenforced_revocations,
    plan_revocations,
)
from strongbox.services.broker_confirmation import is_new_host_error
from strongbox.wiring import get_host_context
from strongbox.wiring._membership import Membership, classify_hosts
from strongbox.wiring._membership_evidence import build_evidence
from strongbox.wiring.client_certificates import build_revocation_scope, format_worker_subject
from strongbox.wiring.former_hosts import find_departures, locate_cluster_anchor, record_revocation

if TYPE_CHECKING:  # importing it monkey-patches the standard library
    from strongbox.runtime.cli_host_queries import HostConnections

_LIMIT_S = 60
_READ = (
    host_call(read_host_revocations).within(_LIMIT_S),
    host_call(read_certificate_uses).within(_LIMIT_S),
    host_call(read_clock).within(_LIMIT_S),
)
_MAX_HOSTS_TRIED = 3
_SITE = "pyinfra INVENTORY deploys/site.py"
UNCHANGED = "Nothing was changed"
ROTATE = "pyinfra INVENTORY deploys/rotate_certs.py --data rotate=ca"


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


def revoke_target(
    hosts: HostConnections, target: RevocationTarget, skipped: Collection[str],
    now: datetime.datetime, *, force: bool = False, dry: bool = False,
) -> RevocationOutcome:  # fmt: skip
    """Add the entries to the trust anchor and to the hosts.

    :param now: a time before the hosts are read, so that a later run issues later certificates.
    :raises RevokeError: before any change, if the cluster may still need the certificates.
    """
    cluster = hosts.cluster
    applications = {format_worker_subject(cluster, it) for it in list_applications(cluster, now)}
    kept, warnings = _select_kept_certificates(hosts, target, skipped, applications)
    entries = {_make_entry(subject, kept[subject], now) for subject in kept}
    scope = build_revocation_scope(cluster)
    replies = hosts.query_all(scope.hosts, lambda host: run_calls(host, *_READ))
    read = {host: it for host, it in replies.items() if isinstance(it, list)}
    _require_right_clock([it[2].seconds for it in read.values()], now)
    uses = [use for host in read.keys() & scope.brokers for use in read[host][1]]
    if not force:
        _require_no_other_user(cluster, entries, uses)
        if _may_be_server(target):
            _require_departed(hosts, target, read)
        if target.is_in_run:
            _require_no_unknown_worker(cluster, entries, uses)
    seen = {host: it[0] for host, it in read.items()}
    if not any(it.is_damaged for it in seen.values()):  # CRLs are needed only for a repair
        scope = replace(scope, crls={})
    assert scope.anchor
    is_listed = target.name in trust_anchor.list_subjects(scope.anchor, certified_hosts.KIND)
    if not dry:
        revoked_hosts.add_revoked_host(scope.anchor, target.name, entries)
    plan = plan_revocations(scope, seen, now)
    failures = []
    if not dry:
        failures = deliver_revocations(hosts, plan, seen, replies, skipped)
        record_revocation(cluster, target.name, {*kept, *applications.intersection(target.shared)})
    if pin := _find_unused_pin(hosts, target.name) if target.is_removed_host else None:
        warnings.append(
            f"{target.name}'s TPM is still enrolled, so a run would trust that machine if it were "
            f"listed again: delete {pin}"
        )
    is_known = is_listed or bool(pin) or any(it.subject in target.subjects for it in uses)
    return RevocationOutcome(kept, failures, plan.problems, warnings, is_known)


def _may_be_server(target: RevocationTarget) -> bool:
    return target.is_removed_host or bool(target.is_in_run and target.subjects)


def _foresee_refusal(hosts: HostConnections, target: RevocationTarget, may_stop_users: bool) -> str:
    """Return why a deploy that is being planned could not revoke a target at its end, or "".

    What cannot be checked yet is no reason, as the deploy may start servers and write keystores.

    :param may_stop_users: the deploy may stop whatever uses the certificates now.
    """
    skipped, now = hosts.cluster.excluded_down_hosts, datetime.datetime.now(datetime.UTC)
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
    return sorted(it for it in subjects if it.endswith(f",OU=clients,O={cluster.name}"))


def deliver_revocations(
    hosts: HostConnections,
    plan: RevocationPlan,
    seen: Mapping[str, HostRevocations],
    replies: Mapping[str, object],
    skipped: Collection[str],
) -> list[str]:
    """Add the entries to the folder and the hosts; return a line for each that has not confirmed.

    :param replies: the first reply or error of each host. Only those in *seen* are asked again.
    """
    failures = []
    try:
        add_revoked_certificates(plan.scope.folder, plan.entries - plan.anchored)
    except RevokedCertificatesError as error:
        failures.append(str(error))
    names = [name for name in seen if plan.can_rewrite(name, seen[name])]
    results = hosts.query_all(
        names, lambda it: plan.plan_host(it.name, seen[it.name])[1].run_on(it)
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
    return failures


def list_applications(cluster: Cluster, now: datetime.datetime) -> set[str]:
    """Return the principals that may have a bundle with a valid certificate."""
    records = (
        *issued_client_certs.load_issued_cert_records(cluster.ca_folder),
        *issued_client_certs.load_superseded_certificates(cluster.ca_folder, now),
    )
    trusted = TrustedRecords.locate(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    return {
        *(it.principal for it in records),
        *(it.partition("/")[0] for it in trusted.list_bundle_names()),
        *(name for name, it in cluster.all_connectors.items() if it.same_as_certificate),
    }


def _find_unused_pin(hosts: HostConnections, hostname: str) -> Path | None:
    """Return a removed host's pin, unless a declared host has inherited it with its volumes."""
    tls = hosts.cluster.any_host.tls
    data = {
        "common_cluster": hosts.cluster.name,
        "tls_ca_dir": tls.authority_dir,
        "tls_trust_dir": tls.trust_dir,
    }
    (path,) = list_pin_paths(hostname, data)
    in_use = {pin.path for host in hosts.state.inventory if (pin := get_pin(host))}
    return path if path.exists() and path not in in_use else None


def find_holders(cluster: Cluster, subjects: Collection[str]) -> dict[str, dict[str, str]]:
    """Return, by host and base path, the subject of each declared keystore with one of these."""
    holders: dict[str, dict[str, str]] = {}
    for name in cluster.nodes:
        for base, store in get_host_context(cluster, name).certificates.stores.items():
            if (subject := store.spec.subject.rfc4514_string()) in subjects:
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
    shared = [it for it in target.shared if it not in applications]
    warnings = [
        f"{it} stays valid, as an application shares it: to end a worker's copy, run `{ROTATE} "
        "--data rotate_ca=clients`"
        for it in target.shared
        if it in applications
    ]
    holders = find_holders(cluster, [*target.subjects, *shared])
    replies = hosts.query_all(
        holders, lambda it: _read_loaded(it, cluster, holders, target.is_in_run)
    )
    kept: dict[str, list[x509.Certificate]] = {it: [] for it in (*target.subjects, *shared)}
    for name, reply in replies.items():
        if isinstance(reply, dict):
            for base, certificate in reply.items():
                kept.get(holders[name][base], []).append(certificate)
            continue
        problem = str(reply)
        if isinstance(reply, NoResponseError):
            problem += advise_making_reachable(reply)
        is_needed = any(it in target.subjects for it in holders[name].values())
        if is_needed or name not in skipped:
            other = "" if is_needed else f". If it is down, add --skip-hosts {name}"
            raise RevokeError(
                f"the certificates that {name} needs are unknown: {problem}{other}. {UNCHANGED}"
            )
        kept = {subject: kept[subject] for subject in target.subjects}
        warnings.append(
            f"if {target.name} was a worker, its certificates for Kafka stay valid, as those of "
            f"{name} are unknown: run this again when {name} is back"
        )
    return kept, warnings


def _as_call(query: HostQuery[Any]) -> HostCall[Any]:
    call: HostCall[Any] = query.arguments["asked"]
    return call.within(_LIMIT_S)


def _read_loaded(
    host: Any, cluster: Cluster, holders: Mapping[str, Mapping[str, str]], has_lock: bool
) -> dict[str, x509.Certificate] | str:
    """Return a holder's certificates by base path, or why its services may use others."""
    here = get_host_context(cluster, host.name)
    services = [it.service.life.make_probe(it.service_role_input) for it in here.services]
    queries = map(_as_call, (make_keystores_probe(here.certificates), *services))
    is_in_run, report, *states = run_calls(host, host_call(is_locked, LOCK), *queries)
    if is_in_run and not has_lock:
        return "a deploy is running there, and may renew them: wait until it has ended"
    for unit, state in zip(here.node.units, states, strict=True):
        if not state.has_current_keystores:
            return f"{unit} has not loaded its current keystores: run `{_SITE}`"
    cas = cluster_cas.load_cluster_cas(cluster.any_host.tls.authority_dir, cluster.name)
    stores, found = parse_host_keystore_report(report).stores, {}
    for base, subject in holders[here.name].items():
        leaf = stores[base].leaf_certificate if base in stores else None
        if leaf is None:
            return f"{base} has no readable keystore: run `{_SITE}`"
        has_subject = leaf.subject.rfc4514_string() == subject
        is_own = any(is_issued_by(leaf, it) for it in cas.all_certificates())
        if not ((has_subject and is_own) or here.certificates.is_externally_signed(base)):
            return f"{base} is not its certificate from this folder's CAs: `git pull`, or `{_SITE}`"
        if has_subject:
            found[base] = leaf
    return found


def _make_entry(
    subject: str, kept: Collection[x509.Certificate], now: datetime.datetime
) -> RevocationEntry:
    serials = sorted({f"{it.serial_number:x}" for it in kept}) or [revoked_hosts.NO_SERIAL]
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
    earliest, latest = start - CLOCK_SKEW, datetime.datetime.now(datetime.UTC) + CLOCK_SKEW
    if readings and not any(earliest.timestamp() <= it <= latest.timestamp() for it in readings):
        raise RevokeError(
            f"this machine's clock differs from the hosts': set it (timedatectl). {UNCHANGED}"
        )


def parse_address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None


def _require_no_other_user(
    cluster: Cluster, entries: Collection[RevocationEntry], uses: Sequence[CertificateUse]
) -> None:
    """Refuse to cut off a worker, connector or application that only a newer folder has."""
    kept = {(it.subject, serial) for it in entries for serial in it.kept}
    # A worker's connections outlive a renewal, and then open again with the new certificate.
    workers = {
        *(it for node in cluster.connect_workers.values() for it in node.common.addresses),
        *(it.address for it in uses if (it.subject, it.serial) in kept),
    }
    known = {*map(parse_address, workers)}
    renewed = {subject for subject, serial in kept if serial != revoked_hosts.NO_SERIAL}
    for use in uses:
        identity = _identify_use(use)
        is_renewed = use.subject in renewed and parse_address(use.address) in known
        if use.connections and not is_renewed and any(it.revokes(*identity) for it in entries):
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
    kept = {(it.subject, serial) for it in entries for serial in it.kept}
    addresses = [it for node in cluster.nodes.values() for it in node.common.addresses]
    addresses += [it.address for it in uses if (it.subject, it.serial) in kept]
    known = {*map(parse_address, addresses)}
    listed = revoked_hosts.load_revoked_hosts(locate_cluster_anchor(cluster)).values()
    earlier = [entry for of_name in listed for entry in of_name if entry]
    departures = find_departures(cluster)
    for subject in select_shared_subjects(cluster, {it.subject for it in entries}):
        unknown = [
            use
            for use in uses
            if use.subject == subject and parse_address(use.address) not in known
            if not any(it.revokes(*_identify_use(use)) for it in earlier)
        ]
        # A worker may have had several certificates, or several addresses.
        users = min(len({it.serial for it in unknown}), len({it.address for it in unknown}))
        if users > sum(subject in it.subjects for it in departures):
            raise _StillUsedError(
                f"{subject} was used from {abbreviate(sorted({it.address for it in unknown}))}, "
                "which is more workers than have left this folder: run `git pull`, or get the "
                f"newest copy. {UNCHANGED}"
            )


def _identify_use(use: CertificateUse) -> tuple[str, str, int]:
    return use.subject, use.serial, infer_issue_time(use.not_before, use.not_after)


def _require_departed(
    hosts: HostConnections, target: RevocationTarget, reachable: Collection[str]
) -> None:
    """Refuse to cut off a server that has not left the cluster, or that only a newer folder has."""
    cluster, hostname = hosts.cluster, target.name

    def ask(group: Collection[str], make: Any, what: str) -> Any:
        def read(host: Any) -> Any:
            if reply := _as_call(make(get_host_context(cluster, host.name))).run_on(host):
                return reply
            raise NoResponseError("no active controller answers")

        names = [it for it in group if it in reachable][:_MAX_HOSTS_TRIED]
        try:
            return hosts.query_first_available(names, read)[1]
        except NoResponseError as error:
            reason = str(error).partition("\n")[0] or "no host answers"
            raise RevokeError(
                f"{hostname} may still be among the {what}, which could not be listed ({reason}): "
                f"see `strongbox status INVENTORY` or, if it has left, add --force. {UNCHANGED}"
            ) from None

    fix = (
        "run `git pull`, or finish its removal. If it is an intruder, add --force to `strongbox "
        f"revoke`. {UNCHANGED}"
    )
    if cluster.brokers and all(it.common.hostname != hostname for it in cluster.brokers.values()):
        members = ask(cluster.brokers, lambda it: make_members_probe(it.broker), "brokers")
        standings = classify_hosts(build_evidence(cluster, brokers=members))
        if live := [it.broker_id for it in standings if it.hostname == hostname and it.is_live]:
            raise _StillMemberError(f"{hostname} is still the live broker {live[0]}: {fix}")
        down = [it.broker_id for it in standings if it.has_replicas and not it.is_live]
        classes = {it.membership for it in standings if it.hostname == hostname}
        # A broker that is only down may have been left out of the inventory to get a run through.
        if down and target.is_in_run and classes & {Membership.UNDECLARED, Membership.FOREIGN}:
            raise _StillMemberError(
                f"it may be broker {down[0]}, which is down and still has replicas: put it back "
                f"into the inventory, and see `strongbox help scaling`. {UNCHANGED}"
            )
    if cluster.controllers and not cluster.are_controllers_idle:
        declared = {it.controller.id for it in cluster.controllers.values() if it.controller}
        quorum = ask(
            cluster.controllers,
            lambda it: make_quorum_probe(it.controllers[it.name].quorum),
            "KRaft voters",
        )
        if others := sorted({it.id for it in quorum.voters} - declared):
            raise _StillMemberError(
                f"the inventory lacks the KRaft voter {others[0]}, which may be {hostname}: {fix}"
            )
