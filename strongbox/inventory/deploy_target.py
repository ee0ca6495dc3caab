"""Finds the one host that a deploy such as ``heap_dump`` works on. Pure."""

from __future__ import annotations

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.inventory.cluster import Cluster


def list_target_hosts(cluster: Cluster, deploy: DeployNeeds) -> list[str]:
    """Return the inventory names of the hosts that the deploy's setting names; empty for none."""
    target = deploy.find_target(cluster)
    return [
        name
        for name, node in cluster.nodes.items()
        if target in (name, node.common.hostname, node.volumes_host)
    ]
