"""Replacing the cluster CA, on real brokers."""

from __future__ import annotations

import datetime
import socket
import ssl
import struct
from typing import Any

import pytest

from strongbox.pki import certificate_profiles
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.keystores import StoreType, build_store_paths, encode_pem_keystore
from strongbox.protocol import kafka_api
from strongbox.protocol.connection import make_tls_client_context, open_transport
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME, write_key, write_trust
from tests.support.local.brokers.cluster import Running
from tests.support.local.brokers.probes import (
    access,
    declared_access,
    let_in,
    wait_for_loaded_stores,
)
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster


class HalfOpen:
    """A TLS connection whose client has not sent its certificate yet."""

    def __init__(self, port: int, certificate: str) -> None:
        self.come, self.left = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = make_tls_client_context(certificate).wrap_bio(
            self.come, self.left, server_hostname=NAME
        )
        self.socket = socket.create_connection((NAME, port), HANGS_S)
        while True:
            try:
                self.tls.do_handshake()
                return
            except ssl.SSLWantReadError:
                self.socket.sendall(self.left.read())
                self.come.write(self.socket.recv(2**16))

    def is_ended(self) -> bool:
        """Send the rest of the handshake and a request; return whether the server disconnects."""
        frame = kafka_api.describe_acls_request()
        self.tls.write(struct.pack(">i", len(frame)) + frame)
        try:
            self.socket.sendall(self.left.read())
            return not self.socket.recv(2**16)
        except ConnectionError:
            return True


@takes_long
def test_cluster_ca_is_replaced_and_connections_under_the_old_ca_are_closed(
    broker: Running,
) -> None:
    folder, port = broker.log.parent, broker.node.settings.internal_port
    now = datetime.datetime.now(datetime.UTC)
    specs = {
        node.stores.internal: certificate_profiles.broker_internal(CLUSTER, NAME)
        for node in (broker.first, broker.node)
    }
    if broker.node.quorum:
        (tls,) = folder.glob("*/*/tls/controller.pem")
        specs[build_store_paths(str(tls.with_suffix("")), StoreType.PEM)] = (
            certificate_profiles.controller(CLUSTER, NAME)
        )
    old, new = (
        (made.get_host_cert_issuer(CaName.CLUSTER, now), keyring)
        for made, keyring in (broker.authorities, make_cluster(now))
    )
    operator = folder / "operator.pem"
    operator.write_bytes(
        encode_pem_keystore(
            old[1].issue_certificate(
                certificate_profiles.operator(CLUSTER, "admin"), old[0], YEAR, now
            )
        )
    )

    def rotate(source: Any, target: Any, before_each_step: Any = lambda: None) -> None:
        both = (source, target)
        for (authority, keyring), trusted in ((source, both), (target, both), (target, (target,))):
            before_each_step()
            for store in specs:
                write_trust(store, [item.certificate for item, _ in trusted])
            wait_for_loaded_stores(folder)
            for store, spec in specs.items():
                write_key(store, keyring.issue_certificate(spec, authority, YEAR, now))
            wait_for_loaded_stores(folder)

    half_open = HalfOpen(port, str(operator))
    with open_transport(NAME, port, make_tls_client_context(str(operator)), HANGS_S) as send:
        rotate(old, new, lambda: send(kafka_api.describe_acls_request()))
        with pytest.raises(OSError):
            send(kafka_api.describe_acls_request())
    assert not let_in(broker, port, operator)
    with half_open.socket:
        until(half_open.is_ended, "the end of a connection that had just begun")
    # A new topic proves that the brokers still reach each other and the controller.
    topic = {"replaced": {"partitions": 4, "replicas": 2, "min.insync.replicas": 1}}
    assert not access(broker, "change", declared_access(topics=topic))["changes"]
    assert list(folder.glob("*/kafka/data/replaced-*"))
    rotate(new, old)  # later tests get their bundles from the original CA
