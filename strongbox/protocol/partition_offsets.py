"""Asks the leaders of partitions for their first and next offsets. Runs on hosts too."""

from __future__ import annotations

from collections.abc import Sequence

from strongbox.protocol.any_server_query import ServerConnection, make_server_connect_function
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import ClusterMetadata, KafkaApi, PartitionState, Transport

LATEST, EARLIEST = -1, -2
_AS_CONSUMER = -1
_LIST_OFFSETS = KafkaApi(
    2,
    1,
    "replica:int32 topics:[name:string partitions:[number:int32 timestamp:int64]]",
    "topics:[name:string partitions:[number:int32 error:int16 timestamp:int64 offset:int64]]",
)
#: By topic and partition number.
Offsets = dict[tuple[str, int], int]


def fetch_partition_offsets(
    connection: ServerConnection,
    metadata: ClusterMetadata,
    partitions: Sequence[PartitionState],
    *timestamps: int,
) -> list[Offsets]:
    """Return the offsets of all *partitions* at each timestamp, such as `LATEST`.

    :raises OSError, ProtocolError: unless every partition's leader has answered.
    """
    results: list[Offsets] = [{} for _ in timestamps]
    connect_to = make_server_connect_function(connection)
    for leader in {it.leader for it in partitions} & {*metadata.brokers}:
        led = [it for it in partitions if it.leader == leader]
        with connect_to(metadata.brokers[leader]) as ask:
            for index, timestamp in enumerate(timestamps):
                results[index].update(_fetch_from_leader(ask, led, timestamp))
    for partition in partitions:
        if any((partition.topic, partition.number) not in offsets for offsets in results):
            raise ProtocolError(f"partition {partition.topic}-{partition.number} has no leader")
    return results


def _fetch_from_leader(
    ask: Transport, partitions: Sequence[PartitionState], timestamp: int
) -> Offsets:
    requested: dict[str, list[tuple[int, int]]] = {}
    for partition in partitions:
        requested.setdefault(partition.topic, []).append((partition.number, timestamp))
    return {
        (topic["name"], item["number"]): item["offset"]
        for topic in _LIST_OFFSETS(ask, _AS_CONSUMER, [*requested.items()])["topics"]
        for item in topic["partitions"]
        if not item["error"]
    }
