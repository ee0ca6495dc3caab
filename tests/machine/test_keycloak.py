"""Users and applications log in to a real broker through a real Keycloak."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.dist.__main__ import KAFKA_4
from strongbox.roles.clients.standalone.oauth import decode_jwt_claims
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import Ours, ours
from tests.support.local.keycloak import Keycloak
from tests.support.local.software import jars
from tests.support.local.tokens import (
    Running,
    assert_application_bundle_authenticates,
    assert_clients_authenticate_after_login,
    started,
)

__all__ = ["ours"]
pytestmark = takes_long


@pytest.fixture(scope="module")
def libs():
    return jars(KAFKA_4)


@pytest.fixture(scope="module")
def broker(ours: Ours, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    folder = tmp_path_factory.mktemp("broker")
    provider = Keycloak(folder)
    try:
        provider.start()
        with started(folder, ours, provider) as running:
            token = provider.token("9c1e")
            until(lambda: all(running.is_let_in(token) for _ in range(3)), "the provider's keys")
            yield running
    finally:
        provider.stop()


def test_application_clients_authenticate_with_an_unmodified_bundle(
    broker: Running, libs: Path, tmp_path: Path
) -> None:
    assert_application_bundle_authenticates(broker, libs, tmp_path)


def test_users_clients_authenticate_in_the_shell_that_login_py_starts(
    broker: Running, libs: Path, tmp_path: Path
) -> None:
    assert_clients_authenticate_after_login(broker, libs, tmp_path)


def test_users_token_is_not_accepted_as_the_applications(broker: Running) -> None:
    """Uses the application_proof that docs/oidc.md gives for Keycloak.

    The tokens of the client 77aa have no user name.
    """
    provider = broker.provider
    login = {"grant_type": "password", "username": provider.person}
    login["password"] = provider.secret(provider.person)
    assert "client_id" not in decode_jwt_claims(provider.token("9c1e", **login))
    assert broker.is_let_in(provider.token("9c1e"))
    assert broker.is_let_in(provider.token("77aa"))
    assert not broker.is_let_in(provider.token("77aa", **login))
