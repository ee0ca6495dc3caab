"""Connects to a cluster's servers with a node's certificate and queries the first that responds.

Runs on hosts, see `engine.bundler`. Brokers are reached on their INTERNAL listener.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from typing import TypeVar

from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import load_truststore, make_tls_client_context, open_transport
from strongbox.protocol.kafka_api import (
    ClusterMetadata,
    ObservedQuorum,
    Transport,
    describe_log_dirs_request,
    describe_quorum_request,
    metadata_request,
    parse_metadata,
    parse_quorum,
    parse_topics_on_disk,
)

BROKER_PRINCIPAL = "broker@cluster"
PATIENCE_S = 30.0
# Prefix of the empty topics that test whether brokers reach one another. Health checks ignore them.
REACH_TOPIC_PREFIX = "strongbox-reach-"
Answer = TypeVar("Answer")


@dataclass(frozen=True)
class ServerConnection:
    """How a host connects to a cluster's brokers, controllers or ZooKeeper servers. Not secret.

    :param servers: ``host:port`` of each, in the order to try them.
    :param keystore: its path on the host; empty for a plaintext port.
    :param password: the path of the stores' password file; empty for PEM stores.
    """

    servers: tuple[str, ...]
    keystore: str = ""
    truststore: str = ""
    password: str = ""

    @property
    def uses_tls(self) -> bool:
        return bool(self.keystore)

    def to(self, *servers: str) -> ServerConnection:
        """Return a connection to other servers, with the same keystore and truststore."""
        return replace(self, servers=servers)


def make_server_connect_function(
    connection: ServerConnection,
) -> Callable[[str], AbstractContextManager[Transport]]:
    """Return a function that connects to a ``host:port`` with this host's keystore and truststore.

    :raises OSError: if the stores cannot be read.
    """
    tls_context = None
    if connection.uses_tls:
        tls_context = make_tls_client_context(connection.keystore, connection.password)
        load_truststore(tls_context, connection.truststore, connection.password)

    def connect_to(server: str) -> AbstractContextManager[Transport]:
        name, port = server.rsplit(":", 1)
        return open_transport(name, int(port), tls_context, PATIENCE_S)

    return connect_to


def query_any_server(connection: ServerConnection, of: Callable[[Transport], Answer]) -> Answer:
    """Run the query *of* against each server in turn, and return the first successful result.

    :raises OSError: if all fail, with each one's reason.
    """
    connect_to, problems = make_server_connect_function(connection), []
    for server in connection.servers:
        try:
            with connect_to(server) as ask:
                return of(ask)
        except (OSError, ProtocolError) as error:
            problems.append(f"{server}: {getattr(error, 'strerror', None) or error}")
    raise OSError("; ".join(problems))


def fetch_quorum(ask: Transport) -> ObservedQuorum:
    """Fetch the KRaft quorum's state from the active controller, or through a KRaft broker.

    :raises ProtocolError: if the server is neither.
    """
    return parse_quorum(ask(describe_quorum_request()))


def fetch_cluster_metadata(ask: Transport) -> ClusterMetadata:
    """Fetch the brokers and partitions from a broker, omitting the topics that strongbox creates to
    test connectivity.

    :raises ProtocolError: also if the broker has no metadata yet. Right after its own start, or the
        controller's, it may report no partitions although it has some on disk.
    """
    reported = parse_metadata(ask(metadata_request()))
    used = [item for item in reported.partitions if not item.topic.startswith(REACH_TOPIC_PREFIX)]
    if not reported.brokers or (
        not reported.partitions
        and parse_topics_on_disk(ask(describe_log_dirs_request(old=True)), old=True)
    ):
        raise ProtocolError(
            "the broker has not received the cluster's metadata yet (it may still be starting)"
        )
    return replace(reported, partitions=used)
