"""Tests of the Vault key provider, with a real server and with fakes for other responses."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from time import sleep
from typing import Any
from uuid import uuid4

import pytest
from conftest import Clock, Properties
from openbao import ROOT, OpenBao, needs_openbao, running
from servers import Transit, certificate, serving

from strongbox_messages import Decryptor, Encryptor, KeyUnavailableError, SettingsError
from strongbox_messages.custody import vault as module
from strongbox_messages.custody.approle import AppRole
from strongbox_messages.custody.protocol import (
    DamagedError,
    DeniedError,
    DisabledError,
    KeyProviderError,
    UnavailableError,
)
from strongbox_messages.custody.vault import Vault
from strongbox_messages.session_header import SessionHeader, parse, split

KEY = "transit/orders"
HOUR = 3600.0


@pytest.fixture(scope="module")
def openbao(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenBao]:
    with running(tmp_path_factory.mktemp("openbao")) as made:
        policy = 'path "transit/+/*" { capabilities = ["update"] }'
        made.call("sys/policies/acl/application", policy=policy)
        yield made


@dataclass
class Place:
    """A server with a key, and the file with an application's token."""

    openbao: OpenBao
    token_file: Path
    key: str

    def token(self, **options: object) -> str:
        """Write a new token."""
        wanted = {"policies": ["application"], **options}
        token = str(self.openbao.call("auth/token/create", **wanted)["auth"]["client_token"])
        self.token_file.write_text(f"{token}\n")
        return token

    def vault(self) -> Vault:
        return Vault(self.openbao.address, self.token_file, self.openbao.ca)

    def wrapped(self) -> tuple[bytes, SessionHeader]:
        made = self.vault().new_key(self.key, "production", "orders")
        head = SessionHeader(
            b"", "production", "orders", "", "vault", self.key, made.version, made.wrapped
        )
        return made.key, head

    def settings(self) -> Properties:
        return {
            "strongbox.keys.orders": f"vault:{self.key}",
            "strongbox.vault.address": self.openbao.address,
            "strongbox.vault.ca.file": str(self.openbao.ca),
            "strongbox.vault.token.file": str(self.token_file),
        }


@pytest.fixture
def token_file(tmp_path: Path) -> Path:
    file = tmp_path / "token"
    file.write_text("s.first\n")
    file.chmod(0o600)
    return file


@pytest.fixture
def place(openbao: OpenBao, token_file: Path) -> Place:
    name = f"orders-{uuid4()}"
    openbao.call(f"transit/keys/{name}")
    made = Place(openbao, token_file, f"transit/{name}")
    made.token()
    return made


def _rotate(place: Place) -> None:
    place.openbao.call(place.key.replace("/", "/keys/") + "/rotate")


def test_messages_from_before_and_after_a_key_rotation_are_decrypted(
    place: Place, properties: Properties
) -> None:
    properties |= place.settings()
    old = Encryptor(properties).encrypt(b"old", "orders")
    _rotate(place)
    new = Encryptor(properties).encrypt(b"new", "orders")
    assert [parse(split(value)).header.key_version for value in (old, new)] == ["1", "2"]
    reader = Decryptor(properties)
    assert [reader.decrypt(value, "orders") for value in (old, new)] == [b"old", b"new"]


def test_wrapped_key_is_bound_to_domain_topic_and_version(place: Place) -> None:
    key, head = place.wrapped()
    vault = place.vault()
    assert vault.unwrap(head) == key
    _rotate(place)
    for other in (
        replace(head, topic="invoices"),
        replace(head, domain="staging"),
        replace(head, key_version="2"),
        replace(head, wrapped=bytes(60)),
        replace(head, wrapped=b"x"),
        *(replace(head, key_version=text) for text in ("", "x", "-1", "+1", '1"', "1\\", "9" * 19)),
    ):
        with pytest.raises(DamagedError, match="wrapped for another key, domain or topic"):
            vault.unwrap(other)


def test_unknown_key_or_version_is_denied_and_a_retired_version_is_disabled(place: Place) -> None:
    _, head = place.wrapped()
    vault = place.vault()
    for other in (replace(head, key_version="2"), replace(head, key_id="transit/invoices")):
        with pytest.raises(DeniedError, match=r"does not know .* correct strongbox.keys.TOPIC, "):
            vault.unwrap(other)
    # Without permission to create the key, Vault gives no further reason.
    with pytest.raises(DeniedError, match="there is no such key, or the token's policy"):
        vault.new_key("transit/invoices", "production", "orders")
    place.openbao.call("transit/keys/signing", type="ed25519")
    with pytest.raises(DeniedError, match="must be of type aes256-gcm96"):
        vault.new_key("transit/signing", "production", "orders")
    _rotate(place)
    place.openbao.call(place.key.replace("/", "/keys/") + "/config", min_decryption_version=2)
    with pytest.raises(DisabledError, match="min_decryption_version"):
        vault.unwrap(head)


@needs_openbao
def test_soft_deleted_key_counts_as_disabled(place: Place) -> None:
    _, head = place.wrapped()
    vault = place.vault()
    place.openbao.call(place.key.replace("/", "/keys/") + "/soft-delete", "DELETE")
    for ask in (
        lambda: vault.unwrap(head),
        lambda: vault.new_key(place.key, "production", "orders"),
    ):
        with pytest.raises(DisabledError, match="soft-deleted: restore it"):
            ask()


def _refusal(vault: Vault, key: str) -> str:
    with pytest.raises(KeyProviderError) as refused:
        vault.new_key(key, "production", "orders")
    return f"{type(refused.value).__name__}: {refused.value}"


def test_permission_denied_is_classified_by_the_state_of_the_token(
    place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    """OpenBao says "permission denied" of all of them."""
    expiring, expires = place.token(ttl="1h"), place.vault()
    assert expires.new_key(place.key, "production", "orders")
    place.openbao.call("auth/token/renew", token=expiring, increment="1s")
    clock = module.monotonic
    monkeypatch.setattr(module, "monotonic", lambda: clock() + HOUR)
    revoked, other = place.token(), place.vault()
    assert other.new_key(place.key, "production", "orders")
    place.openbao.call("auth/token/revoke", token=revoked)
    for token in (revoked, "s.wrong", place.token(policies=["none"], no_default_policy=True)):
        place.token_file.write_text(token)
        assert re.match(
            "DeniedError: .* is wrong or was revoked, or its", _refusal(other, place.key)
        )
    place.token(policies=["default"])
    assert re.match("DeniedError: .* policy lacks this path", _refusal(other, place.key))
    place.token_file.write_text(expiring)
    message = ""
    while "has expired: renew strongbox.vault.token.file" not in message:
        with suppress(DeniedError):  # Vault reports whole seconds
            try:
                expires.new_key(place.key, "production", "orders")
            except UnavailableError as outage:
                message = str(outage)
        sleep(0.05)
    place.token()
    assert expires.new_key(place.key, "production", "orders")


@pytest.mark.parametrize("may", [True, False])
def test_token_renewal_by_an_agent_postpones_its_expiry(
    may: bool, place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = module.monotonic()
    token = place.token(ttl="1m") if may else place.token(policies=["default"], ttl="1m")
    vault = place.vault()
    for later in (0, 90):
        monkeypatch.setattr(module, "monotonic", lambda later=later: now + later)
        if may:
            assert vault.new_key(place.key, "production", "orders")
        else:
            assert "policy lacks" in _refusal(vault, place.key)
    place.openbao.call("auth/token/revoke", token=token)
    for later, says in (120, "revoked"), (180, "expired"):
        monkeypatch.setattr(module, "monotonic", lambda later=later: now + later)
        assert says in _refusal(vault, place.key)


def test_token_refused_just_before_its_reported_expiry_counts_as_expired(
    place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Vault rounds the current time to a second before it computes the TTL."""
    token, vault = place.token(ttl="1h"), place.vault()
    left = place.openbao.call("auth/token/lookup", token=token)["data"]["ttl"]
    monkeypatch.setattr(module, "monotonic", lambda: 0.0)
    assert vault.new_key(place.key, "production", "orders")
    place.openbao.call("auth/token/revoke", token=token)  # simulates that later time
    monkeypatch.setattr(module, "monotonic", lambda: left - 0.5)
    assert re.match("UnavailableError: .* has expired", _refusal(vault, place.key))


def test_writer_with_a_data_key_keeps_writing_after_its_token_expires(
    place: Place,
    properties: Properties,
    clock: Clock,
    beside: None,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    token, writer = place.token(ttl="1h"), Encryptor(properties | place.settings())
    writer.encrypt(b"", "orders")
    place.openbao.call("auth/token/revoke", token=token)  # simulates an hour later
    expired = module.monotonic() + HOUR
    monkeypatch.setattr(module, "monotonic", lambda: expired)
    for _ in range(7):
        clock.now += 47 / 7 * HOUR
        assert writer.encrypt(b"", "orders")
    clock.now += HOUR
    with pytest.raises(KeyUnavailableError, match=r"has expired: renew strongbox.vault.token.file"):
        writer.encrypt(b"", "orders")


def test_sealed_or_unreachable_vault_is_an_outage(token_file: Path, tmp_path: Path) -> None:
    token_file.write_text(ROOT)
    with running(tmp_path) as openbao:
        vault, new = (Vault(openbao.address, token_file, openbao.ca) for _ in range(2))
        assert vault.new_key(KEY, "production", "orders")
        openbao.call("sys/seal")
        for one in (vault, new):
            assert _refusal(one, KEY).endswith("Vault is sealed: unseal it")
    for one in (vault, new):
        assert re.match(
            r"UnavailableError: .* no answer \(ConnectionRefusedError\)", _refusal(one, KEY)
        )


@needs_openbao
def test_vault_namespace_is_sent_with_requests(openbao: OpenBao, token_file: Path) -> None:
    token_file.write_text(ROOT)
    openbao.call("sys/namespaces/team")
    openbao.call("team/sys/mounts/theirs", type="transit")
    assert Vault(openbao.address, token_file, openbao.ca, "team").new_key("theirs/a", "x", "y")
    other = Vault(openbao.address, token_file, openbao.ca)
    assert re.match("DeniedError: .* no such mount", _refusal(other, "theirs/a"))


def _role(place: Place, namespace: str = "") -> str:
    """Create an AppRole, and replace the token with its secret ID."""
    name = str(uuid4())
    role = f"{namespace}auth/approle/role/{name}"
    place.openbao.call(role, token_policies=["application"], role_id=name)
    place.token_file.write_text(place.openbao.call(f"{role}/secret-id")["data"]["secret_id"] + "\n")
    return name


def _by_role(place: Place, role: str, mount: str = "approle", namespace: str = "") -> Vault:
    login = AppRole(role, place.token_file, mount)
    return Vault(place.openbao.address, login, place.openbao.ca, namespace)


@pytest.mark.parametrize("mount", ["approle", "auth/approle", "/auth/approle/"])
def test_approle_login_works_with_any_spelling_of_the_mount(
    place: Place, properties: Properties, mount: str
) -> None:
    properties |= place.settings() | {
        "strongbox.vault.role.id": _role(place),
        "strongbox.vault.secret.id.file": str(place.token_file),
        "strongbox.vault.approle": mount,
    }
    with pytest.raises(SettingsError, match="set both to log in with AppRole, or only"):
        Encryptor(properties)
    del properties["strongbox.vault.token.file"]
    value = Encryptor(properties).encrypt(b"12 EUR", "orders")
    assert Decryptor(properties).decrypt(value, "orders") == b"12 EUR"


def test_approle_logs_in_again_when_its_token_expires(place: Place) -> None:
    role = _role(place)
    vault = _by_role(place, role)
    assert vault.new_key(place.key, "production", "orders")
    assert "the token's policy lacks this path" in _refusal(vault, "other/orders")
    place.openbao.call("sys/leases/revoke-prefix/auth/approle/login", sync=True)
    assert vault.new_key(place.key, "production", "orders")
    place.openbao.call(f"auth/approle/role/{role}", "DELETE")
    place.openbao.call("sys/leases/revoke-prefix/auth/approle/login", sync=True)
    assert re.match("DeniedError: .* refuses the AppRole login", _refusal(vault, place.key))


def test_wrong_secret_id_does_not_lock_the_role_out(place: Place) -> None:
    vault = _by_role(place, _role(place))
    right = place.token_file.read_text()
    for wrong, says in (
        ("wrong", "DeniedError: .* new secret ID"),
        ("a\nb", "UnavailableError: .* one line"),
    ):
        place.token_file.write_text(wrong)
        for _ in range(8):
            assert re.match(says, _refusal(vault, place.key))
    place.token_file.write_text(right)
    assert vault.new_key(place.key, "production", "orders")
    assert "strongbox.vault.approle" in _refusal(_by_role(place, "any", "other"), place.key)


@needs_openbao
def test_approle_login_works_in_a_namespace(place: Place) -> None:
    call = place.openbao.call
    call("sys/namespaces/bank")
    call("bank/sys/mounts/transit", type="transit")
    call("bank/transit/keys/orders")
    call("bank/sys/auth/approle", type="approle")
    call("bank/sys/policies/acl/application", policy='path "transit/*" {capabilities=["update"]}')
    role = _role(place, "bank/")
    for mount in ("approle", "bank/auth/approle"):
        assert _by_role(place, role, mount, "bank").new_key(KEY, "production", "orders")


def _there(address: str, token_file: Path, ca_file: Path | None = None) -> bool:
    """Return whether the fake server provides a key."""
    return bool(Vault(address, token_file, ca_file).new_key(KEY, "production", "orders"))


@pytest.mark.parametrize(
    ("status", "content", "says"),
    [
        (200, b"<html>Log in</html>", "UnavailableError: .* the response is not from Vault"),
        (200, b"", "UnavailableError: .* the response is not from Vault"),
        (200, {"data": None}, "UnavailableError: .* the response is not from Vault"),
        (200, {"data": {}}, "UnavailableError: .* the response is not from Vault"),
        (200, {"data": {"plaintext": None}}, "UnavailableError: .* the response is not from Vault"),
        (
            200,
            {"data": {"ciphertext": "vault:1:x", "plaintext": "?"}},
            "UnavailableError: .* the response is not from Vault",
        ),
        (200, [], "UnavailableError: .* the response is not from Vault"),
        (
            307,
            {"to": "http://127.0.0.1:9"},
            "UnavailableError: .* a redirect .* to the active node",
        ),
        (400, b"<html>Bad Request</html>", "UnavailableError: .* the response is not from Vault"),
        (403, b"<html>Forbidden</html>", "UnavailableError: .* the response is not from Vault"),
        (404, b"<html>Not Found</html>", "UnavailableError: .* the response is not from Vault"),
        (
            429,
            {"errors": ["request path rate limit exceeded"]},
            r"UnavailableError: .* temporarily unavailable \(HTTP 429\)",
        ),
        (
            500,
            {"errors": ["internal error"]},
            r"UnavailableError: .* temporarily unavailable \(HTTP 500\)",
        ),
        (
            500,
            {"errors": ["local node not active but active cluster node not found"]},
            "UnavailableError: .* is a standby, and there is no active node",
        ),
        (
            502,
            b"<html>Bad Gateway</html>",
            r"UnavailableError: .* temporarily unavailable \(HTTP 502\)",
        ),
    ],
)
def test_malformed_vault_responses_are_outages_and_not_bad_records(
    status: int, content: object, says: str, token_file: Path
) -> None:
    with serving(lambda *_: (status, content)) as address:
        vault = Vault(address, token_file)
        assert re.match(says, _refusal(vault, KEY))
        with pytest.raises(UnavailableError):
            vault.unwrap(
                SessionHeader(b"", "production", "orders", "", "vault", KEY, "1", b"wrapped")
            )


@pytest.mark.parametrize("status", [302, 307])
def test_token_is_not_sent_to_a_redirect_target(status: int, token_file: Path) -> None:
    transit = Transit()
    with (
        serving(transit) as other,
        serving(lambda path, *_: (status, {"to": other + path})) as address,
        pytest.raises(UnavailableError, match=f"HTTP {status}"),
    ):
        _there(address, token_file)
    assert not transit.tokens


def test_proxy_of_the_environment_sees_no_token(
    token_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    transit, proxy = Transit(), Transit()
    with serving(transit) as address, serving(proxy) as other:
        monkeypatch.setenv("http_proxy", other)
        assert _there(address, token_file)
    assert transit.tokens == ["s.first"] * 2 and not proxy.tokens


def test_vault_tls_certificate_is_verified(
    token_file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    theirs = ssl.create_default_context

    def of_python_3_13(**options: Any) -> ssl.SSLContext:
        made = theirs(**options)
        made.verify_flags |= ssl.VERIFY_X509_STRICT
        return made

    monkeypatch.setattr(ssl, "create_default_context", of_python_3_13)
    for address in ("127.0.0.1", "127.0.0.2"):
        file = certificate(tmp_path, address)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(file)
        with serving(Transit(), tls) as url:
            with pytest.raises(UnavailableError, match=r"SSLCertVerificationError.*vault.ca.file"):
                _there(url, token_file)
            if address in url:
                assert _there(url, token_file, file)
            else:
                with pytest.raises(UnavailableError, match="SSLCertVerificationError"):
                    _there(url, token_file, file)


def test_invalid_empty_or_missing_ca_file_is_refused(token_file: Path, tmp_path: Path) -> None:
    empty, missing = tmp_path / "empty", tmp_path / "missing"
    empty.touch()
    for file, why in (
        (token_file, "contains no PEM certificates"),
        (empty, "contains no PEM certificates"),
        (missing, "No such file"),
    ):
        with pytest.raises(SettingsError, match=f"strongbox.vault.ca.file = {file}: {why}"):
            Vault("https://127.0.0.1:9", token_file, ca_file=file)


def test_unusable_token_file_is_an_outage(token_file: Path) -> None:
    """An agent may rewrite the file, so the failure is temporary."""
    vault = Vault("http://127.0.0.1:9", token_file)
    for content, mode, why in (
        (b"", 0o600, "is empty or malformed"),
        (b"s.first s.second", 0o600, "is empty or malformed"),
        ("s.först".encode("latin-1"), 0o600, "is empty or malformed"),
        (b"s.first", 0o644, "is world-readable: run chmod o= "),
    ):
        token_file.write_bytes(content)
        token_file.chmod(mode)
        assert f"UnavailableError: Vault token {token_file} {why}" in _refusal(vault, KEY)
    token_file.unlink()
    assert "No such file" in _refusal(vault, KEY)
