"""Revokes the certificates of a host or connector, and has every server confirm that.

Each subject gets one entry, for all certificates that were issued until now, except those in the
declared hosts' keystores. So no record of them is needed, and a later host may reuse the name.
"""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401
from cryptography import x509

from strongbox.cli.certificate_revocation import deliver_revocations, list_open_doors
from strongbox.cli.principal_revocation import ROTATE, RevokeError, resolve_skipped_hosts
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.host_calls import HostCall, advise_making_reachable, host_call, run_calls
from strongbox.engine.host_identity import get_pin, list_pin_paths
from strongbox.engine.run_session import LOCK
from strongbox.engine.settings import CLIENT_NAME, HOSTNAME
from strongbox.inventory.cluster import Cluster
from strongbox.roles.connect.files import PRINCIPAL
from strongbox.roles.controller.facts import make_quorum_probe
from strongbox.roles.custody import header_backup_list
from strongbox.roles.kafka.shell_commands import make_members_probe
from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
from strongbox.roles.tls.host.certificate_uses import CertificateUse, read_certificate_uses
from strongbox.roles.tls.host.clock_probe import read_clock
from strongbox.roles.tls.host.revocation_file import (
    RevocationEntry,
    parse_revocation_entry,
    read_host_revocations,
)
from strongbox.roles.tls.host.run_lock import is_locked
from strongbox.roles.tls.keystore_diff import is_issued_by
from strongbox.roles.tls.pki import cluster_cas, issued_client_certs, revoked_hosts
from strongbox.roles.tls.pki.certificate_profiles import CLOCK_SKEW
from strongbox.roles.tls.pki.revoked_certificates import identify_certificate, infer_issue_time
from strongbox.roles.tls.pki.trusted_records import TrustedRecords
from strongbox.roles.tls.revocation_plan import plan_revocations
from strongbox.runtime.cli_host_queries import (
    HostConnections,
    NoResponseError,
    open_inventory_connections,
)
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.client_certificates import build_revocation_scope, format_worker_subject

_LIMIT_S = 60
_READ = (
    host_call(read_host_revocations).within(_LIMIT_S),
    host_call(read_certificate_uses).within(_LIMIT_S),
    host_call(read_clock).within(_LIMIT_S),
)
_MAX_HOSTS_TRIED = 3
_MAX_REPORTS_READ = 100
_SITE = "pyinfra INVENTORY deploys/site.py"
_UNCHANGED = "Nothing was changed"


@dataclass(frozen=True)
class _Target:
    """What is revoked.

    :param name: a host's ``common_hostname``, or a connector's name.
    :param subjects: those that are revoked, or else nothing is.
    :param shared: those of all workers, of which a host may have had a copy.
    :param is_removed_host: the inventory lacks it, but the cluster may still have it.
    """

    name: str
    subjects: Sequence[str]
    shared: Sequence[str] = ()
    is_removed_host: bool = False


def revoke_host_certificates(
    inventory: str, name: str, *, is_connector: bool, superseded: bool, unrecorded: bool,
    force: bool, dry: bool, skip_hosts: Collection[str],
) -> Iterator[str]:  # fmt: skip
    """Revoke the certificates of a host or connector, and yield the lines to print.

    :param superseded: it is declared, and keeps its current certificates.
    :param unrecorded: accept a host name in a domain that no declared host has.
    :param force: go on although the cluster reports servers that the inventory lacks.
    :raises RevokeError: after the change, if a host that is not skipped may still accept them.
    """
    # Before the hosts are read: a run that begins afterwards issues later certificates.
    now = datetime.datetime.now(datetime.UTC)
    with open_inventory_connections(inventory, is_essential=True) as hosts:
        cluster = hosts.cluster
        skipped = resolve_skipped_hosts(cluster, skip_hosts)
        if is_connector:
            target = _find_connector(cluster, name, superseded, now)
        else:
            target = _find_host(cluster, name, superseded, unrecorded)
        kept, warnings = _select_kept_certificates(hosts, target, skipped, now)
        entries = {_make_entry(subject, kept[subject], now) for subject in kept}
        scope = build_revocation_scope(cluster)
        replies = hosts.query_all(scope.hosts, lambda host: run_calls(host, *_READ))
        read = {host: it for host, it in replies.items() if isinstance(it, list)}
        _require_right_clock([it[2].seconds for it in read.values()], now)
        uses = [use for host in read.keys() & scope.brokers for use in read[host][1]]
        if not force:
            _require_no_other_user(cluster, entries, uses)
            if target.is_removed_host:
                _require_departed(hosts, target.name, read)
        seen = {host: it[0] for host, it in read.items()}
        if not any(it.is_damaged for it in seen.values()):  # CRLs are needed only for a repair
            scope = replace(scope, crls={})
        assert scope.anchor
        commit = scope.anchor / revoked_hosts.KIND
        if not dry:
            revoked_hosts.add_revoked_host(scope.anchor, target.name, entries)
        plan = plan_revocations(scope, seen, now)
        failures = [] if dry else deliver_revocations(hosts, plan, seen, replies, skipped)
        pin = _find_unused_pin(hosts, target.name) if target.is_removed_host else None
    if not (superseded or pin or _has_trace(cluster, scope.anchor, target, uses)):
        warnings.append(
            f"no record of the name {target.name} was found in this folder or on the brokers: "
            "check its spelling in the inventory's history, as a misspelt name revokes nothing"
        )
    if pin:
        warnings.append(
            f"{target.name}'s TPM is still enrolled, so a run would trust that machine if it were "
            f"listed again: delete {pin}"
        )
    if failures:
        heading = f"{target.name}'s certificates are revoked (commit {commit}), but may still work:"
        raise RevokeError(
            "\n".join([heading, *failures, *plan.problems, "Then run this command again."])
        )
    yield from _describe_entries(kept, "would be revoked" if dry else "revoked")
    warnings += [*plan.problems, *list_open_doors(cluster)]
    yield from (f"warning: {line}" for line in warnings)
    if not is_connector:
        yield _describe_what_remains(cluster)
    if not dry:
        yield f"commit {commit}"


def _find_host(cluster: Cluster, name: str, superseded: bool, unrecorded: bool) -> _Target:
    hostname = name.lower().removesuffix(".")
    declared = {it.common.hostname: it for it in cluster.nodes.values()}
    node = cluster.nodes.get(name) or declared.get(hostname)
    # A worker may have left a broker's host.
    has_workers = cluster.connect_workers and (not node or node.kafka or node.connect)
    principals = (PRINCIPAL, *cluster.all_connectors) if has_workers else ()
    shared = [format_worker_subject(cluster, it) for it in principals]
    if node:
        hostname = node.common.hostname
        if not superseded:
            raise RevokeError(
                f"{hostname} is in the inventory, so the cluster needs its certificates: remove it "
                "first or, once it has been replaced or renewed, add --superseded. " + _UNCHANGED
            )
        own = revoked_hosts.list_own_subjects(cluster.name, hostname)
        return _Target(hostname, own, shared)
    if superseded:
        raise RevokeError(
            f"the inventory has no host {name}: choose from {', '.join(declared)} or, for a "
            f"removed host, leave out --superseded. {_UNCHANGED}"
        )
    if not HOSTNAME.fullmatch(hostname) or _parse_address(hostname):
        raise RevokeError(
            f"{name[:80]!r} is not a host name: give the common_hostname that the host had. "
            + _UNCHANGED
        )
    own = revoked_hosts.list_own_subjects(cluster.name, hostname)
    if holders := _find_holders(cluster, own):
        raise RevokeError(
            f"{', '.join(holders)} share a certificate of the name {hostname}, which the cluster "
            f"needs: replace it with `{ROTATE}`. {_UNCHANGED}"
        )
    # Certificates have the full name, so an entry for the inventory's short one would match none.
    domains = sorted({it.partition(".")[2] for it in declared})
    if hostname.partition(".")[2] not in domains and not unrecorded:
        example = f"{hostname.partition('.')[0]}.{domains[-1]}".rstrip(".")
        raise RevokeError(
            f"no declared host is in the domain of {hostname}: give the common_hostname that the "
            f"host had, such as {example}, or if this is it, add --unrecorded. {_UNCHANGED}"
        )
    return _Target(hostname, own, shared, is_removed_host=True)


def _find_connector(
    cluster: Cluster, name: str, superseded: bool, now: datetime.datetime
) -> _Target:
    declared = [PRINCIPAL, *cluster.all_connectors] if cluster.connect_workers else []
    if not CLIENT_NAME.fullmatch(name):
        raise RevokeError(f"{name[:80]!r} is not a connector's name: check it. {_UNCHANGED}")
    if name in _list_applications(cluster, now):
        fix = (
            f"renew it, and run `{ROTATE} --data rotate_ca=clients`"
            if name in declared
            else "leave out --connector"
        )
        raise RevokeError(
            f"an application has a certificate of the name {name}: {fix}. {_UNCHANGED}"
        )
    if name in declared and not superseded:
        raise RevokeError(
            f"{name} is declared, so the workers need its certificates: delete it first or, once "
            f"they have been renewed, add --superseded. {_UNCHANGED}"
        )
    if superseded and name not in declared:
        raise RevokeError(
            f"no connector {name} is declared: check the name or, for a deleted one, leave out "
            f"--superseded. {_UNCHANGED}"
        )
    return _Target(name, [format_worker_subject(cluster, name)])


def _list_applications(cluster: Cluster, now: datetime.datetime) -> set[str]:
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


def _has_trace(
    cluster: Cluster, anchor: Path, target: _Target, uses: Sequence[CertificateUse]
) -> bool:
    """Return whether a broker, the header backups or a recent report knows the name.

    A real host may have left no trace, so this decides only about a warning.
    """
    if any(use.subject in target.subjects for use in uses):
        return True
    if (anchor / header_backup_list.FOLDER / target.name).is_dir():
        return True
    reports = Path(cluster.evidence_dir, cluster.name).glob("*/report.json")
    for report in sorted(reports, reverse=True)[:_MAX_REPORTS_READ]:
        with suppress(OSError):
            content = report.read_bytes() if report.is_file() else b""
            if any(subject.encode() in content for subject in target.subjects):
                return True
    return False


def _find_holders(cluster: Cluster, subjects: Collection[str]) -> dict[str, dict[str, str]]:
    """Return, by host and base path, the subject of each declared keystore with one of these."""
    holders: dict[str, dict[str, str]] = {}
    for name in cluster.nodes:
        for base, store in get_host_context(cluster, name).certificates.stores.items():
            if (subject := store.spec.subject.rfc4514_string()) in subjects:
                holders.setdefault(name, {})[base] = subject
    return holders


def _select_kept_certificates(
    hosts: HostConnections, target: _Target, skipped: Collection[str], now: datetime.datetime
) -> tuple[dict[str, list[x509.Certificate]], list[str]]:
    """Return the subjects to revoke with their certificates on declared hosts, and warnings."""
    cluster = hosts.cluster
    applications = {format_worker_subject(cluster, it) for it in _list_applications(cluster, now)}
    shared = [it for it in target.shared if it not in applications]
    warnings = [
        f"{it} stays valid, as an application shares it: to end a worker's copy, run `{ROTATE} "
        "--data rotate_ca=clients`"
        for it in target.shared
        if it in applications
    ]
    holders = _find_holders(cluster, [*target.subjects, *shared])
    replies = hosts.query_all(
        holders, lambda it: _read_loaded(it, cluster, get_host_context(cluster, it.name), holders)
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
                f"the certificates that {name} needs are unknown: {problem}{other}. {_UNCHANGED}"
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
    host: Any, cluster: Cluster, here: HostContext, holders: Mapping[str, Mapping[str, str]]
) -> dict[str, x509.Certificate] | str:
    """Return a holder's certificates by base path, or why its services may use others."""
    services = [it.service.life.make_probe(it.service_role_input) for it in here.services]
    queries = map(_as_call, (make_keystores_probe(here.certificates), *services))
    is_in_run, report, *states = run_calls(host, host_call(is_locked, LOCK), *queries)
    if is_in_run:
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
            f"instead. {_UNCHANGED}"
        )
    return entry


def _require_right_clock(readings: Collection[float], start: datetime.datetime) -> None:
    """A time in the past would spare certificates, and one in the future revoke their successors.

    One host that agrees is enough, so that no other can prevent a revocation.
    """
    earliest, latest = start - CLOCK_SKEW, datetime.datetime.now(datetime.UTC) + CLOCK_SKEW
    if readings and not any(earliest.timestamp() <= it <= latest.timestamp() for it in readings):
        raise RevokeError(
            f"this machine's clock differs from the hosts': set it (timedatectl). {_UNCHANGED}"
        )


def _parse_address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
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
    known = {*map(_parse_address, workers)}
    renewed = {subject for subject, serial in kept if serial != revoked_hosts.NO_SERIAL}
    for use in uses:
        identity = (use.subject, use.serial, infer_issue_time(use.not_before, use.not_after))
        is_renewed = use.subject in renewed and _parse_address(use.address) in known
        if use.connections and not is_renewed and any(it.revokes(*identity) for it in entries):
            raise RevokeError(
                f"{use.address} is connected with certificate {use.serial} of {use.subject}, which "
                "this folder declares nowhere: run `git pull`, or stop it. If it is an intruder, "
                f"add --force. {_UNCHANGED}"
            )


def _require_departed(hosts: HostConnections, hostname: str, reachable: Collection[str]) -> None:
    """Refuse to cut off a server that has not left the cluster, or that only a newer folder has."""
    cluster = hosts.cluster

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
                f"see `strongbox status INVENTORY` or, if it has left, add --force. {_UNCHANGED}"
            ) from None

    fix = f"run `git pull`, or finish its removal. If it is an intruder, add --force. {_UNCHANGED}"
    if cluster.brokers:
        members = ask(cluster.brokers, lambda it: make_members_probe(it.broker), "brokers")
        for node, address in members.addresses.items():
            if address.rpartition(":")[0] == hostname:
                raise RevokeError(f"{hostname} is still the live broker {node}: {fix}")
    if cluster.controllers and not cluster.are_controllers_idle:
        declared = {it.controller.id for it in cluster.controllers.values() if it.controller}
        quorum = ask(
            cluster.controllers,
            lambda it: make_quorum_probe(it.controllers[it.name].quorum),
            "KRaft voters",
        )
        if others := sorted({it.id for it in quorum.voters} - declared):
            raise RevokeError(
                f"the inventory lacks the KRaft voter {others[0]}, which may be {hostname}: {fix}"
            )


def _describe_entries(kept: Mapping[str, Sequence[x509.Certificate]], verb: str) -> Iterator[str]:
    for subject, certificates in kept.items():
        yield f"{verb}: {'all other' if certificates else 'all'} certificates of {subject}"
        for _, serial, issued in map(identify_certificate, certificates):
            time = datetime.datetime.fromtimestamp(issued, datetime.UTC)
            yield f"  stays valid: certificate {serial}, issued {time:%Y-%m-%d %H:%M} UTC"


def _describe_what_remains(cluster: Cluster) -> str:
    text = "applications, node_exporter and the SIEM check no revocations"
    if cluster.zookeepers:
        text += (
            ", and neither does ZooKeeper: the host's certificates for it, with which a broker "
            "owns Kafka's data there, work until the zookeeper CA is rotated"
        )
    return f"{text}. If a key may have leaked, also run `{ROTATE}` (`strongbox help revocation`)"
