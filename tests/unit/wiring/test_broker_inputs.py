"""The properties that protect data, as each service gets them from a declared cluster.

Unlike the recorded digests of these files, they cannot be changed by recording again.
"""

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.wiring import get_host_context
from tests.support.wiring.clusters import CLUSTERS, declare_cluster


def prefixed(properties, *prefixes):
    return {prefix + name: value for prefix in prefixes for name, value in properties.items()}


TLS = {"ssl.enabled.protocols": "TLSv1.3", "ssl.endpoint.identification.algorithm": "https"}
MUTUAL_TLS = TLS | {"ssl.client.auth": "required"}
KAFKA = {
    "unclean.leader.election.enable": "false",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "authorizer.class.name": "strongbox.Rights",
    "allow.everyone.if.no.acl.found": "false",
    "strongbox.refuses": None,
}
CONTROLLER = KAFKA | {
    "listener.security.protocol.map": "CONTROLLER:SSL",
    **prefixed(MUTUAL_TLS, "listener.name.controller."),
}
BROKER = KAFKA | {
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "auto.create.topics.enable": "false",
    "controlled.shutdown.enable": "true",
    "inter.broker.listener.name": "INTERNAL",
    **prefixed(MUTUAL_TLS, "listener.name.internal."),
}
KRAFT_BROKER = BROKER | prefixed(TLS, "listener.name.controller.")
ZOOKEEPER_BROKER = BROKER | {
    "authorizer.class.name": "strongbox.RightsInZookeeper",
    "zookeeper.set.acl": "true",
    "zookeeper.ssl.client.enable": "true",
    "zookeeper.ssl.endpoint.identification.algorithm": "HTTPS",
}
ZOOKEEPER = {
    "clientPort": None,
    "standaloneEnabled": "false",
    "reconfigEnabled": "false",
    "admin.enableServer": "false",
    "enforce.auth.enabled": "true",
    "sslQuorum": "true",
    **prefixed({"portUnification": "false"}, "", "client."),
    **prefixed(
        {"clientAuth": "need", "hostnameVerification": "true", "enabledProtocols": "TLSv1.3"},
        "ssl.",
        "ssl.quorum.",
    ),
}
WORKER_CLIENTS = prefixed(
    TLS | {"security.protocol": "SSL"}, "", "producer.", "consumer.", "admin."
)
WORKER = WORKER_CLIENTS | {
    "exactly.once.source.support": "enabled",
    "rest.extension.classes": "strongbox.RestGate",
    "connector.client.config.override.policy": "strongbox.OwnIdentity",
    **prefixed({"interceptor.classes": "strongbox.ErrorFilter"}, "", "producer."),
    "admin.listeners": "",
    **prefixed(MUTUAL_TLS, "listeners.https."),
    **prefixed({"storage.replication.factor": "3"}, "config.", "offset.", "status."),
}


@pytest.mark.parametrize(
    ("cluster", "name", "file", "expected"),
    [
        ("kraft", "controllers1", "controller.properties", CONTROLLER),
        ("kraft", "brokers1", "server.properties", KRAFT_BROKER),
        ("kraft", "connect1", "worker.properties", WORKER),
        ("zookeeper", "brokers1", "server.properties", ZOOKEEPER_BROKER),
        ("zookeeper", "zookeepers1", "zoo.cfg", ZOOKEEPER),
    ],
)
def test_service_has_safe_properties_by_default(tmp_path, cluster, name, file, expected):
    host = get_host_context(declare_cluster(tmp_path, *CLUSTERS[cluster]), name)
    (content,) = (it.content for it in host.managed_files_and_dirs if it.path.endswith(f"/{file}"))
    properties = parse_java_properties(content.decode())
    assert {key: properties.get(key) for key in expected} == expected
    assert "PLAINTEXT" not in properties.get("listener.security.protocol.map", "")


@pytest.mark.parametrize(("name", "value"), WORKER_CLIENTS.items())
def test_connect_config_may_repeat_a_tls_property_but_not_empty_it(name, value):
    archive = {"kafka_archive": "kafka.tgz"}
    assert ConnectSettings.load(archive | {"connect_config": {name: value}}).config == {}
    with pytest.raises(SettingsError, match=name):
        ConnectSettings.load(archive | {"connect_config": {name: ""}})
