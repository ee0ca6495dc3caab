"""Plans a replica placement that balances the brokers with as little copying as possible. Pure.

1. Give each partition its number of replicas, on eligible brokers and in different racks.
2. Balance bytes, then replica counts, against the shares that the racks allow.
3. Spread the leaders of each topic that has moved, then balance all leaders.

Each step prefers the moves that spread a topic, as one topic may have most of the traffic.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import permutations
from types import MappingProxyType
from typing import NamedTuple

from strongbox.protocol.kafka_api import LogDir

# An imbalance below this fraction of a broker's share, or these bytes, is not worth copying for.
TOLERATED, LITTLE = 0.1, 16 << 20
_PASSES, _AT_ONCE_S = 20, 60
_MIN_WORTHWHILE_GAP = 0.6  # at a gap of half a partition, a move only reverses the imbalance
# Limits for `_measure_skew`, tried in turn: moves that spread a topic, keep its spread, others.
_SPREADS, _KEEPS_SPREAD = -0.5, 0.5
_SKEW_LIMITS = (_SPREADS, _KEEPS_SPREAD, 1.5, 4.5, math.inf)


class TopicPartition(NamedTuple):
    """A topic name and partition number."""

    topic: str
    number: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.number}"


@dataclass(frozen=True)
class ReplicaSet:
    """A partition's replicas and size.

    :param replicas: the broker IDs, the preferred leader first. During a reassignment, the target
        replicas.
    :param size: the bytes of one replica.
    """

    replicas: Sequence[int]
    size: int = 0


@dataclass(frozen=True)
class BrokerCapacity:
    """A broker's disk capacity and rack, as inputs to replica placement.

    :param capacity: the bytes of its disks; a larger broker gets a larger share.
    """

    capacity: int = 1
    rack: str | None = None


def plan_replica_placement(
    partitions: Mapping[TopicPartition, ReplicaSet],
    brokers: Mapping[int, BrokerCapacity],
    replication_factors: Mapping[TopicPartition, int] | None = None,
    balance: bool = True,
    stay: Collection[str] = (),
) -> dict[TopicPartition, tuple[int, ...]]:
    """Return the new replica list of each partition whose replicas, or their order, must change.

    :param brokers: the brokers that may hold replicas; replicas on any other are moved.
    :param replication_factors: the target replication factor by partition; the default is the
        current one.
    :param balance: whether to balance bytes, replicas and leaders across the brokers.
    :param stay: topics whose leaders change only if their replicas move.
    """
    planner = _PlacementPlanner(partitions, brokers, stay, replication_factors)
    for name in sorted(partitions, key=lambda name: (-partitions[name].size, name)):
        planner.fix_replica_count_and_racks(
            name, (replication_factors or {}).get(name, len(partitions[name].replicas))
        )
    for _ in range(_PASSES if balance else 0):
        # One kind of move can make another possible, so repeat until nothing moves.
        if not any(
            [
                planner.balance_disk_usage(),
                planner.balance_replica_counts(),
                planner.balance_leaders(),
            ]
        ):
            break
    return {
        name: tuple(replicas)
        for name, replicas in planner.replicas.items()
        if replicas != [*partitions[name].replicas]
    }


def find_added_replicas(
    goal: Mapping[TopicPartition, Sequence[int]], partitions: Mapping[TopicPartition, ReplicaSet]
) -> dict[TopicPartition, list[int]]:
    """Return, for each partition that gains replicas, the brokers that do not have it yet."""
    added = {
        name: [broker for broker in replicas if broker not in partitions[name].replicas]
        for name, replicas in goal.items()
    }
    return {name: brokers for name, brokers in added.items() if brokers}


def select_next_reassignments(
    left: Mapping[TopicPartition, Sequence[int]],
    partitions: Mapping[TopicPartition, ReplicaSet],
    moving: Mapping[TopicPartition, Sequence[int]],
    rate: int,
    written: Mapping[TopicPartition, float] | None = None,
    leaders: Mapping[TopicPartition, int] = MappingProxyType({}),
) -> list[TopicPartition]:
    """Return the partitions whose reassignment should start now.

    Few run at a time, as each partition has extra, out-of-sync replicas until it is done. A broker
    may always send or receive one partition. It gets more if all can be copied within a minute, and
    their writes take at most half of its rate.

    :param left: the target replicas of the partitions still to be reassigned.
    :param moving: the brokers being added, by partition in progress.
    :param rate: the bytes per second that a broker may send, and receive.
    :param written: each partition's write rate in bytes per second, where known.
    :param leaders: each partition's leader, which sends the data.
    """
    busy = Counter[tuple[str, int]]()

    def load(name: TopicPartition, brokers: Sequence[int]) -> dict[tuple[str, int], int]:
        """Return the load that moving one partition puts on each broker, judged by its size or its
        write rate; 1,000,000 is a broker's allowed load.
        """
        size = partitions[name].size if name in partitions else 0
        write_rate = (written or {}).get(name, 0)
        cost = round(1_000_000 * max(size / (_AT_ONCE_S * rate), write_rate / (rate / 2)))
        sends = {("sends", leaders[name]): cost * len(brokers)} if name in leaders else {}
        return dict.fromkeys((("gets", id_) for id_ in brokers), cost) | sends

    for name, brokers in moving.items():
        if name not in left:  # a planned move replaces the one in progress
            busy.update(load(name, brokers))
    selected, added = [], find_added_replicas(left, partitions)
    for name in left:
        added_load = load(name, added[name]) if name in added else {}
        if all(
            key not in busy or busy[key] + cost <= 1_000_000 for key, cost in added_load.items()
        ):
            selected.append(name)
            busy.update(added_load)
    return selected


class _PlacementPlanner:
    """A replica assignment that is being planned, with the resulting load on each broker."""

    def __init__(
        self,
        partitions: Mapping[TopicPartition, ReplicaSet],
        brokers: Mapping[int, BrokerCapacity],
        stay: Collection[str] = (),
        replication_factors: Mapping[TopicPartition, int] | None = None,
    ) -> None:
        self.brokers, self.stay = brokers, stay
        self.size = {name: item.size for name, item in partitions.items()}
        self.by_size = sorted(partitions, key=lambda name: (self.size[name], name))
        self.replicas = {name: [*item.replicas] for name, item in partitions.items()}
        self.bytes = dict.fromkeys(brokers, 0)
        self.count = dict.fromkeys(brokers, 0)
        self.by_topic = {id_: Counter[str]() for id_ in brokers}
        self.moved_topics = set[str]()
        for name, replicas in self.replicas.items():
            for broker in replicas:
                self._adjust_broker_load(broker, name, 1)
        self.racks = {item.rack for item in brokers.values()}
        replica_counts = {
            name: (replication_factors or {}).get(name, len(assigned))
            for name, assigned in self.replicas.items()
        }
        self.whole = sum(self.size[name] * count for name, count in replica_counts.items()) or 1
        self.replica_count = sum(replica_counts.values()) or 1
        capacity = sum(item.capacity for item in brokers.values())
        self.share = {id_: item.capacity / capacity for id_, item in brokers.items()}

    def _adjust_broker_load(self, broker: int, name: TopicPartition, more: int) -> None:
        if broker in self.brokers:
            self.bytes[broker] += more * self.size[name]
            self.count[broker] += more
            self.by_topic[broker][name.topic] += more

    def fix_replica_count_and_racks(self, name: TopicPartition, count: int) -> None:
        """Give a partition *count* replicas, all on eligible brokers and in as many racks as
        possible.
        """
        replicas = self.replicas[name]
        while len(replicas) > count and len(replicas) > 1:
            self._replace_replica(
                name,
                max(
                    replicas[1:],
                    key=lambda broker: self._replica_removal_priority(broker, replicas),
                ),
            )
        for broker in [*replicas]:
            if broker not in self.brokers:
                self._replace_replica(
                    name, broker, self._choose_broker_for_replica(name, without=broker)
                )
        while len(replicas) < count and (new := self._choose_broker_for_replica(name)) is not None:
            self._replace_replica(name, None, new)
        for broker in reversed([*replicas]):
            racks = Counter(self._get_rack(item) for item in replicas)
            if len(racks) == min(len(replicas), len(self.racks)):
                break
            if racks[self._get_rack(broker)] > 1:
                self._replace_replica(
                    name, broker, self._choose_broker_for_replica(name, without=broker)
                )

    def _get_rack(self, broker: int) -> str | None:
        return self.brokers[broker].rack if broker in self.brokers else None

    def _replica_removal_priority(
        self, broker: int, replicas: Sequence[int]
    ) -> tuple[bool, int, float]:
        """Return a sort key that is highest for the replica to drop first.

        The order is: an ineligible broker, a shared rack, the fullest broker.
        """
        if broker not in self.brokers:
            return True, 0, 0
        same_rack = sum(self._get_rack(item) == self._get_rack(broker) for item in replicas)
        return False, same_rack, self._relative_load(broker)

    def _relative_load(self, broker: int) -> float:
        """Return a broker's load, in bytes and replicas, relative to its fair share."""
        load = self.bytes[broker] / self.whole + self.count[broker] / self.replica_count
        return load / self.share[broker]

    def _choose_broker_for_replica(
        self, name: TopicPartition, without: int | None = None
    ) -> int | None:
        """Return the best broker for another replica.

        The order is: an unused rack, not too full, the fewest replicas of the topic, least loaded.
        """
        replicas = self.replicas[name]
        racks = {self._get_rack(item) for item in replicas if item != without}
        free = self.brokers.keys() - {*replicas}
        free = {id_ for id_ in free if self._get_rack(id_) not in racks} or free
        fill = {id_: (self.bytes[id_] + self.size[name]) / self.share[id_] for id_ in free}
        limit = max(self.whole, min(fill.values(), default=0)) * (1 + TOLERATED / 2)
        return min(
            (id_ for id_ in free if fill[id_] <= limit + LITTLE / self.share[id_]),
            key=lambda id_: (
                round(self.by_topic[id_][name.topic] / self.share[id_] / len(self.brokers)),
                self._relative_load(id_),
                id_,
            ),
            default=None,
        )

    def _replace_replica(
        self, name: TopicPartition, old: int | None, new: int | None = None
    ) -> None:
        """Replace replica *old* with *new* at the same position; None for either adds or removes
        one.
        """
        replicas = self.replicas[name]
        at = len(replicas) if old is None else replicas.index(old)
        replicas[at : at + 1] = [] if new is None else [new]
        self.moved_topics.add(name.topic)
        for broker, more in ((old, -1), (new, 1)):
            if broker is not None:
                self._adjust_broker_load(broker, name, more)

    def _can_move_replica(self, name: TopicPartition, old: int, new: int) -> bool:
        replicas = self.replicas[name]
        if new in replicas or old not in replicas:
            return False
        others = {self._get_rack(item) for item in replicas if item != old}
        return self._get_rack(new) == self._get_rack(old) or self._get_rack(new) not in others

    def _measure_skew(
        self, held: Mapping[int, Counter[str]], topic: str, source: int, target: int
    ) -> float:
        """Return how much more of a topic the target has after a move than the source had before.

        :param held: each broker's replicas or leaders by topic. They are weighted by capacity.
        """
        given, taken = held[source].get(topic, 0), held[target].get(topic, 0)
        skew = (taken + 0.5) / self.share[target] - (given - 0.5) / self.share[source]
        return (skew if taken else min(skew, 0)) / len(self.brokers)

    def _can_change_racks(self, name: TopicPartition) -> bool:
        return len(self.replicas[name]) < len(self.racks)

    def _compute_shares(self, weights: Mapping[TopicPartition, int]) -> dict[int, float]:
        """Divide the weight of all replicas among the brokers by capacity, as far as racks allow.

        A rack keeps the replicas that cannot leave it, and takes at most one of any other.
        """
        fixed, movable, total = Counter[str | None](), 0, 0
        for name, weight in weights.items():
            total += weight * len(self.replicas[name])
            if self._can_change_racks(name):
                movable += weight
            else:
                for broker in self.replicas[name]:
                    fixed[self._get_rack(broker)] += weight
        capacity = Counter[str | None]()
        for item in self.brokers.values():
            capacity[item.rack] += item.capacity
        # Bisect for the level to which the racks fill, each within its limits.
        low, high = 0.0, total / min(capacity.values(), default=1)
        for _ in range(64):
            level = (low + high) / 2
            of_rack = {
                rack: min(max(level * size, fixed[rack]), fixed[rack] + movable)
                for rack, size in capacity.items()
            }
            low, high = (level, high) if sum(of_rack.values()) < total else (low, level)
        return {
            id_: round(of_rack[item.rack] * item.capacity / capacity[item.rack], 6)
            for id_, item in self.brokers.items()
        }

    def _index_replicas(self) -> Callable[[int, int], list[TopicPartition]]:
        """Return a function that lists the partitions that one broker may give another, by size."""
        held: dict[int, list[TopicPartition]] = {id_: [] for id_ in self.brokers}
        for name in self.by_size:
            for broker in self.replicas[name]:
                held[broker].append(name)
        between_racks = {id_: [*filter(self._can_change_racks, held[id_])] for id_ in held}
        return lambda old, new: (
            held[old] if self._get_rack(old) == self._get_rack(new) else between_racks[old]
        )

    def _try_move(self, name: TopicPartition, source: int, target: int, max_skew: float) -> bool:
        skew = self._measure_skew(self.by_topic, name.topic, source, target)
        if skew > max_skew or not self._can_move_replica(name, source, target):
            return False
        self._replace_replica(name, source, target)
        return True

    def balance_disk_usage(self) -> int:
        """Move replicas to balance the brokers' disk usage, and return the number of moves.

        Each move takes the largest partition that overshoots neither broker's share, or else the
        smallest that helps.
        """
        balance = _Balance(self.bytes, self._compute_shares(self.size), LITTLE)
        list_candidates = self._index_replicas()

        def move(source: int, target: int, max_skew: float) -> Iterator[bool]:
            names = list_candidates(source, target)
            for name in reversed(names):
                room = min(balance.get_excess(source), -balance.get_excess(target))
                if room <= 0 or not self.size[name]:
                    break
                if self.size[name] <= room and self._try_move(name, source, target, max_skew):
                    yield True
            for name in names:
                if self.size[name] > balance.get_half_gap(source, target):
                    break
                if self.size[name] and self._try_move(name, source, target, max_skew):
                    yield True

        return balance.restore(move, _SKEW_LIMITS)

    def balance_replica_counts(self) -> int:
        """Move the smallest partitions to balance replica counts, and return the number of moves.

        No topic's spread is given up for that.
        """
        usage = _Balance(self.bytes, self._compute_shares(self.size), LITTLE)
        balance = _Balance(self.count, self._compute_shares(dict.fromkeys(self.size, 1)), 1)
        list_candidates = self._index_replicas()

        def move(source: int, target: int, max_skew: float) -> Iterator[bool]:
            for name in list_candidates(source, target):
                if balance.get_half_gap(source, target) < _MIN_WORTHWHILE_GAP:
                    break
                if (size := self.size[name]) and (
                    usage.get_excess(target) + size > usage.slack[target]
                    or usage.get_excess(source) - size < -usage.slack[source]
                ):
                    break
                if self._try_move(name, source, target, max_skew):
                    yield True

        return balance.restore(move, [_KEEPS_SPREAD])

    def balance_leaders(self) -> int:
        """Reorder replicas to balance the preferred leaders, and return the number of changes."""
        leading = dict.fromkeys(self.brokers, 0)
        by_topic = {id_: Counter[str]() for id_ in self.brokers}
        shared = defaultdict[tuple[int, int], list[TopicPartition]](list)
        unsettled = defaultdict[str, list[TopicPartition]](list)

        def count(name: TopicPartition, more: int) -> None:
            for leader in self.replicas[name][:1]:
                leading[leader] += more
                by_topic[leader][name.topic] += more

        def try_leader(name: TopicPartition, target: int, max_skew: float) -> bool:
            replicas = self.replicas[name]
            if self._measure_skew(by_topic, name.topic, replicas[0], target) > max_skew:
                return False
            count(name, -1)
            replicas[replicas.index(target)], replicas[0] = replicas[0], target
            count(name, 1)
            return True

        for name, replicas in self.replicas.items():
            count(name, 1)
            if name.topic not in self.stay:
                for pair in permutations(replicas, 2):
                    shared[pair].append(name)
                if name.topic in self.moved_topics:
                    unsettled[name.topic].append(name)
        self.moved_topics.clear()
        for names in unsettled.values():
            while sum(
                try_leader(partition, to, _SPREADS)
                for partition in names
                for to in self.replicas[partition][1:]
            ):
                pass
        shares = {id_: share * len(self.replicas) for id_, share in self.share.items()}
        balance = _Balance(leading, shares, 1)

        def move(source: int, target: int, max_skew: float) -> Iterator[bool]:
            for name in shared[source, target]:
                if balance.get_half_gap(source, target) < _MIN_WORTHWHILE_GAP:
                    break
                if self.replicas[name][0] == source and try_leader(name, target, max_skew):
                    yield True

        return balance.restore(move, _SKEW_LIMITS)


class _Balance:
    """The brokers' bytes, replicas or leaders, compared with their shares.

    :param has: each broker's load, which moves update.
    :param least: the minimum for the tolerated deviation from a share.
    """

    def __init__(self, has: Mapping[int, int], shares: Mapping[int, float], least: float) -> None:
        self.has, self.shares = has, shares
        self.slack = {id_: max(least, TOLERATED * share) for id_, share in shares.items()}

    def get_excess(self, broker: int) -> float:
        return self.has[broker] - self.shares[broker]

    def get_half_gap(self, source: int, target: int) -> float:
        return (self.get_excess(source) - self.get_excess(target)) / 2

    def restore(
        self, move: Callable[[int, int, float], Iterator[bool]], skew_limits: Sequence[float]
    ) -> int:
        """Move load until all brokers are balanced or nothing moves. Return the number of moves.

        :param move: gets a source, a target and a limit, and yields after each move. It is resumed
            for the pair's next move, as searching from the start would take quadratic time.
        """
        moved = 0
        for limit in skew_limits:
            passes = (True,) if limit == _SPREADS else (True, False)
            for is_direct in passes:
                resume = cache(move)
                while any(
                    next(resume(*pair, limit), False) for pair in self._list_pairs(is_direct)
                ):
                    moved += 1
        return moved

    def _list_pairs(self, is_direct: bool) -> Iterator[tuple[int, int]]:
        """Yield each source and target of which one is out of balance, the emptiest target first.

        :param is_direct: only from above a share to below one, so that nothing is passed on again.
        """
        excess = {id_: self.get_excess(id_) for id_ in self.shares}
        order = sorted(excess, key=lambda id_: (excess[id_], id_))
        for target in order:
            for source in reversed(order):
                if source == target or (is_direct and not excess[target] < 0 < excess[source]):
                    break
                if excess[source] <= self.slack[source] and -excess[target] <= self.slack[target]:
                    break
                yield source, target


def plan_log_dirs(
    disks: Sequence[LogDir],
    new: Mapping[TopicPartition, int],
    gone: Collection[TopicPartition] = (),
) -> dict[TopicPartition, str]:
    """Return the log directory for each new replica of a broker, and for each that changes disks.

    :param new: the size in bytes of each incoming replica.
    :param gone: the replicas that leave the broker.
    """
    disks = sorted(disks, key=lambda disk: disk.path)
    existing = {
        TopicPartition(*key): ReplicaSet((at,), size)
        for at, disk in enumerate(disks)
        for key, size in disk.partitions.items()
        if key not in gone
    }
    incoming = {name: ReplicaSet((), size) for name, size in new.items()}
    planner = _PlacementPlanner(
        existing | incoming, {at: BrokerCapacity(disk.total) for at, disk in enumerate(disks)}
    )
    for name in sorted(new, key=lambda name: (-new[name], name)):
        usage = [(planner.bytes[at] + new[name]) / disk.total for at, disk in enumerate(disks)]
        planner._replace_replica(name, None, usage.index(min(usage)))
    while planner.balance_disk_usage():
        pass
    return {
        name: disks[at].path
        for name, (at,) in planner.replicas.items()
        if name in new or at not in existing[name].replicas
    }
