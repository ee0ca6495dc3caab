"""Probe of whether the brokers of a cluster that is to be taken over enforce ACLs."""

from __future__ import annotations

from strongbox.protocol.any_server_query import ServerConnection, make_server_connect_function
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import BROKER, fetch_configs

_AUTHORIZER = "authorizer.class.name"
_CLUSTER_AUTHORIZATION_FAILED = 31


def probe_old_authorizer(brokers: dict[int, str]) -> bool:
    """Return whether the first broker that responds has an authorizer; False if none responds.

    :param brokers: the ``host:port`` of each one's plaintext listener, by ID.
    """
    connect_to = make_server_connect_function(ServerConnection(()))
    for node, server in brokers.items():
        try:
            with connect_to(server) as ask:
                entries = fetch_configs(ask, BROKER, str(node), _AUTHORIZER)
        except (OSError, ProtocolError) as error:
            if getattr(error, "code", None) == _CLUSTER_AUTHORIZATION_FAILED:
                return True
            continue
        return any(entry.value for entry in entries)
    return False
