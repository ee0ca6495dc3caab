"""Builds a broker's role input and keystores from the declared cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache, partial

from strongbox.engine.tls_port_spec import LOGIN, Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.pki import certificate_profiles
from strongbox.roles.kafka.layout import USER, BrokerHost, BrokerLayout, ListenerStores
from strongbox.roles.kafka.operations import KAFKA
from strongbox.roles.kafka.settings import ClientListener, KafkaSettings
from strongbox.roles.kafka.supported_releases import (
    find_open_kafka_cves,
    list_unknown_version_warnings,
)
from strongbox.roles.migration.plan import MigrationPhase
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.services import record_size_limit
from strongbox.wiring import shared_role_inputs
from strongbox.wiring.scram_salt import get_scram_salt

# This module is a `service_wiring.ServiceWiring`: these two names, `build_role_input` and
# `stores`.
unit = USER  # the systemd unit and account
lifecycle = KAFKA  # configures, starts and restarts the service


def build_role_input(cluster: Cluster, node: DeclaredHost) -> BrokerHost:
    """Return the kafka role's input for one broker."""
    assert node.kafka is not None
    base_dir, disks = node.common.base_dir, node.volumes
    layout = BrokerLayout(base_dir)
    volumes = [disks.mount_point(name, base_dir) for name in disks.log_dir_volume_names]
    quorum = shared_role_inputs.build_quorum_config(
        cluster, node, f"{layout.tls}/internal", node.kafka.broker_id
    )
    phase = cluster.migration_phase
    adopted_brokers: list[str] = []
    if node.kafka.joins and node.kafka.has_adopted_cluster_brokers:
        adopted_brokers = [*node.kafka.joins.brokers.values()]
    archive = shared_role_inputs.resolve_node_archive(node)
    warnings = find_open_kafka_cves(archive, node.kafka.apache_classes)
    if cluster.is_migrating_to_kraft:
        warnings += list_unknown_version_warnings(archive)
    broker = BrokerHost(
        **shared_role_inputs.java_service_arguments(
            cluster, node, layout, *(f"{mount}/kafka" for mount in volumes)
        ),
        brokers=[
            *shared_role_inputs.service_addresses(cluster, "kafka", "inter_broker_port"),
            *adopted_brokers,
        ],
        stores=ListenerStores(
            internal=shared_role_inputs.node_keystore_paths(node, f"{layout.tls}/internal"),
            client=shared_role_inputs.node_keystore_paths(node, f"{layout.tls}/client"),
            added={
                item.name: shared_role_inputs.node_keystore_paths(
                    node, f"{layout.tls}/{item.keystore_name}"
                )
                for item in node.kafka.client_listeners[1:]
            },
        ),
        release=shared_role_inputs.node_kafka_release(node),
        data_volumes=volumes,
        quorum=quorum if phase >= MigrationPhase.HYBRID else None,
        ensemble=shared_role_inputs.build_ensemble_config(cluster, node)
        if phase <= MigrationPhase.HYBRID
        else None,
        has_controllers=quorum is not None,
        read_ca_file=shared_role_inputs.load_external_issuers,
        default_record_limit=_default_record_limit(cluster),
        skipped=cluster.excluded_node_ids,
        new_properties=tuple(node.kafka.new_config),
        read_scram_salt=partial(get_scram_salt, cluster),
    )
    return replace(
        broker, cluster_warnings=[*warnings, *_list_unsafe_record_limits(cluster, broker)]
    )


@lru_cache(maxsize=1)
def _default_record_limit(cluster: Cluster) -> int:
    return record_size_limit.choose_default_limit(
        [(node.kafka.heap, node.kafka.config) for node in cluster.brokers.values() if node.kafka],
        [topic.settings for topic in cluster.access_settings.topics.values()],
    )


def _list_unsafe_record_limits(cluster: Cluster, broker: BrokerHost) -> list[str]:
    """Return a warning for each declared record size limit that is too large for the heap."""
    safe = record_size_limit.largest_safe_limit(broker.settings.heap, broker.settings.config)
    limits = {"kafka_config": broker.record_limit} | {
        f"access_topics: {name}": int(topic.settings[record_size_limit.PROPERTY])
        for name, topic in cluster.access_settings.topics.items()
        if record_size_limit.PROPERTY in topic.settings
    }
    return [
        str(cve)
        for owner, limit in limits.items()
        for cve in record_size_limit.find_unsafe_limit(owner, limit, safe)
    ]


def stores(cluster: Cluster, node: DeclaredHost) -> Mapping[str, StoreSpec]:
    """Return a broker's keystores by base path, with the ports that present them.

    `roles.tls.deploy.deploy_key_and_trust_stores` writes them.
    """
    settings, common = node.kafka, node.common
    assert settings is not None
    tls = BrokerLayout(common.base_dir).tls
    hybrid = settings.is_internal_listener_hybrid_kex
    internal = StoreSpec(
        certificate_profiles.broker_internal(cluster.name, common.hostname, common.addresses),
        (Listener(settings.internal_port, "kafka", "cluster", "INTERNAL", hybrid=hybrid),),
        shown_as="cluster",
    )
    keystores = {f"{tls}/internal": internal}
    for listener in settings.client_listeners:
        base = f"{tls}/{listener.keystore_name}"
        keystores[base] = _client_listener_keystore(cluster, node, settings, listener)
    if cluster.zookeepers:
        base = shared_role_inputs.zookeeper_client_keystore_base(node)
        spec = certificate_profiles.zookeeper_client_cert_spec(cluster.name)
        keystores[base] = StoreSpec(spec, shown_as="zookeeper")
    return keystores


def _client_listener_keystore(
    cluster: Cluster, node: DeclaredHost, settings: KafkaSettings, listener: ClientListener
) -> StoreSpec:
    """Return the keystore of one listener for applications."""
    name = node.common.hostname
    names = node.tls.extra_names if listener.name == "CLIENT" else listener.names
    # A verification presents a certificate from another CA to every port. Without ZooKeeper's CA,
    # this one is used.
    is_other_ca_identity = listener.name == "CLIENT" and not cluster.zookeepers
    logs_in = (listener.certificate and listener.login) or (
        is_other_ca_identity and node.tls.client_issuer == "own"
    )
    return StoreSpec(
        certificate_profiles.broker_client_listener(
            cluster.name,
            name,
            node.common.addresses,
            (*filter(None, [listener.advertised_name]), *names),
            logs_in=logs_in,
        ),
        (
            Listener(
                listener.port,
                LOGIN if listener.login or listener.provider else "kafka",
                "clients",
                listener.name,
                protocols=settings.tls_protocols(listener),
                certificate=listener.certificate,
                for_peers=False,
                reached=listener.advertised_address(name),
                hybrid=listener.hybrid,
            ),
        ),
        shown_as="clients" if is_other_ca_identity else "",
        issuers=listener.issuers,
    )
