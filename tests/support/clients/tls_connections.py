"""Connections to a Kafka port that show whether an open, a resumed and a new one are served."""

import socket
import ssl
import struct

from tests.support.execution.speed import HANGS_S

ALL = {"open", "resumed", "new"}
# Kafka's three network threads take connections in turns, and each resumes only its own sessions.
_ATTEMPTS = 4
_API_VERSIONS = struct.pack(">ihhih", 11, 18, 0, 1, 1) + b"t"
# Before a SASL login, Kafka answers ApiVersions only once.
_SASL_HANDSHAKE = struct.pack(">ihhihh", 25, 17, 1, 2, 0, 13) + b"SCRAM-SHA-512"


def _is_answered(connection, request=_API_VERSIONS):
    try:
        connection.sendall(request)
        with connection.makefile("rb") as reply:
            return bool(reply.read(int.from_bytes(reply.read(4))))
    except ssl.SSLError, ConnectionError:
        return False


class TlsClient:
    def __init__(self, address, keystore, version=ssl.TLSVersion.TLSv1_3, dial=None):
        self.address, self.dial = address, dial or socket.create_connection
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        self.tls.maximum_version = version
        self.tls.load_cert_chain(keystore)

    def _connect(self, session=None):
        return self.tls.wrap_socket(self.dial(self.address, HANGS_S), session=session)

    def can_connect(self, session=None):
        try:
            with self._connect(session) as connection:
                return _is_answered(connection)
        except ssl.SSLError, ConnectionResetError, BrokenPipeError:
            return False


class HeldConnection(TlsClient):
    """An open connection with a certificate, and a session that the server is known to resume."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        with self._connect() as first:
            assert _is_answered(first)
            for _ in range(10 * _ATTEMPTS):
                self.open = self._connect(first.session)
                assert _is_answered(self.open)
                if self.open.session_reused:
                    break
                self.open.close()
            else:
                raise AssertionError("the server resumes no session")
        self.session = self.open.session

    def close_and_list_served(self):
        """Return the members of `ALL` on which a request is answered."""
        with self.open:
            served = {
                "resumed": any(self.can_connect(self.session) for _ in range(_ATTEMPTS)),
                "new": self.can_connect(),
                "open": _is_answered(self.open, _SASL_HANDSHAKE),
            }
        return {kind for kind in ALL if served[kind]}
