"""Prints as JSON what the clients with the bundles in a folder see. Runs in the lab's network.

With ``commit``, the application demo first commits the end offsets of the topic.

    python -m tests.support.scenarios.zookeeper_client FOLDER TOPIC [commit]
"""

import json
import sys
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition, admin

from lab.load import read_properties
from tests.support.execution.speed import WAIT_S, until

_NO_COORDINATOR_YET = (
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
)


def _read_settings(bundle):
    return read_properties(bundle / "librdkafka.properties") | {"reconnect.backoff.max.ms": 500}


def _read_offsets(bundle, topic, commit):
    consumer = Consumer(_read_settings(bundle) | {"group.id": bundle.name})
    found = consumer.list_topics(topic, WAIT_S).topics[topic]
    assert not found.error, found.error
    partitions = [TopicPartition(topic, number) for number in sorted(found.partitions)]

    def has_coordinator():
        try:
            return consumer.committed(partitions, WAIT_S)
        except KafkaException as error:
            if error.args[0].code() not in _NO_COORDINATOR_YET:
                raise

    until(has_coordinator, "the group's coordinator")
    if commit:
        for partition in partitions:
            partition.offset = consumer.get_watermark_offsets(partition, WAIT_S)[1]
        consumer.commit(offsets=partitions, asynchronous=False)
    offsets = [partition.offset for partition in consumer.committed(partitions, WAIT_S)]
    consumer.close()
    return offsets


def _list_acls(client):
    every = admin.AclBindingFilter(
        admin.ResourceType.ANY, None, admin.ResourcePatternType.ANY, None, None,
        admin.AclOperation.ANY, admin.AclPermissionType.ANY,
    )  # fmt: skip
    return sorted(
        f"{acl.principal} {acl.permission_type.name} {acl.operation.name} {acl.restype.name} "
        f"{acl.resource_pattern_type.name} {acl.name} from {acl.host}"
        for acl in client.describe_acls(every, request_timeout=WAIT_S).result()
        if not acl.principal.startswith(("EncryptedTopic:", "Revoked:"))  # an upgrade adds these
    )


def _observe(folder, topic, commit=False):
    bundles = [file.parent for file in Path(folder).glob("*/librdkafka.properties")]
    clients = {bundle.name: admin.AdminClient(_read_settings(bundle)) for bundle in bundles}
    metadata = {name: client.list_topics(timeout=WAIT_S) for name, client in clients.items()}
    return {
        "cluster_id": metadata["admin"].cluster_id,
        "authorized": sorted(name for name, seen in metadata.items() if topic in seen.topics),
        "acls": _list_acls(clients["admin"]),
        "offsets": _read_offsets(Path(folder, "demo"), topic, commit),
    }


if __name__ == "__main__":
    print(json.dumps(_observe(*sys.argv[1:])))
