"""Builds a KRaft controller's role input and keystores from the declared cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from strongbox.engine.listener import Listener
from strongbox.inventory.cluster import Cluster, Node
from strongbox.roles.controller.files import STORE, USER, ControllerHost, Layout
from strongbox.roles.controller.operations import CONTROLLER
from strongbox.roles.controller.settings import ControllerSettings, decided_by
from strongbox.roles.migration.plan import Phase
from strongbox.roles.tls.certificates import Store
from strongbox.roles.tls.pki import profiles
from strongbox.wiring import role_inputs

unit, life = USER, CONTROLLER


def _store(node: Node) -> str:
    return f"{Layout(node.common.base_dir).tls}/{STORE}"


def host(cluster: Cluster, node: Node) -> ControllerHost:
    """Return the controller role's input for one host."""
    settings = _settings(node)
    quorum = role_inputs.quorum(cluster, node, _store(node), settings.id)
    assert quorum is not None
    return ControllerHost(
        **role_inputs.java_host(cluster, node, Layout(node.common.base_dir)),
        quorum=quorum,
        declared=[_settings(item).id for item in cluster.controllers.values()],
        ensemble=role_inputs.ensemble(cluster, node) if cluster.phase < Phase.FINAL else None,
        **_of_brokers(cluster),
    )


def stores(cluster: Cluster, node: Node) -> Mapping[str, Store]:
    """Return a controller's keystores by base path, with the ports that present them."""
    # Controllers are down before a migration. Callers that need only certificates do not determine
    # the migration's phase.
    settings, is_down = _settings(node), cluster.controllers_wait
    port = Listener(
        settings.port,
        "kafka",
        "cluster",
        settings.listener,
        optional=is_down,
        hybrid=settings.is_hybrid,
    )
    spec = profiles.controller(cluster.name, node.common.hostname, node.common.addresses)
    own = {_store(node): Store(spec, (port,), shown_as="cluster")}
    if not cluster.zookeepers:
        return own
    # During a migration to KRaft, controllers write to the brokers' znodes.
    client = Store(profiles.broker_zookeeper_client(cluster.name))
    return own | {role_inputs.as_zookeeper_client(node): client}


def _settings(node: Node) -> ControllerSettings:
    assert node.controller is not None
    return node.controller


def _of_brokers(cluster: Cluster) -> dict[str, Any]:
    """Return the brokers' settings that controllers enforce, such as super users and topic
    defaults.
    """
    settings = cluster.kafka
    if settings is None:
        return {"super_users": [], "of_cluster": {}}
    return {
        "super_users": settings.super_user_principals,
        "of_cluster": {
            "default.replication.factor": settings.default_replication_factor,
            "min.insync.replicas": settings.in_sync,
            "unclean.leader.election.enable": "false",
            **decided_by(settings.config),
        },
    }
