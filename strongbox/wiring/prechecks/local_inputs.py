"""Checks the inputs on the operator's machine that operations read only when they execute.

An unattended unlock or renewal has no plan, so they would fail after earlier ones have made
changes. Inputs that deploy code reads, such as connector secrets and CA keys, need no check here.
"""

from __future__ import annotations

from functools import partial

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.file_plan import PathKind
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import get_path_states
from strongbox.inventory.cluster import Cluster
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.system.archive_spec import Archive, ArchiveError, ArchiveNeed, verify_local_archive
from strongbox.wiring.connectors import resolve_plugin_archives
from strongbox.wiring.host_context import HostContext, get_host_context


def find_damaged_archives(cluster: Cluster) -> list[str]:
    """Return an error line for each local archive that a host of the run lacks, and whose digest is
    wrong. An absent one was refused earlier, unless this is a dry run.
    """
    needed = {
        archive: None
        for name in filter(is_host_in_limit, cluster.nodes)
        for archive in _list_archives(get_host_context(cluster, name))
        if not (archive.is_url or archive.is_absent) and _is_missing_on_host(archive, name)
    }
    problems = []
    for archive in needed:
        try:
            once_per_run(f"digest of {archive.source}", partial(verify_local_archive, archive))
        except ArchiveError as error:
            problems.append(str(error))
    return problems


def _list_archives(context: HostContext) -> list[Archive]:
    metrics = context.get_role(MetricsHostRole).host
    exporter = metrics and metrics.exporter_archive
    plugins = (
        resolve_plugin_archives(context.cluster, ArchiveNeed.NOTHING) if context.worker else {}
    )
    kafka = (item.archive for item in context.services)
    return [*kafka, *([exporter] if exporter else []), *plugins.values()]


def _is_missing_on_host(archive: Archive, name: str) -> bool:
    marker = archive.installed_marker_path
    marker_state = get_path_states([marker], name=name).get(marker)
    return marker_state is not None and marker_state.kind is PathKind.ABSENT
