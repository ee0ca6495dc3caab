"""Kafka's TLS engine factories on a Java without hybrid key exchange, and clients and a Connect
worker on a hybrid-only listener."""

import datetime
import re
import socket
import ssl
from contextlib import closing
from dataclasses import replace

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AdminClient

from lab.dist.__main__ import KAFKA_4
from strongbox.pki import certificate_profiles
from strongbox.roles.connect.files import render_worker_files
from strongbox.services.host import hybrid_support_probe
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.host_files import properties, written
from tests.support.local.access import HEAP, NAME, Java, libs, ours, stored
from tests.support.local.local_cluster import APPLICATION, LocalCluster
from tests.support.local.software import hybrid_java, jars
from tests.support.local.workers import NUMBERS, working
from tests.support.pki.tls import CLUSTER, make_cluster
from tests.support.roles.connect.files import host

__all__ = ["libs", "ours"]
_SINGLE = (
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.num.partitions",
    "transaction.state.log.replication.factor",
)
_CONFIGURE = """\
import java.util.Map;
import org.apache.kafka.common.security.auth.SslEngineFactory;

class Configure {
    public static void main(String[] given) throws Exception {
        var configs = new org.apache.kafka.common.config.ConfigDef().withClientSslSupport().parse(Map.of(
                "ssl.keystore.type", "PEM", "ssl.keystore.location", given[1],
                "ssl.truststore.type", "PEM", "ssl.truststore.location", given[2]));
        var factory = (SslEngineFactory) Class.forName(given[0]).getConstructor().newInstance();
        factory.configure(configs);
        System.out.println(String.join(",", factory.createServerSslEngine("peer", 1).getEnabledProtocols()));
    }
}
"""  # noqa: E501


def configure(ours, folder, factory):
    """Configure the factory; return the exit code, the output, and its hybrid-* marker files."""
    if hybrid_support_probe.probe_clients_for_hybrid_kex(JAVA[0]).java:
        pytest.skip("needs a Java without hybrid key exchange")
    authorities = make_cluster(datetime.datetime.now(datetime.UTC))
    store = stored(
        str(folder / "internal"), certificate_profiles.broker_internal(CLUSTER, NAME), authorities
    )
    (folder / "Configure.java").write_text(_CONFIGURE)
    with Java(folder, ours) as java:
        java.start("Configure.java", f"strongbox.{factory}", store.keystore, store.truststore)
        code = java.processes[0].wait(HANGS_S)
    return code, java.console.read_text(), [path.name for path in java.run.glob("hybrid-*")]


def test_default_listener_keeps_tls_1_2_and_1_3_and_records_no_hybrid_group(ours, tmp_path):
    code, output, recorded = configure(ours, tmp_path, "RenewedTls$OfPeers")
    assert (code, recorded) == (0, []), output
    assert "TLSv1.2" in output and "TLSv1.3" in output


def test_hybrid_only_listener_fails_to_start_on_a_java_without_ml_kem(ours, tmp_path):
    code, output, recorded = configure(ours, tmp_path, "HybridTls$OfPeers")
    assert (code, recorded) == (1, []), output
    assert "has no hybrid key exchange (X25519MLKEM768), which a listener requires" in output


@pytest.fixture(scope="module")
def hybrid(tmp_path_factory):
    """A cluster, and its broker, whose CLIENT listener is hybrid-only."""
    with LocalCluster(tmp_path_factory.mktemp("cluster"), KAFKA_4, hybrid_java()) as cluster:
        cluster.start_controller()
        broker = cluster.start_broker(
            1, {}, options=[JAVA[1]], kafka_heap=HEAP, kafka_client_key_exchange="hybrid",
            properties=dict.fromkeys(_SINGLE, 1),
        )  # fmt: skip
        cluster.create_topics(broker, ["numbers", "orders"])
        admin = AdminClient(cluster.client_config(broker, "INTERNAL", "ssl"))
        acls = [
            AclBinding(kind, "*", "literal", f"User:{APPLICATION}", "*", "all", "allow")
            for kind in ("topic", "group", "transactional_id")
        ]
        for created in admin.create_acls(acls).values():
            created.result(HANGS_S)
        yield cluster, broker


def _connect_with_classical_key_exchange(hybrid, listener):
    """Return the TLS version of a handshake with a certificate that the listener trusts."""
    cluster, broker = hybrid
    config = cluster.client_config(broker, listener, "ssl")
    context = ssl.create_default_context(cafile=config["ssl.ca.location"])
    context.load_cert_chain(config["ssl.certificate.location"])
    context.set_ecdh_curve("prime256v1")
    with (
        socket.create_connection(("127.0.0.1", broker.ports[listener]), HANGS_S) as plain,
        context.wrap_socket(plain, server_hostname=NAME) as connection,
    ):
        return connection.version()


@takes_long
def test_hybrid_only_listener_serves_only_a_client_that_offers_ml_kem(hybrid):
    cluster, broker = hybrid
    producer, errors = Producer(cluster.client_config(broker, "CLIENT", "ssl")), []
    producer.produce("orders", b"one", on_delivery=lambda error, _: errors.append(error))
    producer.flush(HANGS_S)
    assert errors == [None]
    assert _connect_with_classical_key_exchange(hybrid, "INTERNAL") == "TLSv1.3"
    with pytest.raises(ssl.SSLError, match="ALERT"):  # the broker ends the handshake
        _connect_with_classical_key_exchange(hybrid, "CLIENT")


def start_worker(hybrid, folder, java):
    """Start a worker with the properties that strongbox renders for its connections to brokers."""
    cluster, broker = hybrid
    node = replace(host(), kafka=cluster.issue_application_store(folder / "tls/kafka"))
    rendered = properties(written(render_worker_files(node), "worker.properties").content)
    tls = "".join(
        f"{key}={value}\n"
        for key, value in rendered.items()
        if re.match(r"(\w+\.)?(ssl|security)\.", key)
    )
    return working(jars(KAFKA_4), folder, f"{NAME}:{broker.ports['CLIENT']}", tls, java)


def offers_hybrid(folder):
    """Return what a run's probe finds in a worker's runtime directory."""
    (folder / "strongbox-worker").symlink_to("run")
    return hybrid_support_probe.probe_process_key_exchange("worker", str(folder)).offers


@takes_long
def test_worker_and_its_connector_write_through_a_hybrid_only_listener(hybrid, tmp_path):
    cluster, broker = hybrid
    config = cluster.client_config(broker, "INTERNAL", "ssl") | {"group.id": "reader"}
    cluster.issue_application_store(tmp_path / "tls/connector-numbers")
    java = hybrid_java()
    with start_worker(hybrid, tmp_path, java) as worker, closing(Consumer(config)) as consumer:
        settings = {"connector.class": NUMBERS, "topic": "numbers", **worker.own_stores("numbers")}
        status, body = worker.ask("/connectors/numbers/config", "PUT", settings)
        assert status == 201, body
        consumer.assign([TopicPartition("numbers", 0, 0)])
        received = []

        def has_three():
            received.extend(it.value() for it in consumer.consume(3, 1) if not it.error())
            return len(received) >= 3

        until(has_three, "the connector's records")
        assert received[:3] == [b"1", b"2", b"3"]
        assert offers_hybrid(tmp_path)


@takes_long
def test_worker_on_a_java_without_ml_kem_is_refused_by_a_hybrid_only_listener(hybrid, tmp_path):
    if hybrid_support_probe.probe_clients_for_hybrid_kex(JAVA[0]).java:
        pytest.skip("needs a Java without hybrid key exchange")
    with pytest.raises(AssertionError), start_worker(hybrid, tmp_path, JAVA[0]):
        pass
    assert "SSL handshake failed" in (tmp_path / "log").read_text()
    assert not offers_hybrid(tmp_path)
