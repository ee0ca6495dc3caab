"""Searches and verifies the audit logs on the hosts, for ``strongbox audit``."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.call_format import HostCallError, NoResponseError
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.roles.audit.event_format import describe_event_loss, format_utc_ms
from strongbox.roles.audit.host.event_fields import parse_event
from strongbox.roles.audit.host.hash_chain import ChainReport, Checkpoints
from strongbox.roles.audit.host.last_activity import search_last_activity
from strongbox.roles.audit.host.search import (
    AuditSearchResult,
    EventFilter,
    search_exact_events,
)
from strongbox.roles.audit.remote_chain import (
    WHOLE_LOG_LIMIT_S,
    merge_chain_reports,
    verify_readable_part,
)
from strongbox.runtime.cli_host_queries import open_inventory_connections
from strongbox.wiring.audit_log_dirs import (
    audit_dirs_by_host,
    controllers_awaiting_migration,
    optional_audit_dirs,
)

# Ends only a host that sends pages forever. Twelve full logs of the default size take hours.
_CHECK_LIMIT_S = 7 * 86_400


def search_host_logs(
    inventory: str, wanted: EventFilter, most: int
) -> Mapping[str, AuditSearchResult | NoResponseError]:
    """Return the newest `most` audit events that match `wanted` on each host, by host name."""
    return _search(inventory, lambda folders: host_call(search_exact_events, folders, wanted, most))


def fetch_last_activity(
    inventory: str, wanted: EventFilter
) -> Mapping[str, AuditSearchResult | NoResponseError]:
    """Return each principal's last audit events that match `wanted` on each host, by host name.

    Hosts that run only ZooKeeper are left out, as it has no audit log.
    """
    return _search(
        inventory, lambda folders: host_call(search_last_activity, folders, wanted), ("zookeeper",)
    )


def _search(
    inventory: str,
    make_call: Callable[[list[str]], HostCall[tuple[bytes, AuditSearchResult]]],
    except_units: tuple[str, ...] = (),
) -> Mapping[str, AuditSearchResult | NoResponseError]:
    def search(host: Any, folders: list[str]) -> AuditSearchResult:
        lines, result = make_call(folders).within(WHOLE_LOG_LIMIT_S).run_on(host)
        result.lines = lines.decode(errors="replace").split("\n")[:-1]
        if not _is_valid_search_result(result, folders):
            raise HostCallError(
                "unexpected output from the host: a result that is not from its audit log"
            )
        return result

    return _query_audit_folders(inventory, search, except_units)


def _is_valid_search_result(result: AuditSearchResult, folders: list[str]) -> bool:
    try:
        for loss in (*result.losses, *result.deleted):
            describe_event_loss(loss)
        for time in result.begins.values():
            format_utc_ms(time)
        return {*result.empty} <= {*folders} and all(
            parse_event(line.encode()) for line in result.lines
        )
    except ValueError, OverflowError, OSError:  # a time that is out of range
        return False


def check_host_chains(
    inventory: str, checkpoints: Checkpoints
) -> Mapping[str, ChainReport | NoResponseError]:
    """Fetch each host's audit logs and verify their hash chains. Return the results by host."""

    def check(host: Any, folders: list[str]) -> ChainReport:
        report = merge_chain_reports(
            [
                verify_readable_part(host, folder, checkpoints, 0, _CHECK_LIMIT_S)
                for folder in folders
            ]
        )
        if report.unread and not report.servers:
            raise HostCallError(report.unread[0].removeprefix(f"{host.name}: "), host=host.name)
        return report

    return _query_audit_folders(inventory, check)


def _query_audit_folders[T: (AuditSearchResult, ChainReport)](
    inventory: str, query: Callable[[Any, list[str]], T], except_units: tuple[str, ...] = ()
) -> Mapping[str, T | NoResponseError]:
    """Call `query` with each host and its audit log folders; return its result or error by host.

    KRaft controllers that await the migration from ZooKeeper and have no audit events are left out,
    and so are hosts that run just *except_units*.
    """
    with open_inventory_connections(inventory) as hosts:
        audit_folders: dict[str, list[str]] = {
            name: folders
            for name, folders in audit_dirs_by_host(hosts.cluster).items()
            if not except_units or hosts.cluster.nodes[name].units != except_units
        }

        def query_host(host: Any) -> T:
            optional: list[str] = optional_audit_dirs(hosts.cluster, host.name)
            result = query(host, [*dict.fromkeys((*audit_folders[host.name], *optional))])
            result.empty = [folder for folder in result.empty if folder not in optional]
            return result

        answers = hosts.query_all(audit_folders, query_host)
        idle_hosts = controllers_awaiting_migration(hosts.cluster)
        return {
            name: result
            for name, result in answers.items()
            if name not in idle_hosts
            or isinstance(result, Exception)
            or result.empty != audit_folders[name]
        }
