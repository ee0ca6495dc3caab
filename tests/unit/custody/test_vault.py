import base64
import ssl
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest

from strongbox.custody import https
from strongbox.custody.protocol import CustodyAway, CustodyError, WrappedKey
from strongbox.custody.settings import CustodySettings
from strongbox.custody.vault import client
from strongbox.custody.vault import custody as vault_custody
from tests.support.key_services.custody import CONTEXT, bao
from tests.support.key_services.vault import (
    IS_OPENBAO,
    ROOT,
    Vault,
    as_printed,
    certificate,
    needs_openbao,
    server_side,
    serving,
)
from tests.support.pki.tls import canary

__all__ = ["bao"]

KEY = "transit/kafka"
NO_KEY = "there is no such key: correct custody_vault_key"
DENIED = "the token's policies do not allow this"


@dataclass
class Place:
    """The settings and files of an operator who uses a Vault."""

    folder: Path
    settings: dict[str, Any] = field(default_factory=dict)

    def at(self, address, ca, token):
        self.settings = {
            "custody_kind": "vault",
            "custody_vault_address": address,
            "custody_vault_key": KEY,
            "custody_vault_ca_file": str(ca),
            "custody_vault_token_file": self.file("token", f"{token}\n"),
        }
        return self

    def custody(self, **settings):
        changed = {f"custody_{name}": value for name, value in settings.items()}
        return CustodySettings.load(self.settings | changed).create_key_wrapper()

    def file(self, name, text):
        path = self.folder / name
        path.touch(0o600)
        path.write_text(text)
        return str(path)


@pytest.fixture
def place(tmp_path, bao, monkeypatch):
    monkeypatch.setattr(client, "WAIT_S", 0)
    return Place(tmp_path).at(bao.address, bao.ca, ROOT)


@pytest.fixture(scope="module")
def pem(tmp_path_factory):
    return certificate(tmp_path_factory.mktemp("tls"), "127.0.0.1")


@pytest.fixture
def vault(place, pem):
    """A fake Vault, for responses that the real one cannot be made to give."""
    made = Vault()
    with serving(made, server_side(pem)) as address:
        place.at(address, pem, "hvs.first")
        yield made


def made(bao, name, **options):
    """Create a transit key."""
    bao.call(f"transit/keys/{name}", **{"type": "aes256-gcm96"} | options)
    return f"transit/{name}"


def token(bao, **options):
    return str(bao.call("auth/token/create", **options)["auth"]["client_token"])


def test_vault_that_ignores_the_encryption_context_is_refused(place, vault):
    vault.binds = False
    with pytest.raises(CustodyError, match=r"must be Vault 1\.13 or later, or OpenBao"):
        place.custody().new_key(CONTEXT)


def test_misspelt_transit_key_is_refused_and_not_created(place, bao):
    """This must hold even though the token may create keys."""
    for _ in range(2):
        with pytest.raises(CustodyError, match=NO_KEY):
            place.custody(vault_key="transit/kakfa").new_key(CONTEXT)
    assert "kakfa" not in bao.call("transit/keys?list=true", "GET")["data"]["keys"]


def test_wrapped_keys_follow_transit_key_rotation_and_minimum_version(place, bao):
    place.settings["custody_vault_key"] = name = made(bao, "versions")
    path = "transit/keys/versions"
    key, first = place.custody().new_key(CONTEXT)
    with pytest.raises(CustodyError, match=r"newest version .* is 1, older than .*\(2\)"):
        place.custody(vault_min_version=2).rotate(first, CONTEXT)
    bao.call(f"{path}/rotate")
    assert place.custody().is_current(first)
    custody = place.custody(vault_min_version=2)
    assert not custody.is_current(first)
    second = custody.rotate(first, CONTEXT)
    assert custody.is_current(second)
    bao.call(f"{path}/config", min_decryption_version=2, min_encryption_version=2)
    for change in ("config", "trim"):
        assert custody.unwrap(second, CONTEXT) == key
        assert place.custody().new_key(CONTEXT)[1].key_id == name
        with pytest.raises(CustodyError, match=r"lower that until .* was trimmed, only a printed"):
            custody.unwrap(first, CONTEXT)
        if change == "config":
            bao.call(f"{path}/trim", min_available_version=2)


@needs_openbao
def test_key_is_rotated_to_a_transit_key_in_another_namespace(place, bao):
    key, old = place.custody().new_key(CONTEXT)
    bao.call("sys/namespaces/team")
    bao.call("team/sys/namespaces/a")
    bao.call("team/a/sys/mounts/transit", type="transit")
    bao.call("team/a/transit/keys/kafka", type="aes256-gcm96")
    there = {"vault_namespace": "team/a/"}
    new = place.custody(**there, vault_old_keys=[KEY])
    rotated = new.rotate(old, CONTEXT)
    assert (new.is_current(old), new.is_current(rotated)) == (False, True)
    assert place.custody(**there).unwrap(rotated, CONTEXT) == key
    nobody = place.custody(**there, vault_address="https://127.0.0.1:1")
    for ask in (nobody.unwrap, nobody.rotate):
        with pytest.raises(CustodyError, match="add it to custody_vault_old_keys"):
            ask(old, CONTEXT)


def ciphertext(text, key):
    return WrappedKey("vault", key, base64.b64encode(text.encode()).decode())


@needs_openbao
def test_soft_deleted_key_error_gives_the_restore_command(place, bao):
    made(bao, "gone")
    custody = place.custody(vault_key="transit/gone")
    _, wrapped = custody.new_key(CONTEXT)
    bao.call("transit/keys/gone/soft-delete", "DELETE")
    with pytest.raises(CustodyError, match="-f transit/keys/gone/soft-delete-restore") as error:
        custody.unwrap(wrapped, CONTEXT)
    assert not isinstance(error.value, CustodyAway)


def test_permanent_vault_errors_are_one_line_naming_key_and_context(place, bao):
    made(bao, "derived", derived=True)
    made(bao, "signing", type="ed25519")
    good = f"vault:v1:{base64.b64encode(bytes(40)).decode()}"
    for key, text, reason in (
        (KEY, "vault:v9:AAAA", "restore the server from a newer backup"),
        (KEY, "vault:v1:A", "the ciphertext is damaged: restore the key backup"),
        (KEY, good, "does not belong to the machine key"),
        ("transit/none", good, NO_KEY),
        ("transit/derived", good, "create one with derived=false"),
        ("transit/signing", good, "must be of type aes256-gcm96"),
        ("nowhere/kafka", good, "correct custody_vault_key and custody_vault_namespace"),
    ):
        with pytest.raises(CustodyError, match=reason) as error:
            place.custody(vault_key=key).unwrap(ciphertext(text, key), CONTEXT)
        assert not isinstance(error.value, CustodyAway)
        assert f"decrypt with key {key} of {bao.address} for the {CONTEXT}: " in str(error.value)
        assert "\n" not in str(error.value)
        assert error.value.__cause__ is None


def test_unknown_vault_error_text_is_not_echoed(place, vault):
    secret = canary()
    vault.instead = [(400, {"errors": [f"something new {secret}"]})]
    with pytest.raises(CustodyError, match=r"Vault refuses the request \(HTTP 400\)") as error:
        place.custody().new_key(CONTEXT)
    assert secret not in str(error.value)


@pytest.mark.parametrize(
    ("status", "content", "reason"),
    [
        (503, {"errors": ["Vault is sealed"]}, "Vault is sealed: have it unsealed"),
        (503, b"<html>no server", r"is temporarily unavailable \(HTTP 503\)"),
        (500, {"errors": ["local node not active but active cluster node not found"]}, "HTTP 500"),
        (412, {"errors": ["required index state not present"]}, "HTTP 412"),
        (429, {"errors": ["request path rate limit exceeded"]}, "HTTP 429"),
        (307, {"to": "https://127.0.0.1:1/v1/transit/decrypt/kafka"}, "active node or a load"),
    ],
)
def test_transient_errors_are_retried_then_reported_as_unavailable(
    place, vault, status, content, reason
):
    custody = place.custody()
    key, wrapped = custody.new_key(CONTEXT)
    vault.instead = [(status, content)] * client.ATTEMPTS
    with pytest.raises(CustodyAway, match=reason):
        custody.unwrap(wrapped, CONTEXT)
    vault.instead = [(status, content)] * (client.ATTEMPTS - 1)
    assert custody.unwrap(wrapped, CONTEXT) == key


class Half(bytes):
    """A response that is shorter than its declared length."""

    def __len__(self):
        return 10**9


HUGE = b'{"data": {"plaintext": "%s"}, "more": "%s"}' % (b"AAAA" * 8, b"x" * 300_000)


@pytest.mark.parametrize(
    ("status", "content", "reason", "away"),
    [
        (200, b"<html>Log in</html>", "that answers is not Vault", False),
        (302, {"to": "/ui/"}, "that answers is not Vault", False),
        (200, b"[]", "that answers is not Vault", False),
        (200, HUGE, "that answers is not Vault", False),
        (200, Half(HUGE), "that answers is not Vault", False),
        (200, Half(b'{"data": {}}'), "does not answer", True),
        (200, {"data": None}, "not that of a transit engine", False),
        (200, {"data": {"plaintext": "?"}}, "not that of a transit engine", False),
        (200, {"data": {"plaintext": "AAAA"}}, "has 3 bytes", False),
    ],
)
def test_unexpected_response_is_reported_with_its_cause(
    place, vault, status, content, reason, away
):
    custody = place.custody()
    _, wrapped = custody.new_key(CONTEXT)
    vault.instead = [(status, content)] * client.ATTEMPTS
    with pytest.raises(CustodyError, match=reason) as error:
        custody.unwrap(wrapped, CONTEXT)
    assert isinstance(error.value, CustodyAway) == away


def test_slow_response_times_out_as_unavailable(place, monkeypatch):
    monkeypatch.setattr(https, "_ANSWER_S", -1)
    with pytest.raises(CustodyAway, match=r"does not answer \(TimeoutError\)"):
        place.custody().new_key(CONTEXT)


def test_malformed_ciphertext_is_reported_as_damaged(place):
    odd = ciphertext("vault:v0:", KEY)
    assert not place.custody().is_current(odd)
    with pytest.raises(CustodyError, match="is damaged: restore"):
        place.custody().unwrap(odd, CONTEXT)


def test_revoked_token_is_distinguished_from_permission_denied(place, bao):
    """OpenBao says "permission denied" for both."""
    place.file("token", first := token(bao, policies=["default"]))
    custody = place.custody()
    with pytest.raises(CustodyError, match=DENIED):
        custody.new_key(CONTEXT)
    bao.call("auth/token/revoke", token=first)
    for who in (custody, place.custody()):
        with pytest.raises(
            CustodyError, match=r"it has expired, was revoked .*log in with `vault login`"
        ):
            who.new_key(CONTEXT)
    place.file("token", ROOT)
    assert place.custody().new_key(CONTEXT)


def test_token_file_is_reread_after_the_token_is_revoked(place, bao):
    place.file("token", first := token(bao))
    custody = place.custody()
    key, wrapped = custody.new_key(CONTEXT)
    bao.call("auth/token/revoke", token=first)
    place.file("token", ROOT)
    assert custody.unwrap(wrapped, CONTEXT) == key


def test_token_is_renewed_while_it_is_used(place, bao, monkeypatch):
    place.file("token", used := token(bao, ttl="1h"))

    def renewed():
        return "last_renewal" in bao.call("auth/token/lookup", token=used)["data"]

    custody = place.custody()
    custody.new_key(CONTEXT)
    assert not renewed()
    monkeypatch.setattr(client, "_RENEW_S", -1)
    custody.new_key(CONTEXT)
    assert renewed()


def test_non_renewable_batch_token_works(place, bao, monkeypatch):
    bao.call("sys/policies/acl/all", policy='path "transit/*" { capabilities = ["update"] }')
    place.file("token", token(bao, type="batch", ttl="1h", policies=["all"]))
    monkeypatch.setattr(client, "_RENEW_S", -1)
    assert place.custody().new_key(CONTEXT)


def test_token_is_still_used_when_its_renewal_fails(place, vault, monkeypatch):
    monkeypatch.setattr(client, "_RENEW_S", -1)
    custody = place.custody()
    vault.instead = [(503, b"")] * client.ATTEMPTS
    assert custody.new_key(CONTEXT)


def test_failed_token_command_is_not_run_again(place):
    count = place.folder / "count"
    count.touch()
    script = f"echo >>{count}; exit 3"
    custody = place.custody(vault_token_command=["sh", "-c", script])
    for _ in range(2):
        with pytest.raises(CustodyError, match="command 'sh' failed with exit code 3"):
            custody.new_key(CONTEXT)
    assert count.read_text() == "\n"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "is empty"),
        ("\n\n", "is empty"),
        ("two words", "must be one word of printable ASCII"),
        ("two\nlines {canary}", "must be one word of printable ASCII"),
        ("hvs.é", "must be one word of printable ASCII"),
    ],
)
def test_invalid_token_file_is_refused_without_showing_its_content(place, text, reason):
    secret = canary()
    file = place.file("token", text.replace("{canary}", secret))
    with pytest.raises(CustodyError, match=f"Vault token file {file} {reason}") as error:
        place.custody(vault_address="https://127.0.0.1:1").new_key(CONTEXT)
    assert secret not in str(error.value)


def test_token_and_ca_files_with_bom_or_utf_16_are_read(place, bao):
    files = {"vault_token_file": f"{ROOT}\r\n", "vault_ca_file": bao.ca.read_text()}
    for encoding in ("utf-8-sig", "utf-16"):
        for name, text in files.items():
            Path(place.file(name, "")).write_bytes(text.encode(encoding))
        assert place.custody(**{name: str(place.folder / name) for name in files}).new_key(CONTEXT)


def test_missing_token_file_advises_vault_login_and_ignores_the_environment(place, monkeypatch):
    monkeypatch.setenv("VAULT_TOKEN", ROOT)
    (place.folder / "token").unlink()
    with pytest.raises(CustodyError, match=r"no Vault token in .*: log in with `vault login`"):
        place.custody().new_key(CONTEXT)
    place.custody(vault_token_command="printenv VAULT_TOKEN").new_key(CONTEXT)


def test_token_file_that_is_readable_by_others_or_not_regular_is_refused(place):
    (place.folder / "token").chmod(0o640)
    for file, reason in (
        ("token", "can be read by others .*: chmod 600"),
        ("/dev/null", "regular"),
    ):
        path = str(place.folder / file)
        with pytest.raises(CustodyError, match=reason):
            place.custody(vault_token_file=path).new_key(CONTEXT)


def role(bao, name, **options):
    """Create an AppRole whose role ID is its name, and return its secret ID."""
    bao.call("sys/policies/acl/all", policy='path "transit/*" { capabilities = ["update"] }')
    path = f"auth/approle/role/{name}"
    bao.call(path, **{"token_policies": "all"} | options)
    bao.call(f"{path}/role-id", role_id=name)
    return str(bao.call(f"{path}/secret-id", "POST")["data"]["secret_id"])


def test_approle_login_works_and_a_bad_secret_id_is_not_shown(place, bao):
    secret = role(bao, "pipeline", token_num_uses=4)
    settings = {
        "vault_role_id": "pipeline",
        "vault_secret_id_file": place.file("secret", f"{secret}\n"),
        "vault_token_file": "missing",
    }
    custody = place.custody(**settings)
    key, wrapped = custody.new_key(CONTEXT)
    for _ in range(4):  # the first token is used up
        assert custody.unwrap(wrapped, CONTEXT) == key
    place.file("secret", wrong := canary())
    custody = place.custody(**settings)
    for _ in range(6):  # it logs in once, so the role is not locked
        with pytest.raises(CustodyError, match="its secret ID is wrong, expired or ") as error:
            custody.new_key(CONTEXT)
        assert wrong not in str(error.value)
    place.file("secret", secret)
    assert place.custody(**settings).unwrap(wrapped, CONTEXT) == key
    place.file("secret", '{\n  "secret_id": "' + wrong)
    with pytest.raises(
        CustodyError, match="/secret contains no AppRole secret ID: expected one line"
    ) as error:
        place.custody(**settings).new_key(CONTEXT)
    assert wrong not in str(error.value)


def test_approle_lockout_and_cidr_restriction_are_explained(place, bao):
    secret = role(bao, "locked")
    settings = {
        "vault_role_id": "locked",
        "vault_secret_id_file": place.file("secret", "wrong"),
    }
    for _ in range(5):
        with pytest.raises(CustodyError, match="After five failed logins"):
            place.custody(**settings).new_key(CONTEXT)
    place.file("secret", secret)
    with pytest.raises(CustodyError, match=r"or the role is locked out\. After five failed logins"):
        place.custody(**settings).new_key(CONTEXT)
    place.file("secret", role(bao, "elsewhere", secret_id_bound_cidrs="10.0.0.0/8"))
    with pytest.raises(CustodyError, match="CIDR blocks that exclude this machine"):
        place.custody(**settings | {"vault_role_id": "elsewhere"}).new_key(CONTEXT)


def test_untrusted_server_certificate_and_invalid_ca_file_are_refused(place, bao, pem):
    for ca in ("", str(pem)):
        with pytest.raises(CustodyError, match=r"is not trusted.*custody_vault_ca_file"):
            place.custody(vault_ca_file=ca).new_key(CONTEXT)
    for file, reason in (("none", "No such file"), ("token", "contains no PEM cert")):
        path = place.folder / file
        with pytest.raises(CustodyError, match=f"custody_vault_ca_file {path}: {reason}"):
            place.custody(vault_ca_file=str(path)).new_key(CONTEXT)


def test_ca_without_key_usage_is_accepted_under_strict_x509_defaults(place, vault, monkeypatch):
    """Debian's ``openssl req -x509`` makes such a CA, and Python 3.13 refuses it by default."""
    create = ssl.create_default_context

    def of_python_3_13(**options):
        context = create(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", of_python_3_13)
    assert place.custody().new_key(CONTEXT)


def test_https_proxy_is_ignored_and_a_refused_connection_is_unavailable(place, monkeypatch):
    with serving(lambda *_: (500, "")) as proxy:
        monkeypatch.setenv("https_proxy", proxy)
        place.custody().new_key(CONTEXT)
    with pytest.raises(CustodyAway, match=r"does not answer \(Connection refused\)"):
        place.custody(vault_address=proxy.replace("http", "https")).new_key(CONTEXT)


def test_printed_policies_grant_exactly_the_needed_permissions(place, bao):
    """The printed commands are run verbatim."""
    inside = "bank/" if IS_OPENBAO else ""
    if inside:
        bao.call("sys/namespaces/bank")
    else:  # without a namespace, the mounts must be new
        place.settings |= {"custody_vault_key": "bank/kafka", "custody_vault_approle": "hosts"}
    place.settings |= {
        "custody_vault_namespace": inside,
        "custody_vault_old_keys": [f"{inside}transit/old"],
    }
    settings = CustodySettings.load(place.settings)
    ran = as_printed(
        bao, settings.render_key_service_setup("payments", [CONTEXT.host]), place.folder
    )
    assert "No audit devices are enabled" in ran.stdout
    assert not ran.stderr
    created = bao.call(f"{inside}auth/token/create", policies=["strongbox-payments"])
    place.file("token", created["auth"]["client_token"])
    custody = place.custody()
    own, other = CONTEXT, replace(CONTEXT, host=f"{CONTEXT.host}2")
    wrapped = {}
    for context in (own, other, replace(own, purpose="recovery"), replace(own, volume="second")):
        key, wrapped[context] = custody.new_key(context)
        assert custody.unwrap(wrapped[context], context) == key
    with pytest.raises(CustodyError, match=DENIED):
        custody.new_key(replace(CONTEXT, cluster="payments2"))
    at_boot = settings.boot_unwrap_config("payments", own.host)
    host = vault_custody.at_boot(at_boot.settings, str(place.folder / "secrets" / own.host))
    host.try_out(own)
    for context, item in wrapped.items():
        if (context.host, context.purpose) == (own.host, "volume"):
            host.unwrap(item, context)
        else:
            with pytest.raises(CustodyError, match=DENIED):
                host.unwrap(item, context)
    for ask in (host.new_key, lambda _: host.try_out(other)):
        with pytest.raises(CustodyError, match=DENIED):
            ask(own)

    (folder := place.folder / "revocation").mkdir()
    as_printed(bao, settings.describe_host_revocation("payments", own.host).split("`")[1], folder)
    again = vault_custody.at_boot(at_boot.settings, str(place.folder / "secrets" / own.host))
    for unlocker in (host, again):  # the first has a token already
        with pytest.raises(CustodyError):
            unlocker.unwrap(wrapped[own], own)
