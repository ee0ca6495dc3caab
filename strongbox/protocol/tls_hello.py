"""Builds and reads TLS hello messages, to learn which key exchange a server or a client has.

No key is exchanged, so this works with any OpenSSL. It runs on hosts and in a bundle's check.py
(see `engine.bundler`): Python 3.8's standard library only.
"""

from __future__ import annotations

import os
import socket
import struct

#: From "TLS Supported Groups" of https://www.iana.org/assignments/tls-parameters, the best first.
#: HybridTls.java has the same three.
HYBRID_GROUPS = {
    0x11EC: "X25519MLKEM768", 0x11EB: "SecP256r1MLKEM768", 0x11ED: "SecP384r1MLKEM1024",
}  # fmt: skip
CLASSICAL_GROUPS = {
    0x001D: "x25519", 0x0017: "secp256r1", 0x0018: "secp384r1", 0x0019: "secp521r1",
    0x001E: "x448", 0x001F: "brainpoolP256r1tls13", 0x0020: "brainpoolP384r1tls13",
    0x0021: "brainpoolP512r1tls13", 0x0100: "ffdhe2048", 0x0101: "ffdhe3072", 0x0102: "ffdhe4096",
    0x0103: "ffdhe6144", 0x0104: "ffdhe8192",
}  # fmt: skip
ALL_GROUPS = {**HYBRID_GROUPS, **CLASSICAL_GROUPS}
_TLS13_SUITES = (0x1302, 0x1301, 0x1303)
_SUPPORTED_GROUPS, _SUPPORTED_VERSIONS, _KEY_SHARE_EXTENSION = 10, 43, 51
_ALERT_RECORD, _HANDSHAKE_RECORD = 21, 22
_CLIENT_HELLO, _SERVER_HELLO = 1, 2
_SESSION_ID_AT = 43  # after the headers of record and message, the version and the random


def build_client_hello(
    version: int,
    ciphers: tuple[int, ...],
    name: str,
    groups: tuple[int, ...] = (23, 24),  # secp256r1, secp384r1
    more: tuple[tuple[int, bytes], ...] = (),
) -> bytes:
    """Return a TLS ClientHello record (RFC 5246) that offers *version* as its highest protocol
    version.

    :param more: additional TLS extensions, as pairs of type number and content.
    """
    host = name.encode()
    extensions = b"".join(
        struct.pack(">HH", kind, len(body)) + body
        for kind, body in (
            (0, struct.pack(">HBH", len(host) + 3, 0, len(host)) + host),
            (_SUPPORTED_GROUPS, struct.pack(f">H{len(groups)}H", 2 * len(groups), *groups)),
            (11, b"\1\0"),
            (13, struct.pack(">H5H", 10, 0x0403, 0x0804, 0x0401, 0x0203, 0x0201)),
            *more,
        )
    )
    body = struct.pack(">H", version) + os.urandom(32) + b"\0"
    body += struct.pack(f">H{len(ciphers)}H", 2 * len(ciphers), *ciphers) + b"\1\0"
    body += struct.pack(">H", len(extensions)) + extensions
    message = b"\1" + struct.pack(">I", len(body))[1:] + body
    return b"\x16\x03\x01" + struct.pack(">H", len(message)) + message


def read_tls_record(connection: socket.socket) -> bytes:
    """Return the next TLS record, or as much as came before the peer closed the connection."""
    record = b""
    while len(record) < 5 + int.from_bytes(record[3:5], "big"):
        if not (chunk := connection.recv(4096)):
            break
        record += chunk
    return record


def probe_key_exchange_group(
    connection: socket.socket, name: str, groups: tuple[int, ...]
) -> str | None:
    """Return the key exchange group that a TLS server selects from *groups*.

    The result is empty if the server refuses them all, and None if its reply is inconclusive. A TLS
    1.3 ClientHello without a key share makes the server name the group in a HelloRetryRequest (RFC
    8446, 4.2.8). Only an alert is a refusal: a server at its connection limit, or a proxy, closes
    the connection whatever it is offered.

    :raises OSError: if the connection fails.
    """
    extensions = ((_SUPPORTED_VERSIONS, b"\2\3\4"), (_KEY_SHARE_EXTENSION, b"\0\0"))
    connection.sendall(build_client_hello(0x0303, _TLS13_SUITES, name, groups, extensions))
    record = read_tls_record(connection)
    if record and record[0] == _ALERT_RECORD:
        return ""
    share = _find_hello_extension(record, _SERVER_HELLO, _KEY_SHARE_EXTENSION)
    if len(share) < 2:
        return None
    group = int.from_bytes(share[:2], "big")
    return ALL_GROUPS.get(group, hex(group))


def offers_hybrid_key_exchange(client_hello: bytes) -> bool:
    """Whether a ClientHello offers a hybrid group."""
    listed = _find_hello_extension(client_hello, _CLIENT_HELLO, _SUPPORTED_GROUPS)
    groups = (int.from_bytes(listed[at : at + 2], "big") for at in range(2, len(listed), 2))
    return any(group in HYBRID_GROUPS for group in groups)


def _find_hello_extension(record: bytes, message: int, wanted: int) -> bytes:
    """Return the content of an extension in a TLS hello; empty for another message, or if it is
    absent.
    """
    try:
        if record[0] != _HANDSHAKE_RECORD or record[5] != message:
            return b""
        at = _SESSION_ID_AT + 1 + record[_SESSION_ID_AT]
        if message == _CLIENT_HELLO:  # lists of cipher suites and of compression methods
            at += 2 + struct.unpack_from(">H", record, at)[0]
            at += 1 + record[at]
        else:  # one of each
            at += 3
        at, end = at + 2, at + 2 + struct.unpack_from(">H", record, at)[0]
        while at < end:
            kind, size = struct.unpack_from(">HH", record, at)
            if kind == wanted:
                return record[at + 4 : at + 4 + size]
            at += 4 + size
    except (IndexError, struct.error):
        pass
    return b""
