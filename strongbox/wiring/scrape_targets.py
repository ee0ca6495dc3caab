"""Lists the exporters that Prometheus scrapes."""

from __future__ import annotations

from strongbox.inventory.cluster import Cluster


def metrics_scrape_targets(cluster: Cluster) -> dict[str, str]:
    """Return the service name of each host that exports metrics, by the exporter's ``host:port``.

    Controllers are omitted while the cluster has ZooKeeper, as they may not run yet.
    """
    return {
        f"{node.common.hostname}:{node.metrics.port}": node.unit
        for node in cluster.nodes.values()
        if node.metrics.port and not (node.controller and cluster.has_zookeeper)
    }
