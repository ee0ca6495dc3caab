"""Carries out a planned partition reassignment, and finishes what a killed run left behind."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TypeVar

import gevent

from strongbox.engine.wait_status import waiting_for
from strongbox.operator_io.text import few
from strongbox.protocol.kafka_api import (
    Ask,
    FrameError,
    describe_cluster,
    describe_log_dirs,
    folders,
    metadata,
)
from strongbox.roles.moves import admin_client
from strongbox.roles.moves.admin_client import LeftOver, Relay, look, under_way
from strongbox.roles.moves.move_assessment import (
    NO_LEADER,
    Outlook,
    Wanted,
    counted,
    shifts,
    size_of,
)
from strongbox.roles.moves.plan import Name, copying, next_moves

T = TypeVar("T")
_PAUSE_S, _TELL_S = 1.0, 30.0
# Long enough for a broker restart or a controller failover.
_PATIENCE_S = 300.0
_LEAVES_S = 60.0  # until the cluster notices that a broker was stopped
DIES_S = 30.0  # until the cluster notices that a broker has crashed


def patiently(act: Callable[[], T], for_s: float = _PATIENCE_S) -> T:
    """Call *act* until it raises no FrameError, and return its result.

    :raises FrameError: if it still fails after *for_s* seconds.
    """
    deadline = time.monotonic() + for_s
    with waiting_for("the brokers to answer") as wait:
        while True:
            try:
                return act()
            except FrameError as error:
                if time.monotonic() > deadline:
                    raise
                wait.condition = f"the brokers to answer: {error}"
            gevent.sleep(_PAUSE_S)


def move(relay: Relay, found: Outlook) -> Iterator[str]:
    """Throttle and reassign the partitions, then lift the throttle, yielding progress messages.

    :raises FrameError: if brokers refuse, or there is no progress for minutes.
    """
    desired = found.wanted

    def prepare_brokers() -> None:
        admin_client.close(relay, found.seen, desired.off)
        if desired.old:  # a run in the opposite direction may have been killed
            admin_client.close(
                relay, found.seen, {*found.left.closed} - {*desired.off}, closed=False
            )
        admin_client.set_topics(relay.to(found.seen.controller), found.settings)
        admin_client.hold_back(relay, found.seen, found.goal, desired.rate)
        admin_client.to_disks(relay, found.seen, found.places)

    def clean_up() -> None:
        observed = look(relay)
        admin_client.let_go(relay, observed, admin_client.left_over(relay, observed))
        # Uncordon drained brokers, so that they are ordinary ones if they ever rejoin.
        admin_client.close(relay, observed, desired.off, closed=False)

    while found.is_due:
        patiently(prepare_brokers)
        yield from _reach(relay, found)
        yield from _arrive(relay, found)
        found = patiently(partial(_late, relay, desired))
        if not found.goal:
            break
    patiently(clean_up)


def _late(relay: Relay, wanted: Wanted) -> Outlook:
    """Plan moves for partitions that still have a replica on a drained broker, or only extra ones.

    Topics created during the run can land there if Kafka cannot cordon brokers.
    """
    observed, off, beside = look(relay), {*wanted.off}, {*wanted.beside}
    late = {
        name
        for name, item in observed.partitions.items()
        if not off.isdisjoint(item.replicas) or {*item.replicas} <= beside
    }
    goal = wanted.goal(observed) if late else {}
    goal = {name: goal[name] for name in late & goal.keys()}
    return Outlook(wanted, observed, goal, LeftOver((), (), ()))


def _reach(relay: Relay, found: Outlook) -> Iterator[str]:
    """Reassign the partitions a few at a time, yielding progress, then elect preferred leaders."""
    desired, observed, pending = found.wanted, found.seen, dict(found.goal)
    partitions, controller = observed.partitions, observed.controller
    moving: Mapping[Name, Sequence[int]] = observed.moving
    total = sum(found.comes.values()) or 1
    last_progress = last_report = time.monotonic()
    while pending or moving:
        wait_note = ""
        try:
            ask = relay.to(controller)
            moving, _ = under_way(ask)
            batch = next_moves(
                pending, partitions, moving, desired.rate, found.written, observed.leaders
            )
            admin_client.reassign(ask, {name: pending[name] for name in batch})
            for name in batch:
                del pending[name]
            moving = moving or dict.fromkeys(batch, ())
            _check(ask, desired, moving)
            last_progress = time.monotonic()
        except FrameError as error:
            if time.monotonic() > last_progress + _PATIENCE_S:
                raise
            wait_note = f"; waiting: {error}"
            controller = _controller(relay) or controller
        if time.monotonic() > last_report + _TELL_S:
            last_report = time.monotonic()
            rest = size_of(observed, [*copying(pending, partitions).items(), *moving.items()])
            yield (
                f"{1 - sum(rest.values()) / total:.0%} copied; {len(pending) + len(moving)} "
                f"partitions to go, {len(moving)} of them in progress{wait_note}"
            )
        gevent.sleep(_PAUSE_S)
    patiently(lambda: admin_client.elect(relay.to(_controller(relay) or controller), found.goal))


def _check(ask: Ask, wanted: Wanted, moving: Mapping[Name, Sequence[int]]) -> None:
    """Raise FrameError if a receiving broker has stopped, or a moving partition has no leader."""
    cluster_metadata = metadata(ask(describe_cluster(sorted({name.topic for name in moving}))))
    receivers = {id_ for broker_ids in moving.values() for id_ in broker_ids}
    if stopped := receivers - cluster_metadata.brokers.keys() - {*wanted.off}:
        if_lost = ". If the broker is lost, --data move_off=HOST decommissions it"
        raise FrameError(
            f"{wanted.called(stopped)} stopped while it was receiving partitions: start it and run "
            f"again{'' if wanted.old else if_lost}"
        )
    offline = {
        Name(item.topic, item.number) for item in cluster_metadata.partitions if item.leader < 0
    }
    if leaderless := sorted(offline & moving.keys()):
        raise FrameError(f"{few(leaderless)}: {NO_LEADER}")


def _arrive(relay: Relay, found: Outlook) -> Iterator[str]:
    """Wait for the replicas that move between a broker's disks, yielding progress messages."""
    last_progress = last_report = time.monotonic()
    for id_ in found.places:
        left = shifts(found, id_)
        while left:
            ask = relay.to(found.seen.addresses[id_])
            dirs = patiently(lambda ask=ask: folders(ask(describe_log_dirs())))  # type: ignore[misc]
            current_dirs = {Name(*key): item.path for item in dirs for key in item.partitions}
            left = {
                name: path for name, path in left.items() if current_dirs.get(name, path) != path
            }
            if any(item.comes for item in dirs):
                last_progress = time.monotonic()
            elif left and time.monotonic() > last_progress + _PATIENCE_S:
                raise FrameError(
                    f"{found.wanted.called([id_])} stopped copying {few(sorted(left))} to "
                    f"{', '.join(sorted({*left.values()}))}: check that broker's server.log, check "
                    "the target disk for errors and free space, then run again"
                )
            if left and time.monotonic() > last_report + _TELL_S:
                last_report = time.monotonic()
                yield f"{counted(len(left))} still moving to another disk"
            gevent.sleep(_PAUSE_S)


def _controller(relay: Relay) -> str:
    try:
        return look(relay).controller
    except FrameError:
        return ""


def forget(relay: Relay, wanted: Wanted) -> Iterator[str]:
    """Wait until the drained brokers are down, move any new partitions off them, and unregister
    them.
    """
    deadline = time.monotonic() + _LEAVES_S
    with waiting_for("the stopped brokers to leave the cluster"):
        while runs := {*(observed := patiently(partial(look, relay))).addresses} & {*wanted.off}:
            if time.monotonic() > deadline:
                raise FrameError(
                    f"{wanted.called(runs)}: Kafka is still running, and this run could not stop "
                    "it: stop and disable it there (sudo systemctl disable --now kafka), and run "
                    "again"
                )
            gevent.sleep(_PAUSE_S)
    if (late := patiently(partial(_late, relay, wanted))).goal:
        yield from move(relay, late)
    for id_ in wanted.off if wanted.registers else ():
        patiently(partial(admin_client.unregister, relay.to(observed.controller), id_))
    hint = "" if wanted.old else ": remove it from the inventory"
    yield f"{wanted.called(wanted.off)} has left the cluster{hint}"


def cancel(relay: Relay) -> Iterator[str]:
    """Cancel the reassignments in progress, and lift throttles and cordons. Finished moves stay."""
    initial = patiently(partial(look, relay))

    def try_cancel() -> None:
        current = look(relay)
        ask = relay.to(current.controller)
        if some := under_way(ask)[0]:
            admin_client.reassign(ask, dict.fromkeys(some))
            raise FrameError(
                "Kafka has not cancelled the reassignments after several minutes: check the active "
                "controller's log, then run again"
            )
        # A move between disks is cancelled by assigning the replica to its current directory.
        admin_client.to_disks(relay, current, {
            id_: {Name(*key): item.path for item in some for key in item.partitions}
            for id_, some in current.folders.items()
            if any(item.comes for item in some)
        })  # fmt: skip
        leftovers = admin_client.left_over(relay, initial)
        admin_client.let_go(relay, initial, leftovers)
        admin_client.close(relay, initial, leftovers.closed, closed=False)

    patiently(try_cancel)
    yield f"reassignment cancelled: {counted(len(initial.moving))}"
