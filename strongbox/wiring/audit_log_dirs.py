"""Finds the audit log directories of the declared hosts."""

from __future__ import annotations

from strongbox.inventory.cluster import Cluster
from strongbox.roles.audit.role import AuditHostRole
from strongbox.wiring.host_context import get_host_context


def audit_dirs_by_host(cluster: Cluster) -> dict[str, list[str]]:
    """Return each host's audit log directories: its services', if any, and the host's own."""
    return {
        name: [
            *filter(None, (it.records for it in audit_host.services)),
            audit_host.host_log_folder,
        ]
        for name in cluster.nodes
        if (audit_host := get_host_context(cluster, name).get_role(AuditHostRole).host)
    }


def optional_audit_dirs(cluster: Cluster, name: str) -> list[str]:
    """Return the audit log directories on a broker's host that need not have any event: those of
    services that have moved away, and of a controller that waits for a migration to KRaft.
    """
    audit_host = get_host_context(cluster, name).get_role(AuditHostRole).host
    idle = (item.records for item in audit_host.other_services if item.is_idle)
    return [*idle, *audit_host.former_records.values()]


def controllers_awaiting_migration(cluster: Cluster) -> set[str]:
    """Return the controllers on hosts of their own that wait for a migration to KRaft.

    They have an audit log only if a migration was rolled back.
    """
    return {name for name in cluster.nodes if get_host_context(cluster, name).is_idle}
