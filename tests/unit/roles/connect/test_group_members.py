"""The coordinator of the workers' group is found as Kafka chooses it."""

import pytest

from strongbox.protocol.kafka_api import ClusterMetadata, PartitionState
from strongbox.roles.connect.host.group_members import _find_coordinator


# From Kafka's `Utils.abs(group.hashCode()) % 50`, with a positive, a negative and the lowest hash.
@pytest.mark.parametrize(
    ("group", "partition"),
    [("workers-lab", 33), ("workers-payments", 23), ("polygenelubricants", 0)],
)
def test_coordinator_leads_the_partition_that_kafka_selects(group, partition):
    offsets = [PartitionState("__consumer_offsets", it, it, [it], [it]) for it in range(50)]
    metadata = ClusterMetadata({partition: "kafka1:9093"}, 0, offsets[::-1])
    assert _find_coordinator(metadata, group) == "kafka1:9093"
