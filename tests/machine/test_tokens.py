"""Users and applications log in with OIDC tokens to real brokers of each Kafka release."""

from __future__ import annotations

import base64
import datetime
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from textwrap import indent
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient
from cryptography.hazmat.primitives.asymmetric import rsa

from lab.state import PROJECT
from strongbox.protocol import kafka_api
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.protocol.kafka_api import Transport
from strongbox.roles.clients.standalone.oauth import authenticate_with_token
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME, Ours, ours
from tests.support.local.tokens import (
    Running,
    assert_application_bundle_authenticates,
    assert_clients_authenticate_after_login,
    started,
)
from tests.support.local.tokens import libs as libs
from tests.support.oidc.identity_provider import Provider

__all__ = ["ours"]
pytestmark = takes_long


@pytest.fixture(scope="module")
def alone(ours: Ours, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    """A broker that was started while its identity provider is down."""
    folder = tmp_path_factory.mktemp("broker")
    provider = Provider(folder)
    with started(folder, ours, provider) as running:
        yield running
    provider.stop()


@pytest.fixture(scope="module")
def broker(alone: Running) -> Running:
    """The same broker, once the identity provider is up and tokens are accepted."""
    alone.provider.start()
    token = alone.provider.token("9c1e")
    # Successive connections go to different network threads, and each thread needs the keys.
    until(lambda: all(alone.is_let_in(token) for _ in range(3)), "the provider's keys")
    until(lambda: alone.read_task("keys").endswith(" running \n"), "the task's success")
    return alone


def test_broker_starts_while_the_identity_provider_is_unreachable(alone: Running) -> None:
    internal = AdminClient({"bootstrap.servers": f"127.0.0.1:{alone.ports['internal']}"})
    internal.list_topics(timeout=HANGS_S)
    assert not alone.is_let_in(alone.provider.token("9c1e"))
    message = "No token is accepted until the provider's keys have come"
    until(lambda: message in alone.log.read_text(), "the reason in its log")
    until(lambda: "no token is accepted" in alone.read_task("keys"), "the task's error")


def test_listed_applications_and_users_are_mapped_to_their_principals(broker: Running) -> None:
    """A user's principal is the e-mail address in lower case."""
    token = broker.provider.token
    person = {"azp": "kafka-shell", "preferred_username": "Anna.O'Neil@Example.com"}
    keycloak = token("9c1e", preferred_username="service-account-9c1e")
    for shown in (token("9c1e"), keycloak, token("77ab"), token("any", **person)):
        assert broker.is_let_in(shown)
    # These principals have no ACLs, so the denial of a request logs their names.
    for shown, name in ((token("77ab"), "reports"), (token("any", **person), "anna.o'")):
        with open_transport(
            NAME, broker.ports["staff"], make_tls_client_context(), HANGS_S
        ) as send:
            authenticate_with_token(send, shown)
            with suppress(ProtocolError):
                kafka_api.parse_metadata(send(kafka_api.metadata_request(["orders"])))
        until(lambda name=name: f"User:{name}" in broker.log.read_text(), name)


@pytest.mark.parametrize(
    ("claims", "is_accepted"),
    [
        ({"email_verified": True}, True),
        ({"email_verified": "true"}, True),
        ({"email_verified": False}, False),
        ({"email_verified": "false"}, False),
        ({"email_verified": False, "email": "Anna@Example.com"}, False),
        ({"email_verified": False, "email": "private@example.org"}, True),
        ({"email_verified": False, "preferred_username": "service-account-9c1e"}, True),
    ],
)
def test_user_with_an_unverified_address_is_refused(
    broker: Running, claims: dict[str, Any], is_accepted: bool
) -> None:
    token = broker.provider.token("9c1e", **{"preferred_username": "anna@example.com", **claims})
    assert broker.is_let_in(token) is is_accepted


def _without_signature(provider: Provider) -> str:
    head, body, _ = provider.token("9c1e").split(".")
    head = base64.urlsafe_b64encode(b'{"alg":"none"}').rstrip(b"=").decode()
    return f"{head}.{body}."


NOW = int(datetime.datetime.now(datetime.UTC).timestamp())
REFUSED: dict[str, Any] = {
    "of another issuer": {"iss": "https://login.example.org"},
    "for somebody else": {"aud": "mail"},
    "for nobody": {"aud": None},
    "expired": {"iat": NOW - 4000, "exp": NOW - 400},
    "without a name": {"azp": None},
    "of nobody who is listed": {"azp": "0000"},
    "with an application's name": {"azp": "billing"},
    "with an operator's name": {"azp": "admin@operators"},
    "with a broker's name": {"azp": "broker@cluster"},
    "with no name of Kafka's": {"azp": "ANONYMOUS"},
    "of an operator": {"preferred_username": "admin@operators"},
    "of a broker": {"preferred_username": "broker@cluster"},
    "of a person elsewhere": {"preferred_username": "anna@example.org"},
    "of a person below the domain": {"preferred_username": "anna@x.example.com"},
    "of a person without an address": {"preferred_username": "anna"},
    "of a person whose name only looks like another's": {
        "preferred_username": "\N{KELVIN SIGN}ate@example.com"
    },
    "of a person who is not named": {"sub": "0b77"},
    "of a person whose name only looks like a service account's": {
        "preferred_username": "\N{LATIN SMALL LETTER LONG S}ervice-account-9c1e",
        "sid": "1",
    },
    "of a person whose name differs from a service account's in case": {
        "preferred_username": "Service-Account-9C1E"
    },
    "of a person whose address is in a list": {"preferred_username": ["anna@example.org"]},
    "of two people": {"preferred_username": "admin@operators @example.com"},
}


@pytest.mark.parametrize("what", [*REFUSED, "without a signature", "of another key"])
def test_invalid_token_is_refused(broker: Running, what: str) -> None:
    provider = broker.provider
    good = provider.token("9c1e")
    if what == "without a signature":
        token = _without_signature(provider)
    elif what == "of another key":
        claims = json.loads(base64.urlsafe_b64decode(good.split(".")[1] + "=="))
        token = provider.signed(claims, rsa.generate_private_key(65537, 2048))
    else:
        token = provider.token("9c1e", **REFUSED[what])
    assert not broker.is_let_in(token)
    assert broker.is_let_in(good)


def test_application_token_with_a_session_is_accepted_but_a_users_is_not(broker: Running) -> None:
    """With refresh tokens, Keycloak gives a service account a session."""
    token = broker.provider.token
    assert broker.is_let_in(token("9c1e", sid="1", preferred_username="service-account-9c1e"))
    assert not broker.is_let_in(token("9c1e", sid="1", sub="0b77"))


def test_failed_refresh_of_the_keys_is_reported_until_one_succeeds(
    ours: Ours, tmp_path: Path
) -> None:
    provider = Provider(tmp_path)
    provider.start()
    prefix = "listener.name.staff.oauthbearer.sasl.oauthbearer.jwks.endpoint"
    often = f"{prefix}.refresh.ms=2000\n{prefix}.retry.backoff.max.ms=500\n"
    try:
        with started(tmp_path, ours, provider, overrides=often) as running:
            until(lambda: running.is_let_in(provider.token("9c1e")), "the provider's keys")
            provider.stop()
            until(lambda: "previous keys stay in use" in running.read_task("keys"), "the error")
            provider.start()
            until(lambda: running.read_task("keys").endswith(" running \n"), "a success")
    finally:
        provider.stop()


def test_unusable_list_is_reported_until_it_is_repaired(broker: Running) -> None:
    listed = broker.list.read_text()
    try:
        for content, error in ((b"\xff", "MalformedInput"), (b"STAFF\n", "an invalid line")):
            broker.list.write_bytes(content)
            until(lambda error=error: error in broker.read_task("lists"), "the error")
    finally:
        broker.list.write_text(listed)
    until(lambda: broker.read_task("lists").endswith(" running \n"), "a success")


def test_broker_picks_up_a_rotated_signing_key_of_the_provider(broker: Running) -> None:
    before = broker.provider.token("9c1e")
    broker.provider.rotate()
    token = broker.provider.token("9c1e")
    until(lambda: broker.is_let_in(token), "the new key")
    assert not broker.is_let_in(before)


@contextmanager
def _connected(broker: Running, client: str, lifetime_s: int) -> Iterator[Transport]:
    """Yield a connection that has served a request, with a token that expires after *lifetime_s*.

    If the token expires before that request, the next one lives twice as long.
    """
    while True:
        with open_transport(NAME, broker.port, make_tls_client_context(), HANGS_S) as send:
            expires = int(time.time()) + lifetime_s
            try:
                authenticate_with_token(send, broker.provider.token(client, exp=expires))
                send(kafka_api.metadata_request([]))
            except OSError, ProtocolError:
                if time.time() < expires - 1:  # the broker rounds the session's lifetime
                    raise
            else:
                yield send
                return
        lifetime_s *= 2


def test_connection_is_closed_when_its_token_expires(broker: Running) -> None:
    with _connected(broker, "9c1e", 3) as send, pytest.raises(OSError):
        until(lambda: not send(kafka_api.metadata_request([])), "the end of the connection")


def test_application_removed_from_the_list_is_refused_and_disconnected(broker: Running) -> None:
    """Kafka 3 closes the connection at once, Kafka 4 when the token expires."""
    listed, token = broker.list.read_text(), broker.provider.token
    lifetime_s = 10 if broker.release.name.startswith("4") else 2 * int(HANGS_S)
    with _connected(broker, "77aa", lifetime_s) as send:
        broker.list.write_text(listed.replace("STAFF reports 77aa\n", ""))
        try:
            assert not broker.is_let_in(token("77aa"))
            assert broker.is_let_in(token("77ab"))
            with pytest.raises(OSError):
                until(lambda: not send(kafka_api.metadata_request([])), "the end of the connection")
        finally:
            broker.list.write_text(listed)


@pytest.mark.parametrize("content", [None, b"", b"STAFF\n", b"\xff"])
def test_no_token_is_accepted_while_the_list_is_missing_or_damaged(
    broker: Running, content: bytes | None
) -> None:
    """Kafka must not fall back on the token's own name, also if the principal builder crashes."""
    token, kept = broker.provider.token("9c1e"), broker.list.rename(f"{broker.list}.kept")
    try:
        if content is not None:
            broker.list.write_bytes(content)
        assert not broker.is_let_in(token)
    finally:
        kept.replace(broker.list)
    assert broker.is_let_in(token)


@pytest.mark.parametrize(
    "setting",
    [
        "authorizer.class.name=strongbox.Missing",
        "authorizer.class.name=strongbox.Rights",  # crashes, as its own settings are absent
        "listener.name.staff.principal.builder.class=strongbox.Missing",
        "listener.name.staff.ssl.engine.factory.class=strongbox.Missing",
        "listener.name.staff.oauthbearer.sasl.server.callback.handler.class=strongbox.Missing",
    ],
)
def test_broker_exits_if_a_plugin_is_missing_or_crashes_at_start(
    ours: Ours, tmp_path: Path, setting: str
) -> None:
    with (
        pytest.raises(AssertionError),
        started(tmp_path, ours, Provider(tmp_path), overrides=setting),
    ):
        pass
    log_text = (tmp_path / "log").read_text() + (tmp_path / "console").read_text()
    assert "Exiting Kafka" in log_text or "fatal fault" in log_text
    assert "strongbox.Missing" in log_text or "strongbox.Rights.configure" in log_text


def test_broker_logs_contain_no_token(broker: Running) -> None:
    """Kafka logs the whole token if it does not know the signing key.

    This relies on the tests above, which send such tokens.
    """
    log_text = broker.log.read_text() + broker.log.with_name("console").read_text()
    assert "********" in log_text
    assert "eyJ" not in log_text


def test_application_clients_authenticate_with_an_unmodified_bundle(
    broker: Running, libs: Path, tmp_path: Path
) -> None:
    assert_application_bundle_authenticates(broker, libs, tmp_path)


def test_users_clients_authenticate_in_the_shell_that_login_py_starts(
    broker: Running, libs: Path, tmp_path: Path
) -> None:
    assert_clients_authenticate_after_login(broker, libs, tmp_path)


_AIOKAFKA = """
import asyncio, json, os, ssl, aiokafka.abc
from urllib.parse import urlencode
from urllib.request import urlopen

ID, SECRET, TOKENS = {words}

async def main():
{example}
    await consumer.start()
    os._exit(0)  # it is in, and aiokafka can fail as it ends this soon

asyncio.run(main())
"""


def test_documented_aiokafka_example_authenticates(broker: Running, tmp_path: Path) -> None:
    folder, provider = broker.bundle(tmp_path, "billing"), broker.provider
    page = (PROJECT / "docs" / "authentication.md").read_text()
    (example,) = re.findall(r"(?s)```python\n(class Tokens.*?)```", page)
    example = example.replace("HOST:PORT", f"{NAME}:{broker.ports['staff']}")
    example = indent(example.replace("/etc/billing", str(folder)), "    ")
    words = ("9c1e", provider.secret("9c1e"), provider.declared()["tokens"])
    result = subprocess.run(
        [sys.executable, "-c", _AIOKAFKA.format(words=words, example=example)],
        env={**os.environ, "SSL_CERT_FILE": str(provider.authorities)},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stderr
