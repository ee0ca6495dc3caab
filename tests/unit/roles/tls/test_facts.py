"""The certificates that ports present, probed as a host does it, against a real server."""

import datetime
import re
import shutil
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from strongbox.engine.tls_port_spec import Listener
from strongbox.pki import certificate_profiles, keystores, private_keys
from strongbox.pki.certificate_profiles import CaName, IssuedLeaf
from strongbox.pki.keystores import StoreType
from strongbox.roles.tls.facts import (
    describe_served_cert_mismatch,
    make_handshakes_call,
    parse_handshake_reports,
)
from strongbox.roles.tls.host.openssl_calls import HandshakeTarget
from strongbox.roles.tls.keystore_diff import ObservedStore
from tests.support.hosts.call_replies import call_locally
from tests.support.pki import signing_ca
from tests.support.pki.tls import CLUSTER, YEAR, make_authority, pem

NOW = datetime.datetime.now(datetime.UTC)
FIRST, KEY = make_authority(CaName.CLUSTER, 1, now=NOW)
SECOND, _ = make_authority(CaName.CLUSTER, 2, now=NOW)
# Name parts that the internal CAs never have, but an external CA may.
_PARTS = (
    [(NameOID.COUNTRY_NAME, "DE")],
    [(NameOID.ORGANIZATION_NAME, 'Müller, Söhne + "Co" = #1'), (NameOID.EMAIL_ADDRESS, "ca@bank")],
)
_NAME = x509.Name(
    x509.RelativeDistinguishedName(x509.NameAttribute(kind, text) for kind, text in part)
    for part in _PARTS
)
COMPANY = signing_ca.root(_NAME, NOW).certificate
TRUSTED = (FIRST.certificate, SECOND.certificate, COMPANY)
pytestmark = pytest.mark.skipif(not shutil.which("openssl"), reason="no openssl")


def issue():
    spec = certificate_profiles.broker_internal(CLUSTER, "localhost")
    return certificate_profiles.issue_leaf_certificate(spec, FIRST.certificate, KEY, YEAR, NOW)


@dataclass
class Server:
    """A TLS server that trusts all CAs, and the store that it has loaded."""

    port: int
    made: IssuedLeaf
    store: keystores.StorePaths

    def disk(self):
        return ObservedStore(
            True,
            (self.made.certificate,),
            private_keys.spki_sha256(self.made.key),
            True,
            TRUSTED,
        )


@pytest.fixture
def server(tmp_path):
    made, paths = issue(), keystores.build_store_paths(str(tmp_path / "internal"), StoreType.PEM)
    Path(paths.keystore).write_bytes(keystores.encode_pem_keystore(made))
    Path(paths.truststore).write_bytes(pem(*TRUSTED))
    running = subprocess.Popen(
        ["openssl", "s_server", "-accept", "127.0.0.1:0", "-cert", paths.keystore,
         "-key", paths.keystore, "-CAfile", paths.truststore, "-Verify", "1"],
        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, stdin=subprocess.PIPE, text=True,
    )  # fmt: skip
    ports = (re.match(r"ACCEPT .*:(\d+)", line) for line in running.stdout)
    try:
        yield Server(int(next(filter(None, ports))[1]), made, paths)
    finally:
        running.kill()
        running.wait()


def ask(server, port, optional=False):
    """Return how the port differs from the stores on disk."""
    call = make_handshakes_call("localhost", [(port, server.store)])
    found = parse_handshake_reports(call.arguments[1], call_locally(call))
    at = Listener(port, "kafka", "cluster", optional=optional)
    return describe_served_cert_mismatch(found, at, server.disk())


def test_port_that_presents_the_certificate_on_disk_passes(server):
    assert ask(server, server.port) == ""


def test_unresponsive_port_is_reported_unless_optional(server):
    assert ask(server, 1) == "port 1 does not answer"
    assert ask(server, 1, optional=True) == "", "only the leader listens there"


def test_certificate_that_differs_from_disk_is_reported(server):
    server.made = issue()
    assert "presents a different certificate from the one on disk" in ask(server, server.port)


def test_trusted_cas_that_differ_from_disk_are_reported(server, monkeypatch):
    """The server advertises the CAs of its loaded truststore in the handshake."""
    only = replace(server.disk(), trusted=(SECOND.certificate,))
    monkeypatch.setattr(Server, "disk", lambda _self: only)
    assert "trusts different CAs from those on disk" in ask(server, server.port)


def test_handshake_reply_that_omits_a_requested_port_is_an_error():
    assert "on 0 ports instead of 1" in str(parse_handshake_reports([HandshakeTarget(9093)], []))
