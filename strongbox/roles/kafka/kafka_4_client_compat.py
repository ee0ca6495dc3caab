"""Detects client libraries that work with Kafka 3.9 but cannot connect to Kafka 4. Pure."""

from __future__ import annotations

import re

# Earlier versions send a SCRAM nonce that only Kafka 3 tolerates.
_SCRAM_FROM = "2.6.1"
# Bindings append librdkafka's version to their own, or share its version number.
_LIBRDKAFKA = (
    re.compile(r"(?:librdkafka |-(?:lib)?rdkafka-)v?(\d+\.\d+\.\d+)"),
    re.compile(r"^confluent-kafka-(?:python|go|dotnet) v?(\d+\.\d+\.\d+)"),
)
_BINDING = re.compile(r"rdkafka|^kcat |^kafkacat |^confluent-kafka-")


def find_kafka_4_client_problem(library: str, uses_scram: bool) -> str:
    """Return why Kafka 4 will or may refuse a client, with the fix; empty if no reason is known.

    :param library: name and version, as the client reported them; empty if it did not.
    """
    if not library:
        return (
            "may be locked out by Kafka 4: it reports no client library, so ask its owner whether "
            "it supports the protocol of Kafka 2.1 (2018) or later"
        )
    if not uses_scram:
        return ""
    fix = f"SCRAM needs librdkafka {_SCRAM_FROM} or later, and it uses {library}"
    match = next(filter(None, (pattern.search(library) for pattern in _LIBRDKAFKA)), None)
    if match:
        is_old = _parse_version(match[1]) < _parse_version(_SCRAM_FROM)
        return f"will be locked out by Kafka 4: {fix}; upgrade that first" if is_old else ""
    if _BINDING.search(library):
        return f"may be locked out by Kafka 4: {fix}; ask its owner for librdkafka's version"
    return ""


def _parse_version(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]
