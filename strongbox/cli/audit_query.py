"""Searches and verifies the audit logs on the hosts, for ``strongbox audit``."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any, TypeVar

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.fact_cache import make_probe_query
from strongbox.roles.audit.host.hash_chain import ChainReport, Checkpoints
from strongbox.roles.audit.host.search import (
    AuditSearchResult,
    EventFilter,
    search_audit_logs,
    verify_folder_hash_chains,
)
from strongbox.runtime.cli_host_queries import NoResponseError, open_inventory_connections
from strongbox.wiring.audit_log_dirs import audit_dirs_by_host, controllers_awaiting_migration

T = TypeVar("T", AuditSearchResult, ChainReport)


def search_host_logs(
    inventory: str, wanted: EventFilter, most: int
) -> Mapping[str, AuditSearchResult | NoResponseError]:
    """Return the newest `most` audit events that match `wanted` on each host, by host name."""
    return _probe_audit_folders(
        inventory, search_audit_logs, asdict(wanted), most, blank=AuditSearchResult([], 0)
    )


def check_host_chains(
    inventory: str, checkpoints: Checkpoints
) -> Mapping[str, ChainReport | NoResponseError]:
    """Verify the audit log's hash chains on each host, and return the results by host name."""
    return _probe_audit_folders(
        inventory, verify_folder_hash_chains, checkpoints, blank=ChainReport([], 0)
    )


def _probe_audit_folders(
    inventory: str, function: Callable[..., T], *arguments: Any, blank: T
) -> Mapping[str, T | NoResponseError]:
    """Call `function` on each host with its audit log folders, and return its result or error by
    host.

    KRaft controllers that await the migration from ZooKeeper and have no audit events are left out.
    """
    with open_inventory_connections(inventory) as hosts:
        audit_folders = audit_dirs_by_host(hosts.cluster)

        def probe_host(host: Any) -> T:
            answer = make_probe_query(
                function, audit_folders[host.name], *arguments, blank=blank
            ).run_on(host)
            if answer is None:
                raise NoResponseError(
                    "the host did not respond: check that SSH and sudo work there, then run again"
                )
            return answer

        answers, idle_hosts = (
            hosts.query_all(audit_folders, probe_host),
            controllers_awaiting_migration(hosts.cluster),
        )
        return {
            name: result
            for name, result in answers.items()
            if name not in idle_hosts
            or isinstance(result, Exception)
            or result.empty != audit_folders[name]
        }
