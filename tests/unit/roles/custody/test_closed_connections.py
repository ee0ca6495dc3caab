"""A key service that closes connections gives one message, however the client notices it.

A load balancer without a backend does this. The boot unlock service logs each new message.
"""

import socket
import struct
import threading
from contextlib import contextmanager, suppress

import pytest

from strongbox.roles.custody.https import send_http_request
from strongbox.roles.custody.kmip.wire import KmipClient, KmipUnavailableError
from strongbox.roles.custody.protocol import CustodyAway
from tests.kmip import Platform
from tests.speed import HANGS_S


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with Platform(tmp_path_factory.mktemp("kmip")) as made:
        yield made


@contextmanager
def closing_server(tls, reads, resets):
    """Yield the port of a server that closes its one connection without a response."""

    def serve():
        connection, _ = listener.accept()
        connection.settimeout(HANGS_S)
        if resets:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("2i", 1, 0))
        if tls:
            connection = tls.wrap_socket(connection, server_side=True)
        with connection, suppress(OSError):
            if reads:
                connection.recv(65536)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(HANGS_S)
        thread = threading.Thread(target=serve)
        thread.start()
        yield listener.getsockname()[1]
        thread.join()


pytestmark = [
    pytest.mark.parametrize("reads", [False, True], ids=["at once", "after reading"]),
    pytest.mark.parametrize("resets", [False, True], ids=["FIN", "RST"]),
]


@pytest.mark.parametrize("body", [None, bytes(1 << 24)], ids=["sent", "still sending"])
@pytest.mark.parametrize(
    ("scheme", "handshake"), [("http", False), ("https", False), ("https", True)]
)
def test_http(platform, scheme, handshake, body, reads, resets):
    with closing_server(handshake and platform.tls, reads, resets) as port:
        url = f"{scheme}://127.0.0.1:{port}"
        with pytest.raises(CustodyAway, match=r"does not answer \(Connection reset by peer\)"):
            send_http_request("KMS", "a setting", "POST", url, {}, body, platform.context("kafka"))


@pytest.mark.parametrize("handshake", [False, True])
def test_kmip(platform, handshake, reads, resets):
    with closing_server(handshake and platform.tls, reads, resets) as port:
        client = KmipClient([("127.0.0.1", port)], lambda: platform.context("kafka"))
        with pytest.raises(KmipUnavailableError, match=r"closes the connection \(if it always"):
            client.locate_by_name("key")
