"""A simulated broker with a TLS listener, for several test files."""

import datetime
import socket
import ssl
import struct
import subprocess
import threading
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.engine.settings import CommonSettings
from strongbox.pki import certificate_profiles
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.keystores import (
    StoreType,
    build_store_paths,
    encode_pem_certificates,
    encode_pem_keystore,
    encode_pkcs12_keystore,
    encode_pkcs12_truststore,
)
from strongbox.protocol.kafka_api import ClusterMetadata, PartitionState
from strongbox.roles.kafka.layout import ListenerStores
from tests.support.execution.speed import HANGS_S
from tests.support.pki.tls import CLUSTER, YEAR, canary, make_cluster
from tests.support.roles.kafka.files import host

METADATA, DESCRIBE_CONFIGS, DESCRIBE_LOG_DIRS, QUORUM = 3, 32, 35, 55
BOTH = {1: "kafka1:9093", 2: "kafka2:9093"}
# The second partition is offline, and kafka1 is not in its ISR.
CLUSTER_OF_TWO = ClusterMetadata(
    BOTH,
    2,
    [PartitionState("orders", 0, 2, [1, 2], [2, 1]), PartitionState("orders", 1, -1, [2, 1], [2])],
)

# CAs, by the folder of the stores that they signed.
AUTHORITIES = {}


@pytest.fixture(scope="module")
def stores(request, tmp_path_factory):
    """The stores of a broker named localhost; PEM, unless a test is parametrized with both."""
    store_type = getattr(request, "param", StoreType.PEM)
    now = datetime.datetime.now(datetime.UTC)
    authorities, keyring = make_cluster(now)
    issuer = authorities.get_host_cert_issuer(CaName.CLUSTER, now)
    own = keyring.issue_certificate(
        certificate_profiles.broker_internal(CLUSTER, "localhost"), issuer, YEAR, now
    )
    trusted = authorities.trusted_certificates(CaName.CLUSTER, now)
    folder = tmp_path_factory.mktemp("stores")
    made = build_store_paths(str(folder / "internal"), store_type)
    if store_type is StoreType.PEM:
        Path(made.keystore).write_bytes(encode_pem_keystore(own))
        Path(made.truststore).write_bytes(encode_pem_certificates(trusted))
    else:
        password = canary()
        Path(made.password).write_text(password)
        Path(made.keystore).write_bytes(encode_pkcs12_keystore(own, password))
        Path(made.truststore).write_bytes(encode_pkcs12_truststore(trusted, password))
    AUTHORITIES[str(folder)] = authorities, keyring
    (folder / "server.pem").write_bytes(encode_pem_keystore(own))
    (folder / "trusted.pem").write_bytes(encode_pem_certificates(trusted))
    return ListenerStores(made, made)


@contextmanager
def broker(stores, answers):
    """A listener on the port that it yields, which answers requests by their API key."""
    folder = Path(stores.internal.keystore).parent
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(folder / "trusted.pem")
    server = socket.create_server(("127.0.0.1", 0))
    server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # no reply waits for an ACK

    def converse(raw):
        raw.settimeout(HANGS_S)
        with context.wrap_socket(raw, server_side=True) as peer:
            while size := peer.recv(4):
                request = peer.recv(int.from_bytes(size, "big"))
                answer = answers[int.from_bytes(request[:2], "big")]
                peer.sendall(struct.pack(">i", len(answer)) + answer)

    def serve():
        with suppress(OSError):
            while True:
                raw, _ = server.accept()
                with suppress(OSError, KeyError):
                    converse(raw)

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    try:
        yield int(server.getsockname()[1])
    finally:
        server.shutdown(socket.SHUT_RDWR)  # otherwise accept() keeps blocking
        server.close()
        thread.join(HANGS_S)


def on_host(command):
    return subprocess.run(
        ["sh", "-c", command], capture_output=True, text=True, check=False, timeout=HANGS_S
    )


def first_broker(stores, ports, controllers=None, **settings):
    """Return broker 1, which queries itself first."""
    common = CommonSettings(cluster=CLUSTER, hostname="localhost")
    node = host(stores, common, kafka_internal_port=ports[0], **settings)
    return replace(
        node,
        brokers=[f"localhost:{port}" for port in ports],
        quorum=controllers,
        ensemble=None if controllers else node.ensemble,
    )
