"""Builds a Kafka Connect worker's role input and keystores from the declared cluster."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from strongbox.engine.listener import Listener
from strongbox.inventory.cluster import Cluster, Node
from strongbox.roles.access import revocations
from strongbox.roles.access.revocations import RevocationListError
from strongbox.roles.connect.files import KAFKA, PRINCIPAL, REST, USER, ConnectHost, Layout
from strongbox.roles.connect.operations import CONNECT
from strongbox.roles.connect.rest_access import Operators
from strongbox.roles.tls.certificates import Store
from strongbox.roles.tls.pki import profiles
from strongbox.roles.tls.pki.keystores import StoreType, paths
from strongbox.wiring import connectors, role_inputs

unit, life = USER, CONNECT


def host(cluster: Cluster, node: Node) -> ConnectHost:
    """Return the connect role's input for one worker."""
    assert cluster.kafka is not None
    plugins = [item.base for item in connectors.plugins(cluster).values()]
    if converter := connectors.converter(cluster, node):
        plugins.append(converter.base)
    worker = replace(connectors.worker(cluster, node), plugins=plugins)
    return ConnectHost(
        **role_inputs.java_host(cluster, node, Layout(node.common.base_dir)),
        worker=worker,
        brokers=connectors.brokers(cluster),
        copies=cluster.kafka.default_replication_factor,
        rest=paths(worker.store(REST), StoreType.PKCS12),
        kafka=role_inputs.store(node, worker.store(KAFKA)),
        others=[
            connectors.worker(cluster, item).server
            for name, item in cluster.workers.items()
            if name not in {node.name, *cluster.absent}
        ],
        operators=operators(cluster, node),
    )


def operators(cluster: Cluster, node: Node) -> Operators:
    """Return the principals with full or read-only access to a worker's REST API, and
    revoked ones.
    """
    assert cluster.kafka is not None
    assert node.connect is not None
    revoked: frozenset[str] = frozenset()
    # Deploys and `access.revoked` report an unreadable list, and workers keep their revocations.
    with suppress(RevocationListError):
        revoked = revocations.load(cluster.authority_folder).principals
    full = (*cluster.kafka.super_user_names, *node.connect.operators)
    return Operators(full, node.connect.viewers, revoked)


def stores(cluster: Cluster, node: Node) -> Mapping[str, Store]:
    """Return a worker's keystores, for its REST API and for Kafka, by base path."""
    worker, common = connectors.worker(cluster, node), node.common
    port = Listener(worker.port, "https", "cluster", "CONNECT")
    rest = profiles.worker(cluster.name, common.hostname, common.addresses)
    return {
        worker.store(REST): Store(rest, (port,), shown_as="cluster", pkcs12=True),
        worker.store(KAFKA): Store(
            profiles.client(cluster.name, PRINCIPAL), shown_as="clients", kafka_client=True
        ),
    }
