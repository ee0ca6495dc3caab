"""Queries and changes the KRaft controller quorum.

Runs on hosts, as root: ``python3 -I -c THIS QUESTION STEP``, see `engine.bundler`. QUESTION is
JSON, see `services.broker_controller_common.QuorumAccess`. STEP is one of:

- ``look``: print one line of JSON. ``answers`` says whether this host's controller, if it has one,
  responds and takes part. ``quorum`` is the active controller's view of the nodes that follow it,
  and of declared brokers that run but lag; null if it cannot be reached.
- ``id``: print the cluster ID.
- ``in``: succeed once this node has caught up and, if it is a controller, is a voter. A controller
  that cannot join by itself is added.
- ``open``: upgrade a static quorum to a dynamic one.
- ``[ID, …]``: remove these controllers from the voters.
- ``upgraded [ID, …]``: fail if one of these controllers is too old to be unregistered.
- ``forget [ID, …]``: unregister these controllers, which have left.
- a number: set it as the cluster-wide `MIN_ISR`.
"""

from __future__ import annotations

import json
import re
import socket
import sys
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import asdict, replace
from functools import partial
from typing import Any

from strongbox.protocol.any_server_query import Answer, Transport, fetch_quorum, query_any_server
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
    ProtocolError,
    alter_configs_request,
    describe_configs_request,
    fetch_api_versions,
    parse_config_entries,
    response_error,
)

_PAUSE_S, _REACH_S = 0.5, 5.0
_PATIENCE_S, _UPGRADE = 90.0, 1
_VOTE_MS = 20_000  # for a voter change to be committed
_UNKNOWN_CONTROLLER_ID = 136  # the error code for a controller that is not registered


def fetch_quorum_details(ask: Transport) -> ObservedQuorum:
    """Return the quorum's state with the cluster-wide ``min.insync.replicas``, the metadata
    versions, and the controllers that have left but are still registered.
    """
    quorum_state = fetch_quorum(ask)
    settings = parse_config_entries(ask(describe_configs_request(BROKER, "", setting=MIN_ISR)))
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


def query_active_controller(question: dict[str, Any], of: Callable[[Transport], Answer]) -> Answer:
    """Run the query *of* against the active controller and return its result.

    If no declared controller is the active one, they are asked for its address.

    :raises OSError: if there is no active controller, or the query fails.
    """
    try:
        return query_any_server(question, of)
    except OSError:
        with suppress(OSError):
            _, server = query_any_server(question, fetch_cluster_id_and_leader)
            if server and server not in question["servers"]:
                return query_any_server(question | {"servers": [server]}, of)
        raise


def accepts_connections(server: str) -> bool:
    """Return whether ``host:port`` accepts a TCP connection; False for an empty address."""
    name, _, port = server.rpartition(":")
    try:
        socket.create_connection((name, int(port)), _REACH_S).close()
    except (OSError, ValueError):
        return False
    return True


def probe_quorum_state(question: dict[str, Any]) -> dict[str, Any]:
    """Return whether this host's controller responds, and the state of the quorum."""
    report: dict[str, Any] = {"answers": False, "quorum": None}
    with suppress(OSError):
        own = {"servers": [question["own"]] if question["own"] else []}
        report["answers"] = bool(query_any_server(question | own, fetch_cluster_id_and_leader)[0])
    with suppress(OSError):
        # Before Kafka 4, min.insync.replicas is set on each broker and not for the cluster.
        quorum_state = query_active_controller(
            question, fetch_quorum_details if question["votes"] else fetch_quorum
        )
        if not question["votes"] and quorum_state.is_node_caught_up(question["node"], False):
            report["answers"] = False  # it must still be added as a voter
        # Controllers list a broker for minutes after it has stopped, even if it was removed for
        # good.
        brokers = question["brokers"]
        live_observers = [
            observer
            for observer in quorum_state.observers
            if quorum_state.is_caught_up(observer)
            or accepts_connections(brokers.get(str(observer.id), ""))
        ]
        report["quorum"] = asdict(replace(quorum_state, observers=live_observers))
    return report


def add_local_controller_as_voter(
    question: dict[str, Any], known: ObservedQuorum, ask: Transport
) -> None:
    """Add this host's controller as a voter, replacing an earlier voter with its node ID.

    Kafka 4.2 and later do this by themselves. Kafka admits one voter at a time, so a controller
    that comes second must try again.
    """
    node, name = question["node"], question["own"].rpartition(":")[0]
    for observer in known.observers:
        if observer.id != node or not known.is_caught_up(observer):
            continue
        for former in known.voters:
            if former.id == node:
                REMOVE_VOTER(ask, None, node, former.directory)
        listeners = [(listener, name, number) for listener, number in question["listeners"]]
        ADD_VOTER(ask, None, _VOTE_MS, node, observer.directory, listeners)


def upgrade_kraft_version(ask: Transport, only_tries: bool = False) -> None:
    """Upgrade ``kraft.version`` to 1, unless the voters already have directory IDs."""
    if any(item.directory.strip("0") for item in fetch_quorum(ask).voters):
        return
    try:
        UPDATE_FEATURES(ask, _VOTE_MS, [("kraft.version", 1, _UPGRADE)], only_tries)
    except ProtocolError as error:
        if not (
            late := re.search(r"(Broker|Controller) (\d+) does not support this f", str(error))
        ):
            raise
        # Controllers before 3.9 omit this feature when they register a node.
        raise ProtocolError(
            f"{late[1].lower()} {late[2]} is still registered as an older Kafka release, because "
            "it was upgraded before the last controller: restart Kafka once more on it, and on "
            "every other node that was upgraded before that controller"
        ) from None


def find_controllers_before_kafka_4_4(
    controllers: Collection[int], question: dict[str, Any], ask: Transport
) -> list[int]:
    """Return those of the controllers that are too old to be unregistered. One that is down is
    skipped.
    """
    too_old = []
    for controller in DESCRIBE_CLUSTER(ask, False, CONTROLLERS)["brokers"]:
        if controller["id"] in controllers:
            with suppress(OSError):
                target = question | {"servers": [f"{controller['host']}:{controller['port']}"]}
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
    """Call *act* until it raises no OSError; exit with an error after 90 seconds."""
    deadline = time.monotonic() + _PATIENCE_S
    while True:
        try:
            return act()
        except OSError as error:
            if time.monotonic() > deadline:
                sys.exit(
                    f"the controllers did not apply the change: {error}. If the cause is not "
                    "named here, see the active controller's server.log. Correct it, then run again"
                )
        time.sleep(_PAUSE_S)


def poll_node_caught_up(question: dict[str, Any]) -> bool:
    """Return whether this node has caught up with the quorum; if not, pause briefly first.

    A controller that cannot become a voter by itself is added.
    """

    def is_caught_up(ask: Transport) -> bool:
        quorum_state = fetch_quorum(ask)
        if quorum_state.is_node_caught_up(question["node"], bool(question["own"])):
            return True
        if question["own"] and not question["votes"]:
            add_local_controller_as_voter(question, quorum_state, ask)
        return False

    with suppress(OSError):
        if query_active_controller(question, is_caught_up):
            return True
    time.sleep(_PAUSE_S)
    return False


def main(question: dict[str, Any], step: str) -> None:
    if step == "look":
        print(json.dumps(probe_quorum_state(question)))
    elif step == "id":
        try:
            print(query_any_server(question, fetch_cluster_id_and_leader)[0])
        except OSError as error:
            sys.exit(
                f"no controller reports the cluster ID: {error}; check that the controllers are "
                "running, then run again"
            )
    elif step == "open":
        retry_quorum_change(lambda: query_active_controller(question, upgrade_kraft_version))
    elif step.startswith("upgraded "):
        old = json.loads(step.partition(" ")[2])
        if too_old := query_any_server(
            question, partial(find_controllers_before_kafka_4_4, old, question)
        ):
            sys.exit(
                f"controllers {', '.join(map(str, too_old))} run a Kafka release before 4.4, and "
                "could never be unregistered: upgrade them first. Nothing was changed"
            )
    elif step.startswith("forget "):
        gone = json.loads(step.partition(" ")[2])
        retry_quorum_change(
            lambda: query_active_controller(question, partial(unregister_controllers, gone))
        )
    elif step.startswith("["):
        retry_quorum_change(
            lambda: query_active_controller(question, partial(remove_next_voter, json.loads(step)))
        )
    elif step == "in":
        sys.exit(not poll_node_caught_up(question))
    else:
        try:
            query_active_controller(question, partial(set_cluster_min_isr, step))
        except OSError as error:
            sys.exit(
                f"could not set the cluster-wide {MIN_ISR} to {step}: {error}; check the active "
                "controller's server.log, then run again"
            )


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), sys.argv[2])
