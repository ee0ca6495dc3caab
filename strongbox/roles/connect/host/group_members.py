"""Lists the Connect workers that are members of the cluster's group. Runs on a broker's host."""

from __future__ import annotations

from dataclasses import dataclass

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    make_server_connect_function,
    query_any_server,
)
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import ClusterMetadata, fetch_group_clients
from strongbox.protocol.polling import poll

_OFFSETS_TOPIC = "__consumer_offsets"
_COORDINATOR_WAIT_S = 15


@dataclass(frozen=True)
class WorkerMembers:
    """The client ID and address of each running worker."""

    clients: tuple[str, ...] = ()


def probe_worker_members(connection: ServerConnection, group: str) -> WorkerMembers:
    """Return the group's members; none if the cluster has never had a worker.

    :raises CallError: if the brokers cannot report them.
    """
    problem = "the coordinator of the workers' group is offline"
    for _ in poll(_COORDINATOR_WAIT_S, 1):
        try:
            metadata = query_any_server(connection, fetch_cluster_metadata)
        except OSError as error:
            raise CallError(error) from None
        if not {f"{group}-configs", _OFFSETS_TOPIC} <= {it.topic for it in metadata.partitions}:
            return WorkerMembers()
        if not (coordinator := _find_coordinator(metadata, group)):
            continue
        try:
            with make_server_connect_function(connection)(coordinator) as ask:
                # A restarted worker is a member twice, until its former session has expired.
                return WorkerMembers(tuple(sorted({*fetch_group_clients(ask, group)})))
        except (OSError, ProtocolError) as error:  # as while the group moves to another broker
            problem = f"{coordinator}: {error}"
    raise CallError(problem)


def _find_coordinator(metadata: ClusterMetadata, group: str) -> str | None:
    """Return the leader of the group's offsets partition, which Java's hash of its name selects."""
    offsets = {it.number: it for it in metadata.partitions if it.topic == _OFFSETS_TOPIC}
    code = 0
    for character in group:
        code = (31 * code + ord(character)) % 2**32
    magnitude = min(code, 2**32 - code) % 2**31  # as Kafka's Utils.abs
    return metadata.brokers.get(offsets[magnitude % len(offsets)].leader)
