"""Queries and changes the KRaft controller quorum. Runs on brokers and controllers."""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from strongbox.engine.host.probe_helpers import CallError, is_port_listening
from strongbox.protocol.any_server_query import (
    Answer,
    ServerConnection,
    fetch_quorum,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import (
    ADD_VOTER,
    ALTER_CONFIGS,
    BROKER,
    CONTROLLERS,
    DESCRIBE_CLUSTER,
    METADATA,
    MIN_ISR,
    REMOVE_VOTER,
    UNREGISTER_CONTROLLER,
    UNREGISTER_MIN_LEVEL,
    UPDATE_FEATURES,
    ObservedQuorum,
    Transport,
    alter_configs_request,
    fetch_api_versions,
    fetch_configs,
    response_error,
)
from strongbox.protocol.polling import poll
from strongbox.services.host.readiness import StartWait, wait_until_ready

_PAUSE_S, _REACH_S = 0.5, 5.0
_PATIENCE_S, _UPGRADE = 90.0, 1
_VOTE_MS = 20_000  # for a voter change to be committed
_UNKNOWN_CONTROLLER_ID = 136  # the error code for a controller that is not registered


@dataclass(frozen=True)
class QuorumClient:
    """How a broker or controller reaches the controllers, and its own place in the quorum.

    :param connection: to the controllers, its own first.
    :param node: its node ID.
    :param own: its ``host:port``, if it is a controller itself.
    :param votes: a controller becomes a voter by itself; before Kafka 4.2 it must be added.
    :param listeners: the name and port of each of the controllers' listeners.
    :param brokers: ``host:port`` of each declared broker, by ID.
    """

    connection: ServerConnection
    node: int
    own: str = ""
    votes: bool = True
    listeners: Sequence[tuple[str, int]] = ()
    brokers: Mapping[int, str] = field(default_factory=dict)


@dataclass(frozen=True)
class QuorumReport:
    """What a host learns from the controllers.

    :param answers: its own controller, if it has one, responds and takes part.
    :param quorum: the active controller's view of the nodes that follow it, and of declared brokers
        that run but lag; None if it cannot be reached.
    """

    answers: bool = False
    quorum: ObservedQuorum | None = None


def fetch_quorum_details(ask: Transport) -> ObservedQuorum:
    """Return the quorum's state with the cluster-wide ``min.insync.replicas``, the metadata
    versions, and the controllers that have left but are still registered.
    """
    quorum_state = fetch_quorum(ask)
    settings = fetch_configs(ask, BROKER, "", MIN_ISR)
    features = fetch_api_versions(ask)
    present = [*quorum_state.voters, *filter(quorum_state.is_caught_up, quorum_state.observers)]
    registered = {item["id"] for item in DESCRIBE_CLUSTER(ask, False, CONTROLLERS)["brokers"]}
    return replace(
        quorum_state,
        min_isr=next((int(item.value or 0) for item in settings), None),
        level=features.now.get(METADATA, 0),
        newest=features.newest.get(METADATA, 0),
        gone=sorted(registered - {item.id for item in present}),
    )


def _fetch_quorum_and_level(ask: Transport) -> ObservedQuorum:
    """Return the quorum's state with its ``metadata.version``, from any supported release."""
    return replace(fetch_quorum(ask), level=fetch_api_versions(ask).now.get(METADATA, 0))


def set_cluster_min_isr(value: str, ask: Transport) -> None:
    fetch_quorum(ask)
    answer = ask(alter_configs_request(BROKER, {"": {MIN_ISR: value}}))
    for problem in filter(None, map(response_error, ALTER_CONFIGS.parse_response(answer)["items"])):
        raise problem


def fetch_cluster_id_and_leader(ask: Transport) -> tuple[str, str]:
    """Return the cluster ID, and the active controller as ``host:port`` or an empty string."""
    response = DESCRIBE_CLUSTER(ask, False, CONTROLLERS)
    servers = {item["id"]: f"{item['host']}:{item['port']}" for item in response["brokers"]}
    return response["cluster"], servers.get(response["controller"], "")


def query_active_controller(client: QuorumClient, of: Callable[[Transport], Answer]) -> Answer:
    """Run the query *of* against the active controller and return its result.

    If no declared controller is the active one, they are asked for its address.

    :raises OSError: if there is no active controller, or the query fails.
    """
    connection = client.connection
    try:
        return query_any_server(connection, of)
    except OSError:
        with suppress(OSError):
            _, server = query_any_server(connection, fetch_cluster_id_and_leader)
            if server and server not in connection.servers:
                return query_any_server(connection.to(server), of)
        raise


def accepts_connections(server: str) -> bool:
    """Return whether ``host:port`` accepts a TCP connection; False for an empty address."""
    name, _, port = server.rpartition(":")
    try:
        socket.create_connection((name, int(port)), _REACH_S).close()
    except (OSError, ValueError):
        return False
    return True


def observe_quorum(client: QuorumClient) -> QuorumReport:
    """Return whether this host's controller responds, and the state of the quorum."""
    answers = False
    with suppress(OSError):
        own = client.connection.to(*filter(None, [client.own]))
        answers = bool(query_any_server(own, fetch_cluster_id_and_leader)[0])
    try:
        # Before Kafka 4, min.insync.replicas is set on each broker and not for the cluster.
        quorum = query_active_controller(
            client, fetch_quorum_details if client.votes else _fetch_quorum_and_level
        )
    except OSError:
        return QuorumReport(answers)
    if not client.votes and quorum.is_node_caught_up(client.node, False):
        answers = False  # it must still be added as a voter
    # Controllers list a broker for minutes after it has stopped, even if it was removed for good.
    live_observers = [
        observer
        for observer in quorum.observers
        if quorum.is_caught_up(observer) or accepts_connections(client.brokers.get(observer.id, ""))
    ]
    return QuorumReport(answers, replace(quorum, observers=live_observers))


def add_local_controller_as_voter(
    client: QuorumClient, known: ObservedQuorum, ask: Transport
) -> None:
    """Add this host's controller as a voter, replacing an earlier voter with its node ID.

    Kafka 4.2 and later do this by themselves. Kafka admits one voter at a time, so a controller
    that comes second must try again.
    """
    node, name = client.node, client.own.rpartition(":")[0]
    for observer in known.observers:
        if observer.id != node or not known.is_caught_up(observer):
            continue
        for former in known.voters:
            if former.id == node:
                REMOVE_VOTER(ask, None, node, former.directory)
        listeners = [(listener, name, number) for listener, number in client.listeners]
        ADD_VOTER(ask, None, _VOTE_MS, node, observer.directory, listeners)


def upgrade_kraft_version(ask: Transport, only_tries: bool = False) -> None:
    """Upgrade ``kraft.version`` to 1, unless the voters already have directory IDs."""
    if any(item.directory.strip("0") for item in fetch_quorum(ask).voters):
        return
    try:
        UPDATE_FEATURES(ask, _VOTE_MS, [("kraft.version", 1, _UPGRADE)], only_tries)
    except ProtocolError as error:
        outdated = re.search(r"(Broker|Controller) (\d+) does not support this f", str(error))
        if not outdated:
            raise
        # Controllers before 3.9 omit this feature when they register a node.
        raise ProtocolError(
            f"{outdated[1].lower()} {outdated[2]} is still registered as an older Kafka release, "
            "because it was upgraded before the last controller: restart Kafka once more on it, "
            "and on every other node that was upgraded before that controller"
        ) from None


def find_controllers_before_kafka_4_4(
    controllers: Collection[int], client: QuorumClient, ask: Transport
) -> list[int]:
    """Return those of the controllers that are too old to be unregistered. One that is down is
    skipped.
    """
    connection, too_old = client.connection, []
    for controller in DESCRIBE_CLUSTER(ask, False, CONTROLLERS)["brokers"]:
        if controller["id"] in controllers:
            with suppress(OSError):
                target = connection.to(f"{controller['host']}:{controller['port']}")
                if (
                    query_any_server(target, fetch_api_versions).newest.get(METADATA, 0)
                    < UNREGISTER_MIN_LEVEL
                ):
                    too_old.append(controller["id"])
    return too_old


def remove_next_voter(votes: Collection[int], ask: Transport) -> None:
    """Remove one of these controllers from the voters, the active one last.

    :raises ProtocolError: after each removal, so that the caller retries until none is left.
    """
    quorum_state = fetch_quorum(ask)
    remaining = [item for item in quorum_state.voters if item.id in votes]
    if remaining:
        first = min(remaining, key=lambda item: item.id == quorum_state.leader)
        REMOVE_VOTER(ask, None, first.id, first.directory)
        raise ProtocolError(
            f"controller {first.id} becomes a voter again after its removal: set "
            "controller.quorum.auto.join.enable=false on it and restart it"
        )


def unregister_controllers(controllers: Collection[int], ask: Transport) -> None:
    """Unregister controllers that have left, as their old release would block a metadata
    upgrade.
    """
    fetch_quorum(ask)
    for id_ in controllers:
        try:
            UNREGISTER_CONTROLLER(ask, id_)
        except ProtocolError as error:
            if error.code != _UNKNOWN_CONTROLLER_ID:
                raise


def retry_quorum_change(act: Callable[[], None]) -> None:
    """Call *act* until it raises no OSError; raise CallError after 90 seconds."""
    for _ in poll(_PATIENCE_S, _PAUSE_S):
        try:
            return act()
        except OSError as error:
            last_error = error
    raise CallError(
        f"the controllers did not apply the change: {last_error}. If the cause is not "
        "named here, see the active controller's server.log. Correct it, then run again"
    )


def poll_node_caught_up(client: QuorumClient) -> bool:
    """Return whether this node has caught up with the quorum; if not, pause briefly first.

    A controller that cannot become a voter by itself is added.
    """

    def is_caught_up(ask: Transport) -> bool:
        quorum_state = fetch_quorum(ask)
        if quorum_state.is_node_caught_up(client.node, bool(client.own)):
            return True
        if client.own and not client.votes:
            add_local_controller_as_voter(client, quorum_state, ask)
        return False

    with suppress(OSError):
        if query_active_controller(client, is_caught_up):
            return True
    time.sleep(_PAUSE_S)
    return False


def wait_until_voter(wait: StartWait, port: int, client: QuorumClient) -> None:
    """Wait until this host's controller listens on *port*, and is a voter that has caught up."""
    wait_until_ready(wait, lambda: is_port_listening(port) and poll_node_caught_up(client))


def fetch_cluster_id(client: QuorumClient) -> str:
    try:
        return query_any_server(client.connection, fetch_cluster_id_and_leader)[0]
    except OSError as error:
        raise CallError(
            f"no controller reports the cluster ID: {error}; check that the controllers are "
            "running, then run again"
        ) from None


def make_quorum_dynamic(client: QuorumClient) -> None:
    retry_quorum_change(lambda: query_active_controller(client, upgrade_kraft_version))


def require_kafka_4_4_controllers(client: QuorumClient, controllers: Collection[int]) -> None:
    """Raise CallError if one of these controllers is too old to be unregistered."""
    find_too_old = partial(find_controllers_before_kafka_4_4, controllers, client)
    if too_old := query_any_server(client.connection, find_too_old):
        raise CallError(
            f"controllers {', '.join(map(str, too_old))} run a Kafka release before 4.4, and "
            "could never be unregistered: upgrade them first. Nothing was changed"
        )


def remove_from_voters(client: QuorumClient, controllers: Collection[int]) -> None:
    remove = partial(remove_next_voter, controllers)
    retry_quorum_change(lambda: query_active_controller(client, remove))


def unregister_departed(client: QuorumClient, controllers: Collection[int]) -> None:
    unregister = partial(unregister_controllers, controllers)
    retry_quorum_change(lambda: query_active_controller(client, unregister))


def apply_cluster_min_isr(client: QuorumClient, value: int) -> None:
    try:
        query_active_controller(client, partial(set_cluster_min_isr, str(value)))
    except OSError as error:
        raise CallError(
            f"could not set the cluster-wide {MIN_ISR} to {value}: {error}; check the active "
            "controller's server.log, then run again"
        ) from None
