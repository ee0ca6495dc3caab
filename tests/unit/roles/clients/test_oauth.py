"""OIDC logins by applications and users, against an identity provider on loopback."""

import io
import json
import os
import shutil
import sys
from urllib.request import HTTPRedirectHandler

import pytest

from strongbox.roles.clients.standalone import oauth
from strongbox.roles.clients.standalone.oauth import ClientSetupError, decode_jwt_claims
from strongbox.roles.clients.standalone.oidc_login import UserLoginSession
from tests.support.roles.clients.check_connection import change, check
from tests.support.roles.clients.oauth import PEOPLE, filled_in, log_in, made
from tests.support.roles.clients.oauth import cluster as cluster
from tests.support.roles.clients.oauth import provider as provider


@pytest.mark.parametrize("name", ["client.properties", "librdkafka.properties"])
def test_check_reports_a_valid_token_without_printing_it(cluster, provider, tmp_path, name):
    bundle = filled_in(made(cluster, provider, tmp_path), provider.secret("billing"))
    code, output = check(bundle, str(bundle / name))
    assert f"ok    {provider.issuer}/token: a token of billing\n" in output
    assert (code, "nothing listens there" in output, "eyJ" in output) == (1, True, False)


def test_client_secret_is_not_forwarded_on_a_redirect(monkeypatch):
    def sent_on(request, **_):
        url = "https://login.example.org/token"
        there = HTTPRedirectHandler().redirect_request(request, None, 302, "", {}, url)
        assert request.has_header("Authorization")
        assert not there.has_header("Authorization")
        return io.StringIO("{}")

    monkeypatch.setattr(oauth, "urlopen", sent_on)
    assert (
        oauth.call_oidc_provider("https://login.example.com/token", "", {"a": "b"}, "id:secret")
        == {}
    )


CAUSES = {
    "the issuer {issuer}2, but brokers expect": {"iss": "{issuer}2"},
    "the audience mail, but brokers expect the audience kafka": {"aud": "mail"},
    "have no audience, but brokers expect": {"aud": None},
    "has already expired (this machine's time is": {"exp": 1700000000},
    "have azp = 9c1e, but brokers expect billing": {"azp": "9c1e"},
}


@pytest.mark.parametrize("cause", CAUSES)
def test_each_token_problem_is_reported_as_one_failure(cluster, provider, tmp_path, cause):
    issuer = provider.issuer
    provider.claims["billing"] = {
        name: value.format(issuer=issuer) if isinstance(value, str) else value
        for name, value in CAUSES[cause].items()
    }
    bundle = filled_in(made(cluster, provider, tmp_path), provider.secret("billing"))
    code, output = check(bundle)
    assert (code, output.count("FAIL")) == (1, 1)
    assert cause.format(issuer=issuer) in output.splitlines()[1]


def away(provider, bundle):
    provider.stop()
    return "the identity provider cannot be reached: Connection refused"


def not_filled_in(provider, bundle):
    change(bundle / "client.properties", "wrong", "YOUR-SECRET")
    return "no client ID and secret yet"


def wrong_secret(provider, bundle):
    return "it gives billing no token: unknown or wrong"


def another_authority(provider, bundle):
    shutil.copy(bundle / "truststore.pem", bundle / "provider.pem")
    return f"its certificate is not signed by a CA in {bundle}/provider.pem"


def no_jwt(provider, bundle):
    provider.secret, provider.token = (lambda _: "wrong"), (lambda _: "opaque")
    return "tokens that are not JWTs"


@pytest.mark.parametrize("why", [away, not_filled_in, wrong_secret, another_authority, no_jwt])
def test_failure_to_get_a_token_is_reported_with_its_cause(cluster, provider, tmp_path, why):
    bundle = filled_in(made(cluster, provider, tmp_path), "wrong")
    expected = why(provider, bundle)
    code, output = check(bundle)
    assert (code, output.count("FAIL")) == (1, 1)
    assert expected in output.splitlines()[1]


TELL = """
import json, os, pathlib
folder = pathlib.Path(os.environ["KAFKA_LOGIN"])
print(json.dumps([str(folder), {path.name: path.read_text() for path in folder.iterdir()}]))
"""


@pytest.mark.parametrize("how", [(), ("--code",)], ids=["browser", "code"])
def test_user_login_leaves_no_tokens_or_temporary_files_behind(cluster, provider, tmp_path, how):
    provider.pending = 1
    bundle = made(cluster, provider, tmp_path, **PEOPLE)
    result = log_in(bundle, provider, *how, sys.executable, "-S", "-c", TELL)
    assert (result.returncode, "You are Anna@example.com." in result.stderr) == (0, True), result
    folder, files = json.loads(result.stdout)
    assert "YOUR-SECRET" not in str(files) and "eyJ" not in str(files)
    assert not os.path.exists(folder)  # noqa: PTH110
    assert {path.parent for path in tmp_path.rglob("*.properties")} == {bundle}


def test_clients_get_the_users_token_only_during_the_login_session(cluster, provider, tmp_path):
    bundle = made(cluster, provider, tmp_path, **PEOPLE)
    code, output = check(bundle)
    assert (code, "nobody is logged in\n      run login.py" in output) == (1, True)
    login_command = f"{sys.executable} -S {bundle}/check.py $KAFKA_LOGIN/"
    result = log_in(
        bundle,
        provider,
        "sh",
        "-c",
        f"{login_command}client.properties; {login_command}librdkafka.properties",
    )
    assert result.stdout.count("/: a token of Anna@example.com\n") == 2, result
    assert "everybody on this machine" not in result.stdout


def test_login_session_refreshes_its_token_until_the_refresh_token_expires(
    cluster, provider, tmp_path
):
    login = UserLoginSession(made(cluster, provider, tmp_path, **PEOPLE))
    given = provider.give(client="kafka-shell")
    login.request_tokens(grant_type="refresh_token", refresh_token=given)
    first = login.current_token_response()["access_token"]
    assert login.current_token_response()["access_token"] == first
    login.due, provider.person = 0, "anna@example.com"
    assert (
        decode_jwt_claims(login.current_token_response()["access_token"])["preferred_username"]
        == "anna@example.com"
    )
    provider.stop()
    login.due = 0
    assert login.current_token_response()["access_token"]
    login.ends = 0
    with pytest.raises(ClientSetupError, match="your login has expired"):
        login.current_token_response()


def test_login_denied_by_the_provider_is_reported(cluster, provider, tmp_path, monkeypatch):
    refused = "{redirect_uri}?error=access_denied&state={state}"
    monkeypatch.setattr(provider, "authorize", lambda query: refused.format(**query))
    result = log_in(made(cluster, provider, tmp_path, **PEOPLE), provider, "true")
    assert (result.returncode, "refused the login: access_denied" in result.stderr) == (1, True)
