"""Tests whether this host's broker is part of the cluster, and has a change. Runs on a broker.

In every connection, the host's own broker comes first.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from enum import Enum

from strongbox.engine.host.probe_helpers import is_port_listening
from strongbox.protocol.any_server_query import ServerConnection, query_any_server
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    DESCRIBE_QUOTAS,
    LIST_REASSIGNMENTS,
    Transport,
    metadata_request,
    parse_metadata,
)
from strongbox.protocol.polling import poll
from strongbox.services.host.service_state import read_unit_properties

PARALLEL_BROKERS = 16
PROPAGATION_S = 60
_RETRY_S = 2  # an attempt may be a failed login, which the broker logs
_FORWARDING_MS = 20_000
_CLUSTER_AUTHORIZATION_FAILED, _WRONG_CONTROLLER = 31, 41


class BrokerState(Enum):
    """Whether a broker has a change. A stopped one reads it before it serves again."""

    CURRENT = "current"
    STOPPED = "stopped"
    OUTDATED = "outdated"
    SILENT = "silent"


@dataclass(frozen=True)
class BrokerReport:
    """A broker's state, with the reason if it is silent or cut off.

    :param is_cut_off: its copy is as wanted, but the controllers or ZooKeeper may have another.
    :param unlisted: live brokers that the inventory lacks and that have not confirmed the change,
        as ``host:port``.
    """

    state: BrokerState
    reason: str = ""
    is_cut_off: bool = False
    unlisted: tuple[str, ...] = ()


def select_current_reports(replies: Mapping[str, object]) -> dict[str, BrokerReport]:
    """Return the reports of the brokers that have the change, by name."""
    return {
        name: reply
        for name, reply in replies.items()
        if isinstance(reply, BrokerReport) and reply.state is BrokerState.CURRENT
    }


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


def confirm_through_own_broker(
    connection: ServerConnection,
    is_current: Callable[[], bool],
    is_peer_current: Callable[[Transport], bool],
    wait_s: int,
) -> BrokerReport:
    """Like `wait_for_own_broker`, and test that the broker speaks for the whole cluster.

    :param is_peer_current: tests a live broker that the inventory lacks.
    """
    report = wait_for_own_broker(connection, is_current, wait_s)
    if report.state is not BrokerState.CURRENT:
        return report
    began = time.monotonic()
    try:
        query_any_server(connection.to(connection.servers[0]), reach_metadata_source)
    except OSError as error:
        return BrokerReport(BrokerState.CURRENT, str(error), is_cut_off=True)
    if time.monotonic() - began > _RETRY_S:  # it may have reconnected, and received another state
        report = wait_for_own_broker(connection, is_current, wait_s)
    # Without TLS, a takeover's old brokers are members. They may have no authorizer.
    if report.state is not BrokerState.CURRENT or not connection.uses_tls:
        return report
    try:
        unlisted = _wait_for_unlisted_brokers(connection, is_peer_current, wait_s)
    except OSError as error:
        return BrokerReport(BrokerState.SILENT, str(error))
    return BrokerReport(BrokerState.CURRENT, unlisted=unlisted)


def reach_metadata_source(ask: Transport) -> bool:
    """Return True once a broker has answered from the active controller or ZooKeeper.

    :raises OSError: or `ProtocolError`, if it does not.
    """
    try:
        LIST_REASSIGNMENTS(ask, _FORWARDING_MS, [])  # with KRaft, the broker forwards this
    except ProtocolError as error:
        if error.code not in (_CLUSTER_AUTHORIZATION_FAILED, _WRONG_CONTROLLER):
            raise
    DESCRIBE_QUOTAS(ask, [], False)  # with ZooKeeper, it reads these from there
    return True


def _wait_for_unlisted_brokers(
    connection: ServerConnection, is_current: Callable[[Transport], bool], wait_s: int
) -> tuple[str, ...]:
    """Return the live brokers outside *connection* that do not confirm a change in time."""

    def confirms(server: str) -> bool:
        try:
            return query_any_server(connection.to(server), is_current)
        except OSError:
            return False

    known = {*connection.servers}
    for _ in poll(wait_s, _RETRY_S):
        # Listed each time, as one that was just killed drops out within seconds.
        waiting = list_registered_brokers(connection.to(connection.servers[0])) - known
        known.update(filter(confirms, waiting))
        if waiting <= known:
            break
    return tuple(sorted(waiting - known))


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
