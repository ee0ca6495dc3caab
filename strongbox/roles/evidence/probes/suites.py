"""Lists the TLS versions, cipher suites and key exchange groups that ports accept, as JSON.

Runs on hosts: ``python3 -I -c THIS``, see `roles.common.programs`. Standard input has ``ports``,
with targets as for `ask.py`. Each ClientHello offers what the server has not chosen yet, until it
refuses. No handshake is completed, so neither a certificate nor a recent OpenSSL is needed.

For each port, ``versions`` has ``suites`` and ``groups`` by the version's name. Groups are listed
for TLS 1.3 only. A port that cannot be enumerated has ``absent`` or ``error`` instead.
"""

from __future__ import annotations

import json
import struct
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from strongbox.roles.evidence.probes.ask import _WEAK, Absent, _connect, _is_refusal, greeting

# Numbers and names: https://www.iana.org/assignments/tls-parameters.
SUITES_13 = {
    0x1301: "TLS_AES_128_GCM_SHA256",
    0x1302: "TLS_AES_256_GCM_SHA384",
    0x1303: "TLS_CHACHA20_POLY1305_SHA256",
    0x1304: "TLS_AES_128_CCM_SHA256",
    0x1305: "TLS_AES_128_CCM_8_SHA256",
}
#: Those of `_WEAK` are offered too, and listed by their numbers.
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
}
HYBRID_GROUPS = {
    0x11EC: "X25519MLKEM768",
    0x11EB: "SecP256r1MLKEM768",
    0x11ED: "SecP384r1MLKEM1024",
}
CLASSICAL_GROUPS = {
    0x001D: "x25519", 0x0017: "secp256r1", 0x0018: "secp384r1", 0x0019: "secp521r1",
    0x001E: "x448", 0x001F: "brainpoolP256r1tls13", 0x0020: "brainpoolP384r1tls13",
    0x0021: "brainpoolP512r1tls13", 0x0100: "ffdhe2048", 0x0101: "ffdhe3072",
    0x0102: "ffdhe4096", 0x0103: "ffdhe6144", 0x0104: "ffdhe8192",
}  # fmt: skip
_OLDER_VERSIONS = {0x0303: "1.2", 0x0302: "1.1", 0x0301: "1.0"}
# signature_algorithms_cert, so that a chain of an external CA is no reason for a refusal.
_ANY_CHAIN = (
    50,
    struct.pack(">H9H", 18, 0x0403, 0x0503, 0x0603, 0x0401, 0x0501, 0x0601, 0x0804, 0x0805, 0x0806),
)
# supported_versions, and an empty key_share: the server names the group it wants (RFC 8446, 4.2.8).
_TLS_13 = ((43, b"\2\3\4"), (51, b"\0\0"))


class ServerHello(NamedTuple):
    version: int
    suite: int
    group: int


def server_hello(target: dict[str, Any], hello: bytes) -> ServerHello | None:
    """Return the server's choices, or None if it refuses.

    :raises OSError, ValueError: if it does neither.
    """
    record = b""
    try:
        with _connect(target) as raw:
            raw.sendall(hello)
            while len(record) < 5 + int.from_bytes(record[3:5], "big"):
                if not (some := raw.recv(4096)):
                    break
                record += some
    except OSError as error:
        if _is_refusal(error):
            return None
        raise
    if record[:1] in (b"", b"\x15"):
        return None
    try:
        return _parse_hello(record)
    except (IndexError, struct.error):
        raise ValueError("its ServerHello is truncated") from None


def _parse_hello(record: bytes) -> ServerHello:
    if record[0] != 0x16 or record[5] != 2:
        raise ValueError("it does not answer with TLS")
    body = record[9 : 9 + int.from_bytes(record[6:9], "big")]
    at = 35 + body[34]  # after the version, the random bytes and the session ID
    (version,), (suite,) = struct.unpack_from(">H", body), struct.unpack_from(">H", body, at)
    at += 5  # the suite, the compression method and the length of the extensions
    group = 0
    while at < len(body):
        kind, size = struct.unpack_from(">HH", body, at)
        if kind == 51:
            (group,) = struct.unpack_from(">H", body, at + 4)
        at += 4 + size
    return ServerHello(version, suite, group)


def _accepted(offers: Iterable[int], choose: Callable[[tuple[int, ...]], int | None]) -> list[int]:
    remaining, chosen = list(offers), []
    while remaining and (choice := choose(tuple(remaining))) is not None:
        if choice not in remaining:
            raise ValueError(f"it chose 0x{choice:04X}, which was not offered")
        remaining.remove(choice)
        chosen.append(choice)
    return sorted(chosen)


def _of_tls_13(target: dict[str, Any]) -> dict[str, list[str]]:
    names = {**HYBRID_GROUPS, **CLASSICAL_GROUPS}

    def offer(suites: Iterable[int], groups: Iterable[int]) -> ServerHello | None:
        hello = greeting(0x0303, (*suites,), target["name"], (*groups,), (*_TLS_13, _ANY_CHAIN))
        return server_hello(target, hello)

    suites = _accepted(SUITES_13, lambda some: it.suite if (it := offer(some, names)) else None)
    groups = _accepted(
        names if suites else (), lambda some: it.group if (it := offer(suites, some)) else None
    )
    if suites and not groups:
        raise ValueError("it stopped answering")
    return {"suites": [SUITES_13[it] for it in suites], "groups": [names[it] for it in groups]}


def _of_older_versions(target: dict[str, Any]) -> dict[str, dict[str, list[str]]]:
    """A server answers with its newest version up to the offered one, so that one is tried next."""
    every = (*SUITES_12, *_WEAK)

    def offer(version: int, suites: tuple[int, ...]) -> ServerHello | None:
        hello = greeting(version, suites, target["name"], (*CLASSICAL_GROUPS,), (_ANY_CHAIN,))
        return server_hello(target, hello)

    def suites_of(version: int) -> list[int]:
        return _accepted(
            every,
            lambda some: it.suite if (it := offer(version, some)) and it[0] == version else None,
        )

    found, newest = {}, max(_OLDER_VERSIONS)
    while newest in _OLDER_VERSIONS and (first := offer(newest, every)):
        if first.version > newest or first.version not in _OLDER_VERSIONS:
            raise ValueError(f"it answers with the version 0x{first.version:04X}")
        names = [SUITES_12.get(it, f"0x{it:04X}") for it in suites_of(first.version)]
        found[_OLDER_VERSIONS[first.version]] = {"suites": names, "groups": []}
        newest = first.version - 1
    return found


def enumerate_port(target: dict[str, Any]) -> dict[str, Any]:
    try:
        versions = {"1.3": _of_tls_13(target), **_of_older_versions(target)}
    except Absent as error:
        return {"absent": str(error)}
    except (OSError, ValueError) as error:
        return {"error": str(error)[:200]}
    accepted = {name: item for name, item in versions.items() if item["suites"]}
    return {"versions": accepted} if accepted else {"error": "it refused every ClientHello"}


if __name__ == "__main__":
    with ThreadPoolExecutor(8) as workers:
        print(json.dumps({"ports": [*workers.map(enumerate_port, json.load(sys.stdin)["ports"])]}))
