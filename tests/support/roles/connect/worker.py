"""A simulated Connect REST API, for several test files."""

import datetime
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import ClassVar

import pytest

from strongbox.pki import certificate_profiles, keystores
from strongbox.pki.certificate_profiles import CaName
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster


class Answers(BaseHTTPRequestHandler):
    """:cvar said: response status and body, by path."""

    responses: ClassVar = {}

    def do_GET(self):
        status, body = self.responses[self.path]
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def asked(tmp_path):
    """A REST endpoint, and the client stores to call it with."""
    now = datetime.datetime.now(datetime.UTC)
    authorities, keyring = make_cluster(now)
    issuer = authorities.get_host_cert_issuer(CaName.CLUSTER, now)
    made = keyring.issue_certificate(
        certificate_profiles.worker(CLUSTER, "localhost"), issuer, YEAR, now
    )
    password = keystores.generate_store_password()
    for name, content in {
        "pem": keystores.encode_pem_keystore(made),
        "p12": keystores.encode_pkcs12_keystore(made, password),
        "trust.p12": keystores.encode_pkcs12_truststore([issuer.certificate], password),
        "password": password.encode(),
        "trust.pem": keystores.encode_pem_certificates([issuer.certificate]),
    }.items():
        (tmp_path / name).write_bytes(content)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "pem")
    context.load_verify_locations(tmp_path / "trust.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    server = HTTPServer(("127.0.0.1", 0), Answers)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))  # or 0.5 s to stop
    thread.start()
    identity = [str(tmp_path / name) for name in ("p12", "trust.p12", "password")]
    yield f"localhost:{server.server_port}", identity
    server.shutdown()
    thread.join()
    server.server_close()
