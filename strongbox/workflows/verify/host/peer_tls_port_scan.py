"""Scans other hosts' ports for their certificates and for connections that they must reject.

Every attempt sends data at once and ends within seconds, so that no port is kept busy. Rejected
attempts appear in the scanned service's log.
"""

from __future__ import annotations

import re
import socket
import ssl
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

from strongbox.protocol.connection import in_memory_pem_path, make_tls_client_context
from strongbox.protocol.tls_hello import (
    ALL_GROUPS,
    CLASSICAL_GROUPS,
    HYBRID_GROUPS,
    build_client_hello,
    probe_key_exchange_group,
)
from strongbox.workflows.verify.host.port_scan_types import (
    NO_CA,
    Attempt,
    Handshake,
    OtherCaAttempt,
    PortScan,
    ScanTarget,
    UnreachablePort,
)

# Allows for a busy host. Others accept or reject a client at once.
SCAN_TIMEOUT_S = 20.0
# A ZooKeeper quorum port serves one connection at a time, and may wait for a silent one. These are
# the timeouts for its reaction to a connection, and for that connection's turn in the queue.
_TURN_S, _QUEUE_S = 15.0, 60.0
_GREETING_BYTES = 7  # of the eight that the server expects next
_ALERT, _HANDSHAKE = b"\x15", b"\x16"  # the first byte of a TLS record
# ApiVersions v0, the only request that Kafka answers before authentication.
_API_VERSIONS_REQUEST = struct.pack(">ihhih", 15, 18, 0, 7, 5) + b"probe"
# Metadata v0, which Kafka does not answer before SASL authentication.
_METADATA_REQUEST = struct.pack(">ihhih", 19, 3, 0, 7, 5) + b"probe" + b"\0\0\0\0"
_TEST_EXCHANGES = {
    "kafka": (_API_VERSIONS_REQUEST, b"\0\0\0\x07"),
    "kafka-login": (_METADATA_REQUEST, b"\0\0\0\x07"),
    "zookeeper": (b"ruok", b"imok"),
    "quorum": (b"", b""),
    "https": (b"GET /metrics HTTP/1.0\r\n\r\n", b"HTTP/1."),
}
# The response of a Go HTTPS server to plain HTTP, which reveals nothing else.
_WANTS_TLS = b"HTTP/1.0 400 "
_VERSIONS = {0x0300: "SSLv3", 0x0301: "TLSv1", 0x0302: "TLSv1.1", 0x0303: "TLSv1.2"}
# Java's cipher suites without forward secrecy or without authenticated encryption, whether or not
# they are disabled by default. Numbers: "TLS Cipher Suites" of
# https://www.iana.org/assignments/tls-parameters.
_WEAK = (
    0xC008, 0xC009, 0xC00A, 0xC012, 0xC013, 0xC014, 0xC023, 0xC024, 0xC027, 0xC028,  # ECDHE, CBC
    0x0013, 0x0016, 0x0032, 0x0033, 0x0038, 0x0039, 0x0040, 0x0067, 0x006A, 0x006B,  # DHE, CBC
    0x0005, 0x000A, 0x002F, 0x0035, 0x003C, 0x003D, 0x009C, 0x009D,  # RSA
    0xC004, 0xC005, 0xC00E, 0xC00F, 0xC025, 0xC026, 0xC029, 0xC02A,  # ECDH, CBC
    0xC02D, 0xC02E, 0xC031, 0xC032,  # ECDH, GCM
)  # fmt: skip
_STRONG = (0xC02B, 0xC02C, 0xC02F, 0xC030, 0xCCA8, 0xCCA9)


def _test_if_request_is_served(
    connection: socket.socket, protocol: str, is_sent: bool = False
) -> Attempt:
    """Send a harmless request in the port's protocol, and return whether the server let the client
    in, with the reason.

    :param is_sent: the caller has already sent the request.
    """
    request, expected = _TEST_EXCHANGES[protocol]
    connection.settimeout(SCAN_TIMEOUT_S if expected else _TURN_S)
    if request and not is_sent:
        connection.sendall(request)
    received = b""
    while not expected or expected not in received:
        try:
            chunk = connection.recv(4096)
        except socket.timeout:
            # A peer that never responds has accepted us if it neither closes nor sends an alert.
            return Attempt(None if expected else True, "no answer")
        if not chunk:
            # Any unexpected response counts as access, except a TLS alert to a plaintext request.
            return Attempt(received[:1] not in (b"", _ALERT), "closed")
        received += chunk
        if received.startswith(_WANTS_TLS):
            return Attempt(False, "wants TLS")
    return Attempt(True, "answered")


class PortUnreachableError(OSError):
    """No connection could be made. Not a ConnectionError, which here means a rejection."""


def _connect_to_target(target: ScanTarget) -> socket.socket:
    timeout_s = _QUEUE_S if target.protocol == "quorum" else SCAN_TIMEOUT_S
    try:
        return socket.create_connection((target.name, target.port), timeout_s)
    except OSError as error:
        raise PortUnreachableError(_describe_socket_error(error)) from None


def _describe_socket_error(error: Exception) -> str:
    description = getattr(error, "reason", None) or getattr(error, "strerror", None) or error
    return str(description)[:200]


def _is_tls_alert_or_disconnect(error: OSError) -> bool:
    closed = isinstance(error, (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError))
    return closed or "ALERT" in _describe_socket_error(error)


def attempt_tls_handshake(target: ScanTarget, using: ssl.SSLContext) -> Handshake | UnreachablePort:
    """Connect with TLS. Return what was negotiated, and whether access is granted."""
    handshake = None
    try:
        with (
            _connect_to_target(target) as raw,
            using.wrap_socket(raw, server_hostname=target.name) as secure,
        ):
            cipher, certificate = secure.cipher(), secure.getpeercert(True) or b""
            handshake = Handshake(
                None, "", secure.version(), cipher[0] if cipher else "", certificate
            )
            served = _test_if_request_is_served(secure, target.protocol)
            return replace(handshake, let_in=served.let_in, why=served.why)
    except OSError as error:
        reason = _describe_socket_error(error)
        if isinstance(error, PortUnreachableError):
            return UnreachablePort(reason)
        if handshake:
            is_rejected = _is_tls_alert_or_disconnect(error)
            return replace(handshake, let_in=False if is_rejected else None, why=reason)
        # Before TLS 1.3, a certificate is rejected during the handshake. Any other handshake
        # failure says nothing about certificates.
        refused = re.search(r"ALERT_.*(CERTIFICATE|UNKNOWN_CA)", reason)
        version = "" if isinstance(error, (ssl.SSLError, ConnectionError)) else None
        return Handshake(False if refused else None, reason, version)


def validate_port_certificate_chain(target: ScanTarget) -> str | None:
    """Validate the port's certificate chain as a client does.

    Return the reason for a rejection, "" if the chain is valid, or None if the connection failed.
    """
    try:
        tls_context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls_context.check_hostname = False  # another check compares the names
        tls_context.load_verify_locations(cadata=target.roots)
        with (
            _connect_to_target(target) as raw,
            tls_context.wrap_socket(raw, server_hostname=target.name),
        ):
            return ""
    except ssl.SSLCertVerificationError as error:
        return error.verify_message or "certificate verify failed"
    except OSError:
        return None


def attempt_plaintext_access(target: ScanTarget) -> Attempt:
    """Return whether the port serves a client without TLS, with the reason."""
    try:
        with _connect_to_target(target) as raw:
            if target.protocol == "quorum":
                return _try_plaintext_on_quorum_port(raw)
            if target.protocol == "zookeeper":
                # A server that expects TLS waits for more bytes than a four-letter command has.
                raw.sendall(b"ruok" + b"\n" * 12)
            return _test_if_request_is_served(
                raw, target.protocol, is_sent=target.protocol == "zookeeper"
            )
    except OSError as error:
        is_rejected = _is_tls_alert_or_disconnect(error)
        return Attempt(False if is_rejected else None, _describe_socket_error(error))


def _try_plaintext_on_quorum_port(raw: socket.socket) -> Attempt:
    """Test whether a quorum port accepts plaintext by slowly sending part of an election greeting.

    A complete greeting could take a member's place. A server that expects TLS closes at once. Any
    other waits for the rest, but for a silent peer no longer than for a follower, so it is sent a
    byte at intervals.
    """
    raw.sendall(struct.pack(">q", -65536))
    raw.settimeout(_TURN_S / _GREETING_BYTES)
    for _ in range(_GREETING_BYTES):
        try:
            return Attempt(bool(raw.recv(1)), "closed")
        except socket.timeout:
            raw.sendall(b"\0")
    return Attempt(True, "waits for more")


def offer_client_hello(
    target: ScanTarget, version: int, ciphers: tuple[int, ...], closed: str | None = ""
) -> str | None:
    """Send a ClientHello and return the TLS version negotiated: "" if rejected, None if unclear.

    :param closed: the result if the peer closes the connection without an alert.
    """
    answer = b""
    try:
        with _connect_to_target(target) as raw:
            raw.sendall(build_client_hello(version, ciphers, target.name))
            while len(answer) < 11 and answer[:1] != _ALERT and (chunk := raw.recv(4096)):
                answer += chunk
    except OSError as error:
        return closed if _is_tls_alert_or_disconnect(error) else None
    if answer[:1] in (b"", _ALERT):
        return "" if answer else closed
    if len(answer) < 11 or answer[:1] != _HANDSHAKE or answer[5] != 2:
        return None
    (agreed,) = struct.unpack(">H", answer[9:11])
    return _VERSIONS.get(agreed, hex(agreed))


def _negotiate_key_exchange_group(target: ScanTarget, groups: tuple[int, ...]) -> str | None:
    """Return the key exchange group that the port selects from `groups`; None on a socket error."""
    try:
        with _connect_to_target(target) as raw:
            return probe_key_exchange_group(raw, target.name, groups)
    except OSError:
        return None


def negotiate_preferred_group(target: ScanTarget) -> str:
    """Return the key exchange group that the port selects when offered all; empty if it
    names none.
    """
    return _negotiate_key_exchange_group(target, tuple(ALL_GROUPS)) or ""


def try_classical_key_exchange(target: ScanTarget) -> str | None:
    """Test whether a port accepts a client without post-quantum (hybrid) key exchange. Return the
    TLS 1.3 group, or the older TLS version, that it negotiates.

    The result is empty if the port rejects both the TLS 1.3 and the TLS 1.2 ClientHello with an
    alert, and None if that is unclear.
    """
    if group := _negotiate_key_exchange_group(target, tuple(CLASSICAL_GROUPS)):
        return group
    version = offer_client_hello(target, 0x0303, (*_STRONG, *_WEAK), closed=None)
    return version or (None if None in (group, version) else "")


def make_self_signed_context() -> ssl.SSLContext:
    """Return a TLS client context that presents a new self-signed certificate."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=stranger "
        "-keyout /dev/stdout"
    )
    tls_context = make_tls_client_context()
    pem = subprocess.run(command.split(), capture_output=True, check=True, timeout=SCAN_TIMEOUT_S)
    with in_memory_pem_path(pem.stdout) as path:
        tls_context.load_cert_chain(path)
    return tls_context


def scan_target(
    target: ScanTarget, contexts: dict[str, ssl.SSLContext]
) -> PortScan | UnreachablePort:
    """Try a TLS handshake with one port, without a client certificate; return the results by test.

    As *target* requests, also validate the port's chain, find its key exchange group, and test
    whether it accepts plaintext, old TLS versions, weak ciphers or another CA's certificate.

    :param contexts: TLS client contexts by the CA of their certificate; "" has no certificate.
    """
    handshake = attempt_tls_handshake(target, contexts[""])
    if isinstance(handshake, UnreachablePort):
        return handshake
    untrusted = validate_port_certificate_chain(target) if target.roots else None
    if not target.refusals:
        return PortScan(handshake, untrusted)
    plain = attempt_plaintext_access(target) if target.plaintext else None
    old = offer_client_hello(target, 0x0303 if target.only_13 else 0x0302, (*_STRONG, *_WEAK))
    # For a port with only TLS 1.3, the old ClientHello has already offered the weak ciphers, so its
    # rejection or timeout counts for both tests.
    weak = old if target.only_13 and not old else offer_client_hello(target, 0x0303, _WEAK)
    group = negotiate_preferred_group(target)
    classical = try_classical_key_exchange(target) if group in HYBRID_GROUPS.values() else None
    return PortScan(
        met=handshake,
        untrusted=untrusted,
        plain=plain,
        other=_attempt_with_other_ca(target, contexts),
        sent_hellos=True,
        old=old,
        weak=weak,
        group=group,
        classical=classical,
    )


def _attempt_with_other_ca(
    target: ScanTarget, contexts: dict[str, ssl.SSLContext]
) -> OtherCaAttempt | None:
    ca_name = next((name for name in contexts if name not in ("", target.ca_name)), None)
    if ca_name is None:
        return None
    attempt = attempt_tls_handshake(target, contexts[ca_name])
    if isinstance(attempt, UnreachablePort):
        return OtherCaAttempt(None, attempt.absent, ca_name)
    return OtherCaAttempt(attempt.let_in, attempt.why, ca_name)


def scan_peer_ports(
    identities: dict[str, tuple[str, str]], targets: list[ScanTarget]
) -> list[PortScan | UnreachablePort]:
    """Scan the ports, and return their results in the same order.

    :param identities: the paths of this host's keystores and of their password files, by CA.
    """
    contexts = {"": make_tls_client_context()}
    for ca_name, identity in identities.items():
        # If no host can present a certificate, the port's check reports that.
        with suppress(OSError):
            contexts[ca_name] = make_tls_client_context(*identity)
    if len(contexts) < 3:  # ports of the only CA would get no certificate from another one
        with suppress(OSError, subprocess.SubprocessError):
            contexts[NO_CA] = make_self_signed_context()
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(lambda target: scan_target(target, contexts), targets))
