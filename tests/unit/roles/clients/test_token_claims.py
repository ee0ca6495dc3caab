"""OIDC settings, bundles, check.py and login.py with the token formats of real providers."""

import ssl
from pathlib import Path

import pytest
from cryptography import x509

from lab.load import read_properties
from strongbox.engine.settings import SettingsError
from strongbox.operator_io.secret_source import Secret
from strongbox.roles.clients import client_bundle, oidc_discovery
from strongbox.roles.clients.client_bundle import (
    BundleClient,
    ClientCertIssuer,
    ScramLogin,
    create_bundle,
)
from strongbox.roles.clients.standalone import oauth
from strongbox.roles.clients.standalone.oauth import ClientSetupError
from strongbox.roles.clients.standalone.token_claims import SUBJECT_CLAIM
from strongbox.wiring.shared_role_inputs import build_oauth_client_config
from tests.support.execution.speed import nobody
from tests.support.oidc.provider_shapes import CLIENT, SHAPES
from tests.support.pki import signing_ca
from tests.support.pki.tls import YEAR, with_anchor
from tests.support.roles.clients.check_connection import NOW, change, check
from tests.support.roles.clients.oauth import (
    PEOPLE,
    cluster,
    filled_in,
    log_in,
    made,
    provider,
)
from tests.support.roles.kafka.settings import PROVIDER, load, staff
from tests.support.roles.tls.external_ca import _plain

__all__ = ["cluster", "provider"]
FILES = ["client.properties", "librdkafka.properties"]


def declared(**changes):
    provider = PROVIDER | {"application_proof": {}} | changes
    return load(kafka_listeners={"STAFF": staff(provider=provider)})


def issued(cluster, parent, listener, name="billing", renew=False):
    """Return the bundle that `strongbox clients` writes, for a broker that does not exist."""
    authorities, keyring = cluster
    issuer = ClientCertIssuer(with_anchor(authorities, parent / "ca/payments"), keyring, YEAR, NOW)
    login = build_oauth_client_config(
        load(kafka_listeners={"STAFF": listener}).client_listeners[1], name
    )
    with nobody() as (_, port):
        client, servers = BundleClient(name, listener="STAFF", login=login), [f"localhost:{port}"]
        return create_bundle(
            parent / "clients", client, issuer, bootstrap=servers, renew=renew
        ).folder


def token_line(bundle, name):
    """Return the output of check.py about the token, including the fix."""
    return "\n".join(check(bundle, str(bundle / name))[1].splitlines()[1:3])


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"issuer": "https://auth0.com.example.com/"},
        # Auth0's `sub` has the client's ID, not a custom claim's value.
        {"issuer": "https://bank.eu.auth0.com/", "claim": "https://example.com/app"},
        {"application_proof": {"upm": None}},  # no token has a misspelt claim
    ],
)
def test_applications_without_a_proof_are_a_problem(changes):
    (line,) = declared(**changes).oidc_proof_problems
    assert "STAFF: a user who logs in through the OIDC client of billing would get" in line
    assert "set 'application_proof'" in line


@pytest.mark.parametrize(
    "changes",
    [
        {"application_proof": {"client_id": "{azp}"}},
        {"application_proof": {"uid": None}},
        {"application_proof": {"mail": None}, "person_claim": "mail"},
        {"issuer": "https://bank.eu.auth0.com/"},
        {"claim": "sub"},
        {"claim": "oid"},
    ],
)
def test_declared_or_built_in_proof_or_a_claim_of_accounts_is_enough(changes):
    assert not declared(**changes).oidc_proof_problems


def test_listener_without_applications_needs_no_proof():
    listener = staff(provider=PROVIDER | {"application_proof": {}}, applications={})
    assert not load(kafka_listeners={"STAFF": listener}).oidc_proof_problems


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"application_proof": {"azp": "9c1e"}}, "azp = 9c1e does not tell an application's"),
        ({"application_proof": {"aud": "kafka"}}, "aud = kafka does not tell"),
        ({"application_proof": {"azpacr": "1"}}, "azpacr = 1 does not tell"),
        ({"application_proof": {"appidacr": "2"}}, "appidacr = 2 does not tell"),
        ({"application_proof": {"ver": "2.0"}}, "ver = 2.0 does not tell"),
        ({"application_proof": {"sub": "{sub}"}}, "does not tell"),
        ({"application_proof": {"sub": "x\nSTAFF admin y"}}, "is not a valid value for sub"),
        ({"application_proof": {"sub": "{azp"}}, "is not a valid value for sub"),
        ({"application_proof": {"sub": ""}}, "is not a valid value for sub"),
        ({"application_proof": {"s b": "x"}}, "is not the name of a claim"),
        ({"audience": None}, "set 'scope' to a scope that is granted only for Kafka"),
        ({"issuer": "http://a.example,http://b.example"}, "is not an https URL"),
        ({"tokens": "http://login.example.com/token"}, "is not an https URL"),
    ],
)
def test_invalid_application_proof_is_refused(changes, reason):
    with pytest.raises(SettingsError, match=reason):
        declared(**changes)


@pytest.mark.parametrize("name", SHAPES)
def test_check_accepts_application_tokens_and_rejects_user_tokens_of_each_provider(
    cluster, provider, tmp_path, name
):
    shape = SHAPES[name]
    settings = load(kafka_listeners={"STAFF": shape.listener(provider)})
    assert settings.shared_listener_settings and not settings.oidc_proof_problems
    bundle = filled_in(issued(cluster, tmp_path, shape.listener(provider)), provider.secret(CLIENT))
    provider.claims[CLIENT] = shape.claims(shape.application)
    for file in FILES:
        assert token_line(bundle, file).startswith(f"ok    {provider.issuer}/token: a token of 9c")
    # librdkafka before 2.14 refuses the property.
    needed, librdkafka = "sub" not in shape.application, bundle / FILES[1]
    assert (SUBJECT_CLAIM in read_properties(librdkafka)) is needed
    assert f"librdkafka from {'2.14' if needed else '2.11'} on" in librdkafka.read_text()
    provider.claims[CLIENT] = shape.claims(shape.user)
    assert "`application_proof` of the listener's provider" in token_line(bundle, FILES[0])


@pytest.mark.parametrize("name", SHAPES)
def test_oidc_page_documents_the_application_proof_of_each_provider(name):
    page = (Path(__file__).parents[4] / "docs" / "oidc.md").read_text()
    proof = SHAPES[name].declared.get("application_proof")
    assert not proof or f"`{proof}`".replace("'", '"') in page


def test_a_token_without_sub_is_refused_as_by_librdkafka(cluster, provider, tmp_path):
    listener = staff(provider=provider.declared(person_client="kafka-shell"))
    provider.claims[CLIENT] = {"sub": None}
    bundle = filled_in(issued(cluster, tmp_path, listener), provider.secret(CLIENT))
    assert token_line(bundle, FILES[0]).startswith("ok")
    output = token_line(bundle, FILES[1])
    assert "have no sub claim" in output and f"add {SUBJECT_CLAIM}=azp to" in output
    with (bundle / FILES[1]).open("a") as file:
        file.write(f"{SUBJECT_CLAIM}=azp\n")
    assert token_line(bundle, FILES[1]).startswith("ok")
    issued(cluster, tmp_path, listener, renew=True)
    assert token_line(bundle, FILES[1]).startswith("ok")


@pytest.mark.parametrize(
    ("claims", "cause"),
    [
        ({"sub": ""}, "have no sub claim"),
        ({"sub": 7}, "have no sub claim"),
        ({"exp": "4102444800"}, "no exp claim that is a number"),
        ({"iat": None}, "no iat claim that is a number"),
        ({"nbf": 4102444800}, "is not valid yet"),
        ({"scope": ""}, "an empty scope claim"),
    ],
)
def test_check_refuses_the_claims_that_kafka_refuses(cluster, provider, tmp_path, claims, cause):
    provider.claims["billing"] = claims
    bundle = filled_in(made(cluster, provider, tmp_path), provider.secret("billing"))
    assert cause in token_line(bundle, FILES[1])


@pytest.mark.parametrize(
    ("file", "setting"),
    [
        (FILES[0], "sasl.login.callback.handler.class"),
        (FILES[0], "sasl.oauthbearer.token.endpoint.url"),
        (FILES[1], "sasl.oauthbearer.method"),
    ],
)
def test_check_reports_missing_oauthbearer_client_settings(
    cluster, provider, tmp_path, file, setting
):
    bundle = filled_in(made(cluster, provider, tmp_path), provider.secret("billing"))
    change(bundle / file, f"{setting}=", "#")
    assert f"{setting} is not" in token_line(bundle, file)


def test_check_reports_a_missing_scope_that_serves_as_the_audience(cluster, provider, tmp_path):
    shape = SHAPES["COGNITO"]
    bundle = filled_in(issued(cluster, tmp_path, shape.listener(provider)), provider.secret(CLIENT))
    provider.claims[CLIENT] = shape.claims(shape.application | {"scope": "mail/send"})
    assert "lack the scope kafka/access" in token_line(bundle, FILES[0])


def serve_with(provider, ca, name="localhost"):
    provider.stop()
    subject = x509.Name.from_rfc4514_string("CN=login")
    identity = ca.identity(subject, NOW - signing_ca.DAY, 30, [x509.DNSName(name)])
    provider._identity.write_bytes(identity)
    provider.authorities.write_bytes(signing_ca.pem(ca.certificate))
    provider.start()
    return lambda: oauth.call_oidc_provider(f"{provider.issuer}/keys", str(provider.authorities))


def test_provider_certificate_is_trusted_regardless_of_pythons_strict_x509_default(
    provider, monkeypatch
):
    """Python 3.13 is strict by default; older ones trust only roots."""
    root = signing_ca.root("Web root", NOW - 2 * signing_ca.DAY)
    assert serve_with(provider, root.subordinate("Web issuing", NOW - 2 * signing_ca.DAY))()
    default = ssl.create_default_context

    def as_in_3_13(**given):
        made = default(**given)
        made.verify_flags |= ssl.VERIFY_X509_STRICT
        return made

    monkeypatch.setattr(ssl, "create_default_context", as_in_3_13)
    monkeypatch.setattr("tests.support.roles.tls.external_ca.LONG_AGO", NOW - 2 * signing_ca.DAY)
    assert serve_with(provider, _plain(None))()


def test_a_wrong_host_name_is_not_blamed_on_the_ca(provider):
    ask = serve_with(provider, signing_ca.root("Web root", NOW - 2 * signing_ca.DAY), "other.test")
    with pytest.raises(ClientSetupError, match="its certificate is refused: Hostname mismatch"):
        ask()


def publish(provider, monkeypatch, **documents):
    """Serve discovery documents below these paths, each with its endpoints below another."""
    pages = provider.pages
    for place, (endpoints, more) in documents.items():
        document = {
            f"{name}_endpoint": f"{provider.issuer}{endpoints}/{path}"
            for name, path in (("token", "token"), ("device_authorization", "device"))
        } | more
        pages[f"{place}/.well-known/openid-configuration"] = lambda document=document: document
    monkeypatch.setattr(type(provider), "pages", pages)


def record(provider, monkeypatch, edit=lambda path, form, answer: answer):
    """The forms that the provider gets, by path; *edit* changes its answers."""
    forms, answer = {}, provider.answer

    def answering(path, form):
        forms[path] = form
        status, body = answer(f"/{path.rpartition('/')[2]}", form)
        return status, edit(path, form, body)

    monkeypatch.setattr(provider, "answer", answering)
    return forms


def people(cluster, provider, parent, issuer, tokens, **more):
    provider.claims["kafka-shell"] = {"iss": issuer}
    endpoint = f"{provider.issuer}{tokens}/token"
    return made(cluster, provider, parent, issuer=issuer, endpoint=endpoint, **PEOPLE, **more)


def test_entra_v1_tokens_come_from_the_declared_v2_endpoint(
    cluster, provider, tmp_path, monkeypatch
):
    documents = {"/t": ("/t/oauth2", {}), "/t/v2.0": ("/t/oauth2/v2.0", {})}
    publish(provider, monkeypatch, **documents)
    forms = record(provider, monkeypatch)
    scope, issuer = "api://kafka/.default", f"{provider.issuer}/t/"
    bundle = people(cluster, provider, tmp_path, issuer, "/t/oauth2/v2.0", scope=scope)
    result = log_in(bundle, provider, "--code", "true")
    assert (result.returncode, "login.py:" in result.stderr) == (0, False), result
    assert {*forms} == {"/t/oauth2/v2.0/device", "/t/oauth2/v2.0/token"}
    assert forms["/t/oauth2/v2.0/device"]["scope"] == f"openid {scope} offline_access"


def test_entra_v1_endpoints_get_their_own_parameters(cluster, provider, tmp_path, monkeypatch):
    def as_draft(path, form, answer):
        return {name.replace("_uri", "_url"): str(value) for name, value in answer.items()}

    publish(provider, monkeypatch, **{"/t": ("/t/oauth2", {"tenant_region_scope": "EU"})})
    forms = record(provider, monkeypatch, as_draft)
    bundle = people(cluster, provider, tmp_path, f"{provider.issuer}/t/", "/t/oauth2")
    result = log_in(bundle, provider, "--code", "true")
    assert (result.returncode, "/activate and enter WDJB" in result.stderr) == (0, True), result
    assert [form["resource"] for form in forms.values()] == ["kafka", "kafka"]
    assert forms["/t/oauth2/token"]["code"]


def test_ad_fs_login_uses_discovery_without_contacting_the_issuer_url(
    cluster, provider, tmp_path, monkeypatch
):
    asked, authorize = [], provider.authorize
    monkeypatch.setattr(provider, "authorize", lambda it: asked.append(it) or authorize(it))
    more = {"authorization_endpoint": f"{provider.issuer}/authorize?realm=bank"}
    publish(provider, monkeypatch, **{"/adfs": ("/adfs/oauth2", more)})
    with nobody() as (_, port):
        issuer = f"http://localhost:{port}/adfs/services/trust"
        bundle = people(cluster, provider, tmp_path, issuer, "/adfs/oauth2")
        result = log_in(bundle, provider, "true")
    assert (result.returncode, "login.py:" in result.stderr) == (0, False), result
    assert (asked[0]["resource"], asked[0]["realm"]) == ("kafka", "bank")


def test_generic_oidc_provider_is_sent_only_the_declared_scopes(cluster, provider, tmp_path):
    document = {"token_endpoint": "https://bank.auth.example/oauth2/token"}
    request = oidc_discovery.build_login_parameters(
        document, "https://idp.example/pool", "kafka", "a openid"
    )
    assert request == {"scope": "openid a"}
    scopes = {"scope": "kafka", "person_scope": "email offline_access", "person_client": "shell"}
    listener = staff(provider=provider.declared(**scopes))
    for name, scope in (("billing", "kafka"), ("example.com", "email offline_access")):
        settings = read_properties(issued(cluster, tmp_path, listener, name) / FILES[1])
        assert settings["sasl.oauthbearer.scope"] == scope


@pytest.mark.parametrize(
    ("missing", "code", "message"),
    [
        ("verification_uri", 1, "device authorization response has no verification_uri"),
        ("access_token", 1, "token response has no access_token"),
        ("refresh_token", 0, "issued no refresh token, so this login ends at"),
    ],
)
def test_missing_field_in_a_provider_response_is_reported_without_a_traceback(
    cluster, provider, tmp_path, monkeypatch, missing, code, message
):
    def without(path, form, answer):
        return {name: value for name, value in answer.items() if name != missing}

    record(provider, monkeypatch, without)
    result = log_in(made(cluster, provider, tmp_path, **PEOPLE), provider, "--code", "true")
    assert (result.returncode, message in result.stderr) == (code, True), result
    assert "Traceback" not in result.stderr


def test_login_with_a_token_for_another_audience_warns(cluster, provider, tmp_path):
    provider.claims["kafka-shell"] = {"aud": "graph"}
    result = log_in(made(cluster, provider, tmp_path, **PEOPLE), provider, "true")
    assert "brokers may refuse this login, as its tokens have the audience graph" in result.stderr


def test_login_reports_a_port_in_use_and_an_unknown_command(cluster, provider, tmp_path):
    bundle = made(cluster, provider, tmp_path, **PEOPLE)
    for arguments, message in (
        (("--port", str(provider.port), "true"), "cannot be used: Address already in use"),
        (("/absent",), "/absent cannot be run: No such file"),
    ):
        result = log_in(bundle, provider, *arguments)
        assert (result.returncode, message in result.stderr) == (1, True), result


def test_a_scram_bundle_names_the_librdkafka_that_kafka_4_needs():
    client = BundleClient("billing", login=ScramLogin("SCRAM-SHA-512", Secret("example")))
    trusted = [signing_ca.root("Root", NOW).certificate]
    text = client_bundle.render_bundle_files(client, None, trusted, "/etc/billing", [], "billing")[
        FILES[1]
    ]
    assert b"with Kafka 4 brokers from 2.6.1 on" in text.splitlines()[0]
