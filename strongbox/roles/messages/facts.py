"""Samples recent Kafka records on a broker, for the message encryption check."""

from __future__ import annotations

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.messages.host.record_sampler import RecordSample, sample_records

SAMPLE_LIMIT_S = 1800  # each record takes a JVM's start, and up to a minute


def make_sample_probe(
    topics: str, most: int, folder: str, connection: ServerConnection | None = None
) -> HostQuery[list[RecordSample] | None]:
    """Return the query for `sample_records`. A host without Python has no result."""
    return make_probe_query(
        sample_records, topics, most, folder, connection, blank=None, limit_s=SAMPLE_LIMIT_S
    )
