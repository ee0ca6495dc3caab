"""Selects a broker whose ACLs are current, and waits for changes to reach all. Runs on a broker.

Each broker enforces its own copy of the ACLs. One that is cut off from the controllers or ZooKeeper
keeps serving with its previous copy, and drops out of the other brokers' metadata.
"""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from strongbox.protocol.any_server_query import ServerConnection, query_any_server
from strongbox.protocol.kafka_api import Transport
from strongbox.protocol.polling import poll
from strongbox.roles.access.admin_requests import fetch_acls, fetch_quotas
from strongbox.roles.access.plan import DesiredAccess, ObservedAccess, plan_access_changes
from strongbox.services.host.own_broker import (
    PARALLEL_BROKERS,
    PROPAGATION_S,
    list_peers_of_each,
    list_registered_brokers,
)

_POLL_S = 0.2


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
    listed = list_registered_brokers(connection).intersection(connection.servers)
    answers = [*filter(None, list_peers_of_each(connection, listed))]
    order = sorted(connection.servers, key=lambda it: sum(it not in peers for peers in answers))
    return BrokerSurvey(connection.to(*order), is_isolated=len(answers) == 1 < len(listed))


def has_acls_and_quotas(wanted: DesiredAccess, ask: Transport) -> bool:
    """Return whether a broker has the desired ACLs and quotas.

    Quotas are read last and only if needed, as a broker that has lost ZooKeeper cannot list them.
    """
    changes = plan_access_changes(ObservedAccess(acls=fetch_acls(ask)), wanted)
    if changes.acls or changes.old_acls:
        return False
    quotas = fetch_quotas(ask) if wanted.quotas or "quotas" in wanted.complete else {}
    return not plan_access_changes(ObservedAccess(quotas=quotas), wanted).quotas


def wait_for_acls(connection: ServerConnection, wanted: DesiredAccess) -> UnconfirmedBrokers:
    """Wait up to a minute for the brokers that answer with other ACLs or quotas than desired.

    All brokers of the inventory are asked, rather than those that Kafka lists.
    """

    def is_current(server: str) -> bool | None:
        try:
            return query_any_server(connection.to(server), partial(has_acls_and_quotas, wanted))
        except OSError:
            return None

    with ThreadPoolExecutor(PARALLEL_BROKERS) as pool:
        states = dict(zip(connection.servers, pool.map(is_current, connection.servers)))
        outdated = [server for server, current in states.items() if current is False]
        for _ in poll(PROPAGATION_S, _POLL_S):
            answers = zip(outdated, pool.map(is_current, outdated))
            outdated = [server for server, current in answers if not current]
            if not outdated:
                break
    return UnconfirmedBrokers(outdated, [it for it, current in states.items() if current is None])
