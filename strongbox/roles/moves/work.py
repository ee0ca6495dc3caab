"""Moves partitions until they lie where they shall, whatever an earlier run has left."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TypeVar

import gevent

from strongbox.roles.common.frames import (
    Ask,
    FrameError,
    describe_cluster,
    describe_log_dirs,
    folders,
    metadata,
)
from strongbox.roles.common.text import few
from strongbox.roles.common.waiting import waiting_for
from strongbox.roles.moves import brokers
from strongbox.roles.moves.brokers import LeftOver, Relay, look, under_way
from strongbox.roles.moves.outlook import (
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
# A broker that restarts, or another controller that takes over, is waited for.
_PATIENCE_S = 300.0
_LEAVES_S = 60.0  # until others know that a broker was stopped
DIES_S = 30.0  # until they know that one has died


def patiently(act: Callable[[], T], for_s: float = _PATIENCE_S) -> T:
    """
    :raises FrameError: when it does not succeed for so long.
    """
    ends = time.monotonic() + for_s
    with waiting_for("the brokers to answer") as wait:
        while True:
            try:
                return act()
            except FrameError as error:
                if time.monotonic() > ends:
                    raise
                wait.condition = f"the brokers to answer: {error}"
            gevent.sleep(_PAUSE_S)


def move(relay: Relay, found: Outlook) -> Iterator[str]:
    """Says how far it is, now and then.

    :raises FrameError: when brokers refuse, or nothing goes on for minutes.
    """
    wanted = found.wanted

    def begin() -> None:
        brokers.close(relay, found.seen, wanted.off)
        if wanted.old:  # a run that went the other way may have been killed
            brokers.close(relay, found.seen, {*found.left.closed} - {*wanted.off}, closed=False)
        brokers.set_topics(relay.to(found.seen.controller), found.settings)
        brokers.hold_back(relay, found.seen, found.goal, wanted.rate)
        brokers.to_disks(relay, found.seen, found.places)

    def end() -> None:
        seen = look(relay)
        brokers.let_go(relay, seen, brokers.left_over(relay, seen))
        # Should it ever come back, it is one like the others.
        brokers.close(relay, seen, wanted.off, closed=False)

    while found.is_due:
        patiently(begin)
        yield from _reach(relay, found)
        yield from _arrive(relay, found)
        found = patiently(partial(_late, relay, wanted))
        if not found.goal:
            break
    patiently(end)


def _late(relay: Relay, wanted: Wanted) -> Outlook:
    """What only brokers have got meanwhile that should not, where Kafka cannot keep new topics from
    them."""
    seen, off, beside = look(relay), {*wanted.off}, {*wanted.beside}
    late = {
        name
        for name, item in seen.partitions.items()
        if not off.isdisjoint(item.replicas) or {*item.replicas} <= beside
    }
    goal = wanted.goal(seen) if late else {}
    goal = {name: goal[name] for name in late & goal.keys()}
    return Outlook(wanted, seen, goal, LeftOver((), (), ()))


def _reach(relay: Relay, found: Outlook) -> Iterator[str]:
    wanted, seen, left = found.wanted, found.seen, dict(found.goal)
    partitions, controller = seen.partitions, seen.controller
    moving: Mapping[Name, Sequence[int]] = seen.moving
    whole = sum(found.comes.values()) or 1
    went_on = told_at = time.monotonic()
    while left or moving:
        waits = ""
        try:
            ask = relay.to(controller)
            moving, _ = under_way(ask)
            now = next_moves(left, partitions, moving, wanted.rate, found.written, seen.leaders)
            brokers.reassign(ask, {name: left[name] for name in now})
            for name in now:
                del left[name]
            moving = moving or dict.fromkeys(now, ())
            _check(ask, wanted, moving)
            went_on = time.monotonic()
        except FrameError as error:
            if time.monotonic() > went_on + _PATIENCE_S:
                raise
            waits = f"; waiting: {error}"
            controller = _controller(relay) or controller
        if time.monotonic() > told_at + _TELL_S:
            told_at = time.monotonic()
            rest = size_of(seen, [*copying(left, partitions).items(), *moving.items()])
            yield (
                f"{1 - sum(rest.values()) / whole:.0%} copied; {len(left) + len(moving)} "
                f"partitions to go, {len(moving)} of them in progress{waits}"
            )
        gevent.sleep(_PAUSE_S)
    patiently(lambda: brokers.elect(relay.to(_controller(relay) or controller), found.goal))


def _check(ask: Ask, wanted: Wanted, moving: Mapping[Name, Sequence[int]]) -> None:
    """:raises FrameError: when what is under way cannot arrive."""
    known = metadata(ask(describe_cluster(sorted({name.topic for name in moving}))))
    come = {id_ for some in moving.values() for id_ in some}
    if gone := come - known.brokers.keys() - {*wanted.off}:
        if_lost = ". If the broker is lost, --data move_off=HOST decommissions it"
        raise FrameError(
            f"{wanted.called(gone)} stopped while it was receiving partitions: start it and run "
            f"again{'' if wanted.old else if_lost}"
        )
    there = {Name(item.topic, item.number) for item in known.partitions if item.leader < 0}
    if lost := sorted(there & moving.keys()):
        raise FrameError(f"{few(lost)}: {NO_LEADER}")


def _arrive(relay: Relay, found: Outlook) -> Iterator[str]:
    """Waits for what goes to another disk of its broker."""
    went_on = told_at = time.monotonic()
    for id_ in found.places:
        left = shifts(found, id_)
        while left:
            ask = relay.to(found.seen.addresses[id_])
            there = patiently(lambda ask=ask: folders(ask(describe_log_dirs())))  # type: ignore[misc]
            now = {Name(*key): item.path for item in there for key in item.partitions}
            left = {name: path for name, path in left.items() if now.get(name, path) != path}
            if any(item.comes for item in there):
                went_on = time.monotonic()
            elif left and time.monotonic() > went_on + _PATIENCE_S:
                raise FrameError(
                    f"{found.wanted.called([id_])} stopped copying {few(sorted(left))} to "
                    f"{', '.join(sorted({*left.values()}))}: check that broker's server.log, check "
                    "the target disk for errors and free space, then run again"
                )
            if left and time.monotonic() > told_at + _TELL_S:
                told_at = time.monotonic()
                yield f"{counted(len(left))} still moving to another disk"
            gevent.sleep(_PAUSE_S)


def _controller(relay: Relay) -> str:
    try:
        return look(relay).controller
    except FrameError:
        return ""


def forget(relay: Relay, wanted: Wanted) -> Iterator[str]:
    """Takes brokers out of the cluster that were emptied and stopped."""
    ends = time.monotonic() + _LEAVES_S
    with waiting_for("the stopped brokers to leave the cluster"):
        while runs := {*(seen := patiently(partial(look, relay))).addresses} & {*wanted.off}:
            if time.monotonic() > ends:
                raise FrameError(
                    f"{wanted.called(runs)}: Kafka is still running, and this run could not stop "
                    "it: stop and disable it there (sudo systemctl disable --now kafka), and run "
                    "again"
                )
            gevent.sleep(_PAUSE_S)
    if (late := patiently(partial(_late, relay, wanted))).goal:
        yield from move(relay, late)
    for id_ in wanted.off if wanted.registers else ():
        patiently(partial(brokers.unregister, relay.to(seen.controller), id_))
    then = "" if wanted.old else ": remove it from the inventory"
    yield f"{wanted.called(wanted.off)} has left the cluster{then}"


def cancel(relay: Relay) -> Iterator[str]:
    """Ends what is under way; copies that are complete stay."""
    seen = patiently(partial(look, relay))

    def end() -> None:
        now = look(relay)
        ask = relay.to(now.controller)
        if some := under_way(ask)[0]:
            brokers.reassign(ask, dict.fromkeys(some))
            raise FrameError(
                "Kafka has not cancelled the reassignments after several minutes: check the active "
                "controller's log, then run again"
            )
        # A copy for another disk ends when its partition is sent to where it is.
        brokers.to_disks(relay, now, {
            id_: {Name(*key): item.path for item in some for key in item.partitions}
            for id_, some in now.folders.items()
            if any(item.comes for item in some)
        })  # fmt: skip
        left = brokers.left_over(relay, seen)
        brokers.let_go(relay, seen, left)
        brokers.close(relay, seen, left.closed, closed=False)

    patiently(end)
    yield f"reassignment cancelled: {counted(len(seen.moving))}"
