"""A SASL/SCRAM client for Kafka (RFC 5802): it logs in without sending the password."""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
import secrets

from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import AUTHENTICATE, HANDSHAKE, ScramCredential, Transport

REFUSED = 58  # SASL_AUTHENTICATION_FAILED
_LEAST = 4096  # iterations; with fewer, a fake broker could guess the password
_MOST = 16384  # iterations that Kafka accepts


def _hash_name(mechanism: str) -> str:
    return mechanism.replace("SCRAM-", "").replace("-", "").lower()


def derive_salted_password(mechanism: str, password: str, salt: bytes, iterations: int) -> bytes:
    return hashlib.pbkdf2_hmac(_hash_name(mechanism), password.encode(), salt, iterations)


def derive_credential(cluster: str, name: str, mechanism: str, password: str) -> ScramCredential:
    """Return the credential that a cluster stores for a user's password.

    The salt is public, and follows from the names. So a run can test a password without sending it
    to a host, and without deriving a key from a salt or an iteration count that a host has chosen.
    """
    salt = hashlib.sha256("\0".join(("strongbox", cluster, name, mechanism)).encode()).digest()
    return ScramCredential(_MOST, salt, derive_salted_password(mechanism, password, salt, _MOST))


def sasl_handshake(ask: Transport, mechanism: str) -> None:
    """Begin a SASL login by proposing a mechanism.

    :raises ProtocolError: if the mechanism is refused, listing the supported ones.
    """
    response = HANDSHAKE(ask, mechanism)
    if response["result"]:
        raise ProtocolError(", ".join(response["mechanisms"]), response["result"])


def scram_login(ask: Transport, name: str, mechanism: str, password: str | ScramCredential) -> None:
    """Log in to a broker with SCRAM, and verify the broker's signature.

    :param password: a credential is refused unless the broker has the same salt and iterations.
    :raises OSError, ProtocolError: if the login is refused, or the server fails to prove that it is
        a broker.
    """
    sasl_handshake(ask, mechanism)
    nonce = secrets.token_urlsafe(24)
    client_first = f"n={name.replace('=', '=3D').replace(',', '=2C')},r={nonce}"
    server_first = AUTHENTICATE(ask, f"n,,{client_first}")["login"].decode(errors="replace")
    challenge = re.fullmatch(rf"r=({nonce}[^,]+),s=([^,]+),i=(\d+)(,.*)?", server_first)
    if not challenge or int(challenge[3]) < _LEAST:
        raise ProtocolError(
            "the server's SCRAM challenge has the wrong nonce or too few iterations, so it may "
            "not be a real broker"
        )
    digest = _hash_name(mechanism)
    if isinstance(password, str):
        salt = base64.b64decode(challenge[2])
        key = derive_salted_password(mechanism, password, salt, int(challenge[3]))
    else:
        key = password.password
    client_final = f"c=biws,r={challenge[1]}"
    auth_message = f"{client_first},{server_first},{client_final}".encode()
    proof = base64.b64encode(_compute_client_proof(digest, key, auth_message)).decode()
    server = hmac.digest(hmac.digest(key, b"Server Key", digest), auth_message, digest)
    signed = AUTHENTICATE(ask, f"{client_final},p={proof}")["login"].partition(b",")[0]
    if not hmac.compare_digest(signed, b"v=" + base64.b64encode(server)):
        raise ProtocolError("the server's SCRAM signature is wrong, so it may not be a real broker")


def _compute_client_proof(digest: str, key: bytes, auth_message: bytes) -> bytes:
    client = hmac.digest(key, b"Client Key", digest)
    signature = hmac.digest(hashlib.new(digest, client).digest(), auth_message, digest)
    both = int.from_bytes(client, "big") ^ int.from_bytes(signature, "big")
    return both.to_bytes(len(client), "big")
