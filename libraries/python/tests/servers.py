"""HTTP servers on the loopback interface that answer as key services do."""

from __future__ import annotations

import json
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

Answer = tuple[int, Any]
Headers = dict[str, str]


@contextmanager
def serving(
    answer: Callable[[str, Headers, Any], Answer],
    tls: ssl.SSLContext | None = None,
    read: Callable[[bytes], Any] = json.loads,
    listen: tuple[str, int] = ("127.0.0.1", 0),
) -> Iterator[str]:
    """Serve HTTP, and yield the address. *answer* gets each request's path, headers and body."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            status, content = answer(self.path, dict(self.headers), read(body) if body else None)
            data = content if isinstance(content, bytes) else json.dumps(content).encode()
            self.send_response(status)
            if status in {302, 307}:
                self.send_header("Location", content["to"])
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        do_GET = do_POST

        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(listen, Handler)
    server.handle_error = lambda *_: None  # type: ignore[method-assign]
    if tls:
        server.socket = tls.wrap_socket(
            server.socket, server_side=True, do_handshake_on_connect=False
        )
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield f"http{'s' if tls else ''}://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def certificate(folder: Path, address: str) -> Path:
    """Write a file with the certificate of an IP address, its key and its CA.

    The CA has no key usage, like those of Debian's `openssl req -x509`.
    """
    authority, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    is_authority = x509.BasicConstraints(ca=True, path_length=None)
    is_server = x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))])
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    now = datetime.now(UTC)
    for name, public, extension in (
        ("vault", key.public_key(), is_server),
        ("authority", authority.public_key(), is_authority),
    ):
        made = (
            x509.CertificateBuilder()
            .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]))
            .issuer_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "authority")]))
            .public_key(public)
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - timedelta(days=1))
            .not_valid_after(now + timedelta(days=1))
            .add_extension(extension, critical=True)
            .sign(authority, hashes.SHA256())
        )
        pem += made.public_bytes(Encoding.PEM)
    file = folder / f"{address}.pem"
    file.write_bytes(pem)
    return file


@dataclass
class Transit:
    """A fake transit engine that encrypts nothing, for tests of the connection."""

    tokens: list[str] = field(default_factory=list)

    def __call__(self, path: str, headers: Headers, body: Any) -> Answer:
        self.tokens.append(headers["X-Vault-Token"])
        if body is None:
            return 200, {"data": {"ttl": 0, "expire_time": None}}
        if "/encrypt/" in path:
            return 200, {"data": {"ciphertext": f"vault:v1:{body['plaintext']}"}}
        return 200, {"data": {"plaintext": body["ciphertext"].removeprefix("vault:v1:")}}
