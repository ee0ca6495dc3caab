"""Kafka's archive is downloaded from a server on loopback that has a company's CA."""

import hashlib
import http.server
import ssl
import subprocess
from functools import partial
from threading import Thread

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.new.kafka_archive import ArchiveSource

CA = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign"


def issue(folder, name, extensions, issuer=None):
    (folder / "extensions").write_text(extensions)
    signer = f"-CA {issuer}.pem -CAkey {issuer}.key" if issuer else f"-signkey {name}.key"
    for command in (
        f"req -newkey ed25519 -nodes -keyout {name}.key -subj /CN={name} -out csr",
        f"x509 -req -in csr {signer} -set_serial 1 -extfile extensions -out {name}.pem",
    ):
        subprocess.run(["openssl", *command.split()], cwd=folder, capture_output=True, check=True)


@pytest.fixture
def download(tmp_path, monkeypatch):
    """Return a function that downloads with Python 3.13's strict checks, and one trusted CA."""
    create = ssl.create_default_context

    def create_strict(*arguments, **options):
        context = create(*arguments, **options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", create_strict)
    monkeypatch.setattr(ssl, "_create_default_https_context", create_strict)
    monkeypatch.setenv("no_proxy", "*")

    def fetch(trusted="ca", address="127.0.0.1"):
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / f"{trusted}.pem"))
        issue(tmp_path, "mirror", f"subjectAltName=IP:{address}", "ca")
        (tmp_path / "kafka.tgz").write_bytes(b"archive")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tmp_path / "mirror.pem", tmp_path / "mirror.key")
        handler = partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
        with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
            server.socket = context.wrap_socket(server.socket, server_side=True)
            Thread(target=server.handle_request, daemon=True).start()
            url = f"https://127.0.0.1:{server.server_port}/kafka.tgz"
            source = ArchiveSource.choose(url, hashlib.sha512(b"archive").hexdigest())
            source.fetch_into(tmp_path / "dist")
        return (tmp_path / "dist/kafka.tgz").read_bytes()

    return fetch


@pytest.mark.parametrize(
    ("extensions", "issuer"),
    [
        (CA.replace("critical,", ""), None),
        ("basicConstraints=critical,CA:TRUE", None),
        (CA, "root"),
    ],
    ids=["not critical", "no key usage", "not a root"],
)
def test_companys_ca_is_accepted_on_every_python(tmp_path, download, extensions, issuer):
    issue(tmp_path, "root", CA)
    issue(tmp_path, "ca", extensions, issuer)
    assert download() == b"archive"


def test_other_ca_or_name_is_refused(tmp_path, download):
    issue(tmp_path, "ca", CA)
    issue(tmp_path, "other", CA)
    with pytest.raises(OperatorError, match=r"to \S+other.pem, which SSL_CERT_FILE names"):
        download(trusted="other")
    with pytest.raises(OperatorError, match="mismatch"):
        download(address="127.0.0.2")
