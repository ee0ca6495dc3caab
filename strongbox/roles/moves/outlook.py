"""What there is to do so that partitions lie where they shall, and why it may not be done."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

import gevent

from strongbox.roles.common.text import few
from strongbox.roles.moves import brokers
from strongbox.roles.moves.brokers import LeftOver, Relay, Seen, Settings, largest, look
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
    """
    :param names: of all declared brokers, by id.
    :param off: those that shall have no partitions.
    :param copies: how many a topic is to have, where that is declared.
    :param rate: bytes a second that a broker may send, and take.
    :param complete: topics all of whose settings are declared.
    :param registers: brokers do so with controllers, which keep in mind who has left.
    :param beside: brokers whose copies are more than a partition needs, and never lead. Those of
        them that are not `off` keep theirs.
    :param least: copies that a partition gets at least beside those, and at most.
    :param even: brokers are to carry the same.
    :param old: brokers that somebody else installed. While there are any, those that are `off` stay
        in the cluster.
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
        """Copies that each partition is to have beside the others."""
        found = {}
        for name, item in seen.partitions.items():
            own = len(self._own(item.replicas)) or min(len(item.replicas), self.most)
            found[name] = self.copies.get(name.topic, max(self.least, own))
        return found

    def _own(self, replicas: Sequence[int]) -> tuple[int, ...]:
        """Without copies beside them, and then without those of brokers that were given up."""
        if not self.beside:
            return (*replicas,)
        return tuple(id_ for id_ in replicas if id_ in self.names and id_ not in self.beside)

    def goal(self, seen: Seen, stay: Collection[str] = ()) -> dict[Name, tuple[int, ...]]:
        """Replicas that partitions are to get.

        :param stay: topics whose leaders do.
        """
        others = {*self.off, *self.beside}
        there = {id_: item for id_, item in seen.brokers.items() if id_ not in others}
        if not there:
            return {}
        own = {
            name: Copies(self._own(item.replicas), item.size)
            for name, item in seen.partitions.items()
        }
        found = {name: item.replicas for name, item in own.items()}
        found |= plan(own, there, self.counts(seen), self.even, stay)
        keep = {*self.beside} - {*self.off}
        goal = {
            name: (*new, *(id_ for id_ in seen.partitions[name].replicas if id_ in keep))
            for name, new in found.items()
        }
        return {
            name: new
            for name, new in goal.items()
            if new != (*seen.partitions[name].replicas,) or seen.leaders.get(name) in self.beside
        }


@dataclass(frozen=True)
class Outlook:
    """What there is to do.

    :param goal: the replicas that partitions are to get.
    :param left: what a run has set and not taken away.
    :param written: bytes a second, of partitions that are copied.
    :param settings: what topics are given, as their new brokers would have them otherwise.
    """

    wanted: Wanted
    seen: Seen
    goal: Mapping[Name, Sequence[int]]
    left: LeftOver
    written: Mapping[Name, float] = field(default_factory=dict)
    settings: Mapping[str, Settings] = field(default_factory=dict)

    @cached_property
    def copies(self) -> dict[Name, list[int]]:
        return copying(self.goal, self.seen.partitions)

    @cached_property
    def comes(self) -> Counter[int]:
        """Bytes that each broker gets, with what is under way."""
        return size_of(self.seen, [*self.copies.items(), *self.seen.moving.items()])

    @cached_property
    def places(self) -> dict[int, dict[Name, str]]:
        """On which disk copies go, those that come and those that change it, of brokers that have
        several. What somebody else installed is left as it is."""
        partitions, found = self.seen.partitions, {}
        for id_, some in self.seen.folders.items():
            some = [item for item in some if item.total]  # one that failed has none
            if len(some) > 1 and id_ not in self.wanted.old:
                comes = {
                    name: partitions[name].size for name, new in self.copies.items() if id_ in new
                }
                leaves = {name for name, now in self.goal.items() if id_ not in now}
                found[id_] = on_disks(some, comes, leaves)
        return {id_: places for id_, places in found.items() if places}

    @property
    def lasts_s(self) -> float:
        """How long copying takes at least."""
        sent, rate = Counter[int](), self.wanted.rate
        for name, new in self.copies.items():
            sent[self.seen.leaders.get(name, 0)] += len(new) * self.seen.partitions[name].size
        # What is written meanwhile takes its part of the rate.
        each = (
            len(self.copies[name]) * self.seen.partitions[name].size
            / max(1, rate - len(self.copies[name]) * grows)
            for name, grows in self.written.items()
        )  # fmt: skip
        return max(max([*self.comes.values(), *sent.values(), 0]) / rate, *each, 0)

    @property
    def is_due(self) -> bool:
        """Whether anything has to move."""
        return bool(self.goal or self.seen.moving or self.places)


def size_of(seen: Seen, comes: Iterable[tuple[Name, Sequence[int]]]) -> Counter[int]:
    found = Counter[int]()
    for name, new in comes:
        if name in seen.partitions:
            found.update(dict.fromkeys(new, seen.partitions[name].size))
    return found


def outlook(relay: Relay, wanted: Wanted) -> Outlook:
    """
    :raises FrameError: when brokers could not tell.
    """
    seen = look(relay)
    left, stay = brokers.left_over(relay, seen), frozenset[str]()
    while True:
        found = Outlook(wanted, seen, wanted.goal(seen, stay), left)
        # Whoever leads decides how long messages are kept. Kafka's own topics were made with what
        # they need.
        topics = {
            name.topic
            for name, new in found.goal.items()
            if (name in found.copies or new[0] != seen.leaders.get(name))
            and not name.topic.startswith("__")
        }
        settings = brokers.taken_from_brokers(relay, seen, topics)
        # Where leaders differ already, and nothing is copied, they stay.
        differ = {topic for topic, values in settings.items() if None in values.values()}
        more = differ - {name.topic for name in found.copies} - stay
        if not more:
            written = _written(relay, found) if found.copies else {}
            return replace(found, written=written, settings=settings)
        stay |= more


def _written(relay: Relay, found: Outlook) -> dict[Name, float]:
    """By how much partitions grow; one whose old messages go at that moment may seem not to."""
    began = time.monotonic()
    gevent.sleep(_SAMPLE_S)
    there = relay.disks(found.seen.addresses.values())
    now = largest(folder.partitions for some in there.values() for folder in some)
    seconds = time.monotonic() - began
    return {
        name: max(0, now.get(name, 0) - found.seen.partitions[name].size) / seconds
        for name in found.copies
    }


def problems(found: Outlook) -> list[str]:
    """Why nothing is moved, with what to do."""
    wanted, seen = found.wanted, found.seen
    off = {*wanted.off}
    if down := wanted.names.keys() - seen.addresses.keys() - off:
        start, give_up = "start it (deploys/unlock.py)", "decommission it with --data move_off=HOST"
        if wanted.old:
            give_up = "remove it from the inventory"
        if old := down & {*wanted.old}:
            down, start, give_up = old, "start it", "remove it from kafka_joins"
        return [
            f"{wanted.called(down)}: Kafka is not running: {start} or, if the broker is lost, "
            f"{give_up}"
        ]
    stay, counts = len(seen.addresses.keys() - off - {*wanted.beside}), wanted.counts(seen)
    if large := sorted({name.topic for name, count in counts.items() if count > stay}):
        return [
            f"{few(large)}: {stay} brokers would be left for {max(counts.values())} replicas: keep "
            "more brokers, or declare fewer replicas in access_topics"
        ]
    if strange := seen.addresses.keys() - wanted.names.keys():
        declare = "declare it and, to remove it from the cluster, name it in --data move_off=HOST"
        if wanted.old:
            brokers_ = ", ".join(f"{id_}: {seen.addresses[id_]!r}" for id_ in sorted(strange))
            declare = f"add {brokers_} to 'brokers' in kafka_joins"
        return [f"{wanted.called(strange)} is in the cluster, but not in the inventory: {declare}"]
    lines = []
    if (closed := {*found.left.closed} - off) and not wanted.old:
        lines.append(
            f"{wanted.called(closed)}: is cordoned (cordoned.log.dirs) and gets no partitions: use "
            "--data move_off=HOST to remove it, or --data move_cancel=True to keep it"
        )
    if lost := sorted({*found.copies, *seen.moving} - seen.leaders.keys()):
        lines.append(f"{few(lost)}: {NO_LEADER}")
    # The leader sends what is written to each new copy.
    sent = {name: rate * len(found.copies[name]) for name, rate in found.written.items()}
    if slow := sorted(name for name, rate in sent.items() if rate >= wanted.rate):
        needed = max(sent[name] for name in slow)
        lines.append(
            f"{few(slow)}: the new replicas must take {needed / MIB:.1f} MiB/s of writes, and "
            "would never catch up at this throttle: use --data "
            f"move_throughput_mib={round(2 * needed / MIB) + 1}"
        )
    gone = [
        (name, [id_ for id_ in seen.partitions[name].replicas if id_ not in new])
        for name, new in found.goal.items()
    ]
    goes = size_of(seen, gone)
    for id_, size in sorted(found.comes.items()):
        total = sum(item.total for item in seen.folders.get(id_, ()))
        free = sum(item.free for item in seen.folders.get(id_, ()))
        size -= sum(
            there
            for item in seen.folders.get(id_, ())
            for key, there in item.partitions.items()
            if id_ in seen.moving.get(Name(*key), ())
        )
        # What goes makes room only when all of it has arrived elsewhere.
        # Old releases do not tell.
        if total and free - size < _KEPT_FREE * total and (size > goes[id_] or size > free):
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
    """What is about to happen."""
    lines, copies = [], found.copies
    if found.seen.moving:
        lines.append(f"already being reassigned: {counted(len(found.seen.moving))}")
    if copies:
        size, takes = _gib(sum(found.comes.values())), _time(found.lasts_s)
        lines.append(
            f"to other brokers: {counted(len(copies))}, {size} to copy in about {takes} "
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
    """Copies that the broker has already, and moves between its disks."""
    comes = {name for name, new in found.copies.items() if broker in new}
    return {name: path for name, path in found.places[broker].items() if name not in comes}


def _by_broker(found: Outlook) -> list[str]:
    """The brokers that change most, by what they have now and then."""
    seen = found.seen
    now = [(name, item.replicas) for name, item in seen.partitions.items()]
    then = [(name, found.goal.get(name, replicas)) for name, replicas in now]
    count = [Counter(id_ for _, replicas in some for id_ in replicas) for some in (now, then)]
    size = [size_of(seen, some) for some in (now, then)]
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
