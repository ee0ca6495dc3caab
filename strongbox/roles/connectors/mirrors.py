"""Builds the MirrorMaker 2 configuration, for a standalone process or as connectors on the workers.

Pure, except that it reads the source cluster's client bundle.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from strongbox.engine.settings import SettingsError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.connectors.settings import (
    Connector,
    ConnectorSecretSource,
    ConnectorsSettings,
    Mirror,
    mirror_connector_names,
)

#: MirrorMaker's properties that are the same for every mirror.
REPLICATION_PROPERTIES = {
    # Topics keep their names, which applications and message encryption keys depend on.
    "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
    "groups": ".*",
    # The default would also exclude Connect's sink groups. Console consumers' groups are temporary.
    "groups.exclude": "console-consumer-.*",
    "sync.topic.acls.enabled": "false",
    "sync.group.offsets.enabled": "true",
    "sync.group.offsets.interval.seconds": "10",
    "emit.checkpoints.interval.seconds": "10",
    "refresh.topics.interval.seconds": "60",
    "refresh.groups.interval.seconds": "60",
    # Use the brokers' default replication factor.
    **{
        f"{topic}replication.factor": "-1"
        for topic in ("", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.")
    },
}
TASKS = 4
# The limit for one uncompressed record. Brokers accept no request above 100 MiB, and enforce each
# topic's limit themselves.
_MOST_BYTES = str(96 << 20)
CONSUMER = {
    # Otherwise the records of aborted transactions would be mirrored.
    "isolation.level": "read_committed",
    # Latency between sites is high, so let the kernel size the TCP buffers.
    "receive.buffer.bytes": "-1",
}
PRODUCER = {
    "max.request.size": _MOST_BYTES,
    "buffer.memory": _MOST_BYTES,
    "batch.size": str(256 << 10),
    "send.buffer.bytes": "-1",
    # Every client can read gzip.
    "compression.type": "gzip",
    "compression.gzip.level": "1",
}
_MIRROR_PACKAGE = "org.apache.kafka.connect.mirror"
_BYTES = "org.apache.kafka.connect.converters.ByteArrayConverter"
_KEYS, _TRUSTED, _CLIENT = "keystore.pem", "truststore.pem", "client.properties"


def declared_and_mirror_connectors(settings: ConnectorsSettings) -> dict[str, Connector]:
    """Return the declared connectors, plus the two MirrorMaker connectors of each mirror."""
    result = dict(settings.connectors)
    for name, item in settings.mirrors.items():
        pair = _source_connector(name, item), _checkpoint_connector(name, item)
        result |= zip(mirror_connector_names(name), pair, strict=True)
    return result


def _source_connector(name: str, item: Mirror) -> Connector:
    return Connector(
        class_name=f"{_MIRROR_PACKAGE}.MirrorSourceConnector",
        tasks=TASKS,
        produces=item.topics,
        # MirrorMaker syncs the partition counts and properties of the mirrored topics.
        may=tuple(f"Alter, DescribeConfigs, AlterConfigs topic {topic}" for topic in item.topics),
        secrets=_source_keystore_secret(item),
        settings=_mirror_properties(name, item)
        | {f"source.consumer.{key}": value for key, value in CONSUMER.items()}
        | {f"producer.override.{key}": value for key, value in PRODUCER.items()},
    )


def _checkpoint_connector(name: str, item: Mirror) -> Connector:
    """Return the connector that mirrors consumer group offsets, so that groups can resume after a
    failover.
    """
    return Connector(
        class_name=f"{_MIRROR_PACKAGE}.MirrorCheckpointConnector",
        produces=(f"{name}.checkpoints.internal",),
        may=(
            "Read, Describe group *",
            *(f"Read, Describe topic {topic}" for topic in item.topics),
            f"Read, DescribeConfigs topic {name}.checkpoints.internal",
        ),
        secrets=_source_keystore_secret(item),
        settings=_mirror_properties(name, item),
    )


def _source_keystore_secret(item: Mirror) -> dict[str, ConnectorSecretSource]:
    keys = ConnectorSecretSource(file=f"{item.bundle}/{_KEYS}", as_file=True)
    return {"source.cluster.ssl.keystore.location": keys}


def _mirror_properties(name: str, item: Mirror) -> dict[str, str]:
    # Without these, the workers' converters would serialize the raw bytes a second time.
    raw_converters = {f"{part}.converter": _BYTES for part in ("key", "value", "header")}
    return {
        **REPLICATION_PROPERTIES,
        **raw_converters,
        "source.cluster.alias": name,
        "topics": mirror_topics_regex(item.topics),
    }


def mirror_topics_regex(topics: Sequence[str]) -> str:
    return ",".join(topics).replace(".", "[.]").replace("*", ".*")


def parse_mirror_topics(regex: str) -> list[str]:
    """Return the names and prefixes from which `mirror_topics_regex` made *regex*."""
    return [*filter(None, regex.replace(".*", "*").replace("[.]", ".").split(","))]


def source_cluster_properties(item: Mirror) -> dict[str, str]:
    """Return the properties with which MirrorMaker connects to the source cluster, from its client
    bundle.

    :raises SettingsError: if the bundle is missing or is not for mTLS.
    """
    try:
        client = decode_text(read_file(Path(item.bundle) / _CLIENT))
        properties = parse_java_properties(client)
        trusted = decode_text(read_file(Path(item.bundle) / _TRUSTED))
    except (OSError, ValueError) as error:
        raise SettingsError(
            f"connect_mirrors: {item.bundle} is not a client bundle ({error}): create one with "
            "`strongbox mirror -i SOURCE_INVENTORY --to TARGET_INVENTORY`"
        ) from None
    if properties.get("security.protocol") != "SSL":
        raise SettingsError(
            f"connect_mirrors: {item.bundle} is not an mTLS client bundle: create one with "
            "`strongbox mirror -i SOURCE_INVENTORY --to TARGET_INVENTORY`"
        )
    return _connection_properties("source", properties["bootstrap.servers"]) | {
        "source.cluster.ssl.keystore.type": "PEM",
        "source.cluster.ssl.truststore.type": "PEM",
        "source.cluster.ssl.truststore.certificates": trusted,
    }


def target_cluster_properties(
    cluster: str, servers: Sequence[str], stores: Mapping[str, str]
) -> dict[str, str]:
    """Return the properties with which MirrorMaker connects to this cluster, the target.

    :param stores: the Kafka client properties for the connector's own keystore and truststore.
    """
    return _connection_properties("target", ",".join(servers)) | {
        "target.cluster.alias": cluster,
        "target.cluster.ssl.engine.factory.class": "strongbox.RenewedTls",
        **{f"target.cluster.{key}": value for key, value in stores.items()},
    }


def _connection_properties(side: str, servers: str) -> dict[str, str]:
    return {
        f"{side}.cluster.bootstrap.servers": servers,
        f"{side}.cluster.security.protocol": "SSL",
    }
