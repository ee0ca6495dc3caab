"""Builds a Kafka Connect worker's role input and keystores from the declared cluster."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from strongbox.engine.tls_port_spec import Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import StoreType, build_store_paths
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.roles.access import revocation_list
from strongbox.roles.access.revocation_list import RevocationListError
from strongbox.roles.connect.files import KAFKA, REST, USER, ConnectHost, WorkerLayout
from strongbox.roles.connect.operations import CONNECT
from strongbox.roles.connect.rest_access import RestAccessList
from strongbox.roles.connect.worker_access import PRINCIPAL
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring import connectors, shared_role_inputs

# This module is a `service_wiring.ServiceWiring`: these two names, `build_role_input` and
# `stores`.
unit = USER  # the systemd unit and account
lifecycle = CONNECT  # configures, starts and restarts the service


def build_role_input(cluster: Cluster, node: DeclaredHost) -> ConnectHost:
    """Return the connect role's input for one worker."""
    assert cluster.kafka is not None
    plugins = [
        item.install_base_dir
        for item in connectors.resolve_plugin_archives(cluster, ArchiveNeed.NOTHING).values()
    ]
    if converter := connectors.encryption_converter_to_compile(cluster, node):
        plugins.append(converter.base)
    worker = replace(connectors.build_connect_worker(cluster, node), plugins=plugins)
    return ConnectHost(
        **shared_role_inputs.java_service_arguments(
            cluster, node, WorkerLayout(node.common.base_dir)
        ),
        worker=worker,
        brokers=connectors.worker_bootstrap_servers(cluster),
        replication_factor=cluster.kafka.default_replication_factor,
        rest=build_store_paths(worker.keystore_base_path(REST), StoreType.PKCS12),
        kafka=shared_role_inputs.node_keystore_paths(node, worker.keystore_base_path(KAFKA)),
        others=[
            connectors.build_connect_worker(cluster, item).server
            for name, item in cluster.connect_workers.items()
            if name not in {node.name, *cluster.excluded_down_hosts}
        ],
        operators=rest_api_principals(cluster, node),
        skipped=sorted(cluster.connect_workers.keys() & cluster.excluded_down_hosts),
    )


def rest_api_principals(cluster: Cluster, node: DeclaredHost) -> RestAccessList:
    """Return the principals with full or read-only access to a worker's REST API, and
    revoked ones.
    """
    assert cluster.kafka is not None
    assert node.connect is not None
    revoked: frozenset[str] = frozenset()
    anchor = locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    # Deploys and `access.revoked` report an unreadable list, and workers keep their revocations.
    with suppress(RevocationListError):
        revoked = revocation_list.load(cluster.ca_folder, anchor).principals
    full = (*cluster.kafka.super_user_names, *node.connect.operators)
    return RestAccessList(full, node.connect.viewers, revoked)


def stores(cluster: Cluster, node: DeclaredHost) -> Mapping[str, StoreSpec]:
    """Return a worker's keystores, for its REST API and for Kafka, by base path."""
    worker, common = connectors.build_connect_worker(cluster, node), node.common
    port = Listener(worker.port, "https", "cluster", "CONNECT")
    rest = certificate_profiles.worker(cluster.name, common.hostname, common.addresses)
    return {
        worker.keystore_base_path(REST): StoreSpec(rest, (port,), shown_as="cluster", pkcs12=True),
        worker.keystore_base_path(KAFKA): StoreSpec(
            certificate_profiles.client(cluster.name, PRINCIPAL),
            shown_as="clients",
            kafka_client=True,
        ),
    }
