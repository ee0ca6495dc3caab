"""Which partitions forbid that a broker restarts, and who starts when the others serve. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from strongbox.roles.common.service import Service
from strongbox.roles.common.text import few

_SHOWN = 10


@dataclass(frozen=True)
class Partition:
    """A partition as the broker that was asked knows it.

    ``leader`` is None while it is offline. ``min_isr`` is the topic's own, None when it has none:
    then that of the brokers counts, ``brokers_min_isr`` being what they were started with.
    """

    topic: str
    number: int
    leader: int | None
    replicas: tuple[int, ...]
    isr: frozenset[int]
    min_isr: int | None = None
    brokers_min_isr: int = 1

    def __str__(self) -> str:
        return f"{self.topic}-{self.number}"


class Reason(Enum):
    """Why a partition forbids the restart of a broker that has a copy of it."""

    AT_LIMIT = "has no in-sync replica to spare"
    BELOW_LIMIT = "is already below min.insync.replicas"
    OFFLINE = "is offline"
    NEVER_SAFE = "has too few replicas for a safe restart"


@dataclass(frozen=True)
class Blocked:
    """A partition that would have fewer than ``min_isr`` in-sync replicas."""

    partition: Partition
    min_isr: int
    reason: Reason

    @property
    def may_pass(self) -> bool:
        """Whether waiting can help: some replica may still be catching up."""
        return self.reason is not Reason.NEVER_SAFE

    def __str__(self) -> str:
        partition = self.partition
        return (
            f"{partition} {self.reason.value}: {len(partition.isr)} of {len(partition.replicas)} "
            f"replicas in sync, min.insync.replicas {self.min_isr}"
        )


def blocked(partitions: Iterable[Partition], broker: int, default_min_isr: int) -> list[Blocked]:
    """Partitions that would fall (further) below their min.insync.replicas without *broker*.

    A broker that is not in a partition's in-sync replicas takes nothing from it. Sorted so that
    those that will never pass come first.

    :param default_min_isr: what is declared for the brokers. Some may run with it already while the
        one that was asked does not, so both are kept.
    """
    found = []
    for partition in partitions:
        min_isr = _min_isr(partition, default_min_isr)
        # A min.insync.replicas of 0 does not exist, but an offline partition always is a loss.
        needed = max(min_isr, 1)
        if broker not in partition.isr or len(partition.isr) - 1 >= needed:
            continue
        found.append(Blocked(partition, min_isr, _reason(partition, needed)))
    return sorted(
        found, key=lambda item: (item.may_pass, item.partition.topic, item.partition.number)
    )


def _min_isr(partition: Partition, default: int) -> int:
    if partition.min_isr is None:
        return max(default, partition.brokers_min_isr)
    return partition.min_isr


def is_never_safe(partition: Partition, default_min_isr: int) -> bool:
    """Whether it has too few replicas to spare one, even when all of them are in sync."""
    return len(set(partition.replicas)) <= max(_min_isr(partition, default_min_isr), 1)


def all_serve(partitions: Iterable[Partition], default_min_isr: int) -> bool:
    """Whether each partition can be read and written."""
    return all(
        item.leader is not None and len(item.isr) >= _min_isr(item, default_min_isr)
        for item in partitions
    )


def _reason(partition: Partition, needed: int) -> Reason:
    if len(set(partition.replicas)) <= needed:
        return Reason.NEVER_SAFE
    if partition.leader is None:
        return Reason.OFFLINE
    return Reason.AT_LIMIT if len(partition.isr) >= needed else Reason.BELOW_LIMIT


def refusal(found: Sequence[Blocked], broker: str) -> str:
    """The message for the operator: which partitions, at most ten of them, and what to do."""
    count = len(found)
    lines = [
        f"{broker}: not restarted, as {count} partition{'s' if count != 1 else ''} would be below "
        "min.insync.replicas without it:"
    ]
    lines += [f"    {item}" for item in found[:_SHOWN]]
    if count > _SHOWN:
        lines.append(f"    and {count - _SHOWN} more")
    if any(not item.may_pass for item in found):
        lines.append(
            "    Waiting does not help a partition with too few replicas: declare more `replicas` "
            "for its topic in access_topics and run deploys/move_partitions.py or, if it has "
            "several replicas, lower the topic's min.insync.replicas (kafka-cli configs)."
        )
    if any(item.may_pass for item in found):
        lines.append("    Where replicas are out of sync, run again when they have caught up.")
    lines.append(
        "    To restart anyway, although these partitions will refuse writes or be offline: --data "
        "kafka_allow_unsafe_restart=True"
    )
    return "\n".join(lines)


def later(seen: Mapping[str, Service], complete: bool = True) -> set[str]:
    """Brokers that start when the others serve: those without data, if any has some.

    After a loss of power, ZooKeeper still counts every broker as in sync. One that starts beside
    the others with an empty folder, because its volume is not mounted, may become leader again,
    and its followers then throw away what they have.

    :param complete: none is left out, which might have data while the others have none.
    """
    empty = {name for name, item in seen.items() if not (item.has_data or item.running)}
    return set() if complete and len(empty) == len(seen) else empty


def counted_on(partitions: Iterable[Partition], broker: int) -> list[Partition]:
    """Partitions that count the broker as in sync, those that have no other first.

    Controllers empty the in-sync replicas of an offline partition, and make the one that led it
    last its leader as soon as that comes back. Which one that is they do not tell.
    """
    found = [item for item in partitions if broker in (item.isr or item.replicas)]
    return sorted(found, key=lambda item: (len(item.isr), item.topic, item.number))


def lost(found: Sequence[Partition], broker: str, has_quorum: bool = False) -> str:
    """The message for an empty broker that alone was in sync in the partitions *found*.

    :param has_quorum: Kafka starts with an empty folder only when a run has formatted it.
    """
    alone, give_up = "it was the only", "run sudo systemctl start kafka on that host"
    mend = "mount its volume or restore the folder"
    if has_quorum:
        alone = "it may have been the only"
        mend = f"start all other brokers first; if they are already running, {mend}"
        give_up = (
            "on another broker, run sudo kafka-cli leader-election --election-type unclean --topic "
            "NAME --partition NUMBER for each partition, or sudo kafka-cli topics --delete --topic "
            "NAME if there is no other replica"
        )
    return (
        f"{broker}: not started, as its data folder is empty, and {alone} in-sync replica of "
        f"{few(found)}: starting it would truncate all other replicas, so {mend}, and run again. "
        f"To accept the loss of those records: {give_up}, and run again."
    )


def kept(topic: str, size: int, settings: Mapping[str, str | None]) -> str:
    """How much of a disk a topic takes, and until when."""
    days = int(settings.get("retention.ms") or 0) / 86_400_000
    most = int(settings.get("retention.bytes") or 0)
    said = []
    if settings and "delete" not in (settings.get("cleanup.policy") or ""):
        said.append("compacted")
    elif settings:
        said.append(f"retention {days:.3g} days" if days > 0 else "no time-based retention")
        said += [f"and at most {most / (1 << 30):.3g} GiB per partition"] * (most > 0)
    about = f" ({' '.join(said)})" if said else ""
    return f"{size / (1 << 30):.3g} GiB of {topic}{about}"
