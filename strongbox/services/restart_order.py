"""Decides the order in which hosts start, restart, are patched, swap a disk or are crash-tested.

No other module decides that. Among the servers of one service:

1. All that may be down start together. Those without data wait until the others serve.
2. Then those that need a restart (or other work) take turns, one at a time.
3. A server that a killed run left half done is finished before any other is begun.
4. Then come those that do not serve, as the cluster already does without them.
5. The leader is last, as its turn causes an election.
6. Ties are broken by name.

Whether the cluster can do without the next server is up to its role: a health check runs right
before the server is stopped, and ends the run if it fails.

A run is planned as a whole before it changes anything, and `predict_restart_sequence` predicts the
order then. During execution, restarts call `choose_next_servers_to_restart` again, as the leader
may have moved.

Brokers may take their turns in batches (`plan_restart_batches`). Rules 3 to 5 then order the
batches, and `restart_batches` decides which hosts may share one.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Generic, TypeVar

from strongbox.services.restart_batches import ReplicaPlacement, divide_into_batches

#: A host's name, or a host's name with a part of it, such as a disk, that has its own turn.
Name = TypeVar("Name", str, tuple[str, str])

#: Follows advice to restart a server by hand, which may be printed for many hosts at once.
ONE_AT_A_TIME = "one host at a time, and only if it is safe to stop (`strongbox help restarts`)"


@dataclass(frozen=True)
class TurnCandidate(Generic[Name]):
    """The facts about a server that decide its position in the order of starts and restarts.

    :param starts: this run has yet to make sure that it is up.
    :param waits: it has no data, and starts once the others serve.
    :param due: it has yet to restart, or to be patched, swap a disk or be crash-tested.
    :param begun: a killed run has left it half done.
    """

    name: Name
    starts: bool = False
    waits: bool = False
    due: bool = True
    begun: bool = False
    serves: bool = True
    leads: bool = False


def choose_next_servers_to_restart(servers: Iterable[TurnCandidate[Name]]) -> list[Name]:
    """Return the names of the servers to start or restart next: several for a start, one for a
    restart, and none when all are done.
    """
    servers = sorted(servers, key=_restart_order_sort_key)
    starting = [server for server in servers if server.starts]
    if starting:
        with_data = [server for server in starting if not server.waits]
        return [server.name for server in with_data or starting]
    return [server.name for server in servers if server.due][:1]


def _rank_server(server: TurnCandidate[Name]) -> tuple[bool, bool, bool]:
    """Return a server's rank by rules 3 to 5. Lower ranks go first."""
    # A leader that does not serve has lost its leadership, or is about to.
    is_active_leader = server.serves and server.leads
    return (not server.begun, server.serves, is_active_leader)


def _restart_order_sort_key(server: TurnCandidate[Name]) -> tuple[bool, bool, bool, Name]:
    return (*_rank_server(server), server.name)


def predict_restart_sequence(servers: Iterable[TurnCandidate[Name]]) -> Sequence[list[Name]]:
    """Return the groups of servers in the order in which they will start or restart, assuming that
    nothing else changes meanwhile.
    """
    turns, servers = [], list(servers)
    while names := choose_next_servers_to_restart(servers):
        turns.append(names)
        servers = [
            _mark_turn_done(server) if server.name in names else server for server in servers
        ]
    return turns


def _mark_turn_done(server: TurnCandidate[Name]) -> TurnCandidate[Name]:
    """Return a copy of the server with its pending start, or else its pending restart, marked as
    done.
    """
    return replace(server, starts=False) if server.starts else replace(server, due=False)


def plan_restart_batches(
    servers: Iterable[TurnCandidate[str]], placement: ReplicaPlacement, most: int
) -> list[list[str]]:
    """Return the servers that need a restart as ordered batches of at most *most*.

    No batch holds two replicas of a partition. The leader is alone in the last one.
    """
    due = [
        replace(server, leads=server.name == placement.leader) for server in servers if server.due
    ]
    batches = []
    # Only servers that rules 3 to 5 rank equally may share a batch.
    for _, same_rank in groupby(sorted(due, key=_restart_order_sort_key), key=_rank_server):
        batches += divide_into_batches([server.name for server in same_rank], placement, most)
    return batches


def replan_batches_if_stale(
    batches: list[list[str]],
    servers: Iterable[TurnCandidate[str]],
    placement: ReplicaPlacement,
    most: int,
) -> list[list[str]]:
    """Return the remaining restart batches, planned again if hosts in the next one now share a
    partition or the leader would restart too early.
    """
    remaining = {name for batch in batches for name in batch}
    is_leader_early = placement.leader in batches[0] and len(remaining) > 1
    if placement.share_no_partitions(batches[0]) and not is_leader_early:
        return batches
    return plan_restart_batches(
        (server for server in servers if server.name in remaining), placement, most
    )
