"""The brokers' connection details as the JSON text that earlier releases returned."""

from __future__ import annotations

from strongbox.inventory.cluster import Cluster
from strongbox.roles.kafka.shell_commands import build_broker_connection_json
from strongbox.wiring.host_context import get_host_context


def admin_connection_by_broker(cluster: Cluster) -> dict[str, str]:
    brokers = get_host_context(cluster, next(iter(cluster.brokers))).brokers
    return {name: build_broker_connection_json(node) for name, node in brokers.items()}
