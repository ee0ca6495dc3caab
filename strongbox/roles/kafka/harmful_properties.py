"""Finds broker properties that Kafka accepts, but whose values do harm without an error. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

_Test = Callable[[str], bool]


def _is(word: str) -> _Test:
    return lambda value: value.lower() == word


def _is_between(least: float, most: float = float("inf")) -> _Test:
    return lambda value: bool(re.fullmatch(r"[+-]?\d+", value)) and least <= int(value) <= most


def _is_below(limit: int) -> _Test:
    return _is_between(0, limit - 1)


def _describe_fixed_buffer(limit: str) -> str:
    return (
        f"stops the kernel from sizing the buffer, and Linux caps it at net.core.{limit}, usually "
        "208 KiB, which slows distant peers"
    )


_NO_COMPACTION = "ends all compaction, so compacted topics and consumer offsets grow without limit"
_MANY_SEGMENTS = "creates many segments, each of which takes open files and memory mappings"
_REFUSED_SESSION = "refuses consumers with the default session.timeout.ms of 45 seconds"
_UNSTABLE = "turns on unfinished features, which a later Kafka may be unable to upgrade"
#: For each property, the test for a harmful value, and the harm.
_HARMS: Mapping[str, tuple[_Test, str]] = {
    "log.cleaner.enable": (_is("false"), _NO_COMPACTION),
    "log.cleaner.threads": (_is_below(1), _NO_COMPACTION),
    "log.cleanup.policy": (
        lambda value: "delete" not in value,
        "turns retention off for every topic without its own cleanup.policy",
    ),
    "log.retention.bytes": (_is_below(1), "deletes records at once (no limit is -1)"),
    "log.segment.bytes": (_is_below(10 << 20), _MANY_SEGMENTS),
    "log.roll.ms": (_is_below(600_000), _MANY_SEGMENTS),
    "log.message.format.version": (
        lambda value: bool(re.match(r"0\.(8|9|10)\b", value)),
        "selects a format without headers, idempotence and transactions while "
        "inter.broker.protocol.version is below 3.0",
    ),
    "socket.send.buffer.bytes": (_is_between(1), _describe_fixed_buffer("wmem_max")),
    "socket.receive.buffer.bytes": (_is_between(1), _describe_fixed_buffer("rmem_max")),
    "replica.socket.receive.buffer.bytes": (_is_between(1), _describe_fixed_buffer("rmem_max")),
    "offsets.retention.minutes": (
        _is_below(10_080),
        "deletes an idle group's offsets in less than a week, so it skips or repeats records",
    ),
    "offsets.commit.required.acks": (
        _is_between(0),
        "acknowledges offsets before they are replicated, so a failover can lose them",
    ),
    "auto.leader.rebalance.enable": (
        _is("false"),
        "leaves a restarted broker without leaders until you run a preferred leader election",
    ),
    "replica.lag.time.max.ms": (
        _is_below(10_000),
        "takes replicas out of sync during short pauses, which can block writes",
    ),
    "zookeeper.session.timeout.ms": (
        _is_below(10_000),
        "takes a broker out of the cluster during short pauses",
    ),
    "group.max.session.timeout.ms": (_is_below(45_000), _REFUSED_SESSION),
    "group.min.session.timeout.ms": (_is_between(45_001), _REFUSED_SESSION),
    "transaction.max.timeout.ms": (
        _is_below(60_000),
        "refuses producers with the default transaction.timeout.ms of 60 seconds",
    ),
    "transaction.partition.verification.enable": (
        _is("false"),
        "allows hanging transactions, which block read_committed consumers and compaction",
    ),
    "unstable.api.versions.enable": (_is("true"), _UNSTABLE),
    "unstable.feature.versions.enable": (_is("true"), _UNSTABLE),
}
_MAX_REQUEST_BYTES = 100 << 20  # Kafka's default


def describe_harmful_properties(config: Mapping[str, str]) -> list[str]:
    """Return a warning for each property in kafka_config whose value does harm."""
    warnings = [
        f"kafka_config: {name} = {config[name]} {harm}: remove it, unless you intend that"
        for name, (is_harmful, harm) in _HARMS.items()
        if name in config and is_harmful(config[name])
    ]
    request_limit = int(config.get("socket.request.max.bytes", _MAX_REQUEST_BYTES))
    if _is_between(request_limit + 1)(config.get("message.max.bytes", "")):
        warnings.append(
            f"kafka_config: message.max.bytes exceeds socket.request.max.bytes ({request_limit}), "
            "so brokers disconnect a producer that sends such a batch: raise that too"
        )
    return warnings
