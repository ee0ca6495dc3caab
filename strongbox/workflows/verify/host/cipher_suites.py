"""Lists the TLS versions, cipher suites and key exchange groups that ports accept.

Each ClientHello offers only the options that the server has not chosen yet, until the server
rejects one. No handshake is completed, so neither a certificate nor a recent OpenSSL is needed.

A port with S suites and G groups of TLS 1.3 takes S + G + 3 connections, and each older version two
more than it has suites. Each host scans only its own ports, so the total grows linearly.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import NamedTuple

from strongbox.protocol.tls_hello import (
    ALL_GROUPS,
    CLASSICAL_GROUPS,
    build_client_hello,
    read_tls_record,
)

# Numbers and names: https://www.iana.org/assignments/tls-parameters.
SUITES_13 = {
    0x1301: "TLS_AES_128_GCM_SHA256",
    0x1302: "TLS_AES_256_GCM_SHA384",
    0x1303: "TLS_CHACHA20_POLY1305_SHA256",
    0x1304: "TLS_AES_128_CCM_SHA256",
    0x1305: "TLS_AES_128_CCM_8_SHA256",
}
SUITES_12 = {
    0xC02B: "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    0xC02C: "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    0xCCA9: "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    0xC02F: "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    0xC030: "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    0xCCA8: "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
    0x009E: "TLS_DHE_RSA_WITH_AES_128_GCM_SHA256",
    0x009F: "TLS_DHE_RSA_WITH_AES_256_GCM_SHA384",
    0xCCAA: "TLS_DHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
    # Without forward secrecy or without authenticated encryption.
    0xC008: "TLS_ECDHE_ECDSA_WITH_3DES_EDE_CBC_SHA",
    0xC009: "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    0xC00A: "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    0xC012: "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    0xC013: "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    0xC014: "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    0xC023: "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    0xC024: "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA384",
    0xC027: "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    0xC028: "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384",
    0x0013: "TLS_DHE_DSS_WITH_3DES_EDE_CBC_SHA",
    0x0016: "TLS_DHE_RSA_WITH_3DES_EDE_CBC_SHA",
    0x0032: "TLS_DHE_DSS_WITH_AES_128_CBC_SHA",
    0x0033: "TLS_DHE_RSA_WITH_AES_128_CBC_SHA",
    0x0038: "TLS_DHE_DSS_WITH_AES_256_CBC_SHA",
    0x0039: "TLS_DHE_RSA_WITH_AES_256_CBC_SHA",
    0x0040: "TLS_DHE_DSS_WITH_AES_128_CBC_SHA256",
    0x0067: "TLS_DHE_RSA_WITH_AES_128_CBC_SHA256",
    0x006A: "TLS_DHE_DSS_WITH_AES_256_CBC_SHA256",
    0x006B: "TLS_DHE_RSA_WITH_AES_256_CBC_SHA256",
    0x0005: "TLS_RSA_WITH_RC4_128_SHA",
    0x000A: "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    0x002F: "TLS_RSA_WITH_AES_128_CBC_SHA",
    0x0035: "TLS_RSA_WITH_AES_256_CBC_SHA",
    0x003C: "TLS_RSA_WITH_AES_128_CBC_SHA256",
    0x003D: "TLS_RSA_WITH_AES_256_CBC_SHA256",
    0x009C: "TLS_RSA_WITH_AES_128_GCM_SHA256",
    0x009D: "TLS_RSA_WITH_AES_256_GCM_SHA384",
    0xC004: "TLS_ECDH_ECDSA_WITH_AES_128_CBC_SHA",
    0xC005: "TLS_ECDH_ECDSA_WITH_AES_256_CBC_SHA",
    0xC00E: "TLS_ECDH_RSA_WITH_AES_128_CBC_SHA",
    0xC00F: "TLS_ECDH_RSA_WITH_AES_256_CBC_SHA",
    0xC025: "TLS_ECDH_ECDSA_WITH_AES_128_CBC_SHA256",
    0xC026: "TLS_ECDH_ECDSA_WITH_AES_256_CBC_SHA384",
    0xC029: "TLS_ECDH_RSA_WITH_AES_128_CBC_SHA256",
    0xC02A: "TLS_ECDH_RSA_WITH_AES_256_CBC_SHA384",
    0xC02D: "TLS_ECDH_ECDSA_WITH_AES_128_GCM_SHA256",
    0xC02E: "TLS_ECDH_ECDSA_WITH_AES_256_GCM_SHA384",
    0xC031: "TLS_ECDH_RSA_WITH_AES_128_GCM_SHA256",
    0xC032: "TLS_ECDH_RSA_WITH_AES_256_GCM_SHA384",
}
_OLDER_VERSIONS = {0x0303: "1.2", 0x0302: "1.1", 0x0301: "1.0"}
# signature_algorithms_cert, so that a chain of an external CA is no reason for a refusal.
_ANY_CHAIN = (
    50,
    struct.pack(">H9H", 18, 0x0403, 0x0503, 0x0603, 0x0401, 0x0501, 0x0601, 0x0804, 0x0805, 0x0806),
)
# supported_versions, and an empty key_share: the server names the group it wants (RFC 8446, 4.2.8).
_TLS_13 = ((43, b"\2\3\4"), (51, b"\0\0"))
_ALERT = b"\x15"
# A ZooKeeper quorum port serves one connection at a time.
_TIMEOUT_S, _QUORUM_TIMEOUT_S = 20.0, 60.0


@dataclass(frozen=True)
class LocalPort:
    """One of the host's own ports, with the host's name and the port's protocol."""

    name: str
    port: int
    protocol: str


@dataclass(frozen=True)
class VersionSupport:
    """The cipher suites that a port accepts with one TLS version, and for TLS 1.3 the groups."""

    suites: list[str]
    groups: list[str]


@dataclass(frozen=True)
class TlsSupport:
    """What a port accepts, by TLS version.

    :param absent: why no connection could be made.
    :param error: why the port could not be enumerated otherwise.
    """

    versions: dict[str, VersionSupport]
    absent: str = ""
    error: str = ""


class NoConnectionError(OSError):
    """No TCP connection to the port could be made."""


class ServerHello(NamedTuple):
    """The TLS version, cipher suite and key exchange group that a server chose."""

    version: int
    suite: int
    group: int


class ClientHelloSender:
    """Sends ClientHellos to one port, each on a new connection."""

    def __init__(self, target: LocalPort) -> None:
        self.name = target.name
        self._address = (target.name, target.port)
        self._timeout = _QUORUM_TIMEOUT_S if target.protocol == "quorum" else _TIMEOUT_S
        self._last_accepted = b""

    def request_server_hello(self, hello: bytes) -> ServerHello | None:
        """Send a ClientHello and return the server's choices, or None if the server rejects it.

        A server also closes without an alert when it is at a connection limit or is stopping. That
        counts as a rejection only if it happens twice, around a ClientHello that is still accepted.

        :raises OSError, ValueError: if the server neither accepts nor rejects the ClientHello.
        """
        if not (record := self._send_hello(hello)):
            if self._last_accepted and self._send_hello(self._last_accepted)[:1] in (b"", _ALERT):
                raise ValueError("it stopped answering: check its connection limits and run again")
            record = self._send_hello(hello)
        if record[:1] in (b"", _ALERT):
            return None
        self._last_accepted = hello
        try:
            return _parse_server_hello(record)
        except (IndexError, struct.error):
            raise ValueError("its ServerHello is truncated") from None

    def _send_hello(self, hello: bytes) -> bytes:
        """Send a ClientHello and return the first TLS record received; empty if the
        server closes.
        """
        try:
            connection = socket.create_connection(self._address, self._timeout)
        except OSError as error:
            raise NoConnectionError(error.strerror or str(error)) from None
        with connection:
            try:
                connection.sendall(hello)
                return read_tls_record(connection)
            except ConnectionError:
                return b""


def _parse_server_hello(record: bytes) -> ServerHello:
    if record[0] != 0x16 or record[5] != 2:
        raise ValueError("it does not answer with TLS")
    body = record[9 : 9 + int.from_bytes(record[6:9], "big")]
    offset = 35 + body[34]  # after the version, the random bytes and the session ID
    (version,), (suite,) = struct.unpack_from(">H", body), struct.unpack_from(">H", body, offset)
    offset += 5  # the suite, the compression method and the length of the extensions
    group = 0
    while offset < len(body):
        kind, size = struct.unpack_from(">HH", body, offset)
        if kind == 51:
            (group,) = struct.unpack_from(">H", body, offset + 4)
        offset += 4 + size
    return ServerHello(version, suite, group)


def _enumerate_accepted_tls_offers(
    offers: Iterable[int], choose: Callable[[tuple[int, ...]], int | None]
) -> list[int]:
    """Return the offers that a server accepts, by removing each one it chooses and offering the
    rest.
    """
    remaining, chosen = list(offers), []
    while remaining and (choice := choose(tuple(remaining))) is not None:
        if choice not in remaining:
            raise ValueError(f"it chose 0x{choice:04X}, which was not offered")
        remaining.remove(choice)
        chosen.append(choice)
    return sorted(chosen)


def _enumerate_tls_13(port: ClientHelloSender) -> VersionSupport:
    """Return the cipher suites and key exchange groups that a port accepts with TLS 1.3."""
    names = ALL_GROUPS

    def offer(suites: Iterable[int], groups: Iterable[int]) -> ServerHello | None:
        hello = build_client_hello(
            0x0303, (*suites,), port.name, (*groups,), (*_TLS_13, _ANY_CHAIN)
        )
        return port.request_server_hello(hello)

    suites = _enumerate_accepted_tls_offers(
        SUITES_13, lambda some: it.suite if (it := offer(some, names)) else None
    )
    groups = _enumerate_accepted_tls_offers(
        names if suites else (), lambda some: it.group if (it := offer(suites, some)) else None
    )
    if suites and not groups:
        raise ValueError("it stopped answering")
    return VersionSupport([SUITES_13[it] for it in suites], [names[it] for it in groups])


def _enumerate_older_tls(port: ClientHelloSender) -> dict[str, VersionSupport]:
    """Return the cipher suites that a port accepts with each TLS version before 1.3.

    A server answers with its newest version up to the offered one, so the next offer is the version
    below its answer.
    """
    all_suites = (*SUITES_12,)

    def offer(version: int, suites: tuple[int, ...]) -> ServerHello | None:
        hello = build_client_hello(version, suites, port.name, (*CLASSICAL_GROUPS,), (_ANY_CHAIN,))
        return port.request_server_hello(hello)

    def accepted_suites(version: int) -> list[int]:
        return _enumerate_accepted_tls_offers(
            all_suites,
            lambda some: it.suite if (it := offer(version, some)) and it[0] == version else None,
        )

    by_version, newest = {}, max(_OLDER_VERSIONS)
    while newest in _OLDER_VERSIONS and (first := offer(newest, all_suites)):
        if first.version > newest or first.version not in _OLDER_VERSIONS:
            raise ValueError(f"it answers with the version 0x{first.version:04X}")
        names = [SUITES_12[it] for it in accepted_suites(first.version)]
        by_version[_OLDER_VERSIONS[first.version]] = VersionSupport(names, [])
        newest = first.version - 1
    return by_version


def enumerate_tls_support(target: LocalPort) -> TlsSupport:
    """Return the TLS versions, suites and groups that a port accepts, or why the scan failed."""
    port = ClientHelloSender(target)
    try:
        versions = {"1.3": _enumerate_tls_13(port), **_enumerate_older_tls(port)}
    except NoConnectionError as error:
        return TlsSupport({}, absent=str(error))
    except (OSError, ValueError) as error:
        return TlsSupport({}, error=str(error)[:200])
    accepted = {name: item for name, item in versions.items() if item.suites}
    return TlsSupport(accepted, error="" if accepted else "it refused every ClientHello")


def enumerate_local_ports(ports: list[LocalPort]) -> list[TlsSupport]:
    """Return what each port accepts, in the same order."""
    with ThreadPoolExecutor(8) as workers:
        return [*workers.map(enumerate_tls_support, ports)]
