"""Finds the CAs that may get a chain, and the servers' certificates that would come with it."""

from __future__ import annotations

import datetime
from collections.abc import Sequence

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import certificate_profiles
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.cluster_cas import CertificateAuthority, RotationStage
from strongbox.roles.tls.store_specs import StoreSpec


def load_directory(cluster: Cluster) -> CaDirectory:
    settings = cluster.any_host.tls
    if not settings.ca_chains:
        raise OperatorError(
            "tls_ca_chains is False, so servers present no chain: remove that setting"
        )
    directory = CaDirectory.load(settings, cluster.name, datetime.datetime.now(datetime.UTC))
    directory.authenticate()
    return directory


def list_unretired(directory: CaDirectory) -> list[CertificateAuthority]:
    return [ca for ca in directory.cas.all_generations() if ca.stage is not RotationStage.RETIRED]


def list_server_stores(cluster: Cluster) -> list[StoreSpec]:
    from strongbox.wiring import get_host_context  # slow, and no other `ca` command needs it

    stores: list[StoreSpec] = []
    for name, node in cluster.nodes.items():
        if cluster.brokers:
            stores += get_host_context(cluster, name).certificates.stores.values()
        else:  # single roles, whose arguments are not in the inventory
            names = cluster.name, node.common.hostname, node.common.addresses
            client = certificate_profiles.broker_client_listener(*names, node.tls.extra_names)
            stores += map(StoreSpec, (certificate_profiles.broker_internal(*names), client))
    return [store for store in stores if certificate_profiles.SERVER_AUTH in store.spec.usages]


def list_specs(
    cluster: Cluster, stores: Sequence[StoreSpec], ca: CertificateAuthority
) -> list[certificate_profiles.LeafSpec]:
    """Return the servers' certificates that would come with the CA's chain."""
    is_used = cluster.any_host.tls.uses_ca_chain(ca.name)
    return [store.spec for store in stores if is_used and store.spec.ca_name is ca.name]


REQUESTS_FOLDER = "ca-requests"
