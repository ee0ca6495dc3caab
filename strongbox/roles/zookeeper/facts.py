"""Builds the probe for the state of a ZooKeeper server."""

from __future__ import annotations

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.zookeeper.files import ZookeeperHost
from strongbox.roles.zookeeper.host.server_probe import (
    ObservedZookeeper,
    probe_zookeeper,
)


def make_zookeeper_probe(node: ZookeeperHost) -> HostQuery[ObservedZookeeper]:
    """Return the probe for a server's unit state, files, and ``srvr`` and ``mntr`` output."""
    layout = node.layout
    return make_probe_query(
        probe_zookeeper,
        layout.service,
        [*node.keystore_and_truststore_files],
        f"{layout.config}/zoo.cfg",
        layout.data,
        (node.common.hostname, node.settings.client_port, node.store.password),
        on_new_host=ObservedZookeeper(is_queryable=False),
    )
