"""The modules that build each service's input, in the order in which the services start."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol

from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.services.lifecycle import ServiceLifecycle
from strongbox.wiring import (
    broker_inputs,
    connect_worker_inputs,
    controller_inputs,
    zookeeper_inputs,
)


class ServiceWiring(Protocol):
    """The interface of the modules that describe a service: zookeeper, controller, kafka, connect.

    A new service needs a role with a `ServiceLifecycle`, such a module, an entry in `SERVICES`, and
    one in `strongbox.inventory.service_catalog`.
    """

    unit: str  # the name of the systemd unit and of the service's account

    @property
    def lifecycle(self) -> ServiceLifecycle[Any, Any]:
        """Configures, starts and restarts the service."""

    def build_role_input(self, cluster: Cluster, node: DeclaredHost) -> Any:
        """Return the input of the service's role for one host."""

    def stores(self, cluster: Cluster, node: DeclaredHost) -> Mapping[str, StoreSpec]:
        """Return a host's keystores by path without extension, each with the ports that
        present it.
        """


SERVICES: tuple[ServiceWiring, ...] = (
    zookeeper_inputs,
    controller_inputs,
    broker_inputs,
    connect_worker_inputs,
)
ZOOKEEPER_WIRING, CONTROLLER_WIRING, KAFKA_WIRING, CONNECT_WIRING = SERVICES


def find_service_wiring(node: DeclaredHost) -> ServiceWiring:
    """Return the module that describes the service that a node runs."""
    return next(item for item in SERVICES if item.unit == node.unit)
