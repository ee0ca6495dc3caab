"""Builds a ZooKeeper server's role input and keystore from the declared cluster."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

from strongbox.engine.tls_port_spec import Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.pki import certificate_profiles
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.roles.zookeeper import files
from strongbox.roles.zookeeper.files import ZookeeperHost, ZookeeperLayout
from strongbox.roles.zookeeper.operations import ZOOKEEPER
from strongbox.wiring import shared_role_inputs

# This module is a `service_wiring.ServiceWiring`: these two names, `build_role_input` and
# `stores`.
unit = files.USER  # the systemd unit and account
lifecycle = ZOOKEEPER  # configures, starts and restarts the service


def _store_base_path(node: DeclaredHost) -> str:
    return f"{ZookeeperLayout(node.common.base_dir).tls}/{files.STORE}"


@lru_cache(maxsize=1)
def _ensemble_members(cluster: Cluster) -> Mapping[int, str]:
    """Return the host name of each ZooKeeper server, by server ID."""
    return {
        node.zookeeper.id: node.common.hostname
        for node in cluster.zookeepers.values()
        if node.zookeeper
    }


def build_role_input(cluster: Cluster, node: DeclaredHost) -> ZookeeperHost:
    """Return the zookeeper role's input for one server."""
    return ZookeeperHost(
        **shared_role_inputs.java_service_arguments(
            cluster, node, ZookeeperLayout(node.common.base_dir)
        ),
        members=_ensemble_members(cluster),
        store=shared_role_inputs.node_keystore_paths(node, _store_base_path(node)),
    )


def stores(cluster: Cluster, node: DeclaredHost) -> Mapping[str, StoreSpec]:
    """Return a ZooKeeper server's keystore by base path, with the ports that present it."""
    settings, common = node.zookeeper, node.common
    assert settings is not None
    ports = [Listener(settings.client_port, "zookeeper", "zookeeper", "zookeeper")]
    if len(cluster.zookeepers) > 1:  # a standalone server opens no quorum ports
        ports += [
            Listener(settings.election_port, "quorum", "zookeeper"),
            Listener(settings.quorum_port, "quorum", "zookeeper", optional=True),  # leader only
        ]
    spec = certificate_profiles.zookeeper_server(cluster.name, common.hostname, common.addresses)
    return {_store_base_path(node): StoreSpec(spec, tuple(ports), shown_as="zookeeper")}
