"""Asks ports for what they must refuse, and who they are; prints one line of JSON.

Runs on hosts, as root: ``python3 -I -c THIS``, see `roles.common.programs`. The question is JSON on
standard input, see `roles.evidence.facts.ports`. Every attempt says something at once and ends
within seconds, so that no port is kept busy; what is refused shows in the asked service's log.

For each port: ``met`` (whom a stranger without a certificate meets, and whether it is let in) and,
where it was asked for, ``plain`` (the same without TLS), ``other`` (with a certificate of another
authority), ``old`` and ``weak`` (the version that was agreed to with an old greeting, and with weak
ciphers only; empty when it was refused). With the roots of an external CA, also ``untrusted``: why
the presented chain does not lead to them, empty when it does.
``group`` is the key exchange that the port prefers. If that is a hybrid one, ``classical`` is what
it agrees to without one.

A refusal is an alert or a connection that was closed after something was said. Where neither a
refusal nor a welcome showed, such as with a host that is too busy to answer, there is None.
"""

from __future__ import annotations

import base64
import json
import re
import socket
import ssl
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from strongbox.roles.common.client_hello import (
    ALL_GROUPS,
    CLASSICAL_GROUPS,
    HYBRID_GROUPS,
    selected_group,
)
from strongbox.roles.common.client_hello import greeting as greeting
from strongbox.roles.common.peer import context, in_memory

# Of a host that is busy; the others say at once what they think of a stranger.
PATIENCE_S = 20.0
# A member of the quorum takes one connection after the other, and may wait for one that is silent:
# what it thinks of one, and when that one's turn comes.
_TURN_S, _QUEUE_S = 15.0, 60.0
_GREETING_BYTES = 7  # of the eight that come next
_ALERT, _HANDSHAKE = b"\x15", b"\x16"  # how a record of TLS begins
# ApiVersions v0, the one request that Kafka answers before it knows who is asking.
_KAFKA = struct.pack(">ihhih", 15, 18, 0, 7, 5) + b"probe"
# Metadata v0, which it answers to nobody who has yet to log in.
_TOPICS = struct.pack(">ihhih", 19, 3, 0, 7, 5) + b"probe" + b"\0\0\0\0"
_QUESTIONS = {
    "kafka": (_KAFKA, b"\0\0\0\x07"),
    "kafka-login": (_TOPICS, b"\0\0\0\x07"),
    "zookeeper": (b"ruok", b"imok"),
    "quorum": (b"", b""),
    "https": (b"GET /metrics HTTP/1.0\r\n\r\n", b"HTTP/1."),
}
# How an HTTPS port of Go's answers plain HTTP, and says no more than that.
_WANTS_TLS = b"HTTP/1.0 400 "
_VERSIONS = {0x0300: "SSLv3", 0x0301: "TLSv1", 0x0302: "TLSv1.1", 0x0303: "TLSv1.2"}
# What Java has without forward secrecy or without authenticated encryption, disabled by default or
# not. Numbers: "TLS Cipher Suites" of https://www.iana.org/assignments/tls-parameters.
_WEAK = (
    0xC008, 0xC009, 0xC00A, 0xC012, 0xC013, 0xC014, 0xC023, 0xC024, 0xC027, 0xC028,  # ECDHE, CBC
    0x0013, 0x0016, 0x0032, 0x0033, 0x0038, 0x0039, 0x0040, 0x0067, 0x006A, 0x006B,  # DHE, CBC
    0x0005, 0x000A, 0x002F, 0x0035, 0x003C, 0x003D, 0x009C, 0x009D,  # RSA
    0xC004, 0xC005, 0xC00E, 0xC00F, 0xC025, 0xC026, 0xC029, 0xC02A,  # ECDH, CBC
    0xC02D, 0xC02E, 0xC031, 0xC032,  # ECDH, GCM
)  # fmt: skip
_STRONG = (0xC02B, 0xC02C, 0xC02F, 0xC030, 0xCCA8, 0xCCA9)


def _let_in(connection: socket.socket, protocol: str, asked: bool = False) -> dict[str, Any]:
    """Whether the peer answers."""
    question, answer = _QUESTIONS[protocol]
    connection.settimeout(PATIENCE_S if answer else _TURN_S)
    if question and not asked:
        connection.sendall(question)
    received = b""
    while not answer or answer not in received:
        try:
            some = connection.recv(4096)
        except socket.timeout:
            # One that only listens has accepted when it neither closes nor alerts.
            return {"let_in": None if answer else True, "why": "no answer"}
        if not some:
            # Other words than expected are an answer too; in plaintext, an alert is none.
            return {"let_in": received[:1] not in (b"", _ALERT), "why": "closed"}
        received += some
        if received.startswith(_WANTS_TLS):
            return {"let_in": False, "why": "wants TLS"}
    return {"let_in": True, "why": "answered"}


class Absent(OSError):
    """Nobody is there. No ConnectionError, which means that something was said and refused."""


def _connect(target: dict[str, Any]) -> socket.socket:
    patience = _QUEUE_S if target.get("protocol") == "quorum" else PATIENCE_S
    try:
        return socket.create_connection((target["name"], target["port"]), patience)
    except OSError as error:
        raise Absent(_reason(error)) from None


def _reason(error: Exception) -> str:
    words = getattr(error, "reason", None) or getattr(error, "strerror", None) or error
    return str(words)[:200]


def _is_refusal(error: OSError) -> bool:
    closed = isinstance(error, (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError))
    return closed or "ALERT" in _reason(error)


def shake(target: dict[str, Any], using: ssl.SSLContext) -> dict[str, Any]:
    """A handshake, whom it met, and whether that one lets us in.

    ``version`` is empty when the peer wants no such handshake, and missing when it said nothing.
    """
    met: dict[str, Any] = {}
    try:
        with (
            _connect(target) as raw,
            using.wrap_socket(raw, server_hostname=target["name"]) as secure,
        ):
            cipher = secure.cipher()
            met = {
                "version": secure.version(),
                "cipher": cipher[0] if cipher else "",
                "certificate": base64.b64encode(secure.getpeercert(True) or b"").decode(),
            }
            return met | _let_in(secure, target["protocol"])
    except OSError as error:
        why = _reason(error)
        if isinstance(error, Absent):
            return {"absent": why, "let_in": None, "why": why}
        if met:
            return met | {"let_in": False if _is_refusal(error) else None, "why": why}
        # Before TLS 1.3 a certificate is refused within the handshake. Whatever else ends that says
        # nothing of certificates.
        refused = re.search(r"ALERT_.*(CERTIFICATE|UNKNOWN_CA)", why)
        if isinstance(error, (ssl.SSLError, ConnectionError)):
            met = {"version": ""}
        return met | {"let_in": False if refused else None, "why": why}


def untrusted(target: dict[str, Any]) -> str | None:
    """Validate the port's chain as a client does. Returns the reason for a rejection, or ""."""
    try:
        using = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        using.check_hostname = False  # another check compares the names
        using.load_verify_locations(cadata=target["roots"])
        with _connect(target) as raw, using.wrap_socket(raw, server_hostname=target["name"]):
            return ""
    except ssl.SSLCertVerificationError as error:
        return error.verify_message or "certificate verify failed"
    except OSError:
        return None


def plain(target: dict[str, Any]) -> dict[str, Any]:
    try:
        with _connect(target) as raw:
            if target["protocol"] == "quorum":
                return _greet_slowly(raw)
            if target["protocol"] == "zookeeper":
                # Whoever expects TLS waits for more than the four letters of a question.
                raw.sendall(b"ruok" + b"\n" * 12)
            return _let_in(raw, target["protocol"], asked=target["protocol"] == "zookeeper")
    except OSError as error:
        return {"let_in": False if _is_refusal(error) else None, "why": _reason(error)}


def _greet_slowly(raw: socket.socket) -> dict[str, Any]:
    """The beginning of an election's greeting; a whole one could take a member's place.

    Whoever expects TLS closes at once. Whoever does not waits for the rest, but for a silent one
    no longer than for a follower, so it gets a byte now and then.
    """
    raw.sendall(struct.pack(">q", -65536))
    raw.settimeout(_TURN_S / _GREETING_BYTES)
    for _ in range(_GREETING_BYTES):
        try:
            return {"let_in": bool(raw.recv(1)), "why": "closed"}
        except socket.timeout:
            raw.sendall(b"\0")
    return {"let_in": True, "why": "waits for more"}


def greet(
    target: dict[str, Any], version: int, ciphers: tuple[int, ...], closed: str | None = ""
) -> str | None:
    """The version that the peer agrees to speak; empty when it refuses.

    :param closed: the result if the peer closes the connection without an alert.
    """
    answer = b""
    try:
        with _connect(target) as raw:
            raw.sendall(greeting(version, ciphers, target["name"]))
            while len(answer) < 11 and answer[:1] != _ALERT and (some := raw.recv(4096)):
                answer += some
    except OSError as error:
        return closed if _is_refusal(error) else None
    if answer[:1] in (b"", _ALERT):
        return "" if answer else closed
    if len(answer) < 11 or answer[:1] != _HANDSHAKE or answer[5] != 2:
        return None
    (agreed,) = struct.unpack(">H", answer[9:11])
    return _VERSIONS.get(agreed, hex(agreed))


def _select(target: dict[str, Any], groups: tuple[int, ...]) -> str | None:
    try:
        with _connect(target) as raw:
            return selected_group(raw, target["name"], groups)
    except OSError:
        return None


def exchange(target: dict[str, Any]) -> str:
    """Return the group that the port selects when it is offered all; empty if it names none."""
    return _select(target, tuple(ALL_GROUPS)) or ""


def classical(target: dict[str, Any]) -> str | None:
    """Return the group, or the TLS version before 1.3, with which the port accepts a ClientHello
    without hybrid groups. Empty if it refuses both kinds with an alert, None if unclear."""
    if group := _select(target, tuple(CLASSICAL_GROUPS)):
        return group
    version = greet(target, 0x0303, (*_STRONG, *_WEAK), closed=None)
    return version or (None if None in (group, version) else "")


def stranger() -> ssl.SSLContext:
    """One that shows a certificate that only signed itself."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=stranger "
        "-keyout /dev/stdout"
    )
    made = context()
    pem = subprocess.run(command.split(), capture_output=True, check=True, timeout=PATIENCE_S)
    with in_memory(pem.stdout) as path:
        made.load_cert_chain(path)
    return made


def ask(target: dict[str, Any], contexts: dict[str, ssl.SSLContext]) -> dict[str, Any]:
    anonymous = shake(target, contexts[""])
    if "absent" in anonymous:
        return anonymous
    found: dict[str, Any] = {"met": anonymous}
    if target.get("roots"):
        found["untrusted"] = untrusted(target)
    if not target["refusals"]:
        return found
    before = (0x0303 if target["only_13"] else 0x0302, (*_STRONG, *_WEAK))
    if target["plaintext"]:
        found["plain"] = plain(target)
    old = greet(target, *before)
    found |= {
        "old": old,
        # With TLS 1.3 alone, that greeting has offered them: a refusal or silence counts for both.
        "weak": old if target["only_13"] and not old else greet(target, 0x0303, _WEAK),
        "group": exchange(target),
    }
    if found["group"] in HYBRID_GROUPS.values():
        found["classical"] = classical(target)
    others = [name for name in contexts if name not in ("", target["authority"])]
    if others:
        met = shake(target, contexts[others[0]])
        found["other"] = {"authority": others[0], "let_in": met["let_in"], "why": met["why"]}
    return found


def main() -> None:
    question = json.load(sys.stdin)
    contexts = {"": context()}
    for authority, identity in question["identities"].items():
        # That nobody could show it to a port is told where the port is judged.
        with suppress(OSError):
            contexts[authority] = context(**identity)
    if len(contexts) < 3:  # ports of that one authority would be shown no other
        with suppress(OSError, subprocess.SubprocessError):
            contexts["nobody"] = stranger()
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda target: ask(target, contexts), question["targets"]))
    print(json.dumps({"answers": answers}))


if __name__ == "__main__":
    main()
