"""Finds the clients whose principal or certificate is revoked."""

from __future__ import annotations

from collections.abc import Callable

from strongbox.inventory.cluster import Cluster
from strongbox.pki.issued_client_certs import (
    ClientIdentity,
)
from strongbox.pki.revoked_certificates import (
    is_certificate_revoked,
    list_known_revocations,
)
from strongbox.roles.access import revocation_list
from strongbox.wiring.former_hosts import locate_cluster_anchor


def list_revoked(cluster: Cluster) -> frozenset[str]:
    return revocation_list.load(cluster.ca_folder, locate_cluster_anchor(cluster)).principals


def load_revocations(cluster: Cluster) -> Callable[[ClientIdentity], bool]:
    """Return a test of whether a client's principal or its certificate is revoked."""
    principals = list_revoked(cluster)
    entries = list_known_revocations(cluster.ca_folder, locate_cluster_anchor(cluster))
    return lambda record: (
        record.principal in principals or is_certificate_revoked(record.certificate, entries)
    )
