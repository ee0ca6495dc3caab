"""Tells whether a change of properties lets Kafka delete stored records. Runs on hosts too."""

from __future__ import annotations

from collections.abc import Mapping

#: The topic properties that decide which records are kept, each with Kafka's default.
RETENTION_DEFAULTS = {
    "cleanup.policy": "delete",
    "retention.ms": "604800000",
    "retention.bytes": "-1",
    "delete.retention.ms": "86400000",
    "min.compaction.lag.ms": "0",
}
#: The topic property for which each broker property is the default, and the factor between their
#: units. Of several, the first that is set counts.
BROKER_RETENTION = {
    "log.cleanup.policy": ("cleanup.policy", 1),
    "log.retention.ms": ("retention.ms", 1),
    "log.retention.minutes": ("retention.ms", 60_000),
    "log.retention.hours": ("retention.ms", 3_600_000),
    "log.retention.bytes": ("retention.bytes", 1),
    "log.cleaner.delete.retention.ms": ("delete.retention.ms", 1),
    "log.cleaner.min.compaction.lag.ms": ("min.compaction.lag.ms", 1),
}
_DURATIONS = (("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1000))
_SIZES_IN_BYTES = (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10))
# The cleanup policy under which each limit applies, and which records it removes.
_RETENTION_LIMITS = {
    "retention.ms": ("delete", "records older than {}"),
    "retention.bytes": ("delete", "the oldest records of each partition above {}"),
    "delete.retention.ms": ("compact", "tombstones older than {}"),
    "min.compaction.lag.ms": ("compact", "records older than {} whose key has a newer record"),
}


def derive_topic_retention(broker: Mapping[str, str]) -> dict[str, str]:
    """Return the topic properties of `RETENTION_DEFAULTS` that broker properties set."""
    return {
        topic: broker[name] if factor == 1 else str(int(broker[name]) * factor)
        for name, (topic, factor) in reversed(BROKER_RETENTION.items())
        if name in broker
    }


def describe_deleted_records(before: Mapping[str, str], after: Mapping[str, str]) -> str:
    """Return which records are kept with the topic properties *before*, but not with *after*.

    The result is empty if there are none. Properties that are left out have Kafka's default.
    """
    old, new = ({**RETENTION_DEFAULTS, **it} for it in (before, after))
    deleted = []
    for name, (policy, records) in _RETENTION_LIMITS.items():
        was, now = (int(it[name]) if policy in it["cleanup.policy"] else -1 for it in (old, new))
        if now >= 0 and (was < 0 or now < was):
            former = _format_limit(name, was) if was >= 0 else "no limit"
            deleted.append(f"{records.format(_format_limit(name, now))} (so far: {former})")
    return ", and ".join(deleted)


def _format_limit(name: str, amount: int) -> str:
    is_time = name.endswith(".ms")
    units = _DURATIONS if is_time else _SIZES_IN_BYTES
    for unit, size in units:
        if amount >= size:
            return f"{amount / size:.6g} {unit}{'s' if is_time and amount != size else ''}"
    return f"{amount} {'milliseconds' if is_time else 'bytes'}"
