"""The Connect workers' principal, group and ACLs in Kafka. Pure."""

from __future__ import annotations

#: The Kafka principal that all workers share.
PRINCIPAL = "connect"


def worker_group_id(cluster: str) -> str:
    """Return the Connect workers' group.id, chosen not to collide with the group of a connector
    that has the cluster's name.
    """
    return f"workers-{cluster}"


def worker_acls(cluster: str) -> list[str]:
    """Return the ACLs that the workers need, in the syntax of `access_acls`."""
    name = worker_group_id(cluster)
    return [
        f"Read group {name}",
        f"Read, Write, Create, DescribeConfigs topic {name}-*",
        f"Write, Describe transactional-id connect-cluster-{name}",
    ]
