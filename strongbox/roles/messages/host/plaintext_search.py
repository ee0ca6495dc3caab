"""Searches stored records for plaintext, on a broker. Only offsets leave the host."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from typing import NamedTuple

from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import DELAY, ClusterMetadata, KafkaApi, Transport
from strongbox.protocol.partition_offsets import EARLIEST, LATEST, fetch_partition_offsets
from strongbox.protocol.record_batches import fetch_batches
from strongbox.roles.messages.host.record_sampler import FRAMED_BYTES
from strongbox.roles.messages.host.refusal_probe import BrokerRefusals, probe_refusals
from strongbox.roles.messages.streams_framing import unwrap_messages

_MAGIC_AND_VERSION = b"\xf8SB\x01"
_TOPIC_IDS = KafkaApi(
    3, 10, "topics:[id:uuid name:string?]? make_topics:bool of_cluster:bool of_topics:bool",
    f"{DELAY} brokers:[id:int32 host:string port:int32 rack:string?] cluster:string? "
    "controller:int32 topics:[error:int16 name:string id:uuid internal:bool partitions:["
    "error:int16 number:int32 leader:int32 epoch:int32 replicas:[int32] isr:[int32] "
    "offline:[int32]] operations:int32] operations:int32",
    flexible=True,
)  # fmt: skip


class OffsetRange(NamedTuple):
    """A partition's offsets from *start* to before *end*.

    :param topic_id: differs between topics that had the same name.
    """

    topic: str
    topic_id: str
    partition: int
    start: int
    end: int


class TopicSurvey(NamedTuple):
    """:param partitions: their offsets, from after the test of the refusals.
    :param problem: why they could not be listed.
    """

    refusals: list[BrokerRefusals]
    partitions: list[OffsetRange]
    problem: str


class SearchResult(NamedTuple):
    """:param reached: there is no plaintext in the range before this offset.
    :param is_plaintext: the record at that offset is plaintext.
    :param problem: why the search could not go on, other than for lack of time.
    """

    reached: int
    is_plaintext: bool
    problem: str


def survey_topics(connection: ServerConnection, probed: list[str], pattern: str) -> TopicSurvey:
    """Test the brokers' refusal, and list the partitions of the topics in a pattern.

    :param probed: topics to test beside those, whether or not they exist.
    """
    try:
        ids = fetch_topic_ids(connection)
    except (OSError, ProtocolError) as error:
        return TopicSurvey(probe_refusals(connection, probed), [], _describe_error(error))
    # An undeclared rule for a single topic would override that of its pattern.
    existing = [name for name in ids if re.fullmatch(pattern, name)]
    refusals = probe_refusals(connection, sorted({*probed, *existing}))
    try:
        return TopicSurvey(refusals, list_offset_ranges(connection, pattern, ids), "")
    except (OSError, ProtocolError) as error:
        return TopicSurvey(refusals, [], _describe_error(error))


def fetch_topic_ids(connection: ServerConnection) -> dict[str, str]:
    """Return the ID of every topic, by its name."""
    topics = query_any_server(connection, lambda ask: _TOPIC_IDS(ask, None, *[False] * 3))
    return {topic["name"]: topic["id"] for topic in topics["topics"]}


def list_offset_ranges(
    connection: ServerConnection, pattern: str, ids: dict[str, str]
) -> list[OffsetRange]:
    """Return the stored offsets of each partition of the topics in a pattern.

    :raises OSError, ProtocolError: unless every partition's leader has answered.
    """
    metadata = query_any_server(connection, fetch_cluster_metadata)
    wanted = [it for it in metadata.partitions if re.fullmatch(pattern, it.topic)]
    starts, ends = fetch_partition_offsets(connection, metadata, wanted, EARLIEST, LATEST)
    return [
        OffsetRange(topic, ids.get(topic, "new"), number, start, ends[topic, number])
        for (topic, number), start in sorted(starts.items())
    ]


def _describe_error(error: Exception) -> str:
    return str(error) or type(error).__name__


def search_plaintext(
    connection: ServerConnection, rounds: list[tuple[list[OffsetRange], int]], named: list[str]
) -> list[list[SearchResult]]:
    """Search each range up to its first plaintext record.

    :param rounds: lists of ranges, each with the seconds that it may take.
    :param named: the topics that are declared by their full names.
    """
    metadata = query_any_server(connection, fetch_cluster_metadata)
    return [_search_ranges(connection, metadata, named, *item) for item in rounds]


def _search_ranges(
    connection: ServerConnection,
    metadata: ClusterMetadata,
    named: Collection[str],
    ranges: Sequence[OffsetRange],
    limit_s: int,
) -> list[SearchResult]:
    leaders = {(it.topic, it.number): metadata.brokers.get(it.leader) for it in metadata.partitions}
    connect_to, deadline = make_server_connect_function(connection), time.monotonic() + limit_s
    transports: dict[str, Transport] = {}
    results = []
    with ExitStack() as stack:
        for wanted in ranges:
            result = SearchResult(wanted.start, False, "")
            leader = leaders.get((wanted.topic, wanted.partition)) or ""
            try:
                while result.reached < wanted.end and not result.is_plaintext:
                    if time.monotonic() >= deadline:
                        break
                    if not leader:
                        raise ProtocolError("it has no leader")
                    if leader not in transports:
                        transports[leader] = stack.enter_context(connect_to(leader))
                    result = _search_next_batches(
                        transports[leader], wanted, result.reached, is_named=wanted.topic in named
                    )
            except (OSError, ProtocolError) as error:
                transports.pop(leader, None)  # a late response would be taken for the next one
                result = result._replace(problem=_describe_error(error))
            results.append(result)
    return results


def _search_next_batches(
    ask: Transport, wanted: OffsetRange, start: int, *, is_named: bool
) -> SearchResult:
    reached = start
    for batch in fetch_batches(ask, wanted.topic, wanted.partition, start):
        for offset, value in batch.values:
            is_wanted = start <= offset < wanted.end
            if is_wanted and not is_encrypted(wanted.topic, value, is_named=is_named):
                return SearchResult(offset, True, "")
        reached = max(reached, min(batch.end, wanted.end))
    if reached == start:
        raise ProtocolError(f"its leader returned no record from offset {start}")
    return SearchResult(reached, False, "")


def is_encrypted(topic: str, value: bytes, *, is_named: bool) -> bool:
    """Return whether a value is an encrypted message, or Kafka Streams' frame around such.

    :param is_named: the topic is declared by its full name, so it has no frames.
    """
    if value.startswith(_MAGIC_AND_VERSION):
        return True
    if is_named:
        return False
    messages = unwrap_messages(topic, value[:FRAMED_BYTES])
    return all(message.startswith(_MAGIC_AND_VERSION) for message in messages)
