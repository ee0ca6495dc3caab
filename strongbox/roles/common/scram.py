"""Logs in to Kafka with a password, which the broker does not get to see (RFC 5802)."""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
import secrets

from strongbox.roles.common.frames import AUTHENTICATE, HANDSHAKE, Ask, FrameError

REFUSED = 58  # what a login fails with
_LEAST = 4096  # iterations; with fewer, whoever poses as a broker could guess the password


def _hash(mechanism: str) -> str:
    return mechanism.replace("SCRAM-", "").replace("-", "").lower()


def salted(mechanism: str, password: str, salt: bytes, iterations: int) -> bytes:
    return hashlib.pbkdf2_hmac(_hash(mechanism), password.encode(), salt, iterations)


def log_in_by(ask: Ask, mechanism: str) -> None:
    """Begins to log in.

    :raises FrameError: when the mechanism is refused, with those that are taken.
    """
    found = HANDSHAKE(ask, mechanism)
    if found["result"]:
        raise FrameError(", ".join(found["mechanisms"]), found["result"])


def log_in_as(ask: Ask, name: str, mechanism: str, password: str) -> None:
    """
    :raises OSError, FrameError: when the broker does not let that user in, or is none.
    """
    log_in_by(ask, mechanism)
    nonce = secrets.token_urlsafe(24)
    first = f"n={name.replace('=', '=3D').replace(',', '=2C')},r={nonce}"
    said = AUTHENTICATE(ask, f"n,,{first}")["login"].decode(errors="replace")
    told = re.fullmatch(rf"r=({nonce}[^,]+),s=([^,]+),i=(\d+)(,.*)?", said)
    if not told or int(told[3]) < _LEAST:
        raise FrameError(
            "the server's SCRAM challenge has the wrong nonce or too few iterations, so it may "
            "not be a real broker"
        )
    digest = _hash(mechanism)
    key = salted(mechanism, password, base64.b64decode(told[2]), int(told[3]))
    last = f"c=biws,r={told[1]}"
    whole = f"{first},{said},{last}".encode()
    proof = base64.b64encode(_proof(digest, key, whole)).decode()
    server = hmac.digest(hmac.digest(key, b"Server Key", digest), whole, digest)
    signed = AUTHENTICATE(ask, f"{last},p={proof}")["login"].partition(b",")[0]
    if not hmac.compare_digest(signed, b"v=" + base64.b64encode(server)):
        raise FrameError("the server's SCRAM signature is wrong, so it may not be a real broker")


def _proof(digest: str, key: bytes, said: bytes) -> bytes:
    client = hmac.digest(key, b"Client Key", digest)
    signature = hmac.digest(hashlib.new(digest, client).digest(), said, digest)
    both = int.from_bytes(client, "big") ^ int.from_bytes(signature, "big")
    return both.to_bytes(len(client), "big")
