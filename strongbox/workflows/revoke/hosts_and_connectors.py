"""``strongbox revoke --host`` and ``--connector``: resolves the name, and prints the result."""

from __future__ import annotations

import datetime
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401
from cryptography import x509

from strongbox.custody import header_backup_list
from strongbox.engine.settings import CLIENT_NAME, HOSTNAME
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.limited_read import REPORT_LIMIT, read_file
from strongbox.pki import revoked_hosts
from strongbox.pki.certified_hosts import load_certified_host
from strongbox.pki.revoked_certificates import identify_certificate
from strongbox.pki.trust_anchor import TrustError
from strongbox.roles.connect.worker_access import PRINCIPAL
from strongbox.runtime.cli_host_queries import (
    open_inventory_connections,
)
from strongbox.wiring.client_certificates import format_worker_subject
from strongbox.wiring.former_hosts import locate_cluster_anchor
from strongbox.workflows.revoke.client_certificates import list_open_doors
from strongbox.workflows.revoke.host_certificates import (
    ROTATE,
    UNCHANGED,
    RevocationTarget,
    RevokeError,
    find_holders,
    list_applications,
    parse_address,
    revoke_target,
    select_shared_subjects,
)
from strongbox.workflows.revoke.principals import resolve_skipped_hosts

_MAX_REPORTS_READ = 100


def revoke_host_certificates(
    inventory: str,
    name: str,
    *,
    is_connector: bool,
    superseded: bool,
    unrecorded: bool,
    force: bool,
    dry: bool,
    skip_hosts: Collection[str],
) -> Iterator[str]:
    """Revoke the certificates of a host or connector, and yield the lines to print.

    :param superseded: it is declared, and keeps its current certificates.
    :param unrecorded: accept a name of which there is no record.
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
        is_listed = bool(_list_held_subjects(cluster, target.name))
        anchor = locate_cluster_anchor(cluster)
        revoke = partial(revoke_target, hosts, target, skipped, now, force=force)
        is_certain = superseded or unrecorded or is_listed or _has_trace(cluster, anchor, target)
        if not (is_certain or revoke(dry=True).is_known):
            raise RevokeError(
                f"no record of the name {target.name} was found in this folder or on the brokers, "
                "and a misspelt name revokes nothing: check it in the inventory's history, and if "
                f"it is right, add --unrecorded. {UNCHANGED}"
            )
        result = revoke(dry=dry)
    if result.failures:
        heading = f"{target.name}'s certificates are revoked (commit {anchor}), but may still work:"
        raise RevokeError(
            "\n".join([heading, *result.failures, *result.problems, "Then run this command again."])
        )
    yield from _describe_entries(result.kept, "would be revoked" if dry else "revoked")
    if target.is_removed_host and not (target.shared or is_listed):
        yield (
            "if it was the last Connect worker, also run this, and the same for each connector: "
            f"strongbox revoke -i INVENTORY --connector {PRINCIPAL} --unrecorded"
        )
    warnings = [*result.warnings, *result.problems, *list_open_doors(cluster)]
    yield from (f"warning: {line}" for line in warnings)
    if not is_connector:
        yield _describe_remaining_access(cluster)
    if not dry:
        yield f"commit {anchor}"


def _list_held_subjects(cluster: Cluster, hostname: str) -> set[str]:
    with suppress(TrustError):  # it must not delay the revocation, which reports it afterwards
        return load_certified_host(locate_cluster_anchor(cluster), hostname).list_unrevoked(())
    return set()


def _find_host(cluster: Cluster, name: str, superseded: bool, unrecorded: bool) -> RevocationTarget:
    hostname = name.lower().removesuffix(".")
    declared = {node.common.hostname: node for node in cluster.nodes.values()}
    node = cluster.nodes.get(name) or declared.get(hostname)
    # A worker may have left a broker's host.
    has_workers = cluster.connect_workers and (not node or node.kafka or node.connect)
    principals = (PRINCIPAL, *cluster.all_connectors) if has_workers else ()
    hostname = node.common.hostname if node else hostname
    held = _list_held_subjects(cluster, hostname)
    shared = select_shared_subjects(
        cluster, held.union(format_worker_subject(cluster, principal) for principal in principals)
    )
    if node:
        if not superseded:
            raise RevokeError(
                f"{hostname} is in the inventory, so the cluster needs its certificates: remove it "
                "first or, once it has been replaced or renewed, add --superseded. " + UNCHANGED
            )
        own = revoked_hosts.list_own_subjects(cluster.name, hostname)
        return RevocationTarget(hostname, own, shared)
    if superseded:
        raise RevokeError(
            f"the inventory has no host {name}: choose from {', '.join(declared)} or, for a "
            f"removed host, leave out --superseded. {UNCHANGED}"
        )
    if not HOSTNAME.fullmatch(hostname) or parse_address(hostname):
        raise RevokeError(
            f"{name[:80]!r} is not a host name: give the common_hostname that the host had. "
            + UNCHANGED
        )
    own = revoked_hosts.list_own_subjects(cluster.name, hostname)
    if holders := find_holders(cluster, own):
        raise RevokeError(
            f"{', '.join(holders)} share a certificate of the name {hostname}, which the cluster "
            f"needs: replace it with `{ROTATE}`. {UNCHANGED}"
        )
    # Certificates have the full name, so an entry for the inventory's short one would match none.
    domains = sorted({declared_name.partition(".")[2] for declared_name in declared})
    if hostname.partition(".")[2] not in domains and not (unrecorded or held):
        example = f"{hostname.partition('.')[0]}.{domains[-1]}".rstrip(".")
        raise RevokeError(
            f"no declared host is in the domain of {hostname}: give the common_hostname that the "
            f"host had, such as {example}, or if this is it, add --unrecorded. {UNCHANGED}"
        )
    return RevocationTarget(hostname, own, shared, is_removed_host=True)


def _find_connector(
    cluster: Cluster, name: str, superseded: bool, now: datetime.datetime
) -> RevocationTarget:
    declared = [PRINCIPAL, *cluster.all_connectors] if cluster.connect_workers else []
    if not CLIENT_NAME.fullmatch(name):
        raise RevokeError(f"{name[:80]!r} is not a connector's name: check it. {UNCHANGED}")
    if name in list_applications(cluster, now):
        fix = (
            f"renew it, and run `{ROTATE} --rotate-ca clients`"
            if name in declared
            else "leave out --connector"
        )
        raise RevokeError(
            f"an application has a certificate of the name {name}: {fix}. {UNCHANGED}"
        )
    if name in declared and not superseded:
        raise RevokeError(
            f"{name} is declared, so the workers need its certificates: delete it first or, once "
            f"they have been renewed, add --superseded. {UNCHANGED}"
        )
    if superseded and name not in declared:
        raise RevokeError(
            f"no connector {name} is declared: check the name or, for a deleted one, leave out "
            f"--superseded. {UNCHANGED}"
        )
    return RevocationTarget(name, [format_worker_subject(cluster, name)])


def _has_trace(cluster: Cluster, anchor: Path, target: RevocationTarget) -> bool:
    """Return whether the header backups or a recent report knows the name.

    A real host may have left no trace, so ``--unrecorded`` overrides this.
    """
    if (anchor / header_backup_list.FOLDER / target.name).is_dir():
        return True
    reports = Path(cluster.evidence_dir, cluster.name).glob("*/report.json")
    for report in sorted(reports, reverse=True)[:_MAX_REPORTS_READ]:
        with suppress(OSError):
            content = read_file(report, REPORT_LIMIT) if report.is_file() else b""
            if any(subject.encode() in content for subject in target.subjects):
                return True
    return False


def _describe_entries(kept: Mapping[str, Sequence[x509.Certificate]], verb: str) -> Iterator[str]:
    for subject, certificates in kept.items():
        yield f"{verb}: {'all other' if certificates else 'all'} certificates of {subject}"
        for _, serial, issued in map(identify_certificate, certificates):
            time = datetime.datetime.fromtimestamp(issued, datetime.UTC)
            yield f"  stays valid: certificate {serial}, issued {time:%Y-%m-%d %H:%M} UTC"


def _describe_remaining_access(cluster: Cluster) -> str:
    text = "applications, node_exporter and the SIEM check no revocations"
    if cluster.zookeepers:
        text += (
            ", and neither does ZooKeeper: the host's certificates for it, with which a broker "
            "owns Kafka's data there, work until the zookeeper CA is rotated"
        )
    return f"{text}. If a key may have leaked, also run `{ROTATE}` (`strongbox help revocation`)"
