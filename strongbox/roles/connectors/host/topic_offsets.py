"""Finds the topics that have ever had a record. Runs on a broker."""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.partition_offsets import LATEST, fetch_partition_offsets


def list_written_topics(connection: ServerConnection, patterns: Sequence[str]) -> dict[str, int]:
    """Return the sum of the end offsets of each topic that has had a record, even an expired one.

    :param patterns: topic names, or prefixes followed by ``*``.
    :raises CallError: if a partition's leader does not answer.
    """
    try:
        metadata = query_any_server(connection, fetch_cluster_metadata)
        partitions = [
            partition
            for partition in metadata.partitions
            if any(fnmatchcase(partition.topic, pattern) for pattern in patterns)
        ]
        (ends,) = fetch_partition_offsets(connection, metadata, partitions, LATEST)
    except (OSError, ProtocolError) as error:
        raise CallError(str(error)) from None
    sums: dict[str, int] = {}
    for (topic, _), end in ends.items():
        if end > 0:
            sums[topic] = sums.get(topic, 0) + end
    return sums
