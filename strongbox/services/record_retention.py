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
# The broker properties that limit other state: Kafka's default, the unit in ms, and what expires.
_STATE_LIMITS = {
    "offsets.retention.minutes": (10_080, 60_000, "the offsets of groups"),
    "transactional.id.expiration.ms": (604_800_000, 1, "the state of transactional IDs"),
    "producer.id.expiration.ms": (86_400_000, 1, "the sequence numbers of producers"),
}
#: All broker properties that `list_broker_losses` compares.
BROKER_LIMITS = (*BROKER_RETENTION, *_STATE_LIMITS, "log.cleaner.enable", "log.cleaner.threads")
_POLICIES = ("delete", "compact")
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


def list_broker_losses(before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    """Return what a broker keeps with the properties *before*, but not with *after*.

    A topic inherits each property separately. So a limit counts whatever the default policy is,
    and a new default policy counts whatever the default limits are.
    """
    old, new = (RETENTION_DEFAULTS | derive_topic_retention(it) for it in (before, after))
    losses = []
    for policy in _POLICIES:
        own_policy = {"cleanup.policy": policy}
        if records := describe_deleted_records(old | own_policy, new | own_policy):
            losses.append(
                f"{records}, in topics with the policy {policy} and no limit of their own"
            )
        if policy in new["cleanup.policy"] and policy not in old["cleanup.policy"]:
            records = describe_deleted_records({"cleanup.policy": ""}, new | own_policy)
            losses.append(
                f"{records or 'records beyond a limit of their topic'}, in topics without a policy "
                f"of their own, which get the policy {policy} (so far: {old['cleanup.policy']})"
            )
    if _is_cleaner_on(after) and not _is_cleaner_on(before):
        losses.append("superseded records and tombstones in compacted topics (so far: no cleaner)")
    for name, (default, unit_ms, state) in _STATE_LIMITS.items():
        was, now = (int(it.get(name, default)) * unit_ms for it in (before, after))
        if now < was:
            limit, former = _format_amount(now, is_time=True), _format_amount(was, is_time=True)
            losses.append(f"{state} that are idle for {limit} (so far: {former})")
    return losses


def _is_cleaner_on(broker: Mapping[str, str]) -> bool:
    is_enabled = broker.get("log.cleaner.enable", "true").strip().lower() == "true"
    return is_enabled and int(broker.get("log.cleaner.threads", 1)) > 0


def _format_limit(name: str, amount: int) -> str:
    return _format_amount(amount, is_time=name.endswith(".ms"))


def _format_amount(amount: int, is_time: bool) -> str:
    units = _DURATIONS if is_time else _SIZES_IN_BYTES
    for unit, size in units:
        if amount >= size:
            return f"{amount / size:.6g} {unit}{'s' if is_time and amount != size else ''}"
    return f"{amount} {'milliseconds' if is_time else 'bytes'}"
