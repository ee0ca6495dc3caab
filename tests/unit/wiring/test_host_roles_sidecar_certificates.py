"""The certificates of node_exporter and the audit forwarder cannot impersonate a Kafka service.

The tests use real TLS handshakes on loopback.
"""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

import pytest
import yaml

from strongbox.pki import certificate_profiles, keystores, private_keys
from strongbox.roles.metrics import monitoring_config
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.tls.keystore_diff import DesiredStore, ObservedStore
from strongbox.roles.tls.plan import decide_keystore_action
from strongbox.wiring import get_host_context
from strongbox.workflows.verify.role_checks import list_role_checks
from tests.support.execution.speed import HANGS_S
from tests.support.inventory.shared_hosts import declare_shared
from tests.support.pki.tls import CLUSTER, YEAR
from tests.support.roles.access.settings import cluster
from tests.support.wiring.certificates import CA, NOW, issued

HOST, ADDRESS = "kafka1.example.com", "10.0.0.1"
BROKER = certificate_profiles.broker_internal(CLUSTER, HOST, [ADDRESS])
# The exporter certificate that earlier releases issued.
OLD_EXPORTER = replace(BROKER, unit="metrics", usages=(certificate_profiles.SERVER_AUTH,))
PROMETHEUS = certificate_profiles.prometheus(CLUSTER)


@pytest.fixture
def handshake(tmp_path):
    def context(side, spec):
        made, file = ssl.SSLContext(side), tmp_path / "identity.pem"
        file.write_bytes(keystores.encode_pem_keystore(issued(spec)))
        made.load_cert_chain(file)
        made.load_verify_locations(
            cadata=keystores.encode_pem_certificates([CA.certificate]).decode()
        )
        made.verify_mode = ssl.CERT_REQUIRED
        return made

    def run(server, name, client=BROKER):
        """Return why mTLS fails with a server known as *name*; empty if it works."""
        serving = context(ssl.PROTOCOL_TLS_SERVER, server)
        connecting = context(ssl.PROTOCOL_TLS_CLIENT, client)

        def serve():
            with suppress(OSError), serving.wrap_socket(port.accept()[0], server_side=True) as tls:
                tls.sendall(b"!")
                tls.recv(1)

        with socket.create_server(("127.0.0.1", 0)) as port, ThreadPoolExecutor(1) as pool:
            pool.submit(serve)
            plain = socket.create_connection(port.getsockname(), HANGS_S)
            try:
                with connecting.wrap_socket(plain, server_hostname=name) as tls:
                    return "" if tls.recv(1) == b"!" else "closed"
            except OSError as error:
                return str(error)

    return run


def server_name(host=HOST):
    files = monitoring_config.render_monitoring_files(CLUSTER, {f"{host}:9100": "kafka"}, "/etc")
    written = yaml.safe_load(files["prometheus.yml"])
    return written["scrape_configs"][0]["tls_config"]["server_name"]


@pytest.mark.parametrize("name", [HOST, ADDRESS])
def test_exporter_and_forwarder_certificates_cannot_be_used_as_a_broker_certificate(
    handshake, name
):
    assert handshake(BROKER, name) == ""
    assert "mismatch" in handshake(
        certificate_profiles.node_exporter_cert_spec(CLUSTER, HOST), name
    )
    assert "purpose" in handshake(
        certificate_profiles.audit_forwarder_cert_spec(CLUSTER, HOST), name
    )


def test_connect_worker_certificate_is_not_valid_for_a_brokers_host_name(handshake):
    assert "mismatch" in handshake(
        certificate_profiles.worker(CLUSTER, "connect1.example.com"), HOST
    )


def test_forwarder_certificate_is_valid_for_client_auth_but_the_exporters_is_not(handshake):
    assert (
        handshake(
            BROKER, HOST, client=certificate_profiles.audit_forwarder_cert_spec(CLUSTER, HOST)
        )
        == ""
    )
    assert (
        handshake(BROKER, HOST, client=certificate_profiles.node_exporter_cert_spec(CLUSTER, HOST))
        != ""
    )


def test_prometheus_accepts_the_node_exporter_certificate(handshake):
    assert (
        handshake(
            certificate_profiles.node_exporter_cert_spec(CLUSTER, HOST), server_name(), PROMETHEUS
        )
        == ""
    )


def decided(current, **settings):
    """Return the action for the exporter's keystore, whose certificate was issued for `current`."""
    declared = get_host_context(
        cluster(metrics_port=9100, common_cluster=CLUSTER, **settings), "kafka1"
    )
    store = declared.certificates.stores["/srv/strongbox/kafka/exporter/exporter"]
    assert store.pem, "so Kafka does not restart for it"
    trusted, seen = (CA.certificate,), ObservedStore()
    if current:
        made = issued(current).certificate
        seen = ObservedStore(True, (made,), private_keys.spki_sha256(made), True, trusted)
    return decide_keystore_action(
        seen, DesiredStore(store.spec, CA.certificate, trusted, trusted, YEAR, 0.3), NOW
    )


def test_new_exporter_certificate_is_not_valid_for_the_host_name(handshake):
    spec = decided(None).desired.spec
    assert "mismatch" in handshake(spec, "kafka1")
    assert decided(spec).is_up_to_date


def test_upgraded_exporter_certificate_loses_the_host_name(handshake):
    old = replace(OLD_EXPORTER, common_name="kafka1", dns_names=("kafka1",), addresses=())
    upgrade = decided(old)
    new = upgrade.desired.spec
    assert upgrade.issue and decided(new).is_up_to_date
    assert handshake(new, server_name("kafka1"), PROMETHEUS) == ""
    assert "mismatch" in handshake(new, "kafka1")


@pytest.mark.parametrize(
    ("changed", "reported"),
    [
        ({}, "kafka1"),
        ({"dns_names": ("KAFKA2",)}, "kafka2"),
        ({"dns_names": ()}, "kafka1"),  # matched by its common name
        ({"dns_names": ("*.example.com",)}, "kafka.example.com"),
        ({"dns_names": ("audit-kafka1",)}, ""),
        ({"usages": (certificate_profiles.CLIENT_AUTH,)}, ""),
    ],
)
def test_external_forwarder_certificate_that_is_valid_for_a_cluster_host_is_reported(
    tmp_path, changed, reported
):
    file = tmp_path / "identity.pem"
    spec = replace(certificate_profiles.broker_internal(CLUSTER, "kafka1"), **changed)
    file.touch(0o600)
    file.write_bytes(keystores.encode_pem_keystore(issued(spec)))
    (tmp_path / "kafka.tgz").touch()
    declared = cluster(
        audit_siem="relp://siem.test:2514", audit_identity=str(file), tls_client_issuer="external",
        tls_extra_names=["kafka.example.com"], kafka_archive=str(tmp_path / "kafka.tgz"),
        zookeeper_archive=str(tmp_path / "kafka.tgz"), kafka_archive_sha512="0" * 128,
        zookeeper_archive_sha512="0" * 128,
    )  # fmt: skip
    claims = list_role_checks(get_host_context(declared, "kafka1"))
    (claim,) = (item for item in claims if item.check.id == "audit.identity")
    found = claim.evaluate().findings
    assert f"certificate for {reported}, so" in found[0] if reported else not found


def test_exporter_certificate_is_valid_only_for_its_own_host(handshake, tmp_path):
    shared = declare_shared(tmp_path, metrics_port=9100)
    roles = [get_host_context(shared, it).get_role(MetricsHostRole) for it in ("node1", "node2")]
    own, other = (store.spec for role in roles for store in role.stores.values())
    targets = {f"{role.common.hostname}:9100": "kafka" for role in roles}
    files = monitoring_config.render_monitoring_files(CLUSTER, targets, "/etc")
    job, _ = yaml.safe_load(files["prometheus.yml"])["scrape_configs"]
    assert job["relabel_configs"][0]["regex"] == "node1[.]test:9100"
    assert handshake(own, job["tls_config"]["server_name"], PROMETHEUS) == ""
    assert "mismatch" in handshake(other, job["tls_config"]["server_name"], PROMETHEUS)
    assert [it.server_name for it in roles[0].listeners] == [job["tls_config"]["server_name"]]
    # The scrape job of earlier releases.
    assert handshake(own, certificate_profiles.EXPORTER_NAME, PROMETHEUS) == ""
    assert "mismatch" in handshake(own, "node1.test")


def test_exporter_certificate_with_only_the_shared_name_is_reissued():
    shared = replace(decided(None).desired.spec, dns_names=(certificate_profiles.EXPORTER_NAME,))
    assert decided(shared).issue
