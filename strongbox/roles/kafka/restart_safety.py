"""Decides whether a broker can restart safely, and which brokers must start last. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum

from strongbox.operator_io.text import abbreviate
from strongbox.services.host.service_state import ServiceState

_SHOWN = 10
NO_REDUNDANCY = (
    "a cluster of one broker has no redundancy: every restart is an outage, and a lost disk loses "
    "its records. To add hosts, see `strongbox help shared-hosts`"
)


@dataclass(frozen=True)
class PartitionStatus:
    """A partition's leader, replicas and ISR, as one broker reported them.

    ``leader`` is None while the partition is offline. ``min_isr`` is the topic's own
    min.insync.replicas. If it is None, the brokers' default applies; ``brokers_min_isr`` is the
    default that they were started with.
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


class BlockReason(Enum):
    """Why a partition blocks the restart of a broker that holds one of its replicas."""

    AT_LIMIT = "has no in-sync replica to spare"
    BELOW_LIMIT = "is already below min.insync.replicas"
    OFFLINE = "is offline"
    NEVER_SAFE = "has too few replicas for a safe restart"


@dataclass(frozen=True)
class BlockingPartition:
    """A partition that blocks a restart, as it would have fewer than ``min_isr`` in-sync
    replicas.
    """

    partition: PartitionStatus
    min_isr: int
    reason: BlockReason

    @property
    def is_temporary(self) -> bool:
        """Whether waiting can help: some replica may still be catching up."""
        return self.reason is not BlockReason.NEVER_SAFE

    def __str__(self) -> str:
        partition = self.partition
        return (
            f"{partition} {self.reason.value}: {len(partition.isr)} of {len(partition.replicas)} "
            f"replicas in sync, min.insync.replicas {self.min_isr}"
        )


def count_brokers_as_down(
    partitions: Iterable[PartitionStatus], brokers: Collection[int]
) -> list[PartitionStatus]:
    """Return the partitions with these brokers out of their ISRs."""
    return [replace(item, isr=item.isr.difference(brokers)) for item in partitions]


def find_blocking_partitions(
    partitions: Iterable[PartitionStatus], broker: int, default_min_isr: int
) -> list[BlockingPartition]:
    """Return the partitions that would fall (further) below min.insync.replicas without *broker*.

    Only partitions with the broker in their ISR count. Those for which waiting cannot help come
    first.

    :param default_min_isr: the brokers' declared default. Some brokers may already run with it
        while the queried one does not, so the higher of both applies.
    """
    blocking = []
    for partition in partitions:
        min_isr = _effective_min_isr(partition, default_min_isr)
        # A min.insync.replicas of 0 does not exist, but an offline partition always is a loss.
        needed = max(min_isr, 1)
        if broker not in partition.isr or len(partition.isr) - 1 >= needed:
            continue
        blocking.append(
            BlockingPartition(partition, min_isr, _classify_block_reason(partition, needed))
        )
    return sorted(
        blocking, key=lambda item: (item.is_temporary, item.partition.topic, item.partition.number)
    )


def _effective_min_isr(partition: PartitionStatus, default: int) -> int:
    if partition.min_isr is None:
        return max(default, partition.brokers_min_isr)
    return partition.min_isr


def has_too_few_replicas(partition: PartitionStatus, default_min_isr: int) -> bool:
    """Return whether stopping one replica violates min.insync.replicas even when all are
    in sync.
    """
    return len(set(partition.replicas)) <= max(_effective_min_isr(partition, default_min_isr), 1)


def are_partitions_available(partitions: Iterable[PartitionStatus], default_min_isr: int) -> bool:
    """Return whether every partition has a leader and meets its min.insync.replicas."""
    return all(
        item.leader is not None and len(item.isr) >= _effective_min_isr(item, default_min_isr)
        for item in partitions
    )


def _classify_block_reason(partition: PartitionStatus, needed: int) -> BlockReason:
    if len(set(partition.replicas)) <= needed:
        return BlockReason.NEVER_SAFE
    if partition.leader is None:
        return BlockReason.OFFLINE
    return BlockReason.AT_LIMIT if len(partition.isr) >= needed else BlockReason.BELOW_LIMIT


def format_restart_refusal(found: Sequence[BlockingPartition], broker: str) -> str:
    """Return the error message that lists up to ten partitions blocking a restart, and
    the fixes.
    """
    count = len(found)
    lines = [
        f"{broker}: not restarted, as {count} partition{'s' if count != 1 else ''} would be below "
        "min.insync.replicas without it:"
    ]
    lines += [f"    {item}" for item in found[:_SHOWN]]
    if count > _SHOWN:
        lines.append(f"    and {count - _SHOWN} more")
    if any(not item.is_temporary for item in found):
        lines.append(
            "    Waiting does not help a partition with too few replicas: declare more `replicas` "
            "for its topic in access_topics and run `strongbox run move-partitions` or, if it has "
            "several replicas, lower the topic's min.insync.replicas (kafka-cli configs)."
        )
    if any(item.is_temporary for item in found):
        lines.append("    Where replicas are out of sync, run again when they have caught up.")
    lines.append(
        "    To restart anyway, although these partitions will refuse writes or be offline: --data "
        "kafka_allow_unsafe_restart=True"
    )
    return "\n".join(lines)


def explain_dependence_on_skipped_brokers(
    found: Sequence[BlockingPartition], broker: str, skipped: Mapping[int, str]
) -> str:
    """Return an error message if partitions block a restart for as long as the *skipped* brokers
    (by ID) are down; else an empty string.
    """
    stuck = [
        item.partition
        for item in found
        if len({*item.partition.replicas} - skipped.keys()) <= max(item.min_isr, 1)
    ]
    if not stuck:
        return ""
    needed = sorted({skipped[key] for item in stuck for key in item.replicas if key in skipped})
    return (
        f"{broker}: this run would restart it, but without it and the skipped {', '.join(needed)}, "
        f"{abbreviate(stuck, 3)} would be below min.insync.replicas.\n"
        "    Postpone the change that needs the restart, or bring the skipped host back. To "
        "restart anyway, although these partitions will refuse writes: --data "
        "kafka_allow_unsafe_restart=True"
    )


def select_brokers_to_start_last(
    observed: Mapping[str, ServiceState], complete: bool = True
) -> set[str]:
    """Return the stopped brokers without data, which may start only once the others serve.

    In a new cluster, where all are empty, none has to wait.

    After a power loss, ZooKeeper still counts every broker as in sync. A broker that starts
    together with the others while its directory is empty (an unmounted volume, say) may become
    leader again, and its followers then truncate their logs.

    :param complete: all brokers are in *observed*. One that is left out might be the only one with
        data.
    """
    empty = {name for name, item in observed.items() if not (item.has_data or item.running)}
    return set() if complete and len(empty) == len(observed) else empty


def find_partitions_with_isr_member(
    partitions: Iterable[PartitionStatus], broker: int
) -> list[PartitionStatus]:
    """Return the partitions that count the broker as in sync, smallest ISR first.

    With an empty ISR, every replica counts: KRaft empties the ISR of an offline partition and
    re-elects its last leader as soon as that returns, but does not report which replica that is.
    """
    found = [item for item in partitions if broker in (item.isr or item.replicas)]
    return sorted(found, key=lambda item: (len(item.isr), item.topic, item.number))


def format_empty_broker_start_error(
    found: Sequence[PartitionStatus], broker: str, has_quorum: bool = False
) -> str:
    """Return the error message for an empty broker that was the only in-sync replica of *found*.

    :param has_quorum: the cluster uses KRaft, where an empty broker starts only after a run has
        formatted its storage.
    """
    alone, give_up = "it was the only", "run sudo systemctl start kafka on that host"
    fix = "mount its volume or restore the folder"
    if has_quorum:
        alone = "it may have been the only"
        fix = f"start all other brokers first; if they are already running, {fix}"
        give_up = (
            "on another broker, run sudo kafka-cli leader-election --election-type unclean --topic "
            "NAME --partition NUMBER for each partition, or sudo kafka-cli topics --delete --topic "
            "NAME if there is no other replica"
        )
    return (
        f"{broker}: not started, as its data folder is empty, and {alone} in-sync replica of "
        f"{abbreviate(found)}: starting it would truncate all other replicas, so {fix}, and run "
        f"again. To accept the loss of those records: {give_up}, and run again."
    )


def format_topic_size_and_retention(
    topic: str, size: int, settings: Mapping[str, str | None]
) -> str:
    """Return a phrase with a topic's size on disk and its retention."""
    days = int(settings.get("retention.ms") or 0) / 86_400_000
    max_bytes = int(settings.get("retention.bytes") or 0)
    retention = []
    if settings and "delete" not in (settings.get("cleanup.policy") or ""):
        retention.append("compacted")
    elif settings:
        retention.append(f"retention {days:.3g} days" if days > 0 else "no time-based retention")
        retention += (
            [f"and at most {max_bytes / (1 << 30):.3g} GiB per partition"] if max_bytes > 0 else []
        )
    about = f" ({' '.join(retention)})" if retention else ""
    return f"{size / (1 << 30):.3g} GiB of {topic}{about}"
