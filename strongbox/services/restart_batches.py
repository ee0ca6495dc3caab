"""Groups servers into batches in which no two hold replicas of the same data. Pure.

This is graph colouring: servers are vertices, and two that share a partition are neighbours. The
fewest batches cannot be found quickly in general, so two heuristics compete:

1. Each rack is divided on its own. With rack-aware placement that gives one batch for each rack.
2. All servers are divided together, which also finds the racks when labels are missing or wrong.

The result with fewer batches wins, and the first on a tie. Rack labels only influence the number of
batches: both heuristics keep neighbours apart. `restart_order` puts the batches in order.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Set
from dataclasses import dataclass, field


@dataclass(frozen=True)
class ReplicaPlacement:
    """Where a service keeps its replicas, by host name.

    :param neighbours: for each host, the others that must not be down at the same time. Symmetric.
    :param racks: labels, which may be missing or wrong.
    :param leader: the host whose restart causes an election, if any.
    """

    neighbours: Mapping[str, Set[str]]
    racks: Mapping[str, str] = field(default_factory=dict)
    leader: str | None = None

    def share_no_partitions(self, batch: Collection[str]) -> bool:
        """Whether no two of these hosts hold replicas of the same partition."""
        return all(self.neighbours[name].isdisjoint(batch) for name in batch)


def divide_into_batches(
    names: Iterable[str], placement: ReplicaPlacement, most: int
) -> list[list[str]]:
    """Return batches of at most *most* hosts, in which no two hosts hold replicas of the same
    partition.
    """
    names = sorted(names)
    racks: dict[str | None, list[str]] = {}
    for name in names:
        racks.setdefault(placement.racks.get(name), []).append(name)
    by_rack = [batch for rack in racks.values() for batch in _colour_graph(rack, placement, most)]
    fewest = min(by_rack, _colour_graph(names, placement, most), key=len)
    return sorted(sorted(batch) for batch in fewest)


def _colour_graph(names: Iterable[str], placement: ReplicaPlacement, most: int) -> list[list[str]]:
    """Form batches by DSATUR: the host excluded from the most batches goes into the first that can
    take it.
    """
    excluded: dict[str, set[int]] = {name: set() for name in names}
    degree = {name: len(excluded.keys() & placement.neighbours[name]) for name in excluded}
    batches: list[list[str]] = []
    while excluded:
        name = max(excluded, key=lambda name: (len(excluded[name]), degree[name]))
        with_neighbour = excluded.pop(name)
        usable = (
            index
            for index, batch in enumerate(batches)
            if index not in with_neighbour and len(batch) < most
        )
        number = next(usable, len(batches))
        if number == len(batches):
            batches.append([])
        batches[number].append(name)
        for other in excluded.keys() & placement.neighbours[name]:
            excluded[other].add(number)
    return batches
