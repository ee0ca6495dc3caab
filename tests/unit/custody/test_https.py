"""A key service that closes connections gives one message, however the client notices it.

A load balancer without a backend does this. The boot unlock service logs each new message.
"""

import socket
import ssl
import struct
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from strongbox.custody.backend_support import make_key_service_tls_context
from strongbox.custody.https import send_http_request
from strongbox.custody.kmip.wire import KmipClient, KmipUnavailableError
from strongbox.custody.protocol import CustodyAway
from tests.support.execution.speed import HANGS_S
from tests.support.key_services.kmip import Platform


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with Platform(tmp_path_factory.mktemp("kmip")) as made:
        yield made


@contextmanager
def closing_server(tls, reads, resets, partial_response=b""):
    """Yield the port of a server that closes its one connection without a whole response."""

    def serve():
        connection, _ = listener.accept()
        connection.settimeout(HANGS_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if resets:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("2i", 1, 0))
        if tls:
            with suppress(ssl.SSLError):  # it rejects the client
                connection = tls.wrap_socket(connection, server_side=True)
        with connection, suppress(OSError):
            if reads:
                connection.recv(65536)
                connection.sendall(partial_response)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(HANGS_S)
        thread = threading.Thread(target=serve)
        thread.start()
        yield listener.getsockname()[1]
        thread.join()


pytestmark = pytest.mark.parametrize("resets", [False, True], ids=["FIN", "RST"])
with_reads = pytest.mark.parametrize("reads", [False, True], ids=["at once", "after reading"])
with_body = pytest.mark.parametrize("body", [None, bytes(1 << 24)], ids=["sent", "still sending"])


@with_reads
@with_body
@pytest.mark.parametrize(
    ("scheme", "handshake"), [("http", False), ("https", False), ("https", True)]
)
def test_closed_http_connection_is_always_reported_as_reset_by_peer(
    platform, scheme, handshake, body, reads, resets
):
    with closing_server(handshake and platform.tls, reads, resets) as port:
        url = f"{scheme}://127.0.0.1:{port}"
        with pytest.raises(CustodyAway, match=r"does not answer \(Connection reset by peer\)"):
            send_http_request("KMS", "a setting", "POST", url, {}, body, platform.context("kafka"))


@pytest.mark.parametrize(
    "rest", [b"Cont", b"Content-Length: 9\r\n\r\n{}", b"Transfer-Encoding: chunked\r\n\r\n9\r\n{}"]
)
def test_truncated_http_response_is_reported_as_unavailable(rest, resets):
    with (
        closing_server(None, True, resets, b"HTTP/1.1 200 OK\r\n" + rest) as port,
        pytest.raises(CustodyAway, match=r"does not answer \(Connection reset by peer\)"),
    ):
        send_http_request("Vault", "a setting", "GET", f"http://127.0.0.1:{port}", {})


@with_body
def test_tls_alert_is_reported_even_if_sending_fails(platform, body, resets):
    anonymous = make_key_service_tls_context(Path(platform.ca_file).read_text(), "a setting")
    with closing_server(platform.tls, False, resets) as port:
        url = f"https://127.0.0.1:{port}"
        with pytest.raises(CustodyAway, match="ALERT_CERTIFICATE_REQUIRED"):
            send_http_request("Vault", "a setting", "POST", url, {}, body, anonymous)


def test_truncated_kmip_response_is_reported_as_unavailable(platform, resets):
    with closing_server(platform.tls, True, resets, b"\x42\x00") as port:
        client = KmipClient([("127.0.0.1", port)], lambda: platform.context("kafka"))
        with pytest.raises(KmipUnavailableError, match="in the middle of its response"):
            client.locate_by_name("key")


@with_reads
@pytest.mark.parametrize("handshake", [False, True])
def test_closed_kmip_connection_always_gives_the_same_error(platform, handshake, reads, resets):
    with closing_server(handshake and platform.tls, reads, resets) as port:
        client = KmipClient([("127.0.0.1", port)], lambda: platform.context("kafka"))
        with pytest.raises(KmipUnavailableError, match=r"closes the connection \(if it always"):
            client.locate_by_name("key")
