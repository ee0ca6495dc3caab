"""Records in the trust anchor how a cluster began, which rules out some known gaps.

The records are written with a new cluster's CAs, and afterwards only deleted. Without one, its gaps
are assumed to apply. So a host's word can add a risk to a report, but not remove one.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Any

from pyinfra import inventory, logger, state
from pyinfra.api.state import BaseStateCallback

from strongbox.engine.call_format import HostCallError
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.run_options import get_run_options
from strongbox.engine.run_session import hosts_changed_by_operation
from strongbox.engine.run_state import get_connection_state
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import trust_anchor
from strongbox.pki.cluster_cas import load_cluster_cas
from strongbox.version import get_running_version, version_sort_key

#: The release that created the cluster. Deleted once a host shows the work of an earlier release.
FIRST_RELEASE = "first-release"
#: The cluster has taken over no other. Deleted by a takeover.
NO_TAKEOVER = "no-takeover"
_KIND = "origin"
#: The newest release that leaves a known gap behind, and the last that knows no such records.
_LAST_EARLIER_RELEASE = (2027, 1, 2, 175943)


def _locate_anchor(cluster: Cluster) -> Path:
    return trust_anchor.locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)


def has_history(cluster: Cluster) -> bool:
    """Return whether the folder has any trace of CAs or of a deploy, as after ``ca/`` was lost."""
    traces = [_locate_anchor(cluster) / trust_anchor.MAIN_FILE, *cluster.ca_folder.glob("*.crt")]
    traces.append(Path(cluster.evidence_dir) / cluster.name)
    for node in cluster.nodes.values():
        traces.append(Path(node.custody.records_dir, node.volumes.host or node.common.hostname))
    return any(path.exists() for path in traces)


def record_origin(cluster: Cluster) -> None:
    """Record that this release has created the cluster."""
    anchor = _locate_anchor(cluster)
    trust_anchor.write_list(anchor, _KIND, FIRST_RELEASE, [get_running_version()])
    if not cluster.joins:
        trust_anchor.write_list(anchor, _KIND, NO_TAKEOVER, ["yes"])


def _read_record(cluster: Cluster, name: str) -> set[str]:
    try:
        return trust_anchor.read_list(_locate_anchor(cluster), _KIND, name)
    except OperatorError:
        return set()


def read_origin(cluster: Cluster) -> set[str]:
    """Return the names of the folder's records that its settings do not contradict."""
    names = (FIRST_RELEASE,) if cluster.joins else (FIRST_RELEASE, NO_TAKEOVER)
    keys = map(version_sort_key, _read_record(cluster, FIRST_RELEASE))
    if any(key and key <= _LAST_EARLIER_RELEASE for key in keys):
        return set()
    return {name for name in names if _read_record(cluster, name)}


def confirm_origin(cluster: Cluster, skipped: Collection[str]) -> set[str]:
    """As `read_origin`, but empty if a host of the run contradicts the records."""
    origin = read_origin(cluster)
    names = sorted(cluster.nodes.keys() - skipped) if origin else ()
    return set() if any(_has_earlier_history(cluster, name) for name in names) else origin


def _has_earlier_history(cluster: Cluster, name: str) -> bool:
    """Return whether an earlier release has changed a host, or it is older than the CAs."""
    # Slow, and commands that only read the records need neither.
    from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
    from strongbox.wiring.host_context import get_host_context

    last = get_connection_state(inventory.get_host(name)).last_version  # only over SSH
    # The version of a copy without Git has no sort key.
    is_known = last in {get_running_version(), *_read_record(cluster, FIRST_RELEASE)}
    if last and not is_known and version_sort_key(last) <= _LAST_EARLIER_RELEASE:
        return True
    with suppress(HostCallError, OperatorError):  # the run reports these where it needs the stores
        probe = make_keystores_probe(get_host_context(cluster, name).certificates)
        report = get_cached_or_query(probe, name)
        stores = parse_host_keystore_report(report).stores if report else {}
        if trusted := [it for store in stores.values() for it in store.trusted]:
            own = load_cluster_cas(cluster.ca_folder.parent, cluster.name).all_certificates()
            # The first releases left no version on a host.
            return last == "" or not any(it in own for it in trusted)
    return False


def plan_origin_update(cluster: Cluster) -> None:
    """Have the run delete the records that no longer hold, once it changes a host.

    That change replaces the version on the host, which is the only trace of an earlier release.
    """
    options = get_run_options()
    recorded = {name for name in (FIRST_RELEASE, NO_TAKEOVER) if _read_record(cluster, name)}
    if not options.dry and (outdated := recorded - confirm_origin(cluster, options.absent)):
        state.add_callback_handler(_Eraser(_locate_anchor(cluster), outdated))  # type: ignore[no-untyped-call]


class _Eraser(BaseStateCallback):
    def __init__(self, anchor: Path, names: set[str]) -> None:
        self._anchor, self._names = anchor, names

    def operation_end(self, of: Any, operation: str) -> None:  # type: ignore[override]
        while self._names and hosts_changed_by_operation(of, operation):
            try:
                trust_anchor.write_list(self._anchor, _KIND, self._names.pop(), ())
            except OperatorError:
                logger.warning(
                    f"{self._anchor / _KIND} is out of date and could not be changed: delete it, "
                    "or reports will omit known risks"
                )
            add_next_step(f"commit {self._anchor}")
