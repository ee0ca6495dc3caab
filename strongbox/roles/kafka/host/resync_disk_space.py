"""Estimates how much data a stopped broker must replicate, and reports its free disk space.

Runs on that broker's host. Partitions that it still has are not counted: sizes do not show how far
they lag, as each broker rolls, compacts and deletes segments at its own times.
"""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.kafka_api import describe_log_dirs_request, parse_log_dirs

Partition = tuple[str, int]


@dataclass(frozen=True)
class ResyncEstimate:
    """The free bytes of all a broker's disks, and by topic those of the partitions it lacks."""

    free: int
    topics: dict[str, int]


def fetch_sizes_on_leaders(connection: ServerConnection, broker: int) -> dict[Partition, int]:
    """Return the size in bytes, on its leader, of each partition assigned to a broker."""
    cluster_metadata = query_any_server(connection, fetch_cluster_metadata)
    leaders = {
        (item.topic, item.number): item.leader
        for item in cluster_metadata.partitions
        if broker in item.replicas and item.leader in cluster_metadata.brokers.keys() - {broker}
    }
    sizes, connect = {}, make_server_connect_function(connection)
    for leader in {*leaders.values()}:
        with connect(cluster_metadata.brokers[leader]) as ask:
            for folder in parse_log_dirs(ask(describe_log_dirs_request(old=True)), old=True):
                on_disk = folder.partitions.items()
                sizes.update({item: size for item, size in on_disk if leaders.get(item) == leader})
    return sizes


def estimate_resync(connection: ServerConnection, broker: int, paths: list[str]) -> ResyncEstimate:
    """Return the estimate for a broker whose log directories are *paths*.

    :raises OSError, ProtocolError: if no broker answers.
    """
    topics = Counter[str]()
    for (topic, number), size in fetch_sizes_on_leaders(connection, broker).items():
        if not any(Path(path, f"{topic}-{number}").exists() for path in paths):
            topics[topic] += size
    disks = {Path(path).stat().st_dev: os.statvfs(path) for path in paths}
    return ResyncEstimate(sum(disk.f_bavail * disk.f_frsize for disk in disks.values()), topics)
