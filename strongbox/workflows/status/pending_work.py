"""Finds the work that runs have left to the operator, for the notes of ``strongbox status``.

None of it keeps the cluster from serving, so by default a note does not change the exit code.
"""

from __future__ import annotations

import datetime
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from pyinfra.context import ctx_inventory

from strongbox.custody import recovery_drill_log
from strongbox.engine.file_plan import PathKind
from strongbox.engine.path_queries import make_paths_probe
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.text import abbreviate
from strongbox.pki import trust_anchor
from strongbox.pki.cluster_cas import ClusterCas, RotationStage
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.roles.controller.restart_safety import finalise_upgrade_command
from strongbox.roles.hardening.files import NEEDRESTART
from strongbox.roles.tls.expiry_report import SITE
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.roles.volumes.erasure_log import ErasureLog, format_signing_command
from strongbox.services.host.service_state import ServiceState
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.former_hosts import describe_unrevoked_hosts
from strongbox.wiring.membership import Membership, Standing, select
from strongbox.wiring.missed_work import UNAVAILABLE, list_expected_files
from strongbox.workflows.status.findings import FILES_DIFFER, HostStatus

if TYPE_CHECKING:  # importing it monkey-patches the standard library
    from strongbox.runtime.cli_host_queries import HostConnections

_LIMIT_S = 30
_SERVER_SUBJECT = re.compile(r"CN=([^,]+),OU=(?:brokers|controllers),O=(.+)")


@dataclass(frozen=True)
class _FileComparison:
    """By host, the paths that differ from the folder, or why the files were not compared."""

    outdated: Mapping[str, Sequence[str]]
    unknown: Mapping[str, Exception]

    def format_notes(self) -> list[str]:
        notes = []
        if self.outdated:
            names = abbreviate([*self.outdated])
            paths = {path for of_host in self.outdated.values() for path in of_host}
            notes.append(f"{names}: {FILES_DIFFER} ({abbreviate(sorted(paths), 3)}): {SITE}")
        if self.unknown:
            names = abbreviate([*self.unknown])
            reason = next(iter(self.unknown.values()))
            notes.append(f"{names}: files were not compared with the folder: {reason}")
        return notes


def _compare_files(
    hosts: HostConnections, contexts: Mapping[str, HostContext], states: Sequence[HostStatus]
) -> _FileComparison:
    """Compare the files of the hosts that have no finding which comes first.

    This is a call of its own, so that a file which cannot be read does not hide the host's state.
    """
    expected: dict[str, dict[str, str]] = {}
    unknown: dict[str, Exception] = {}
    for name in sorted(contexts.keys() - _list_unsettled(states)):
        context = contexts[name]
        try:
            if all(service.service_role_input.is_software_known for service in context.services):
                with ctx_inventory.use(hosts.state.inventory):
                    files = list_expected_files(context)
                expected[name] = {file.path: file.sha256 for file in files}
        except UNAVAILABLE as error:
            unknown[name] = error

    replies = hosts.query_all(expected, lambda host: _list_changed_paths(host, expected[host.name]))
    outdated = {}
    for name, reply in replies.items():
        if not isinstance(reply, list):
            unknown[name] = reply
        elif reply:
            outdated[name] = reply
    return _FileComparison(outdated, unknown)


def _list_changed_paths(host: Any, digests: Mapping[str, str]) -> list[str]:
    found = make_paths_probe([*digests]).call.within(_LIMIT_S).run_on(host)
    return [
        path
        for path, state in found.items()
        if path in digests
        and state.sha256 != digests[path]
        # The host's distribution is not known here, and only some have this file.
        and (path, state.kind) != (NEEDRESTART, PathKind.ABSENT)
    ]


def _list_unsettled(states: Sequence[HostStatus]) -> set[str]:
    """Return the hosts that have a finding which comes first."""
    return {
        state.name
        for state in states
        if state.service != "running" or state.has_closed_volume or state.pending_change
    }


def find_unfinalised_upgrade(
    states: Sequence[HostStatus], services: Iterable[ServiceState]
) -> list[str]:
    """Return a note if ``metadata.version`` is behind, and all hosts run the declared release."""
    views = (state.quorum for state in services if isinstance(state, ObservedController))
    view = next(filter(None, views), None)
    if not view or _list_unsettled(states) or not (command := finalise_upgrade_command(view)):
        return []
    return [
        "metadata.version is not finalised. When you no longer need a rollback, finalise the "
        f"upgrade on a broker, which cannot be undone: {command}"
    ]


def find_work_in_folder(
    cluster: Cluster,
    cas: ClusterCas,
    uses: Mapping[str, Collection[CertificateUse]],
    standings: Sequence[Standing] = (),
) -> list[str]:
    """Return the notes on removed hosts, erasure records, retired CAs and tests of disk keys."""
    notes: list[str] = []
    for finder in (
        _find_unrevoked_hosts(cluster, uses, standings),
        _find_unsigned_erasures(cluster),
        _find_retired_keys(cluster, cas),
        _find_untested_volumes(cluster),
    ):
        try:
            notes.extend(finder)
        except UNAVAILABLE as error:
            notes.append(f"not all unfinished work was looked for: {error}")
    return notes


def _find_unrevoked_hosts(
    cluster: Cluster, uses: Mapping[str, Collection[CertificateUse]], standings: Sequence[Standing]
) -> Iterator[str]:
    """Unlike ``verify``, also name what only may be a host that an earlier release has removed."""
    suspects = {node.volumes_host for node in cluster.nodes.values()}
    for use in (use for items in uses.values() for use in items):
        if (match := _SERVER_SUBJECT.fullmatch(use.subject)) and match[2] == cluster.name:
            suspects.add(match[1])
    serving = select(standings, Membership.UNDECLARED, Membership.UNKNOWN, Membership.FOREIGN)
    # deploys/site.py would bring such a host back.
    is_site_safe = not select(standings, Membership.DRAINED, Membership.REDECLARED)
    yield from describe_unrevoked_hosts(
        cluster,
        suspects,
        deploy=SITE if is_site_safe else "",
        spared=[standing.hostname for standing in serving],
    )


def _find_unsigned_erasures(cluster: Cluster) -> Iterator[str]:
    log = ErasureLog(cluster.evidence_dir, cluster.name, cluster.any_host.evidence.signing)
    for folder in log.list_unsigned():
        yield (
            "an erasure record is not signed. Have an operator with a signing key check and sign "
            f"it: {format_signing_command(folder)}"
        )


def _find_retired_keys(cluster: Cluster, cas: ClusterCas) -> Iterator[str]:
    """Only key files are seen: whether a key service still has a key takes a login there."""
    if not cluster.any_host.tls.ca_key_service:
        return
    for ca in cas.all_generations():
        if ca.stage is RotationStage.RETIRED and not ca.reference and ca.key_path.exists():
            yield f"the key of {ca.id} is no longer needed: remove {ca.key_path}"


def _find_untested_volumes(cluster: Cluster) -> Iterator[str]:
    """Yield a note for each key holder whose last test has left out volumes."""
    anchor = trust_anchor.locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    volumes: dict[str, list[str]] = defaultdict(list)
    for name in cluster.nodes:
        keys = get_host_context(cluster, name).volumes
        if not keys.luks_volumes:
            continue
        for holder in keys.custody().holders():
            volumes[holder] += [volume.name for volume in keys.luks_volumes]
    for holder, names in volumes.items():
        recorded = recovery_drill_log.read_drill_dates(anchor, holder)
        dates = {name: recorded.get(name, datetime.date.min) for name in names}
        last = max(dates.values())
        # One run may last past midnight.
        if missed := [name for name, day in dates.items() if (last - day).days > 1]:
            yield (
                f"the key test of {holder} on {last} did not include {abbreviate(missed, 3)}: "
                "strongbox run try-keys"
            )
