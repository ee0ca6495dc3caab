"""Works out which reassignments are needed, what they cost, and whether they must be refused."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

import gevent

from strongbox.operator_io.text import few
from strongbox.roles.moves import admin_client
from strongbox.roles.moves.admin_client import LeftOver, Relay, Seen, Settings, largest, look
from strongbox.roles.moves.plan import Copies, Name, copying, on_disks, plan

MIB, GIB = 1 << 20, 1 << 30
_SAMPLE_S = 5.0
_KEPT_FREE = 0.1  # of a broker's disks
_SHOWN = 10
NO_LEADER = (
    "all brokers with an in-sync replica are down: start one of them, or accept the loss of the "
    "records (kafka-cli topics --delete)"
)


@dataclass(frozen=True)
class Wanted:
    """The constraints and limits that a partition reassignment must meet.

    :param names: the hosts of all declared brokers, by ID.
    :param off: the brokers to drain.
    :param copies: the declared replication factors, by topic.
    :param rate: the bytes per second that a broker may send, and receive.
    :param complete: the topics all of whose settings are declared.
    :param registers: brokers register with KRaft controllers, and must be unregistered when they
        leave.
    :param beside: brokers whose replicas are extra: they do not count towards the replication
        factor, and never lead. They keep these replicas unless they are also in `off`.
    :param least: the lowest replication factor for an undeclared topic, not counting extra
        replicas.
    :param most: the highest replication factor for a partition that has only extra replicas.
    :param even: whether to balance the load across brokers.
    :param old: the brokers of an adopted cluster. While there are any, drained brokers stay in the
        cluster.
    """

    names: Mapping[int, str]
    off: Collection[int] = ()
    copies: Mapping[str, int] = field(default_factory=dict)
    rate: int = 50 * MIB
    complete: Collection[str] = ()
    registers: bool = True
    beside: Collection[int] = ()
    least: int = 1
    most: int = 1000
    even: bool = True
    old: Collection[int] = ()

    def called(self, ids: Iterable[int]) -> str:
        return ", ".join(self.names.get(id_, f"broker {id_}") for id_ in sorted(ids))

    def counts(self, seen: Seen) -> dict[Name, int]:
        """Return each partition's target replica count, not counting `beside` brokers."""
        factors = {}
        for name, partition in seen.partitions.items():
            current = len(self._own(partition.replicas)) or min(len(partition.replicas), self.most)
            factors[name] = self.copies.get(name.topic, max(self.least, current))
        return factors

    def _own(self, replicas: Sequence[int]) -> tuple[int, ...]:
        """Return the replicas; if `beside` is set, without those and undeclared brokers."""
        if not self.beside:
            return (*replicas,)
        return tuple(id_ for id_ in replicas if id_ in self.names and id_ not in self.beside)

    def goal(self, seen: Seen, stay: Collection[str] = ()) -> dict[Name, tuple[int, ...]]:
        """Return the target replica list of each partition that must change.

        :param stay: topics whose leaders must not change for the sake of balance.
        """
        excluded = {*self.off, *self.beside}
        eligible = {id_: item for id_, item in seen.brokers.items() if id_ not in excluded}
        if not eligible:
            return {}
        regular = {
            name: Copies(self._own(item.replicas), item.size)
            for name, item in seen.partitions.items()
        }
        planned = {name: item.replicas for name, item in regular.items()}
        planned |= plan(regular, eligible, self.counts(seen), self.even, stay)
        keep = {*self.beside} - {*self.off}
        goal = {
            name: (*new, *(id_ for id_ in seen.partitions[name].replicas if id_ in keep))
            for name, new in planned.items()
        }
        return {
            name: new
            for name, new in goal.items()
            if new != (*seen.partitions[name].replicas,) or seen.leaders.get(name) in self.beside
        }


@dataclass(frozen=True)
class Outlook:
    """A planned reassignment, with the cluster state that it is based on.

    :param goal: the target replicas of the partitions that change.
    :param left: the throttles and cordons that an earlier run left behind.
    :param written: the write rate, in bytes per second, of each partition to be copied.
    :param settings: the overrides that topics need, as their new brokers have other defaults.
    """

    wanted: Wanted
    seen: Seen
    goal: Mapping[Name, Sequence[int]]
    left: LeftOver
    written: Mapping[Name, float] = field(default_factory=dict)
    settings: Mapping[str, Settings] = field(default_factory=dict)

    @cached_property
    def copies(self) -> dict[Name, list[int]]:
        """For each partition to be copied, the brokers that get a new replica."""
        return copying(self.goal, self.seen.partitions)

    @cached_property
    def comes(self) -> Counter[int]:
        """The bytes that each broker will receive, including reassignments in progress."""
        return size_of(self.seen, [*self.copies.items(), *self.seen.moving.items()])

    @cached_property
    def places(self) -> dict[int, dict[Name, str]]:
        """By broker, the log directory for each replica that is new or changes disks.

        Only brokers with several disks are listed, and none of an adopted cluster.
        """
        partitions, by_broker = self.seen.partitions, {}
        for id_, disks in self.seen.folders.items():
            disks = [item for item in disks if item.total]  # a failed disk reports no size
            if len(disks) > 1 and id_ not in self.wanted.old:
                incoming = {
                    name: partitions[name].size for name, new in self.copies.items() if id_ in new
                }
                outgoing = {name for name, replicas in self.goal.items() if id_ not in replicas}
                by_broker[id_] = on_disks(disks, incoming, outgoing)
        return {id_: places for id_, places in by_broker.items() if places}

    @property
    def lasts_s(self) -> float:
        """The minimum time in seconds that the copying takes at the throttled rate."""
        sent, rate = Counter[int](), self.wanted.rate
        for name, new in self.copies.items():
            sent[self.seen.leaders.get(name, 0)] += len(new) * self.seen.partitions[name].size
        # New writes use up part of the throttled rate.
        partition_times = (
            len(self.copies[name]) * self.seen.partitions[name].size
            / max(1, rate - len(self.copies[name]) * write_rate)
            for name, write_rate in self.written.items()
        )  # fmt: skip
        return max(max([*self.comes.values(), *sent.values(), 0]) / rate, *partition_times, 0)

    @property
    def is_due(self) -> bool:
        """Whether any reassignment or move between disks is planned or in progress."""
        return bool(self.goal or self.seen.moving or self.places)


def size_of(seen: Seen, comes: Iterable[tuple[Name, Sequence[int]]]) -> Counter[int]:
    """Return the total partition size per broker, for pairs of a partition and its brokers."""
    totals = Counter[int]()
    for name, broker_ids in comes:
        if name in seen.partitions:
            totals.update(dict.fromkeys(broker_ids, seen.partitions[name].size))
    return totals


def outlook(relay: Relay, wanted: Wanted) -> Outlook:
    """Query the cluster, and plan the reassignment that reaches the desired placement.

    :raises FrameError: if the brokers could not be queried.
    """
    observed = look(relay)
    leftovers, pinned_topics = admin_client.left_over(relay, observed), frozenset[str]()
    while True:
        assessment = Outlook(wanted, observed, wanted.goal(observed, pinned_topics), leftovers)
        # A new leader's defaults could change a topic's retention. Kafka's internal topics were
        # created with the settings that they need.
        topics = {
            name.topic
            for name, new in assessment.goal.items()
            if (name in assessment.copies or new[0] != observed.leaders.get(name))
            and not name.topic.startswith("__")
        }
        settings = admin_client.taken_from_brokers(relay, observed, topics)
        # Keep the leaders of topics whose leaders already have different defaults, if nothing is
        # copied.
        differ = {topic for topic, values in settings.items() if None in values.values()}
        newly_pinned = differ - {name.topic for name in assessment.copies} - pinned_topics
        if not newly_pinned:
            written = _written(relay, assessment) if assessment.copies else {}
            return replace(assessment, written=written, settings=settings)
        pinned_topics |= newly_pinned


def _written(relay: Relay, found: Outlook) -> dict[Name, float]:
    """Measure the growth, in bytes per second, of each partition to be copied.

    A partition whose old segments are deleted during the sample may seem not to grow.
    """
    began = time.monotonic()
    gevent.sleep(_SAMPLE_S)
    log_dirs = relay.disks(found.seen.addresses.values())
    sizes = largest(folder.partitions for dirs in log_dirs.values() for folder in dirs)
    seconds = time.monotonic() - began
    return {
        name: max(0, sizes.get(name, 0) - found.seen.partitions[name].size) / seconds
        for name in found.copies
    }


def problems(found: Outlook) -> list[str]:
    """Return the reasons, each with its fix, why the planned reassignment must not start."""
    wanted, observed = found.wanted, found.seen
    off = {*wanted.off}
    if down := wanted.names.keys() - observed.addresses.keys() - off:
        start, give_up = "start it (deploys/unlock.py)", "decommission it with --data move_off=HOST"
        if wanted.old:
            give_up = "remove it from the inventory"
        if old := down & {*wanted.old}:
            down, start, give_up = old, "start it", "remove it from kafka_joins"
        return [
            f"{wanted.called(down)}: Kafka is not running: {start} or, if the broker is lost, "
            f"{give_up}"
        ]
    stay, counts = len(observed.addresses.keys() - off - {*wanted.beside}), wanted.counts(observed)
    if large := sorted({name.topic for name, count in counts.items() if count > stay}):
        return [
            f"{few(large)}: {stay} brokers would be left for {max(counts.values())} replicas: keep "
            "more brokers, or declare fewer replicas in access_topics"
        ]
    if undeclared := observed.addresses.keys() - wanted.names.keys():
        declare = "declare it and, to remove it from the cluster, name it in --data move_off=HOST"
        if wanted.old:
            brokers_ = ", ".join(
                f"{id_}: {observed.addresses[id_]!r}" for id_ in sorted(undeclared)
            )
            declare = f"add {brokers_} to 'brokers' in kafka_joins"
        return [
            f"{wanted.called(undeclared)} is in the cluster, but not in the inventory: {declare}"
        ]
    lines = []
    if (closed := {*found.left.closed} - off) and not wanted.old:
        lines.append(
            f"{wanted.called(closed)}: is cordoned (cordoned.log.dirs) and gets no partitions: use "
            "--data move_off=HOST to remove it, or --data move_cancel=True to keep it"
        )
    if leaderless := sorted({*found.copies, *observed.moving} - observed.leaders.keys()):
        lines.append(f"{few(leaderless)}: {NO_LEADER}")
    # The leader sends every write to each new replica.
    sent = {name: rate * len(found.copies[name]) for name, rate in found.written.items()}
    if slow := sorted(name for name, rate in sent.items() if rate >= wanted.rate):
        needed = max(sent[name] for name in slow)
        lines.append(
            f"{few(slow)}: the new replicas must take {needed / MIB:.1f} MiB/s of writes, and "
            "would never catch up at this throttle: use --data "
            f"move_throughput_mib={round(2 * needed / MIB) + 1}"
        )
    removed = [
        (name, [id_ for id_ in observed.partitions[name].replicas if id_ not in new])
        for name, new in found.goal.items()
    ]
    outgoing_bytes = size_of(observed, removed)
    for id_, size in sorted(found.comes.items()):
        total = sum(item.total for item in observed.folders.get(id_, ()))
        free = sum(item.free for item in observed.folders.get(id_, ()))
        size -= sum(
            copied
            for item in observed.folders.get(id_, ())
            for key, copied in item.partitions.items()
            if id_ in observed.moving.get(Name(*key), ())
        )
        # An outgoing replica frees its space only once it is fully copied. Old Kafka releases
        # report no disk size.
        if (
            total
            and free - size < _KEPT_FREE * total
            and (size > outgoing_bytes[id_] or size > free)
        ):
            lines.append(
                f"{wanted.called([id_])}: too little disk space: it would receive {_gib(size)}, "
                f"and {_gib(free)} of {_gib(total)} are free: give it larger disks, or add a broker"
            )
    lines += [
        f"{topic}: its brokers have different defaults for {name}: declare the right value in "
        "access_topics, and run deploys/access.py"
        for topic, settings in found.settings.items()
        for name, value in settings.items()
        if value is None
    ]
    lines += [
        f"access_topics: the new brokers of {topic} have other defaults, and access_complete would "
        f"remove the overrides that preserve its settings: declare {dict(settings)} for it"
        for topic, settings in found.settings.items()
        if topic in wanted.complete
    ]
    return lines


def told(found: Outlook) -> list[str]:
    """Return the lines that summarise the planned reassignment for the operator."""
    lines, copies = [], found.copies
    if found.seen.moving:
        lines.append(f"already being reassigned: {counted(len(found.seen.moving))}")
    if copies:
        size, duration = _gib(sum(found.comes.values())), _time(found.lasts_s)
        lines.append(
            f"to other brokers: {counted(len(copies))}, {size} to copy in about {duration} "
            f"(move_throughput_mib {found.wanted.rate // MIB})"
        )
    if others := found.goal.keys() - copies.keys():
        lines.append(f"to another leader, or with fewer replicas: {counted(len(others))}")
    if shifted := [name for id_ in found.places for name in shifts(found, id_)]:
        lines.append(f"to another disk of the same broker: {counted(len(shifted))}")
    lines += [
        f"{topic} keeps {name} = {value} as an override, as its new brokers have another default"
        for topic, settings in found.settings.items()
        for name, value in settings.items()
    ]
    return lines + _by_broker(found)


def shifts(found: Outlook, broker: int) -> dict[Name, str]:
    """Return the target directory of each replica that moves between the broker's disks."""
    incoming = {name for name, new in found.copies.items() if broker in new}
    return {name: path for name, path in found.places[broker].items() if name not in incoming}


def _by_broker(found: Outlook) -> list[str]:
    """Return a line with partitions and bytes before and after for the brokers that change most."""
    observed = found.seen
    before = [(name, item.replicas) for name, item in observed.partitions.items()]
    after = [(name, found.goal.get(name, replicas)) for name, replicas in before]
    count = [
        Counter(id_ for _, replicas in assignment for id_ in replicas)
        for assignment in (before, after)
    ]
    size = [size_of(observed, assignment) for assignment in (before, after)]
    changed = [id_ for id_ in {*count[0], *count[1]} if count[0][id_] != count[1][id_]]
    changed.sort(key=lambda id_: (-abs(size[0][id_] - size[1][id_]), id_))
    more = [f"and {len(changed) - _SHOWN} more brokers"] if len(changed) > _SHOWN else []
    return [
        f"{found.wanted.called([id_])}: {counted(count[0][id_])} with {_gib(size[0][id_])}, then "
        f"{count[1][id_]} with {_gib(size[1][id_])}"
        for id_ in changed[:_SHOWN]
    ] + more


def counted(number: int) -> str:
    return f"{number} partition{'' if number == 1 else 's'}"


def _gib(size: float) -> str:
    return f"{size / GIB:.1f} GiB" if size >= GIB / 10 else f"{size / MIB:.0f} MiB"


def _time(seconds: float) -> str:
    if seconds < 90:
        return f"{max(1, round(seconds))} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"
