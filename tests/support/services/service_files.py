"""The files of each service, for several test files."""

from dataclasses import replace
from typing import Any, NamedTuple

from strongbox.pki.keystores import StoreType
from strongbox.roles.connect import files as connect_files
from strongbox.roles.controller import files as controller_files
from strongbox.roles.kafka import files as kafka_files
from strongbox.roles.zookeeper import files as zookeeper_files
from tests.support.roles.connect import files
from tests.support.roles.controller import files as controller_support
from tests.support.roles.kafka import files as kafka_support
from tests.support.roles.zookeeper import files as zookeeper_support


def zookeeper(kind=StoreType.PEM, **settings):
    store = {StoreType.PEM: zookeeper_support.PEM, StoreType.PKCS12: zookeeper_support.PKCS12}
    return zookeeper_support.host(store[kind], **settings)


def broker(kind=StoreType.PEM, **settings):
    return kafka_support.host(controller_support.of_both(kind), **settings)


class Service(NamedTuple):
    """A service under test.

    :param restarts: variants of the default host, each with a change that requires a restart.
    """

    expected_digests: Any
    render: Any
    host: Any
    settings: str
    heap: str
    main: list[str]
    restarts: list[Any]


SERVICES = {
    "zookeeper": Service(
        zookeeper_files.expected_start_digests,
        zookeeper_files.render_zookeeper_files,
        zookeeper,
        "zookeeper",
        "512m",
        ["org.apache.zookeeper.server.quorum.QuorumPeerMain", "/etc/strongbox/zookeeper/zoo.cfg"],
        [
            zookeeper(zookeeper_heap="1g"),
            zookeeper(zookeeper_sync_limit=7),
            zookeeper(zookeeper_audit=True),
            zookeeper(zookeeper_id=2),
            replace(zookeeper(), members={1: "zk1.example.test"}),
        ],
    ),
    "kafka": Service(
        kafka_files.expected_start_digests,
        kafka_files.render_broker_files,
        broker,
        "kafka",
        "1g",
        ["strongbox.Start", "kafka.Kafka", "/etc/strongbox/kafka/server.properties"],
        [
            broker(kafka_heap="2g"),
            broker(kafka_config={"num.io.threads": 4}),
            replace(
                broker(), ensemble=replace(broker().ensemble, servers=["zk1.example.test:2182"])
            ),
        ],
    ),
    "kafka-controller": Service(
        controller_files.expected_start_digests,
        controller_files.render_controller_files,
        controller_support.host,
        "controller",
        "512m",
        ["strongbox.Start", "kafka.Kafka", "/etc/strongbox/kafka-controller/controller.properties"],
        [
            controller_support.host(controller_heap="1g"),
            replace(controller_support.host(), of_cluster={}),
        ],
    ),
    "kafka-connect": Service(
        connect_files.expected_start_digests,
        connect_files.render_worker_files,
        files.host,
        "connect",
        "1g",
        [
            "@/run/strongbox-kafka-connect/classes",
            "org.apache.kafka.connect.cli.ConnectDistributed",
            "/etc/strongbox/kafka-connect/worker.properties",
        ],
        [
            files.host(connect_heap="2g"),
            files.host(connect_rebalance_delay_s=300),
            replace(files.host(), brokers=["kafka1.test:9094"]),
        ],
    ),
}
