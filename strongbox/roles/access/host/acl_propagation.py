"""Selects a broker whose ACLs are current, and waits for changes to reach all. Runs on a broker.

Each broker enforces its own copy of the ACLs. One that is cut off from the controllers or ZooKeeper
keeps serving with its previous copy, and drops out of the other brokers' metadata.
"""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import NamedTuple

from strongbox.protocol.any_server_query import ServerConnection, query_any_server
from strongbox.protocol.kafka_api import Transport, metadata_request, parse_metadata
from strongbox.protocol.polling import poll
from strongbox.roles.access.admin_requests import fetch_acls
from strongbox.roles.access.plan import DesiredAccess, ObservedAccess, plan_access_changes

_PROPAGATION_S, _POLL_S = 60.0, 0.2
_PARALLEL_BROKERS = 16


@dataclass(frozen=True)
class UnconfirmedBrokers:
    """The brokers that are not known to enforce the desired ACLs, as ``host:port``.

    :param outdated: those that last answered with other ACLs.
    :param silent: those that did not list their ACLs, usually because they are down.
    """

    outdated: Sequence[str] = ()
    silent: Sequence[str] = ()


class BrokerSurvey(NamedTuple):
    """The order in which to ask the brokers.

    :param is_isolated: the only broker that answered lists others, so it may be cut off together
        with this host.
    """

    connection: ServerConnection
    is_isolated: bool


def survey_brokers(connection: ServerConnection) -> BrokerSurvey:
    """Reorder a connection, so that brokers that another one no longer lists come last.

    Only those that the first answer lists are asked, so that a host that is down costs no timeout.

    :raises OSError: if no broker answers.
    """

    def list_peers_of(server: str) -> set[str]:
        try:
            return query_any_server(connection.to(server), _fetch_registered_brokers)
        except OSError:
            return set()

    first = query_any_server(connection, _fetch_registered_brokers)
    listed = first.intersection(connection.servers)
    with ThreadPoolExecutor(_PARALLEL_BROKERS) as pool:
        answers = [*filter(None, pool.map(list_peers_of, listed))]
    order = sorted(connection.servers, key=lambda it: sum(it not in peers for peers in answers))
    return BrokerSurvey(connection.to(*order), is_isolated=len(answers) == 1 < len(listed))


def _fetch_registered_brokers(ask: Transport) -> set[str]:
    return {*parse_metadata(ask(metadata_request([]))).brokers.values()}


def wait_for_acls(connection: ServerConnection, wanted: DesiredAccess) -> UnconfirmedBrokers:
    """Wait up to a minute for the brokers that answer with other ACLs than the desired ones.

    All brokers of the inventory are asked, rather than those that Kafka lists.
    """

    def is_current(server: str) -> bool | None:
        try:
            acls = query_any_server(connection.to(server), fetch_acls)
        except OSError:
            return None
        changes = plan_access_changes(ObservedAccess(acls=acls), wanted)
        return not (changes.acls or changes.old_acls)

    with ThreadPoolExecutor(_PARALLEL_BROKERS) as pool:
        states = dict(zip(connection.servers, pool.map(is_current, connection.servers)))
        outdated = [server for server, current in states.items() if current is False]
        for _ in poll(_PROPAGATION_S, _POLL_S):
            answers = zip(outdated, pool.map(is_current, outdated))
            outdated = [server for server, current in answers if not current]
            if not outdated:
                break
    return UnconfirmedBrokers(outdated, [it for it, current in states.items() if current is None])
