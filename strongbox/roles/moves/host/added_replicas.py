"""Lists the replicas that reassignments are adding. Runs on hosts."""

from __future__ import annotations

from strongbox.protocol.any_server_query import ServerConnection, query_any_server
from strongbox.protocol.kafka_api import LIST_REASSIGNMENTS, Transport

_TIMEOUT_MS = 10_000


def list_added_replicas(brokers: ServerConnection) -> dict[str, list[int]]:
    """Return new brokers by ``TOPIC-PARTITION``. With ZooKeeper, only the controller answers."""

    def fetch(ask: Transport) -> dict[str, list[int]]:
        return {
            f"{topic['name']}-{item['number']}": item["adding"]
            for topic in LIST_REASSIGNMENTS(ask, _TIMEOUT_MS, None)["topics"]
            for item in topic["partitions"]
        }

    return query_any_server(brokers, fetch)
