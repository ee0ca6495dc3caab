"""Revokes certificates of a client that keeps its name, and has every server confirm that."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.host_calls import host_call, run_calls
from strongbox.engine.settings import CLIENT_NAME, OPERATOR_SUFFIX
from strongbox.inventory.cluster import Cluster
from strongbox.pki import certificate_profiles, cluster_cas, issued_client_certs
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.revoked_certificates import (
    identify_certificate,
    is_certificate_revoked,
)
from strongbox.pki.trust_anchor import TrustError
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.tls.certificates_in_use import infer_use_issue_time
from strongbox.roles.tls.host.certificate_uses import CertificateUse, read_certificate_uses
from strongbox.roles.tls.host.revocation_file import HostRevocations, read_host_revocations
from strongbox.roles.tls.keystore_diff import is_issued_by
from strongbox.roles.tls.revocation_plan import RevocationPlan, RevocationScope, plan_revocations
from strongbox.runtime.cli_host_queries import HostConnections, open_inventory_connections
from strongbox.wiring.client_certificates import (
    build_revocation_scope,
    list_external_subjects,
    list_host_subjects,
)
from strongbox.workflows.revoke.host_certificates import ROTATE, RevokeError, deliver_revocations
from strongbox.workflows.revoke.principals import resolve_skipped_hosts
from strongbox.workflows.revoke.serial_numbers import TypedSerial, parse_serial

_READ = (host_call(read_host_revocations).within(60), host_call(read_certificate_uses).within(60))


class _Certificate(NamedTuple):
    """What a revocation entry needs to know of a certificate. ``issued`` is in epoch seconds."""

    subject: str
    serial: str
    issued: int

    @classmethod
    def from_record(cls, record: ClientIdentity) -> _Certificate:
        return cls(*identify_certificate(record.certificate))

    def is_revoked_by(self, entries: Collection[RevocationEntry]) -> bool:
        return any(entry.revokes(*self) for entry in entries)


@dataclass(frozen=True)
class _Client:
    """A principal with its certificates.

    :param own: the subjects under which the cluster's CAs would certify it.
    :param external: its subjects on listeners with ``issuers``.
    :param current: the newest certificate of each of its bundles.
    """

    principal: str
    own: Sequence[str]
    external: Sequence[str]
    current: Sequence[ClientIdentity]
    superseded: Sequence[ClientIdentity]

    def list_recorded(self) -> set[_Certificate]:
        return {_Certificate.from_record(record) for record in (*self.current, *self.superseded)}

    def list_known(self, uses: Sequence[CertificateUse]) -> set[_Certificate]:
        """Return the client's certificates that are recorded or in use."""
        recorded = self.list_recorded()
        in_use = {
            _Certificate(
                use.subject,
                use.serial,
                infer_use_issue_time(use),
            )
            for use in uses
            if use.subject in (*self.own, *self.external)
        }
        return recorded | in_use


@dataclass(frozen=True)
class _HostState:
    """What the hosts that enforce revocations have replied.

    :param replies: the reply or error of each host.
    :param revocations: the list of each host that could be read.
    :param uses: the certificates with which clients have authenticated on those hosts.
    """

    replies: Mapping[str, object]
    revocations: Mapping[str, HostRevocations]
    uses: Sequence[CertificateUse]


@dataclass
class _FolderChanges:
    """The result of recording a revocation in the cluster folder.

    :param suspended: the bundles that are no longer renewed unattended.
    :param surviving: a line for each certificate that has a revoked key, but stays valid.
    :param failures: a line for each part that could not be recorded.
    """

    suspended: set[str] = field(default_factory=set)
    surviving: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


def revoke_certificates(
    inventory: str,
    principal: str,
    serials: Sequence[str],
    *,
    superseded: bool,
    unrecorded: bool,
    dry: bool,
    skip_hosts: Collection[str],
) -> Iterator[str]:
    """Revoke certificates of a principal, and yield the lines to print.

    :param superseded: also revoke all but the newest certificate of each of its bundles.
    :param unrecorded: accept serials that are neither recorded nor in use.
    :raises RevokeError: after the change, if a host that is not skipped may still accept them.
    """
    typed_serials = [parse_serial(text) for text in serials]
    now = datetime.datetime.now(datetime.UTC)
    with open_inventory_connections(inventory, is_essential=True) as hosts:
        cluster = hosts.cluster
        skipped = resolve_skipped_hosts(cluster, skip_hosts)
        client = _find_client(cluster, principal, now)
        scope = build_revocation_scope(cluster)
        host_state = _read_hosts(hosts, scope)
        known = client.list_known(host_state.uses)
        plan = _plan_existing_revocations(scope, host_state.revocations, now)

        # Choose the new entries. All refusals come before the first change.
        serials = _resolve_serials(
            cluster, principal, typed_serials, known=known, unrecorded=unrecorded, now=now
        )
        entries: set[RevocationEntry] = set()
        for serial in serials:
            entries |= _select_serial(
                client, serial, known=known, listed=plan.entries, unrecorded=unrecorded
            )
        if superseded:
            _require_current_folder(client, plan)
            _require_newest_known(cluster, client, plan.entries | entries, now)
            entries |= _select_superseded(client)
        _reject_future_entries(principal, entries, plan.scope, now)

        # Record them in the folder, and send them to the hosts.
        plan.entries |= entries
        records = TrustedRecords.locate(scope.folder, cluster.any_host.tls.trust_dir)
        changes = _record_in_folder(
            cluster,
            records,
            client,
            all_entries=plan.entries,
            now=now,
            dry=dry,
        )
        failures = [*changes.failures]
        if not dry:
            failures += deliver_revocations(
                hosts, plan, host_state.revocations, host_state.replies, skipped
            )
    if failures:
        raise RevokeError(_describe_failures(principal, [*failures, *plan.problems]))

    matched = {certificate.serial for certificate in known if certificate.is_revoked_by(entries)}
    yield from _describe_revoked(principal, {*matched, *serials}, superseded=superseded, dry=dry)
    yield from _describe_remaining(client, plan.entries)
    yield from _describe_suspended_deliveries(cluster, changes.suspended, dry=dry)
    for warning in (*plan.problems, *list_open_doors(cluster)):
        yield f"warning: {warning}"
    if not dry:
        yield f"commit {records.anchor}"
    if changes.surviving:
        raise RevokeError("\n".join(changes.surviving))
    if superseded:
        _require_no_newer_certificate(client, known, plan.entries)


def _read_hosts(hosts: HostConnections, scope: RevocationScope) -> _HostState:
    replies = hosts.query_all(scope.hosts, lambda host: run_calls(host, *_READ))
    revocations: dict[str, HostRevocations] = {}
    uses: list[CertificateUse] = []
    for name, reply in replies.items():
        if isinstance(reply, list):
            host_revocations, host_uses = reply
            revocations[name] = host_revocations
            uses += host_uses
    return _HostState(replies, revocations, uses)


def _plan_existing_revocations(
    scope: RevocationScope, host_lists: Mapping[str, HostRevocations], now: datetime.datetime
) -> RevocationPlan:
    """Return what the folder and the hosts have revoked so far."""
    needs_repair = any(host_list.is_damaged for host_list in host_lists.values())
    if not needs_repair:  # CRLs are needed only for a repair
        scope = replace(scope, crls={})
    return plan_revocations(scope, host_lists, now)


def _resolve_serials(
    cluster: Cluster,
    principal: str,
    typed_serials: Sequence[TypedSerial],
    *,
    known: Collection[_Certificate],
    unrecorded: bool,
    now: datetime.datetime,
) -> list[str]:
    """Return each serial in hexadecimal. Refuse an ambiguous one, and one of another client."""
    known_serials = {certificate.serial for certificate in known}
    for typed in typed_serials:
        if known_serials.isdisjoint(typed.readings):
            for reading in typed.readings:
                _reject_serial_of_another_client(cluster, principal, reading, now)
    return [typed.choose(known_serials, unrecorded) for typed in typed_serials]


def _require_current_folder(client: _Client, plan: RevocationPlan) -> None:
    for record in client.current:
        if is_certificate_revoked(record.certificate, plan.unlisted):
            raise RevokeError(
                "this folder is out of date, as the hosts have revoked its newest certificate "
                f"of {client.principal}: run `git pull`, or renew the client. Nothing was changed"
            )


def _reject_future_entries(
    principal: str,
    entries: Collection[RevocationEntry],
    scope: RevocationScope,
    now: datetime.datetime,
) -> None:
    if not all(scope.allows(entry, now) for entry in entries):
        raise RevokeError(
            f"the newest certificate of {principal} is dated in the future: correct this "
            "machine's clock, or renew the bundle. Nothing was changed"
        )


def _record_in_folder(
    cluster: Cluster,
    records: TrustedRecords,
    client: _Client,
    *,
    all_entries: set[RevocationEntry],
    now: datetime.datetime,
    dry: bool,
) -> _FolderChanges:
    """List the revoked keys, and suspend the client's renewals.

    A part that fails is only noted, as it must not delay the revocation on the hosts.
    """
    changes = _FolderChanges()
    keys = ClientKeys(records.folder, records.anchor)
    try:
        _, changes.surviving = keys.revoke_by_entries(client.principal, all_entries, now, dry=dry)
    except TrustError as error:
        changes.failures.append(f"its keys are not listed as revoked: {error}")
    try:
        changes.suspended = _select_bundles_to_suspend(cluster, records, client, all_entries)
        records.suspend(() if dry else changes.suspended)
    except TrustError as error:
        changes.failures.append(f"its renewal is not suspended: {error}")
    return changes


def _describe_failures(principal: str, failures: Sequence[str]) -> str:
    heading = f"{principal}'s certificates are revoked (commit ca-trust/), but may still work:"
    return "\n".join([heading, *failures, "Then run this command again."])


def _describe_revoked(
    principal: str, serials: Collection[str], *, superseded: bool, dry: bool
) -> Iterator[str]:
    verb = "would be revoked" if dry else "revoked"
    for serial in sorted(serials):
        yield f"{verb}: certificate {serial} of {principal}"
    if not serials:
        yield f"warning: no older certificate of {principal} is known: after a leak, renew first"
    if superseded:
        yield f"{verb}: any unrecorded certificate of {principal} that is older than its newest"


def _describe_suspended_deliveries(
    cluster: Cluster, suspended: set[str], *, dry: bool
) -> Iterator[str]:
    verb = "would be" if dry else "is"
    for name in sorted(suspended & cluster.any_host.tls.client_delivery.keys()):
        yield f"the delivery of {name} {verb} suspended until you renew it by name"


def _select_bundles_to_suspend(
    cluster: Cluster, records: TrustedRecords, client: _Client, revoked: Collection[RevocationEntry]
) -> set[str]:
    """Return a client's bundles, except those that are known to have a valid certificate.

    The destination of a delivery may be how a key leaked. One that failed may have stored its key.
    """
    issued = issued_client_certs.load_issued_cert_records(records.folder)
    own = [record for record in issued if record.principal == client.principal]
    names = records.list_bundles_of(client.principal, cluster.any_host.tls.client_delivery)
    valid = {
        record.bundle_name
        for record in own
        if not records.find_problem(record)
        and not record.options.undelivered
        and not is_certificate_revoked(record.certificate, revoked)
    }
    return names.union(record.bundle_name for record in own) - valid


def _find_client(cluster: Cluster, principal: str, now: datetime.datetime) -> _Client:
    """Return a principal's certificates, or refuse one that this command cannot revoke."""
    own = _list_own_subjects(cluster, principal)
    external = [subject for subject, owner in list_external_subjects(cluster) if owner == principal]
    issued = issued_client_certs.load_issued_cert_records(cluster.ca_folder)
    former = issued_client_certs.load_superseded_certificates(cluster.ca_folder, now)
    is_recorded = any(record.principal == principal for record in (*issued, *former))
    is_client = bool(external) or is_recorded

    _reject_cluster_principal(cluster, principal, own, is_client=is_client)
    if principal.endswith("@metrics"):
        raise RevokeError(
            f"node_exporter checks no revocations: run `{ROTATE} --rotate-ca cluster "
            f"--rotate-cut-off {principal}`"
        )
    if not is_client:
        issued_client_certs.get_client_by_principal(issued, principal)  # refuses the unknown name
    current = _select_certificates_of(principal, issued)
    superseded = _select_certificates_of(principal, former)
    if not (external or current or superseded):
        raise RevokeError(
            f"{principal} logs in without a certificate: change its password or secret, or run "
            f"`strongbox revoke -i INVENTORY {principal}`"
        )

    # The anchor may not list a record, so its certificate is checked against the CAs.
    cas = cluster_cas.load_cluster_cas(cluster.any_host.tls.ca_dir, cluster.name)
    if not all(_is_genuine(record, own, cas) for record in current):
        raise RevokeError(
            f"{cas.folder / issued_client_certs.FOLDER} records a certificate for {principal} that "
            "the cluster has not issued to it: find out who changed the record, and restore it "
            "from Git. Nothing was changed"
        )
    superseded = [record for record in superseded if _is_genuine(record, own, cas)]
    return _Client(principal, own=own, external=external, current=current, superseded=superseded)


def _list_own_subjects(cluster: Cluster, principal: str) -> list[str]:
    """Return the subjects under which the cluster's CAs would certify a principal."""
    name = principal.removesuffix(OPERATOR_SUFFIX)
    if not CLIENT_NAME.fullmatch(name) or len(name) > certificate_profiles.COMMON_NAME_LIMIT:
        return []
    if name == principal:
        specs = [
            certificate_profiles.client(cluster.name, name),
            certificate_profiles.user(cluster.name, name),
        ]
    else:
        specs = [certificate_profiles.operator(cluster.name, name)]
    return [spec.subject.rfc4514_string() for spec in specs]


def _reject_cluster_principal(
    cluster: Cluster, principal: str, subjects: Sequence[str], *, is_client: bool
) -> None:
    """Refuse a host, service or connector, and name the option that revokes its certificates."""
    name = principal.removesuffix(OPERATOR_SUFFIX)
    is_host = any(name in (node.name, node.common.hostname) for node in cluster.nodes.values())
    is_needed_by_cluster = (
        (is_host and not is_client)
        or principal.endswith("@cluster")
        or list_host_subjects(cluster).intersection(subjects)
    )
    if not is_needed_by_cluster:
        return
    if name in cluster.connect_principals:
        option = f"--connector {name}"
    elif is_host:
        option = f"--host {name}"
    else:
        option = "--host HOST"
    raise RevokeError(
        f"the cluster itself needs the certificates of {principal}: renew them, then run "
        f"`strongbox revoke -i INVENTORY {option} --superseded` (see `strongbox help revocation`)"
    )


def _select_certificates_of(
    principal: str, records: Sequence[ClientIdentity]
) -> list[ClientIdentity]:
    return [
        record for record in records if record.principal == principal and record.has_certificate
    ]


def _is_genuine(
    record: ClientIdentity, subjects: Collection[str], cas: cluster_cas.ClusterCas
) -> bool:
    """Return whether one of the cluster's CAs issued the certificate to one of `subjects`."""
    if record.certificate.subject.rfc4514_string() not in subjects:
        return False
    return any(is_issued_by(record.certificate, ca.certificate) for ca in cas.all_generations())


def _require_newest_known(
    cluster: Cluster, client: _Client, revoked: Collection[RevocationEntry], now: datetime.datetime
) -> None:
    """Refuse records that may name a leaked certificate as the one to keep."""
    if not client.current:
        raise RevokeError(
            f"{client.principal} has no current certificate from the cluster's CAs, so none is "
            "known to be the newest: name those to revoke with --serial"
        )
    records = TrustedRecords.locate(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    for record in client.current:
        if problem := records.find_problem(record):
            raise RevokeError(
                f"the record of {record.bundle_name} {problem}, so its certificate may not be the "
                f"newest: run `{record.command}` first, or revoke with --serial"
            )
        if record.options.undelivered:
            raise RevokeError(
                f"the last renewal of {client.principal} was not delivered, so its old certificate "
                f"counts as the newest: run `{record.command}` first, or revoke that at once with "
                f"--serial {record.serial}"
            )
        if record.listener not in ("", *(cluster.kafka.listeners if cluster.kafka else ())):
            raise RevokeError(
                f"{client.principal} has a bundle for {record.listener}, which is not declared, "
                "and its certificate would stay valid: run `strongbox clients forget -i INVENTORY "
                f"{record.name} --listener {record.listener}` first"
            )
        _reject_newer_superseded_certificate(client, record, revoked, now)


def _reject_newer_superseded_certificate(
    client: _Client,
    current: ClientIdentity,
    revoked: Collection[RevocationEntry],
    now: datetime.datetime,
) -> None:
    """Refuse a bundle that has a valid superseded certificate newer than its current one."""
    current_time = _Certificate.from_record(current).issued
    newer: dict[str, int] = {}
    for record in client.superseded:
        if record.listener != current.listener:
            continue
        issued = _Certificate.from_record(record).issued
        if issued > current_time and not is_certificate_revoked(record.certificate, revoked):
            newer[record.serial] = issued
    # No renewal would be newer than these.
    if postdated := [serial for serial, issued in newer.items() if issued > now.timestamp()]:
        options = " ".join(f"--serial {serial}" for serial in postdated)
        raise RevokeError(
            f"{client.principal}'s certificate {postdated[0]} is dated in the future, so a "
            "clock is or was wrong. If this machine's is right, run `strongbox revoke -i "
            f"INVENTORY {client.principal} --superseded {options}`"
        )
    if newer:
        raise RevokeError(
            f"{client.principal}'s certificate {min(newer)} is recorded as superseded by an "
            f"older one: run `{current.command}` first, or revoke with --serial"
        )


def _select_superseded(client: _Client) -> set[RevocationEntry]:
    """Return the entries that revoke all but the client's current certificates."""
    current = [_Certificate.from_record(record) for record in client.current]
    newest_time = max(certificate.issued for certificate in current)
    kept = tuple(sorted(certificate.serial for certificate in current))
    by_time = {RevocationEntry(subject, before=newest_time, kept=kept) for subject in client.own}
    # Those from the same second, or from a machine whose clock is ahead.
    missed = [
        _Certificate.from_record(record)
        for record in client.superseded
        if not is_certificate_revoked(record.certificate, by_time)
    ]
    by_serial = {RevocationEntry(certificate.subject, certificate.serial) for certificate in missed}
    return by_time | by_serial


def _reject_serial_of_another_client(
    cluster: Cluster, principal: str, serial: str, now: datetime.datetime
) -> None:
    """With --unrecorded, the entry would match no certificate."""
    for record in (
        *issued_client_certs.load_issued_cert_records(cluster.ca_folder),
        *issued_client_certs.load_superseded_certificates(cluster.ca_folder, now),
    ):
        if record.principal != principal and record.certificate.serial_number == int(serial, 16):
            raise RevokeError(
                f"certificate {serial} is recorded for {record.principal}, not for {principal}: "
                "name that client. Nothing was changed"
            )


def _select_serial(
    client: _Client,
    serial: str,
    *,
    known: Collection[_Certificate],
    listed: Collection[RevocationEntry],
    unrecorded: bool,
) -> set[RevocationEntry]:
    possible = {RevocationEntry(subject, serial) for subject in (*client.own, *client.external)}
    of_known = [RevocationEntry(certificate.subject, certificate.serial) for certificate in known]
    found = possible & {*listed, *of_known}
    if not (found or unrecorded):
        raise RevokeError(
            f"no certificate {serial} of {client.principal} is recorded or in use: compare it "
            "with `strongbox certs -i INVENTORY`, and if it is right, add --unrecorded. Nothing "
            "was changed"
        )
    return possible if unrecorded else found


def _describe_remaining(client: _Client, entries: Collection[RevocationEntry]) -> Iterator[str]:
    for record in client.current:
        _, serial, issued = identify_certificate(record.certificate)
        time = datetime.datetime.fromtimestamp(issued, datetime.UTC)
        if is_certificate_revoked(record.certificate, entries):
            yield f"its newest certificate is among the revoked; for another: {record.command}"
        else:
            yield (
                f"stays valid: certificate {serial}, issued {time:%Y-%m-%d %H:%M} UTC. If that has "
                f"leaked, run `{record.command}`, then revoke with --superseded"
            )


def list_open_doors(cluster: Cluster) -> Iterator[str]:
    """Yield the ways into the cluster that need no credential."""
    if cluster.joins:
        yield "until the takeover is finished, the old cluster's ports check no revocations"
    if not cluster.kafka:
        return
    for listener in cluster.kafka.client_listeners:
        if not (listener.certificate or listener.login or listener.provider):
            yield f"{listener.name} accepts clients without a certificate (kafka_client_auth)"


def _require_no_newer_certificate(
    client: _Client, known: Collection[_Certificate], entries: Collection[RevocationEntry]
) -> None:
    for certificate in sorted({*known} - client.list_recorded()):
        if certificate.subject in client.own and not certificate.is_revoked_by(entries):
            raise RevokeError(
                f"{client.principal} also uses certificate {certificate.serial}, which is newer "
                "than this folder's record, so both stay valid: commit, run `git pull`, then this "
                "again. If nobody has a record of it, revoke it with --serial"
            )
