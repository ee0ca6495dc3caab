"""Builds a KRaft controller's role input and keystores from the declared cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from strongbox.engine.tls_port_spec import Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.pki import certificate_profiles
from strongbox.roles.controller.files import STORE, USER, ControllerHost, ControllerLayout
from strongbox.roles.controller.operations import CONTROLLER
from strongbox.roles.controller.settings import (
    ControllerSettings,
    properties_to_copy_to_controllers,
)
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.wiring import shared_role_inputs

# This module is a `service_wiring.ServiceWiring`: these two names, `build_role_input` and
# `stores`.
unit = USER  # the systemd unit and account
lifecycle = CONTROLLER  # configures, starts and restarts the service


def _store_base_path(node: DeclaredHost) -> str:
    return f"{ControllerLayout(node.common.base_dir).tls}/{STORE}"


def build_role_input(cluster: Cluster, node: DeclaredHost) -> ControllerHost:
    """Return the controller role's input for one host."""
    settings = _controller_settings(node)
    quorum = shared_role_inputs.build_quorum_config(
        cluster, node, _store_base_path(node), settings.id
    )
    assert quorum is not None
    return ControllerHost(
        **shared_role_inputs.java_service_arguments(
            cluster, node, ControllerLayout(node.common.base_dir)
        ),
        quorum=quorum,
        declared=[_controller_settings(item).id for item in cluster.controllers.values()],
        ensemble=shared_role_inputs.build_ensemble_config(cluster, node)
        if cluster.migration_phase < MigrationPhase.FINAL
        else None,
        skipped=cluster.excluded_node_ids,
        **_inherited_broker_settings(cluster),
    )


def stores(cluster: Cluster, node: DeclaredHost) -> Mapping[str, StoreSpec]:
    """Return a controller's keystores by base path, with the ports that present them."""
    # Controllers are down before a migration. Callers that need only certificates do not determine
    # the migration's phase.
    settings, is_down = _controller_settings(node), cluster.are_controllers_idle
    port = Listener(
        settings.port,
        "kafka",
        "cluster",
        settings.listener,
        optional=is_down,
        hybrid=settings.is_hybrid,
    )
    spec = certificate_profiles.controller(
        cluster.name, node.common.hostname, node.common.addresses
    )
    own = {_store_base_path(node): StoreSpec(spec, (port,), shown_as="cluster")}
    if not cluster.zookeepers:
        return own
    # During a migration to KRaft, controllers write to the brokers' znodes.
    client = StoreSpec(certificate_profiles.zookeeper_client_cert_spec(cluster.name))
    return own | {shared_role_inputs.zookeeper_client_keystore_base(node): client}


def _controller_settings(node: DeclaredHost) -> ControllerSettings:
    assert node.controller is not None
    return node.controller


def _inherited_broker_settings(cluster: Cluster) -> dict[str, Any]:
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
            "min.insync.replicas": settings.effective_min_isr,
            "unclean.leader.election.enable": "false",
            **properties_to_copy_to_controllers(settings.config),
            **settings.new_config,  # strongbox cannot know whether controllers read them
        },
        "new_properties": tuple(settings.new_config),
    }
