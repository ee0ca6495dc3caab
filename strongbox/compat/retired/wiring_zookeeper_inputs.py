"""Retired from `strongbox.wiring.zookeeper_inputs`."""

from __future__ import annotations

from typing import Any

from strongbox.compat.retired.engine_tls_port_spec import Open
from strongbox.compat.retired.service_classes import ReleasedListener, ReleasedService
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.wiring import zookeeper_inputs


class Zookeeper(ReleasedService):
    wiring, unit, life = zookeeper_inputs, zookeeper_inputs.unit, zookeeper_inputs.lifecycle

    def listeners(self, cluster: Cluster, node: DeclaredHost) -> tuple[Any, ...]:
        """Return all three ports, also those that a standalone server does not open."""
        client, settings = super().listeners(cluster, node)[0], node.zookeeper
        assert settings is not None
        ports = (
            ("election", settings.election_port, Open.ALWAYS),
            ("quorum", settings.quorum_port, Open.WHILE_LEADING),
        )
        return client, *(
            ReleasedListener(
                name, port, client.store, "quorum", "zookeeper",
                open=when if len(cluster.zookeepers) > 1 else Open.NEVER,
            )
            for name, port, when in ports
        )  # fmt: skip
