"""The port scanner, against real listeners of all kinds on this machine."""

import datetime
import re
import socket
import ssl
import threading
from contextlib import contextmanager
from dataclasses import replace

import pytest
from cryptography import x509

from strongbox.engine.host_calls import host_call
from strongbox.protocol.connection import make_tls_client_context
from strongbox.workflows.verify.host import collect_state, peer_tls_port_scan
from strongbox.workflows.verify.host.host_state import BrokerQuery, Unreadable
from strongbox.workflows.verify.host.port_scan_types import UnreachablePort
from tests.support.execution.speed import HANGS_S, nobody
from tests.support.hosts.call_replies import call_locally
from tests.support.pki import signing_ca
from tests.support.verification.port_scan import identities as identities
from tests.support.verification.port_scan import listener, scan_target, strict
from tests.support.verification.wire import scans


def asked(target, identities, stranger=None):
    other = (
        {"nobody": stranger}
        if stranger
        else {"zookeeper": make_tls_client_context(identities["zookeeper"])}
    )
    answer = peer_tls_port_scan.scan_target(target, {"": make_tls_client_context(), **other})
    assert scans(answer) == [answer]
    return answer


@pytest.mark.parametrize(
    ("trusts", "sends_chain", "reason"),
    [
        ("the root", True, ""),
        ("the root", False, "unable to get local issuer certificate"),
        ("a root of the same name", True, "certificate signature failure|unable to get local"),
    ],
)
def test_the_chain_of_an_external_ca_is_validated(
    identities, tmp_path, trusts, sends_chain, reason
):
    start = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    roots = {name: signing_ca.root("Bank root", start) for name in {"the root", trusts}}
    issuing = roots["the root"].subordinate("Bank issuing", start)
    store = issuing.identity(x509.Name.from_rfc4514_string("CN=kafka1"), start)
    if not sends_chain:
        store = store.replace(signing_ca.pem(issuing.certificate), b"")
    (tmp_path / "broker.pem").write_bytes(store)
    with listener(strict(identities | {"cluster": tmp_path / "broker.pem"})) as target:
        trusted = signing_ca.pem(roots[trusts].root).decode()
        found = asked(replace(target, roots=trusted), identities).untrusted
    assert re.match(reason or "$", found)


def test_strict_listener_refuses_plaintext_foreign_certificates_and_weak_tls(identities):
    with listener(strict(identities)) as target:
        answer = asked(target, identities)
    assert answer.met.version == "TLSv1.3"
    assert not answer.met.let_in
    assert not answer.plain.let_in
    assert not answer.other.let_in
    assert answer.other.ca_name == "zookeeper"
    assert answer.old == answer.weak == ""


@pytest.mark.parametrize(
    ("curve", "group"), [("prime256v1", "secp256r1"), ("secp384r1", "secp384r1")]
)
def test_key_exchange_group_is_reported_for_tls_1_3(identities, curve, group):
    using = strict(identities)
    using.set_ecdh_curve(curve)
    with listener(using) as target:
        assert asked(target, identities).group == group
    using.minimum_version = ssl.TLSVersion.TLSv1_2
    using.maximum_version = ssl.TLSVersion.TLSv1_2
    with listener(using) as target:
        assert peer_tls_port_scan.negotiate_preferred_group(target) == ""


def test_self_signed_certificate_is_presented_when_the_host_has_only_one_ca(identities):
    with listener(strict(identities)) as target:
        assert (
            asked(target, identities, peer_tls_port_scan.make_self_signed_context()).other.let_in
            is False
        )
    welcoming = strict(identities)
    welcoming.verify_mode = ssl.CERT_NONE
    with listener(welcoming) as target:
        assert asked(target, identities, peer_tls_port_scan.make_self_signed_context()).other.let_in


def test_trusted_client_certificate_is_accepted(identities):
    """The positive control for the rejection tests."""
    right = make_tls_client_context(identities["cluster"])
    with listener(strict(identities)) as target:
        assert peer_tls_port_scan.attempt_tls_handshake(target, right).let_in


def test_listener_without_client_authentication_is_detected(identities):
    context = strict(identities)
    context.verify_mode = ssl.CERT_NONE
    with listener(context) as target:
        answer = asked(target, identities)
    assert answer.met.let_in
    assert answer.other.let_in


def test_plaintext_listener_is_detected(identities):
    with listener(None) as target:
        answer = asked(target, identities)
    assert answer.plain.let_in
    assert answer.met.version == ""


@pytest.mark.parametrize("secure", [True, False])
def test_plaintext_probe_distinguishes_tls_from_plaintext_quorum_ports(
    identities, monkeypatch, secure
):
    """A plaintext port waits for the whole election handshake, which is sent byte by byte."""
    monkeypatch.setattr(peer_tls_port_scan, "_TURN_S", HANGS_S if secure else 0.07)
    received = []

    def serve(server):
        raw, _ = server.accept()
        with raw:
            while some := raw.recv(16):
                received.append(some)
                if secure:
                    return

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve, args=(server,), daemon=True)
        thread.start()
        port = server.getsockname()[1]
        answer = peer_tls_port_scan.attempt_plaintext_access(
            scan_target(port, "127.0.0.1", "quorum")
        )
        thread.join(HANGS_S)
    assert answer.let_in is not secure
    assert len(b"".join(received)) == (8 if secure else 15)


def test_old_tls_versions_and_weak_ciphers_are_detected(identities):
    context = strict(identities)
    context.minimum_version = ssl.TLSVersion.TLSv1
    context.set_ciphers("ALL:@SECLEVEL=0")
    with listener(context) as target:
        assert asked(target, identities).old == "TLSv1.2"
        # Where TLS 1.2 is declared, older ones and weak ciphers are looked for.
        answer = asked(replace(target, only_13=False), identities)
    assert answer.old == "TLSv1.1"
    assert answer.weak == "TLSv1.2"


def test_weak_ciphers_are_tried_on_a_port_that_accepts_an_undeclared_version(identities):
    context = strict(identities)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-ECDSA-AES128-SHA:@SECLEVEL=0")
    with listener(context) as target:
        assert asked(replace(target, only_13=True), identities).weak == "TLSv1.2"


def test_every_weak_cipher_of_java_is_tried():
    """OpenSSL lists them, as far as this machine permits, plus some that Java lacks."""
    known = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    known.set_ciphers("kRSA+AES:kECDHE+AES:kDHE+AES:!PSK:!SRP:!aNULL:!AESCCM:@SECLEVEL=0")
    weak = {
        item["id"] & 0xFFFF
        for item in known.get_ciphers()
        if item["protocol"] != "TLSv1.3" and not (item["aead"] and item["kea"] != "kx-rsa")
    }
    has_all = any(item["kea"] == "kx-dhe" for item in known.get_ciphers())
    assert len(weak) > (20 if has_all else 13)
    assert weak <= set(peer_tls_port_scan._WEAK)


@pytest.mark.parametrize("cipher", ["ECDHE-ECDSA-AES256-SHA384", "ECDHE-ECDSA-AES128-SHA"])
def test_single_weak_cipher_is_detected(identities, cipher):
    context = strict(identities)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(f"{cipher}:@SECLEVEL=0")
    with listener(context) as target:
        assert (
            peer_tls_port_scan.offer_client_hello(target, 0x0303, peer_tls_port_scan._WEAK)
            == "TLSv1.2"
        )


@contextmanager
def speechless(end):
    """Accept connections without a handshake, and call *end* once data has arrived."""
    held = []

    def serve():
        while True:
            try:
                raw, _ = server.accept()
            except OSError:
                return
            held.append(raw)
            if raw.recv(1):
                end(raw)

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield scan_target(server.getsockname()[1], "127.0.0.1")
        server.shutdown(socket.SHUT_RDWR)
        thread.join(HANGS_S)
        for raw in held:
            raw.close()


def test_silent_port_is_unknown_not_a_refusal(identities, monkeypatch):
    monkeypatch.setattr(peer_tls_port_scan, "SCAN_TIMEOUT_S", 0.1)
    with speechless(lambda raw: None) as target:
        answer = asked(target, identities)
    assert answer.met.let_in is answer.plain.let_in is answer.other.let_in is None
    assert answer.met.version is None
    assert answer.old is answer.weak is None


def test_closed_connection_counts_as_refusing_plaintext_and_weak_tls(identities):
    """Closing with unread bytes sends a TCP reset."""
    with speechless(socket.socket.close) as target:
        answer = asked(target, identities)
    assert answer.plain.let_in is False
    assert answer.old == answer.weak == answer.met.version == ""
    # Whether it accepts certificates stays unknown.
    assert answer.met.let_in is answer.other.let_in is None


def test_any_plaintext_reply_counts_as_plaintext_access(identities):
    def complain(raw):
        raw.recv(100)
        raw.sendall(b"ruok is not executed because it is not in the whitelist.")
        raw.close()

    with speechless(complain) as target:
        assert (
            peer_tls_port_scan.attempt_plaintext_access(
                replace(target, protocol="zookeeper")
            ).let_in
            is True
        )


def test_http_400_from_an_https_port_counts_as_refusing_plaintext(identities):
    """As servers written in Go do."""
    response = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
    with speechless(lambda peer: peer.sendall(response)) as target:
        assert (
            peer_tls_port_scan.attempt_plaintext_access(replace(target, protocol="https")).let_in
            is False
        )


def test_closed_port_is_reported_as_unreachable():
    with nobody() as (host, port):
        target, context = scan_target(port, host), make_tls_client_context()
        assert "refused" in peer_tls_port_scan.scan_target(target, {"": context}).absent
        assert peer_tls_port_scan.attempt_plaintext_access(target).let_in is None
        assert isinstance(
            peer_tls_port_scan.attempt_tls_handshake(target, context), UnreachablePort
        )
        assert peer_tls_port_scan.offer_client_hello(target, 0x0303, (0xC02B,)) is None


@pytest.mark.parametrize("count", [2, 3])
def test_broker_responses_are_returned_in_order_or_unreadable_if_one_is_missing(identities, count):
    ours = strict(identities)
    server = socket.create_server(("127.0.0.1", 0))

    def echo():
        raw, _ = server.accept()
        with ours.wrap_socket(raw, server_side=True) as peer:
            for _ in range(2):
                size = peer.recv(4)
                peer.sendall(size + peer.recv(int.from_bytes(size, "big")))

    thread = threading.Thread(target=echo, daemon=True)
    thread.start()
    sent = [b"one", b"three", b"more"][:count]
    asked = BrokerQuery("localhost", server.getsockname()[1], identities["cluster"], "", sent)
    with server:
        result = collect_state.read_or_explain(lambda: collect_state.exchange_broker_frames(asked))
        thread.join(HANGS_S)
    assert result == sent if count == 2 else isinstance(result, Unreadable)


def test_port_scan_works_through_a_host_call(identities):
    stores = {name: (identities[name], "") for name in ("cluster", "zookeeper")}
    with listener(strict(identities)) as target:
        (scan,) = call_locally(host_call(peer_tls_port_scan.scan_peer_ports, stores, [target]))
    assert x509.load_der_x509_certificate(scan.met.certificate)
    assert (scan.met.let_in, scan.other.let_in, scan.other.ca_name) == (False, False, "zookeeper")
