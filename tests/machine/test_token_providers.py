"""A real broker of each release has a listener for each provider in docs/oidc.md."""

from dataclasses import replace

import pytest
from confluent_kafka.admin import AdminClient

from lab.load import read_properties
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import ours, run_check
from tests.support.local.tokens import libs, list_topics_with_java, started
from tests.support.oidc.identity_provider import Provider
from tests.support.oidc.provider_shapes import ADDRESS, CLIENT, SHAPES

__all__ = ["libs", "ours"]
pytestmark = takes_long


@pytest.fixture(scope="module")
def broker(ours, tmp_path_factory):
    folder = tmp_path_factory.mktemp("broker")
    provider = Provider(folder)
    provider.start()
    listeners = {name: shape.listener(provider) for name, shape in SHAPES.items()}
    with started(folder, ours, provider, listeners) as running:
        yield running
    provider.stop()


def listener_of(broker, name):
    """Wait until the listener accepts tokens; return it, and a function that creates its tokens."""
    shape, there = SHAPES[name], replace(broker, listener=name)
    broker.provider.claims[CLIENT] = shape.claims(shape.application)

    def token(own):
        return broker.provider.token("any", **shape.claims(own))

    good = token(shape.application)
    until(lambda: all(there.is_let_in(good) for _ in range(3)), "the provider's keys")
    return there, token


@pytest.mark.parametrize("name", SHAPES)
def test_users_token_is_not_accepted_as_the_applications(broker, name):
    there, token = listener_of(broker, name)
    shape = SHAPES[name]
    assert not there.is_let_in(token(shape.user))
    claim = shape.declared.get("person_claim", "preferred_username")
    assert there.is_let_in(token(shape.user | {claim: ADDRESS}))


def test_claim_comparison_refuses_tokens_with_missing_or_empty_claims(broker):
    there, token = listener_of(broker, "ENTRA2")
    for claims in ({}, {"sub": ""}, {"sub": "{oid}"}, {"sub": "", "oid": ""}, {"oid": "5d21"}):
        assert not there.is_let_in(token(claims))
    assert there.is_let_in(token({"sub": "$1\\", "oid": "$1\\"}))


def test_token_with_a_claim_that_must_be_absent_is_refused(broker):
    there, token = listener_of(broker, "PINGONE")
    assert not there.is_let_in(token({"sub": "0b77"}))


def test_token_needs_the_declared_scope_if_the_listener_has_no_audience(broker):
    there, token = listener_of(broker, "COGNITO")
    own = SHAPES["COGNITO"].application
    assert there.is_let_in(token(own | {"scope": "mail/send kafka/access"}))
    for other in ({"scope": "mail/send"}, {"scope": None}, {"aud": "mail"}):
        assert not there.is_let_in(token(own | other))
    assert not there.is_let_in(token({"username": ADDRESS, "scope": "openid"}))


@pytest.mark.parametrize("name", SHAPES)
def test_clients_authenticate_with_the_bundle_of_each_oidc_provider(broker, libs, tmp_path, name):
    there, _ = listener_of(broker, name)
    folder = there.bundle(tmp_path, "billing")
    AdminClient(read_properties(folder / "librdkafka.properties")).list_topics(timeout=HANGS_S)
    checked = run_check("-I", folder / "check.py")
    assert (checked.returncode, checked.stdout.count("\nok ")) == (0, 2), checked.stdout
    if "sub" not in SHAPES[name].application:
        list_topics_with_java(there, libs, folder)
