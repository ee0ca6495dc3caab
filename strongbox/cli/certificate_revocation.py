"""Revokes certificates of a client that keeps its name, and has every server confirm that."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.cli.principal_revocation import ROTATE, RevokeError, resolve_skipped_hosts
from strongbox.cli.serial_numbers import parse_serial
from strongbox.engine.host_calls import host_call, run_calls
from strongbox.engine.settings import CLIENT_NAME, OPERATOR_SUFFIX
from strongbox.inventory.cluster import Cluster
from strongbox.roles.tls.host.certificate_uses import CertificateUse, read_certificate_uses
from strongbox.roles.tls.host.revocation_file import (
    RevocationEntry,
    read_host_revocations,
)
from strongbox.roles.tls.keystore_diff import is_issued_by
from strongbox.roles.tls.pki import (
    certificate_profiles,
    cluster_cas,
    issued_client_certs,
    revoked_clients,
)
from strongbox.roles.tls.pki.client_keys import ClientKeys
from strongbox.roles.tls.pki.issued_client_certs import ClientIdentity
from strongbox.roles.tls.pki.revoked_certificates import (
    FILE,
    identify_certificate,
    infer_issue_time,
    is_certificate_revoked,
)
from strongbox.roles.tls.pki.trust_anchor import TrustError
from strongbox.roles.tls.pki.trusted_records import TrustedRecords
from strongbox.roles.tls.revocation_plan import (
    plan_revocations,
)
from strongbox.runtime.cli_host_queries import (
    open_inventory_connections,
)
from strongbox.runtime.revocation import deliver_revocations as deliver_revocations
from strongbox.wiring.client_certificates import (
    build_revocation_scope,
    list_external_subjects,
    list_host_subjects,
)

_READ = (host_call(read_host_revocations).within(60), host_call(read_certificate_uses).within(60))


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

    def list_known(self, uses: Sequence[CertificateUse]) -> set[tuple[str, str, int]]:
        """Return the subject, serial and issue time of each that is recorded or in use."""
        return {
            identify_certificate(it.certificate) for it in (*self.current, *self.superseded)
        } | {
            (it.subject, it.serial, infer_issue_time(it.not_before, it.not_after))
            for it in uses
            if it.subject in (*self.own, *self.external)
        }


def revoke_certificates(
    inventory: str, principal: str, serials: Sequence[str], *, superseded: bool, unrecorded: bool,
    dry: bool, skip_hosts: Collection[str],
) -> Iterator[str]:  # fmt: skip
    """Revoke certificates of a principal, and yield the lines to print.

    :param superseded: also revoke all but the newest certificate of each of its bundles.
    :param unrecorded: accept serials that are neither recorded nor in use.
    :raises RevokeError: after the change, if a host that is not skipped may still accept them.
    """
    typed, now = [*map(parse_serial, serials)], datetime.datetime.now(datetime.UTC)
    with open_inventory_connections(inventory, is_essential=True) as hosts:
        cluster = hosts.cluster
        skipped = resolve_skipped_hosts(cluster, skip_hosts)
        client = _find_client(cluster, principal, now)
        scope = build_revocation_scope(cluster)
        replies = hosts.query_all(scope.hosts, lambda host: run_calls(host, *_READ))
        read = {name: it for name, it in replies.items() if isinstance(it, list)}
        seen = {name: it[0] for name, it in read.items()}
        known = client.list_known([use for it in read.values() for use in it[1]])
        if not any(it.is_damaged for it in seen.values()):  # CRLs are needed only for a repair
            scope = replace(scope, crls={})
        plan, entries = plan_revocations(scope, seen, now), set()
        known_serials = {it[1] for it in known}
        for item in typed:
            if known_serials.isdisjoint(item.readings):
                for reading in item.readings:
                    _reject_serial_of_another_client(cluster, principal, reading, now)
        serials = [item.choose(known_serials, unrecorded) for item in typed]
        for serial in serials:
            entries |= _select_serial(client, serial, known, plan.entries, unrecorded)
        if superseded:
            if any(is_certificate_revoked(it.certificate, plan.unlisted) for it in client.current):
                raise RevokeError(
                    f"this folder is out of date, as the hosts have revoked its newest certificate "
                    f"of {principal}: run `git pull`, or renew the client. Nothing was changed"
                )
            _require_newest_known(cluster, client, plan.entries | entries, now)
            entries |= _select_superseded(client)
        if not all(scope.allows(entry, now) for entry in entries):
            raise RevokeError(
                f"the newest certificate of {principal} is dated in the future: correct this "
                "machine's clock, or renew the bundle. Nothing was changed"
            )
        plan.entries |= entries
        records = TrustedRecords.locate(scope.folder, cluster.any_host.tls.trust_dir)
        suspended, failures = set[str](), []
        keys, surviving = ClientKeys(records.folder, records.anchor), list[str]()
        try:
            _, surviving = keys.revoke_by_entries(principal, plan.entries, now, dry=dry)
        except TrustError as error:
            failures.append(f"its keys are not listed as revoked: {error}")
        try:
            suspended = _select_bundles_to_suspend(cluster, records, client, plan.entries)
            records.suspend(() if dry else suspended)
        except TrustError as error:  # it must not delay the revocation
            failures.append(f"its renewal is not suspended: {error}")
        try:
            lines = () if dry else map(str, entries)
            revoked_clients.update_anchored_revocations(
                records.anchor, revoked_clients.CERTIFICATES, lines
            )
        except TrustError as error:
            failures.append(f"the trust anchor lacks the revocation: {error}")
        failures += [] if dry else deliver_revocations(hosts, plan, seen, replies, skipped)
    if failures:
        heading = (
            f"{principal}'s certificates are revoked (commit {FILE} and ca-trust/), but may still "
            "work:"
        )
        raise RevokeError(
            "\n".join([heading, *failures, *plan.problems, "Then run this command again."])
        )
    verb = "would be revoked" if dry else "revoked"
    hit = {it[1] for it in known if any(entry.revokes(*it) for entry in entries)}
    yield from (f"{verb}: certificate {it} of {principal}" for it in sorted({*hit, *serials}))
    if not (hit or serials):
        yield f"warning: no older certificate of {principal} is known: after a leak, renew first"
    if superseded:
        yield f"{verb}: any unrecorded certificate of {principal} that is older than its newest"
    yield from _describe_remaining(client, plan.entries)
    for name in sorted(suspended & cluster.any_host.tls.client_delivery.keys()):
        state = "would be" if dry else "is"
        yield f"the delivery of {name} {state} suspended until you renew it by name"
    yield from (f"warning: {line}" for line in (*plan.problems, *list_open_doors(cluster)))
    if not dry:
        yield f"commit {scope.folder / FILE} and {records.anchor}"
    if surviving:
        raise RevokeError("\n".join(surviving))
    if superseded:
        _require_no_newer_certificate(client, known, plan.entries)


def _select_bundles_to_suspend(
    cluster: Cluster, records: TrustedRecords, client: _Client, revoked: Collection[RevocationEntry]
) -> set[str]:
    """Return a client's bundles, except those that are known to have a valid certificate.

    The destination of a delivery may be how a key leaked. One that failed may have stored its key.
    """
    issued = issued_client_certs.load_issued_cert_records(records.folder)
    own = [it for it in issued if it.principal == client.principal]
    names = records.list_bundles_of(client.principal, cluster.any_host.tls.client_delivery)
    valid = {
        it.bundle_name
        for it in own
        if not records.find_problem(it)
        and not it.told.undelivered
        and not is_certificate_revoked(it.certificate, revoked)
    }
    return names.union(it.bundle_name for it in own) - valid


def _find_client(cluster: Cluster, principal: str, now: datetime.datetime) -> _Client:
    name, profiles = principal.removesuffix(OPERATOR_SUFFIX), certificate_profiles
    kinds = (profiles.client, profiles.user) if name == principal else (profiles.operator,)
    is_valid = CLIENT_NAME.fullmatch(name) and len(name) <= profiles.COMMON_NAME_LIMIT
    own = [it(cluster.name, name).subject.rfc4514_string() for it in kinds] if is_valid else []
    external = [subject for subject, owner in list_external_subjects(cluster) if owner == principal]
    issued = issued_client_certs.load_issued_cert_records(cluster.ca_folder)
    former = issued_client_certs.load_superseded_certificates(cluster.ca_folder, now)
    is_client = external or any(it.principal == principal for it in (*issued, *former))
    is_host = any(name in (it.name, it.common.hostname) for it in cluster.nodes.values())
    if (
        (is_host and not is_client)
        or principal.endswith("@cluster")
        or list_host_subjects(cluster).intersection(own)
    ):
        option = f"--host {name}" if is_host else "--host HOST"
        if name in cluster.connect_principals:
            option = f"--connector {name}"
        raise RevokeError(
            f"the cluster itself needs the certificates of {principal}: renew them, then run "
            f"`strongbox revoke -i INVENTORY {option} --superseded` (see `strongbox help "
            "revocation`)"
        )
    if principal.endswith("@metrics"):
        raise RevokeError(
            f"node_exporter checks no revocations: run `{ROTATE} --data rotate_ca=cluster --data "
            f"rotate_cut_off={principal}`"
        )
    if not is_client:
        issued_client_certs.get_client_by_principal(issued, principal)
    current, superseded = (
        [it for it in records if it.principal == principal and it.has_certificate]
        for records in (issued, former)
    )
    if not (external or current or superseded):
        raise RevokeError(
            f"{principal} logs in without a certificate: change its password or secret, or run "
            f"`strongbox revoke -i INVENTORY {principal}`"
        )
    cas = cluster_cas.load_cluster_cas(cluster.any_host.tls.authority_dir, cluster.name)

    def is_genuine(record: ClientIdentity) -> bool:  # the anchor may not list the record
        return record.certificate.subject.rfc4514_string() in own and any(
            is_issued_by(record.certificate, ca.certificate) for ca in cas.all_generations()
        )

    if not all(map(is_genuine, current)):
        raise RevokeError(
            f"{cas.folder / issued_client_certs.FOLDER} records a certificate for {principal} that "
            "the cluster has not issued to it: find out who changed the record, and restore it "
            "from Git. Nothing was changed"
        )
    return _Client(principal, own, external, current, [*filter(is_genuine, superseded)])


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
        if record.told.undelivered:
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
        issued = identify_certificate(record.certificate)[2]
        newer = {
            it.serial: identify_certificate(it.certificate)[2]
            for it in client.superseded
            if it.listener == record.listener
            and identify_certificate(it.certificate)[2] > issued
            and not is_certificate_revoked(it.certificate, revoked)
        }
        # No renewal would be newer than these.
        if postdated := [serial for serial, time in newer.items() if time > now.timestamp()]:
            options = " ".join(f"--serial {serial}" for serial in postdated)
            raise RevokeError(
                f"{client.principal}'s certificate {postdated[0]} is dated in the future, so a "
                "clock is or was wrong. If this machine's is right, run `strongbox revoke -i "
                f"INVENTORY {client.principal} --superseded {options}`"
            )
        if newer:
            raise RevokeError(
                f"{client.principal}'s certificate {min(newer)} is recorded as superseded by an "
                f"older one: run `{record.command}` first, or revoke with --serial"
            )


def _select_superseded(client: _Client) -> set[RevocationEntry]:
    """Return the entries that revoke all but the client's current certificates."""
    _, serials, times = zip(
        *(identify_certificate(it.certificate) for it in client.current), strict=True
    )
    entries = {RevocationEntry(it, "", max(times), tuple(sorted(serials))) for it in client.own}
    # Those from the same second, or from a machine whose clock is ahead.
    return entries | {
        RevocationEntry(*identify_certificate(it.certificate)[:2])
        for it in client.superseded
        if not is_certificate_revoked(it.certificate, entries)
    }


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
    known: Collection[tuple[str, str, int]],
    listed: Collection[RevocationEntry],
    unrecorded: bool,
) -> set[RevocationEntry]:
    possible = {RevocationEntry(subject, serial) for subject in (*client.own, *client.external)}
    found = possible & {*listed, *(RevocationEntry(*it[:2]) for it in known)}
    if not (found or unrecorded):
        raise RevokeError(
            f"no certificate {serial} of {client.principal} is recorded or in use: compare it with "
            "`strongbox certs INVENTORY`, and if it is right, add --unrecorded. Nothing was changed"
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
    for item in cluster.kafka.client_listeners if cluster.kafka else ():
        if not (item.certificate or item.login or item.provider):
            yield f"{item.name} accepts clients without a certificate (kafka_client_auth)"


def _require_no_newer_certificate(
    client: _Client, known: Collection[tuple[str, str, int]], entries: Collection[RevocationEntry]
) -> None:
    for item in sorted({*known} - client.list_known(())):
        if item[0] in client.own and not any(entry.revokes(*item) for entry in entries):
            raise RevokeError(
                f"{client.principal} also uses certificate {item[1]}, which is newer than this "
                "folder's record, so both stay valid: commit, run `git pull`, then this again. If "
                "nobody has a record of it, revoke it with --serial"
            )
