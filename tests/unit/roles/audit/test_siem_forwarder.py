"""The forwarder authenticates the SIEM."""

import datetime
import socket
import ssl
import sys
import threading
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from strongbox.roles.audit.host import siem_forwarder
from strongbox.roles.audit.host.siem_forwarder import open_siem_session


def write_identity(file, address="127.0.0.1"):
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=siem")
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    names = x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))])
    certificate = builder.add_extension(names, False).sign(key, hashes.SHA256())
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    file.write_bytes(certificate.public_bytes(Encoding.PEM) + private)
    return str(file)


@contextmanager
def connect(served, trusted):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(served)

    def serve():
        with suppress(OSError), context.wrap_socket(server.accept()[0], True) as connection:
            connection.recv(1)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        receiver = {"kind": "syslog", "host": "127.0.0.1", "port": server.getsockname()[1]}
        config = {"receiver": receiver, "trusted": trusted, "identity": served, "host": "kafka1"}
        with open_siem_session(config) as session:
            yield session


def test_siem_needs_a_trusted_certificate_with_its_own_name(tmp_path):
    own, untrusted = write_identity(tmp_path / "own"), write_identity(tmp_path / "untrusted")
    other = write_identity(tmp_path / "other", "127.0.0.2")
    with connect(own, own) as session:
        assert session.connection.getpeercert()["subjectAltName"] == (("IP Address", "127.0.0.1"),)
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"), connect(other, other):
        pass
    with pytest.raises(ssl.SSLCertVerificationError), connect(untrusted, own):
        pass


def test_syslog_records_progress_while_a_slow_receiver_keeps_the_queue_full(monkeypatch):
    def receive_nothing(_):
        raise ssl.SSLWantReadError

    queued = 1 << 20
    monkeypatch.setattr(siem_forwarder, "_RESEND_WINDOW_S", -1)
    monkeypatch.setattr(siem_forwarder.fcntl, "ioctl", lambda *_: queued.to_bytes(4, sys.byteorder))
    connection = SimpleNamespace(sendall=len, settimeout=int, fileno=int, recv=receive_nothing)
    session, delivered = siem_forwarder.SyslogSession(connection, "kafka1"), []
    for mib in range(1, 57):
        delivered += session.send_events([(("log", "file", mib), bytes(1 << 20))])
    # The last batch, the queue and the receiver's buffer are not delivered yet.
    assert delivered[-1:] == [("log", "file", 22)] and len(session.young) == 34
    assert [*session.send_events([]), *session.send_events([])] == [("log", "file", 23)]
    queued = 0
    assert [*session.send_events([])][-1] == ("log", "file", 56)
