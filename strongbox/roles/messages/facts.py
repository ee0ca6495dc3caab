"""The probes with which a broker examines the encrypted topics."""

from __future__ import annotations

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.messages.host.key_survey import PartitionKeys, survey_keys
from strongbox.roles.messages.host.plaintext_search import (
    OffsetRange,
    SearchResult,
    TopicSurvey,
    search_plaintext,
    survey_topics,
)
from strongbox.roles.messages.host.record_sampler import RecordSample, sample_records

SAMPLE_LIMIT_S = 1800  # with Kafka's tools, each record may take a minute


def make_sample_probe(
    topics: str, most: int, folder: str, connection: ServerConnection | None = None
) -> HostQuery[list[RecordSample] | None]:
    """Return the query for `sample_records`. A host without Python has no result."""
    return make_probe_query(
        sample_records, topics, most, folder, connection, on_new_host=None, limit_s=SAMPLE_LIMIT_S
    )


def make_survey_probe(
    connection: ServerConnection, probed: list[str], pattern: str
) -> HostQuery[TopicSurvey | None]:
    """Return the query for `survey_topics`. A host without Python has no result."""
    return make_probe_query(survey_topics, connection, probed, pattern, on_new_host=None)


def make_search_probe(
    connection: ServerConnection, rounds: list[tuple[list[OffsetRange], int]], named: list[str]
) -> HostQuery[list[list[SearchResult]] | None]:
    """Return the query for `search_plaintext`. A host without Python has no result."""
    return make_probe_query(search_plaintext, connection, rounds, named, on_new_host=None)


def make_key_probe(
    connection: ServerConnection, pattern: str, before: list[PartitionKeys], limit_s: int
) -> HostQuery[list[PartitionKeys] | None]:
    """Return the query for `survey_keys`. A host without Python has no result."""
    return make_probe_query(survey_keys, connection, pattern, before, limit_s, on_new_host=None)
