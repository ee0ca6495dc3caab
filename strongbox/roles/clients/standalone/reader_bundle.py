"""What distinguishes the bundle of a principal that may write nothing.

librdkafka's admin client is a producer. If idempotent, it asks for a producer ID as it starts, and
the brokers' refusal is a fatal error. Without idempotence, an application that later may write
would duplicate and reorder records, even with one request in flight.

A producer with a transactional ID asks for nothing until `init_transactions`, and until then
raises an error from `produce`. So admin clients work, and no record is written without idempotence.

Runs on applications' machines too, see `engine.bundler`: Python's standard library only.
"""

from __future__ import annotations

from collections.abc import Mapping

READER_SETTINGS = {"transactional.id": "strongbox-reader-bundle-cannot-write"}
READER_NOTE = (
    "# This principal may not write. transactional.id lets admin clients work without a producer "
    'ID, and makes produce fail with "Erroneous state". Once it may write, remove that line.'
)


def is_reader_config(settings: Mapping[str, str]) -> bool:
    return READER_SETTINGS.items() <= settings.items()
