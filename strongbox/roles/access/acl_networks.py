"""Matches the networks in ACLs, and tells whether Kafka can (KIP-1276). Runs on hosts too."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address, ip_network

from strongbox.protocol.any_server_query import ServerConnection, query_any_server
from strongbox.protocol.kafka_api import Acl, fetch_api_versions

#: The level of metadata.version 4.4-IV1, from which Kafka accepts a network in an ACL.
NETWORKS_LEVEL = 32


def list_networks(acls: Iterable[Acl]) -> list[str]:
    return sorted({acl.host for acl in acls if "/" in acl.host})


def select_enforced_acls(acls: Iterable[Acl], level: int) -> list[Acl]:
    """Return the ACLs that can match in a release that reads metadata.version up to *level*."""
    return [acl for acl in acls if level >= NETWORKS_LEVEL or "/" not in acl.host]


def is_in_network(address: str, host: str) -> bool:
    """Return whether an ACL's *host* is a network that has the address."""
    try:
        return "/" in host and ip_address(address) in ip_network(host, strict=False)
    except ValueError:
        return False


def find_unsupported_networks(connection: ServerConnection, acls: Iterable[Acl]) -> list[str]:
    """Return a line for each network in new ACLs if the cluster cannot match it.

    Kafka has no dry run for ACLs, and 3.9 would store such an ACL without ever applying it.
    """
    networks = list_networks(acls)
    if not networks:
        return []
    features = query_any_server(connection, fetch_api_versions).now
    if features.get("metadata.version", 0) >= NETWORKS_LEVEL:
        return []
    return [
        f"access_acls: the network {network} needs metadata.version 4.4: list single IP addresses "
        "until the upgrade to Kafka 4.4 is finalised (see `strongbox help upgrade-kafka`)"
        for network in networks
    ]
