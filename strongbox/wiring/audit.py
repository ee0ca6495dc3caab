"""Finds the audit log directories of the declared hosts."""

from __future__ import annotations

from strongbox.inventory.cluster import Cluster
from strongbox.roles.audit.role import Audit
from strongbox.wiring.hosts import site


def folders(cluster: Cluster) -> dict[str, list[str]]:
    """Return each host's audit log directories: its service's, if any, and the host's own."""
    return {
        name: [*filter(None, [audit_host.records]), audit_host.own]
        for name in cluster.nodes
        if (audit_host := site(cluster, name).part(Audit).host)
    }


def idle(cluster: Cluster) -> set[str]:
    """Return the controllers that wait for a migration to KRaft.

    They have an audit log only if a migration was rolled back.
    """
    return {*site(cluster, next(iter(cluster.nodes))).idle}
