"""Lists what decides who may read the topics, on a broker."""

from __future__ import annotations

from typing import NamedTuple

from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    query_any_server,
)
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.admin_requests import fetch_acls
from strongbox.roles.access.host.super_users import SuperUsers, probe_super_users
from strongbox.roles.access.plan import INTERNAL


class ReadAccess(NamedTuple):
    """:param topics: all but Kafka's internal ones.
    :param super_users: those of this broker.
    """

    topics: list[str]
    acls: list[Acl]
    super_users: SuperUsers


def probe_read_access(
    connection: ServerConnection, unit: str, unit_file: str, config_file: str
) -> ReadAccess:
    """:raises OSError: if no broker answers."""
    metadata = query_any_server(connection, fetch_cluster_metadata)
    topics = {it.topic for it in metadata.partitions} - INTERNAL
    acls = [
        it for it in query_any_server(connection, fetch_acls) if it.kind in ("TOPIC", "CLUSTER")
    ]
    return ReadAccess(sorted(topics), acls, probe_super_users(unit, unit_file, config_file))
