"""Estimates how much data a stopped broker must replicate, and reports its free disk space.

Runs on that broker's host: ``python3 -I -c THIS QUESTION FOLDER…``, see `engine.bundler`.
QUESTION is as for `protocol.bootstrap`. Prints one line of JSON: ``free``, the free bytes of all
its disks, and ``topics``, the bytes per topic of the partitions that it lacks; or ``problem``, if
no broker answered. Partitions that it still has are not counted: sizes do not show how far they
lag, as each broker rolls, compacts and deletes segments at its own times.
"""

from __future__ import annotations

import json
import os
import sys
from collections import Counter
from pathlib import Path
from typing import Any

from strongbox.protocol.any_server_query import (
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.kafka_api import ProtocolError, describe_log_dirs_request, parse_log_dirs

Partition = tuple[str, int]


def fetch_leader_replica_sizes(question: dict[str, Any]) -> dict[Partition, int]:
    """Return the size in bytes, on its leader, of each partition assigned to this broker."""
    cluster_metadata, broker = (
        query_any_server(question, fetch_cluster_metadata),
        question["broker"],
    )
    leaders = {
        (item.topic, item.number): item.leader
        for item in cluster_metadata.partitions
        if broker in item.replicas and item.leader in cluster_metadata.brokers.keys() - {broker}
    }
    sizes, connect = {}, make_server_connect_function(question)
    for leader in {*leaders.values()}:
        with connect(cluster_metadata.brokers[leader]) as ask:
            for folder in parse_log_dirs(ask(describe_log_dirs_request(old=True)), old=True):
                on_disk = folder.partitions.items()
                sizes.update({item: size for item, size in on_disk if leaders.get(item) == leader})
    return sizes


def main(question: dict[str, Any], *paths: str) -> None:
    try:
        topics = Counter[str]()
        for (topic, number), size in fetch_leader_replica_sizes(question).items():
            if not any(Path(path, f"{topic}-{number}").exists() for path in paths):
                topics[topic] += size
        disks = {Path(path).stat().st_dev: os.statvfs(path) for path in paths}
        free = sum(disk.f_bavail * disk.f_frsize for disk in disks.values())
        print(json.dumps({"free": free, "topics": topics}))
    except (OSError, ProtocolError) as error:
        print(json.dumps({"problem": str(error)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
