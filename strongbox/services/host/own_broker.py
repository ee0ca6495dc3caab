"""Tests whether this host's broker is part of the cluster, and has a change. Runs on a broker.

In every connection, the host's own broker comes first.
"""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from enum import Enum

from strongbox.engine.host.probe_helpers import is_port_listening
from strongbox.protocol.any_server_query import ServerConnection, query_any_server
from strongbox.protocol.kafka_api import ProtocolError, metadata_request, parse_metadata
from strongbox.protocol.polling import poll
from strongbox.services.host.service_state import read_unit_properties

PARALLEL_BROKERS = 16
PROPAGATION_S = 60
_RETRY_S = 2  # an attempt may be a failed login, which the broker logs


class BrokerState(Enum):
    """Whether a broker has a change. A stopped one reads it before it serves again."""

    CURRENT = "current"
    STOPPED = "stopped"
    OUTDATED = "outdated"
    SILENT = "silent"


@dataclass(frozen=True)
class BrokerReport:
    """A broker's state, with the reason if it is silent."""

    state: BrokerState
    reason: str = ""


def wait_for_own_broker(
    connection: ServerConnection, is_current: Callable[[], bool], wait_s: int
) -> BrokerReport:
    """Wait until the broker is current or stopped, and return its last state."""
    for _ in poll(wait_s, _RETRY_S):
        # The port also shows a broker that was started without systemd.
        if not is_own_port_open(connection) and not _has_broker_process():
            return BrokerReport(BrokerState.STOPPED)
        try:
            if is_current():
                return BrokerReport(BrokerState.CURRENT)
            report = BrokerReport(BrokerState.OUTDATED)
        except (OSError, ProtocolError, subprocess.SubprocessError) as error:
            report = BrokerReport(BrokerState.SILENT, str(error))
    return report


def is_own_port_open(connection: ServerConnection) -> bool:
    return is_port_listening(int(connection.servers[0].rpartition(":")[2]))


def _has_broker_process() -> bool:
    return read_unit_properties("kafka", "MainPID")["MainPID"] != "0"


def count_lost_peers(connection: ServerConnection) -> int:
    """Return how many brokers that this one lists do not answer, or no longer list it.

    :raises OSError: if this broker does not answer.
    """
    own = connection.servers[0]
    listed = list_registered_brokers(connection.to(own)).intersection(connection.servers)
    return sum(own not in peers for peers in list_peers_of_each(connection, listed | {own}))


def list_registered_brokers(connection: ServerConnection) -> set[str]:
    """Return the brokers that the first one to answer lists, as ``host:port``."""
    metadata = query_any_server(connection, lambda ask: parse_metadata(ask(metadata_request([]))))
    return {*metadata.brokers.values()}


def list_peers_of_each(connection: ServerConnection, servers: Iterable[str]) -> list[set[str]]:
    """Return the brokers that each of *servers* lists; none for one that does not answer."""

    def list_peers_of(server: str) -> set[str]:
        try:
            return list_registered_brokers(connection.to(server))
        except OSError:
            return set()

    with ThreadPoolExecutor(PARALLEL_BROKERS) as pool:
        return [*pool.map(list_peers_of, servers)]
