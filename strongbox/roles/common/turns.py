"""Who is next: to start, to restart, to be patched, to have a disk exchanged, to crash for a proof.

Nothing else decides that. Of the servers that do the same:

1. All that may be down start together. Who is empty waits until the others serve.
2. Then those that are due have their turns, one at a time.
3. What a killed run has left half done is finished before anything else is begun.
4. Then come those that do not serve, as the others do without them already.
5. Who leads is the last, as its turn moves that role.
6. Otherwise names decide.

Whether the others can spare the next one is its role's matter: a gate asks right before it is
stopped, and ends the run when they cannot.

A run is planned as a whole before it changes anything, and `foretold` says then who will be next
each time. Once it is carried out, restarts ask `next_turn` again, as who leads may have moved.

Brokers may take their turns in batches (`in_batches`). Rules 3 to 5 then order the batches, and
`batches` decides who may share one.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Generic, TypeVar

from strongbox.roles.common.batches import Placement, divide

#: Of a host, or of a host and what of it has a turn of its own.
Name = TypeVar("Name", str, tuple[str, str])


@dataclass(frozen=True)
class Server(Generic[Name]):
    """What a turn depends on.

    :param starts: this run has yet to see to it that it is up.
    :param waits: it is empty, and starts when the others serve.
    :param due: it has yet to restart, or whatever else the turns are for.
    :param begun: a killed run has left it half done.
    """

    name: Name
    starts: bool = False
    waits: bool = False
    due: bool = True
    begun: bool = False
    serves: bool = True
    leads: bool = False


def next_turn(servers: Iterable[Server[Name]]) -> list[Name]:
    """Who is next; several only where they start together, and nobody when all is done."""
    servers = sorted(servers, key=_rank)
    if starting := [it for it in servers if it.starts]:
        return [it.name for it in starting if not it.waits] or [it.name for it in starting]
    return [it.name for it in servers if it.due][:1]


def _rank(server: Server[Name]) -> tuple[bool, bool, bool, Name]:
    # Who leads and does not serve has lost that role, or is about to.
    return (not server.begun, server.serves, server.serves and server.leads, server.name)


def foretold(servers: Iterable[Server[Name]]) -> Sequence[list[Name]]:
    """All turns to come, if nothing else changes meanwhile."""
    turns, servers = [], list(servers)
    while names := next_turn(servers):
        turns.append(names)
        servers = [_after(it) if it.name in names else it for it in servers]
    return turns


def _after(server: Server[Name]) -> Server[Name]:
    """Once it had its turn."""
    return replace(server, starts=False) if server.starts else replace(server, due=False)


def in_batches(servers: Iterable[Server[str]], placement: Placement, most: int) -> list[list[str]]:
    """Return the turns of the servers that are due, with up to *most* of them in each.

    No batch holds two replicas of a partition. The leader is alone in the last one.
    """
    due = (replace(it, leads=it.name == placement.leader) for it in servers if it.due)
    return [
        batch
        for _, alike in groupby(sorted(due, key=_rank), key=lambda it: _rank(it)[:-1])
        for batch in divide((it.name for it in alike), placement, most)
    ]


def revised(
    batches: list[list[str]], servers: Iterable[Server[str]], placement: Placement, most: int
) -> list[list[str]]:
    """Return the remaining batches: unchanged if the first is still right, else planned again."""
    left = {name for batch in batches for name in batch}
    is_leader_early = placement.leader in batches[0] and len(left) > 1
    if placement.is_independent(batches[0]) and not is_leader_early:
        return batches
    return in_batches((it for it in servers if it.name in left), placement, most)
