"""Tries to get an answer from ports, as a peer in the lab's network. Standard library only.

Reads a JSON list of attempts from standard input and prints, for each, ``answered``, ``open`` (the
connection was accepted and stays, the protocol says nothing first) or why it was refused.
"""

from __future__ import annotations

import json
import socket
import ssl
import struct
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

PATIENCE_S = 120.0  # for a busy server; one that refuses closes the connection
# ApiVersions v0, the one request that Kafka answers before authentication.
_KAFKA = struct.pack(">hhih", 18, 0, 7, 5) + b"probe"
_KAFKA = struct.pack(">i", len(_KAFKA)) + _KAFKA
# Five bytes are the least from which a server can tell that they are not TLS.
REQUESTS = {"kafka": _KAFKA, "zookeeper": b"ruok\n", "quorum": b"",
             "https": b"GET / HTTP/1.0\r\n\r\n"}  # fmt: skip
ANSWERS = {"kafka": b"\0\0\0\x07", "zookeeper": b"imok", "quorum": b"", "https": b" 200 OK"}


def context(attempt: dict[str, Any]) -> ssl.SSLContext:
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if attempt.get("legacy"):
        made.set_ciphers("ALL:@SECLEVEL=0")
        made.minimum_version = ssl.TLSVersion.TLSv1
        made.maximum_version = ssl.TLSVersion[attempt["legacy"]]
    if attempt.get("ca"):
        made.load_verify_locations(attempt["ca"])
    else:
        made.check_hostname, made.verify_mode = False, ssl.CERT_NONE
    if attempt.get("certificate"):
        made.load_cert_chain(attempt["certificate"], attempt.get("key"))
    return made


def probe(attempt: dict[str, Any]) -> str:
    request, answer = REQUESTS[attempt["protocol"]], ANSWERS[attempt["protocol"]]
    try:
        with socket.create_connection((attempt["address"], attempt["port"]), PATIENCE_S) as raw:
            patience_s = attempt.get("patience_s", PATIENCE_S)
            if attempt.get("plaintext"):
                raw.settimeout(patience_s)
                return _ask(raw, request or b"hello", answer or b"anything")
            with context(attempt).wrap_socket(raw, server_hostname=attempt["name"]) as secure:
                secure.settimeout(patience_s)  # after the handshake, which a busy server delays
                return _ask(secure, request, answer)
    except (OSError, ssl.SSLError) as error:
        return f"refused: {getattr(error, 'reason', '') or error}"


def _ask(connection: socket.socket, request: bytes, answer: bytes) -> str:
    if request:
        connection.sendall(request)
    received = b""
    try:
        while not answer or answer not in received:
            some = connection.recv(4096)
            if not some:
                return "refused: closed"
            received += some
    except TimeoutError:
        # A server that sends nothing has accepted the certificate unless it closes or alerts.
        return "refused: no answer" if answer else "open"
    return "answered"


def main() -> None:
    attempts = json.load(sys.stdin)
    with ThreadPoolExecutor(16) as pool:
        json.dump(list(pool.map(probe, attempts)), sys.stdout)


if __name__ == "__main__":
    main()
