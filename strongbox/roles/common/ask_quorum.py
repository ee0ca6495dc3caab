"""Asks the controllers of a cluster about it.

Runs on hosts, as root: ``python3 -I -c THIS QUESTION STEP``, see `roles.common.programs`. The
question is JSON, see `roles.common.kafka_node.Quorum`.

``look`` prints one line of JSON: whether this host's controller ``answers`` and takes part, if it
has one, and in ``quorum`` what the active one knows of all nodes that follow it, and of declared
brokers that run and do not, null when none can be asked. ``id`` prints the cluster's id. ``in``
succeeds once this node has all metadata, and a vote if it is a controller; one that cannot take it
is given it. ``open`` lets others vote where they never could, and a list of numbers takes the votes
of these controllers; behind ``upgraded`` it names those that must be such as can be forgotten, and
behind ``forget`` those that have left. A number becomes the `MIN_ISR` of all brokers.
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

from strongbox.roles.common.brokers import Answer, Ask, active, first_answer
from strongbox.roles.common.frames import (
    ADD_VOTER,
    ALTER_CONFIGS,
    BROKER,
    CONTROLLERS,
    DESCRIBE_CLUSTER,
    FORGET,
    FORGETS,
    METADATA,
    MIN_ISR,
    REMOVE_VOTER,
    UPDATE_FEATURES,
    FrameError,
    SeenQuorum,
    alter_configs,
    configs,
    describe_configs,
    refusal,
    versions,
)

_PAUSE_S, _REACH_S = 0.5, 5.0
_PATIENCE_S, _UPGRADE = 90.0, 1
_VOTE_MS = 20_000  # to have its vote known to the others
_FORGOTTEN = 136  # an error


def informed(ask: Ask) -> SeenQuorum:
    known = active(ask)
    kept = configs(ask(describe_configs(BROKER, "", setting=MIN_ISR)))
    of = versions(ask)
    there = [*known.voters, *filter(known.in_step, known.observers)]
    counted = {item["id"] for item in DESCRIBE_CLUSTER(ask, False, CONTROLLERS)["brokers"]}
    return replace(
        known,
        min_isr=next((int(item.value or 0) for item in kept), None),
        level=of.now.get(METADATA, 0),
        newest=of.newest.get(METADATA, 0),
        gone=sorted(counted - {item.id for item in there}),
    )


def settle(value: str, ask: Ask) -> None:
    active(ask)
    answer = ask(alter_configs(BROKER, {"": {MIN_ISR: value}}))
    for problem in filter(None, map(refusal, ALTER_CONFIGS.read(answer)["items"])):
        raise problem


def identify(ask: Ask) -> tuple[str, str]:
    """The cluster's id, and the active controller as ``host:port``, empty when none is known."""
    found = DESCRIBE_CLUSTER(ask, False, CONTROLLERS)
    servers = {item["id"]: f"{item['host']}:{item['port']}" for item in found["brokers"]}
    return found["cluster"], servers.get(found["controller"], "")


def active_answer(question: dict[str, Any], of: Callable[[Ask], Answer]) -> Answer:
    """What the active controller says, also when it is none of the declared ones: these know it.

    :raises OSError: when there is none, or it cannot tell.
    """
    try:
        return first_answer(question, of)
    except OSError:
        with suppress(OSError):
            _, server = first_answer(question, identify)
            if server and server not in question["servers"]:
                return first_answer(question | {"servers": [server]}, of)
        raise


def runs(server: str) -> bool:
    """Whether somebody listens there; nobody does where no address is declared."""
    name, _, port = server.rpartition(":")
    try:
        socket.create_connection((name, int(port)), _REACH_S).close()
    except (OSError, ValueError):
        return False
    return True


def look(question: dict[str, Any]) -> dict[str, Any]:
    found: dict[str, Any] = {"answers": False, "quorum": None}
    with suppress(OSError):
        own = {"servers": [question["own"]] if question["own"] else []}
        found["answers"] = bool(first_answer(question | own, identify)[0])
    with suppress(OSError):
        # Before Kafka 4 each broker has its own.
        known = active_answer(question, informed if question["votes"] else active)
        if not question["votes"] and known.follows(question["node"], False):
            found["answers"] = False  # it has to be given its vote
        # Controllers tell of a broker for minutes after its end, also when it was removed for good.
        brokers = question["brokers"]
        there = [
            item
            for item in known.observers
            if known.in_step(item) or runs(brokers.get(str(item.id), ""))
        ]
        found["quorum"] = asdict(replace(known, observers=there))
    return found


def vote(question: dict[str, Any], known: SeenQuorum, ask: Ask) -> None:
    """Has the active controller give this one the vote of its number, as Kafka 4.2 and later do by
    themselves. One at a time is let in, so whoever comes second asks again."""
    node, name = question["node"], question["own"].rpartition(":")[0]
    for here in known.observers:
        if here.id != node or not known.in_step(here):
            continue
        for former in known.voters:
            if former.id == node:
                REMOVE_VOTER(ask, None, node, former.directory)
        listeners = [(listener, name, number) for listener, number in question["listeners"]]
        ADD_VOTER(ask, None, _VOTE_MS, node, here.directory, listeners)


def open_(ask: Ask, only_tries: bool = False) -> None:
    """Until then voters have no folder that tells one from another of its number."""
    if any(item.directory.strip("0") for item in active(ask).voters):
        return
    try:
        UPDATE_FEATURES(ask, _VOTE_MS, [("kraft.version", 1, _UPGRADE)], only_tries)
    except FrameError as error:
        if not (
            late := re.search(r"(Broker|Controller) (\d+) does not support this f", str(error))
        ):
            raise
        # What a server can, controllers before 3.9 leave out when they note it.
        raise FrameError(
            f"{late[1].lower()} {late[2]} is still registered as an older Kafka release, because "
            "it was upgraded before the last controller: restart Kafka once more on it, and on "
            "every other node that was upgraded before that controller"
        ) from None


def upgraded(controllers: Collection[int], question: dict[str, Any], ask: Ask) -> list[int]:
    """Which of them are not. One that is down does not tell."""
    late = []
    for item in DESCRIBE_CLUSTER(ask, False, CONTROLLERS)["brokers"]:
        if item["id"] in controllers:
            with suppress(OSError):
                it = question | {"servers": [f"{item['host']}:{item['port']}"]}
                if first_answer(it, versions).newest.get(METADATA, 0) < FORGETS:
                    late.append(item["id"])
    return late


def take(votes: Collection[int], ask: Ask) -> None:
    """One at a time; the active one loses its own last."""
    known = active(ask)
    left = [item for item in known.voters if item.id in votes]
    if left:
        first = min(left, key=lambda item: item.id == known.leader)
        REMOVE_VOTER(ask, None, first.id, first.directory)
        raise FrameError(
            f"controller {first.id} becomes a voter again after its removal: set "
            "controller.quorum.auto.join.enable=false on it and restart it"
        )


def forget(controllers: Collection[int], ask: Ask) -> None:
    """They count as nodes of the release that they had, and a later one could not be used."""
    active(ask)
    for id_ in controllers:
        try:
            FORGET(ask, id_)
        except FrameError as error:
            if error.code != _FORGOTTEN:
                raise


def patiently(act: Callable[[], None]) -> None:
    """The program that runs this ends when that lasts too long."""
    ends = time.monotonic() + _PATIENCE_S
    while True:
        try:
            return act()
        except OSError as error:
            if time.monotonic() > ends:
                sys.exit(
                    f"the controllers did not apply the change: {error}. If the cause is not "
                    "named here, see the active controller's server.log. Correct it, then run again"
                )
        time.sleep(_PAUSE_S)


def wait(question: dict[str, Any]) -> bool:
    """Whether the wait is over; when it is not, a moment has passed."""

    def follows(ask: Ask) -> bool:
        known = active(ask)
        if known.follows(question["node"], bool(question["own"])):
            return True
        if question["own"] and not question["votes"]:
            vote(question, known, ask)
        return False

    with suppress(OSError):
        if active_answer(question, follows):
            return True
    time.sleep(_PAUSE_S)
    return False


def main(question: dict[str, Any], step: str) -> None:
    if step == "look":
        print(json.dumps(look(question)))
    elif step == "id":
        try:
            print(first_answer(question, identify)[0])
        except OSError as error:
            sys.exit(
                f"no controller reports the cluster ID: {error}; check that the controllers are "
                "running, then run again"
            )
    elif step == "open":
        patiently(lambda: active_answer(question, open_))
    elif step.startswith("upgraded "):
        old = json.loads(step.partition(" ")[2])
        if late := first_answer(question, partial(upgraded, old, question)):
            sys.exit(
                f"controllers {', '.join(map(str, late))} run a Kafka release before 4.4, and "
                "could never be unregistered: upgrade them first. Nothing was changed"
            )
    elif step.startswith("forget "):
        gone = json.loads(step.partition(" ")[2])
        patiently(lambda: active_answer(question, partial(forget, gone)))
    elif step.startswith("["):
        patiently(lambda: active_answer(question, partial(take, json.loads(step))))
    elif step == "in":
        sys.exit(not wait(question))
    else:
        try:
            active_answer(question, partial(settle, step))
        except OSError as error:
            sys.exit(
                f"could not set the cluster-wide {MIN_ISR} to {step}: {error}; check the active "
                "controller's server.log, then run again"
            )


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), sys.argv[2])
