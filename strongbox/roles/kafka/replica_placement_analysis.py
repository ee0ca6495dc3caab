"""Analyses replica placement, for restart batches and for rack awareness. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from strongbox.operator_io.text import abbreviate
from strongbox.roles.kafka import restart_safety
from strongbox.roles.kafka.restart_safety import PartitionStatus


def _brokers_with_replica(partition: PartitionStatus) -> frozenset[int]:
    """Return the IDs of the partition's brokers: during a reassignment, both old and new ones."""
    return partition.isr.union(partition.replicas)


def find_restart_batch_conflicts(
    partitions: Iterable[PartitionStatus], ids: Mapping[str, int], default_min_isr: int
) -> dict[str, set[str]]:
    """Return, for each host, the other hosts that must not be in its restart batch.

    These are the brokers with which it shares a partition. A replica that is out of sync counts, as
    it may be back in sync by then. A broker with a partition that has too few replicas for a safe
    restart, such as only one, conflicts with all others.

    :param ids: the broker ID of each host.
    """
    shared: defaultdict[int, set[int]] = defaultdict(set)
    alone: set[int] = set()
    for partition in partitions:
        holders = _brokers_with_replica(partition)
        for broker in holders:
            shared[broker] |= holders
        if restart_safety.has_too_few_replicas(partition, default_min_isr):
            alone |= holders
    return {
        name: {
            other
            for other, other_id in ids.items()
            if other != name and (other_id in shared[own] or own in alone or other_id in alone)
        }
        for name, own in ids.items()
    }


def explain_unsafe_restart_batch(
    partitions: Sequence[PartitionStatus], batch: Mapping[str, int], default_min_isr: int
) -> str:
    """Return why these brokers cannot be down together, or an empty string if they can.

    If no partition has two replicas in the batch, each loses at most one, so the check of a single
    broker is exact for every member.

    :param batch: the broker ID of each host in it.
    """
    ids, names = {*batch.values()}, abbreviate([*batch])
    affected = [
        (partition, members)
        for partition in partitions
        if (members := _brokers_with_replica(partition) & ids)
    ]
    if twice := [partition for partition, members in affected if len(members) > 1]:
        return (
            f"{names}: not restarted, as this batch holds several replicas of {abbreviate(twice)}, "
            "which were created or reassigned after it was planned: run the same command again"
        )
    by_broker: defaultdict[int, list[PartitionStatus]] = defaultdict(list)
    for partition, (broker,) in affected:
        by_broker[broker].append(partition)
    for name, broker in batch.items():
        if blocking := restart_safety.find_blocking_partitions(
            by_broker[broker], broker, default_min_isr
        ):
            return (
                f"{restart_safety.format_restart_refusal(blocking, name)}\n    This holds up its "
                f"whole batch: {names}. With that setting, brokers restart one at a time."
            )
    return ""


def find_rack_violations(
    partitions: Iterable[PartitionStatus], racks: Mapping[int, str]
) -> list[PartitionStatus]:
    """Return the partitions whose replicas are in fewer racks than they could be.

    Sharing is unavoidable with more replicas than racks, but a single rack is never enough. Brokers
    without a rack count as one more rack, as they do for a reassignment. A replica on an unknown
    broker is left out.

    :param racks: of every broker, by ID; an empty string for none.
    """
    available = max(2, len({*racks.values()}))
    placed = (
        (item, [racks[replica] for replica in item.replicas if replica in racks])
        for item in partitions
    )
    return [item for item, used in placed if len({*used}) < min(len(used), available)]
