"""Builds the probes for the state of a KRaft controller and of the quorum."""

from __future__ import annotations

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.protocol.kafka_api import ObservedQuorum
from strongbox.roles.controller.files import ControllerHost
from strongbox.roles.controller.host.controller_probes import (
    ObservedController,
    probe_controller,
    probe_quorum,
)
from strongbox.services.broker_controller_common import QuorumAccess


def make_controller_probe(node: ControllerHost) -> HostQuery[ObservedController]:
    """Return the probe for a controller's unit state, files on disk and quorum status."""
    return make_probe_query(
        probe_controller,
        node.layout.service,
        [*node.keystore_and_truststore_files],
        node.properties,
        node.layout.data,
        node.quorum.client,
        on_new_host=ObservedController(is_queryable=False),
    )


def make_quorum_probe(controllers: QuorumAccess) -> HostQuery[ObservedQuorum | None]:
    """Return the probe for the active controller's view of the quorum; None if none answers.

    :param controllers: the addresses and credentials with which the probed host reaches them.
    """
    return make_probe_query(probe_quorum, controllers.client, on_new_host=None)
