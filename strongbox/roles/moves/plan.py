"""Plans a replica placement that balances the brokers with as little copying as possible. Pure."""

from __future__ import annotations

from bisect import bisect_right, insort
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import NamedTuple

from strongbox.protocol.kafka_api import LogDir

# An imbalance below this fraction of a broker's share, or these bytes, is not worth copying for.
TOLERATED, LITTLE = 0.1, 16 << 20
_PASSES, _AT_ONCE_S = 20, 60
_MIN_WORTHWHILE_GAP = 0.6  # at a gap of half a partition, a move only reverses the imbalance
#: Moves one item of at most the given amount from source to target; returns whether it found one.
Move = Callable[[int, int, float], bool]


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
    copies: Mapping[TopicPartition, int] | None = None,
    even: bool = True,
    stay: Collection[str] = (),
) -> dict[TopicPartition, tuple[int, ...]]:
    """Return the new replica list of each partition whose replicas, or their order, must change.

    :param brokers: the brokers that may hold replicas; replicas on any other are moved.
    :param copies: the target replication factor by partition; the default is the current one.
    :param even: whether to balance bytes, replicas and leaders across the brokers.
    :param stay: topics whose leaders change only if their replicas move.
    """
    planner = _PlacementPlanner(partitions, brokers, stay)
    for name in sorted(partitions, key=lambda name: (-partitions[name].size, name)):
        planner.fix_replica_count_and_racks(
            name, (copies or {}).get(name, len(partitions[name].replicas))
        )
    for _ in range(_PASSES if even else 0):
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
    ) -> None:
        self.brokers, self.stay = brokers, stay
        self.size = {name: item.size for name, item in partitions.items()}
        self.replicas = {name: [*item.replicas] for name, item in partitions.items()}
        self.bytes = dict.fromkeys(brokers, 0)
        self.count = dict.fromkeys(brokers, 0)
        for name, replicas in self.replicas.items():
            for broker in replicas:
                self._adjust_broker_load(broker, name, 1)
        self.racks = {item.rack for item in brokers.values()}
        self.whole = sum(self.bytes.values()) or 1
        self.copies = sum(self.count.values()) or 1
        capacity = sum(item.capacity for item in brokers.values())
        self.share = {id_: item.capacity / capacity for id_, item in brokers.items()}

    def _adjust_broker_load(self, broker: int, name: TopicPartition, more: int) -> None:
        if broker in self.brokers:
            self.bytes[broker] += more * self.size[name]
            self.count[broker] += more

    def fix_replica_count_and_racks(self, name: TopicPartition, copies: int) -> None:
        """Give a partition *copies* replicas, all on eligible brokers and in as many racks as
        possible.
        """
        replicas = self.replicas[name]
        while len(replicas) > copies and len(replicas) > 1:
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
                    name, broker, self._choose_broker_for_replica(replicas, without=broker)
                )
        while (
            len(replicas) < copies
            and (new := self._choose_broker_for_replica(replicas)) is not None
        ):
            self._replace_replica(name, None, new)
        for broker in reversed([*replicas]):
            racks = Counter(self._get_rack(item) for item in replicas)
            if len(racks) == min(len(replicas), len(self.racks)):
                break
            if racks[self._get_rack(broker)] > 1:
                self._replace_replica(
                    name, broker, self._choose_broker_for_replica(replicas, without=broker)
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
        load = self.bytes[broker] / self.whole + self.count[broker] / self.copies
        return load / self.share[broker]

    def _choose_broker_for_replica(
        self, replicas: Sequence[int], without: int | None = None
    ) -> int | None:
        """Return the best broker for another replica: in an unused rack if possible, and least
        loaded.
        """
        racks = {self._get_rack(item) for item in replicas if item != without}
        free = self.brokers.keys() - {*replicas}
        return min(
            free,
            key=lambda id_: (self.brokers[id_].rack in racks, self._relative_load(id_), id_),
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
        for broker, more in ((old, -1), (new, 1)):
            if broker is not None:
                self._adjust_broker_load(broker, name, more)

    def _movable_partitions(self, old: int, new: int) -> Collection[TopicPartition]:
        """Return the partitions worth trying to move from broker *old* to broker *new*.

        Between racks, only partitions with fewer replicas than racks qualify: trying all takes too
        long in a large cluster.
        """
        return self.size if self._get_rack(old) == self._get_rack(new) else self.some_racks

    def _can_move_replica(self, name: TopicPartition, old: int, new: int) -> bool:
        replicas = self.replicas[name]
        if new in replicas:
            return False
        others = {self._get_rack(item) for item in replicas if item != old}
        return self._get_rack(new) == self._get_rack(old) or self._get_rack(new) not in others

    def _fair_shares_and_tolerances(
        self, whole: int, least: float
    ) -> tuple[dict[int, float], dict[int, float]]:
        """Divide the total *whole* (bytes or a count) among the brokers, and return each one's
        target and allowed deviation from it.

        :param least: the minimum for the allowed deviation.
        """
        shares = {id_: share * whole for id_, share in self.share.items()}
        return shares, {id_: max(least, TOLERATED * share) for id_, share in shares.items()}

    def _index_replicas_by_broker(self) -> dict[int, list[tuple[int, TopicPartition]]]:
        """Return each broker's partitions, sorted by size.

        Also updates ``some_racks``, the set of partitions with fewer replicas than there are racks.
        """
        by_broker: dict[int, list[tuple[int, TopicPartition]]] = {id_: [] for id_ in self.brokers}
        self.some_racks = {
            name for name, replicas in self.replicas.items() if len(replicas) < len(self.racks)
        }
        for name, replicas in self.replicas.items():
            for broker in replicas:
                if broker in by_broker:
                    by_broker[broker].append((self.size[name], name))
        for items in by_broker.values():
            items.sort()
        return by_broker

    def balance_disk_usage(self) -> int:
        """Move replicas to balance the brokers' disk usage, and return the number of moves.

        Each move takes the largest partition that overshoots neither broker's share, or else the
        smallest that helps.
        """
        shares, slack = self._fair_shares_and_tolerances(sum(self.bytes.values()), LITTLE)
        by_broker = self._index_replicas_by_broker()

        def move(source: int, target: int, half: float) -> bool:
            if not (candidates := self._movable_partitions(source, target)):
                return False
            excess = self.bytes[source] - shares[source]
            lack = shares[target] - self.bytes[target]
            items = by_broker[source]
            fits = bisect_right(items, min(excess, lack), key=lambda item: item[0])
            for at in (*range(fits - 1, -1, -1), *range(fits, len(items))):
                size, name = items[at]
                if size > half:
                    return False
                if size and name in candidates and self._can_move_replica(name, source, target):
                    insort(by_broker[target], items.pop(at))
                    self._replace_replica(name, source, target)
                    return True
            return False

        return _balance_greedily(self.bytes, shares, slack, move)

    def balance_replica_counts(self) -> int:
        """Move the smallest partitions to balance replica counts, and return the number
        of moves.
        """
        shares, slack = self._fair_shares_and_tolerances(sum(self.bytes.values()), LITTLE)
        by_broker = self._index_replicas_by_broker()

        def move(source: int, target: int, half: float) -> bool:
            candidates = self._movable_partitions(source, target)
            if half < _MIN_WORTHWHILE_GAP or not candidates:
                return False
            for at, (size, name) in enumerate(by_broker[source]):
                if (
                    self.bytes[target] + size > shares[target] + slack[target]
                    or self.bytes[source] - size < shares[source] - slack[source]
                ) and size:
                    return False
                if name in candidates and self._can_move_replica(name, source, target):
                    insort(by_broker[target], by_broker[source].pop(at))
                    self._replace_replica(name, source, target)
                    return True
            return False

        return _balance_greedily(
            self.count, *self._fair_shares_and_tolerances(sum(self.count.values()), 1), move
        )

    def balance_leaders(self) -> int:
        """Reorder replicas to balance the preferred leaders, and return the number of changes."""
        led_by: dict[int, list[TopicPartition]] = {id_: [] for id_ in self.brokers}
        leading = dict.fromkeys(self.brokers, 0)
        for name, replicas in self.replicas.items():
            if replicas and replicas[0] in led_by:
                leading[replicas[0]] += 1
                if name.topic not in self.stay:
                    led_by[replicas[0]].append(name)

        def move(source: int, target: int, half: float) -> bool:
            if half < _MIN_WORTHWHILE_GAP:
                return False
            for at, name in enumerate(led_by[source]):
                replicas = self.replicas[name]
                if target in replicas:
                    other = replicas.index(target)
                    replicas[0], replicas[other] = replicas[other], replicas[0]
                    led_by[target].append(led_by[source].pop(at))
                    leading[source] -= 1
                    leading[target] += 1
                    return True
            return False

        return _balance_greedily(
            leading, *self._fair_shares_and_tolerances(len(self.replicas), 1), move
        )


def _balance_greedily(
    has: Mapping[int, int], shares: Mapping[int, float], slack: Mapping[int, float], move: Move
) -> int:
    """Call *move* from the most to the least loaded broker until all are balanced or nothing moves.

    :param has: each broker's load, which *move* updates.
    :return: the number of moves.
    """
    changes = dict.fromkeys(shares, 0)
    tried: dict[tuple[int, int], tuple[int, int]] = {}

    def try_one_move() -> bool:
        excess = {id_: has[id_] - share for id_, share in shares.items()}
        order = sorted(excess, key=lambda id_: (excess[id_], id_))
        for target in order:
            for source in reversed(order):
                half = (excess[source] - excess[target]) / 2
                if half <= 0:
                    break
                if excess[source] <= slack[source] and -excess[target] <= slack[target]:
                    break
                versions = changes[source], changes[target]
                if tried.get((source, target)) == versions:
                    continue
                if move(source, target, half):
                    changes[source] += 1
                    changes[target] += 1
                    return True
                tried[source, target] = versions
        return False

    moved = 0
    while try_one_move():
        moved += 1
    return moved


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
    planner.balance_disk_usage()
    return {
        name: disks[at].path
        for name, (at,) in planner.replicas.items()
        if name in new or at not in existing[name].replicas
    }
