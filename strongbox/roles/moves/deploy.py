"""Partitions go where they shall; one broker's host asks all of them."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host

from strongbox.roles.common.operations import barrier, in_run, refuse
from strongbox.roles.moves.operations import cancelled, forgotten, moved, reached, relay, stopped
from strongbox.roles.moves.outlook import Wanted


def reach(wanted: Wanted, questions: Mapping[str, str]) -> None:
    """Called by every host."""
    if host.name == (asking := next(iter(questions))):
        reached(
            name="Kafka: test connectivity between brokers",
            ask=relay(asking, questions[asking]),
            wanted=wanted,
        )
    barrier(
        name="wait for all hosts: all brokers reach each other",
        label="all brokers reach each other",
    )


def forget(wanted: Wanted, questions: Mapping[str, str]) -> None:
    """Called by every host, once brokers that leave are stopped."""
    if host.name == (asking := next(iter(questions))):
        ask = relay(asking, questions[asking])
        forgotten(name="Kafka: unregister removed brokers", ask=ask, wanted=wanted)


def move(wanted: Wanted, questions: Mapping[str, str], cancel: bool = False) -> None:
    """Called by every host.

    :param questions: what each broker's program needs to know to ask all of them, by name.
    :param cancel: end what is under way, and begin nothing.
    """
    leave = set[str]() if wanted.old else {wanted.names[id_] for id_ in wanted.off}
    asking = next((name for name in questions if in_run(name) and name not in leave), None)
    if asking is None:
        raise refuse(
            "the run needs at least one broker that stays in the cluster, to send the requests: "
            "check --limit, --exclude and move_off"
        )
    if left_out := [name for name in leave if name in questions and not in_run(name)]:
        raise refuse(
            f"{', '.join(left_out)} is being removed, so it must be in the run: check --limit and "
            "--exclude"
        )
    ask = relay(asking, questions[asking])
    if host.name == asking:
        if cancel:
            cancelled(name="Kafka: cancel partition reassignments", ask=ask)
        else:
            moved(name="Kafka: reassign partitions", ask=ask, wanted=wanted)
    if cancel or not leave:
        return
    barrier(name="wait for all hosts: partitions have moved", label="partitions have moved")
    if host.name in leave:
        stopped(name="Kafka: stop drained brokers", unit="kafka")
    barrier(
        name="wait for all hosts: drained brokers are stopped", label="drained brokers are stopped"
    )
    if host.name == asking:
        forgotten(name="Kafka: unregister removed brokers", ask=ask, wanted=wanted)
