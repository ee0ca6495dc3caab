"""TLS listeners to scan, for several test files."""

import datetime
import socket
import ssl
import threading
from contextlib import contextmanager

import pytest

from strongbox.pki import certificate_profiles
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.keystores import encode_pem_certificates, encode_pem_keystore
from strongbox.workflows.verify.host.port_scan_types import ScanTarget
from tests.support.execution.speed import HANGS_S
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster


@pytest.fixture(scope="module")
def identities(tmp_path_factory):
    now = datetime.datetime.now(datetime.UTC)
    authorities, keyring = make_cluster(now)
    folder = tmp_path_factory.mktemp("identities")
    made = {}
    for name, spec in (
        ("cluster", certificate_profiles.broker_internal(CLUSTER, "localhost")),
        ("clients", certificate_profiles.client(CLUSTER, "app")),
        ("zookeeper", certificate_profiles.zookeeper_client_cert_spec(CLUSTER)),
    ):
        issuer = authorities.get_host_cert_issuer(spec.ca_name, now)
        path = folder / f"{name}.pem"
        path.write_bytes(encode_pem_keystore(keyring.issue_certificate(spec, issuer, YEAR, now)))
        made[name] = str(path)
    trust = folder / "trust.pem"
    trust.write_bytes(
        encode_pem_certificates(authorities.trusted_certificates(CaName.CLUSTER, now))
    )
    return made | {"trust": str(trust)}


def scan_target(port, name="localhost", protocol="kafka", only_13=False):
    return ScanTarget("kafka1", name, port, protocol, "cluster", only_13, True, True)


def strict(identities):
    """Return a context like that of our listeners: TLS 1.3, with certificates of one CA."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.load_cert_chain(identities["cluster"])
    made.minimum_version = ssl.TLSVersion.TLSv1_3
    made.verify_mode = ssl.CERT_REQUIRED
    made.load_verify_locations(identities["trust"])
    return made


@contextmanager
def listener(context):
    """A listener that replies to commands as ZooKeeper does."""
    server = socket.create_server(("127.0.0.1", 0))

    def serve():
        while True:
            try:
                raw, _ = server.accept()
            except OSError:
                return
            try:
                raw.settimeout(HANGS_S)
                with context.wrap_socket(raw, server_side=True) if context else raw as peer:
                    if peer.recv(4) == b"ruok":
                        peer.sendall(b"imok")
            except OSError:
                raw.close()

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    try:
        yield scan_target(server.getsockname()[1], protocol="zookeeper", only_13=True)
    finally:
        server.shutdown(socket.SHUT_RDWR)
        server.close()
        thread.join(HANGS_S)
