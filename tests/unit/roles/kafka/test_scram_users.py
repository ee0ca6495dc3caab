"""SASL/SCRAM users: their declaration, their password sources and the credential exchange."""

import hashlib
import re
from contextlib import contextmanager

import pytest

from lab.state import PROJECT
from strongbox.engine.settings import SettingsError
from strongbox.operator_io.secret_source import Secret, SecretError
from strongbox.protocol import kafka_api, scram
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import AUTHENTICATE, HANDSHAKE
from strongbox.roles.kafka.host import scram_users
from strongbox.roles.kafka.scram_user_settings import describe_short_passwords, read_scram_passwords
from strongbox.roles.kafka.settings import problems
from tests.support.pki.tls import canary
from tests.support.protocol.kafka_api import answered
from tests.support.roles.kafka.settings import cluster, load

LISTENERS = {"PARTNERS": {"port": 9095, "auth": "scram"}}


def declared(users, **more):
    return load(kafka_listeners=LISTENERS, kafka_users=users, **more)


@pytest.mark.parametrize(
    ("users", "reason"),
    [
        ({"admin@operators": {"sha512_file": "x"}}, "cannot be a client's name"),
        ({"ANONYMOUS": {"sha512_file": "x"}}, "cannot be a client's name"),
        ({"billing": {}}, "has no password: set its source, such as sha512_file"),
        ({"billing": {"sha512_file": "x", "sha512_command": "y"}}, "use one of them"),
        ({"billing": {"password": "swordfish"}}, "kafka_users.billing: unknown key 'password'"),
        ({"billing": "swordfish"}, "must be a dictionary"),
    ],
)
def test_invalid_user_is_refused_without_showing_the_password(users, reason):
    with pytest.raises(SettingsError, match=reason) as raised:
        declared(users)
    assert "swordfish" not in str(raised.value)


def test_users_must_be_equal_on_all_brokers():
    users = {"billing": {"sha512_file": "x"}}
    hosts = cluster(3, kafka_listeners=LISTENERS, kafka_users=users)
    assert problems(hosts) == []
    other = declared({"billing": {"sha512_file": "y"}}, kafka_broker_id=3)
    (line,) = problems({**hosts, "kafka3": other})
    assert line.startswith("kafka_users differs between kafka1 and kafka3")


def test_a_password_comes_from_a_file_or_a_command(tmp_path):
    old, new = canary(), canary()
    file = tmp_path / "billing"
    file.touch(0o600)
    file.write_text(f"{old}\n")
    users = declared({"billing": {"sha512_file": str(file), "sha256_command": f"echo {new}"}}).users
    found = read_scram_passwords(users)
    assert {name: secret.reveal() for name, secret in found["billing"].items()} == {
        "SCRAM-SHA-512": old,
        "SCRAM-SHA-256": new,
    }
    assert old not in repr(found)


@pytest.mark.parametrize(
    "content", ["", "short", "two lines\nof a password", "pässwörter-mit-umlaut"]
)
def test_empty_short_multiline_or_non_ascii_password_is_refused(tmp_path, content):
    file = tmp_path / "billing"
    file.touch(0o600)
    file.write_text(content)
    with pytest.raises(
        SecretError, match=r"password of billing .*(must be one|is empty)"
    ) as raised:
        read_scram_passwords(declared({"billing": {"sha512_file": str(file)}}).users)
    assert not content or content not in str(raised.value)


def test_commands_that_the_manual_and_the_note_give_create_passwords_for_fips_clients():
    note = describe_short_passwords({"billing": {"SCRAM-SHA-512": Secret("x" * 12)}})
    page = (PROJECT / "docs/authentication.md").read_text()
    for text, pattern in ((note, r"`(openssl .*?)`"), (page, r"(openssl [^>]*) >secrets/")):
        user = {"billing": {"sha512_command": re.search(pattern, text)[1]}}
        assert describe_short_passwords(read_scram_passwords(declared(user).users)) == ""


def test_password_file_readable_by_others_is_refused(tmp_path):
    file = tmp_path / "billing"
    file.write_text(canary())
    file.chmod(0o644)
    with pytest.raises(SecretError, match=r"password of billing file .* chmod 600"):
        read_scram_passwords(declared({"billing": {"sha512_file": str(file)}}).users)


@pytest.mark.parametrize("other", [OSError("is down"), ProtocolError("is no controller", 41)])
def test_credential_change_tries_servers_until_it_finds_the_controller(monkeypatch, other):
    asked = []

    @contextmanager
    def talk(server):
        asked.append(server)
        if server != "kafka3:9093":
            raise other
        yield lambda _: answered(kafka_api._ALTER_USERS, [])

    monkeypatch.setattr(scram_users, "make_server_connect_function", lambda _: talk)
    servers = ("kafka1:9093", "kafka3:9093", "kafka2:9093")
    scram_users.send_credential_changes(ServerConnection(servers), [], {})
    assert asked == ["kafka1:9093", "kafka3:9093"]


def test_authorization_error_on_a_credential_change_is_not_retried(monkeypatch):
    def refuse(*_):
        raise ProtocolError("may not", 31)

    monkeypatch.setattr(scram_users, "make_server_connect_function", lambda _: refuse)
    with pytest.raises(ProtocolError, match="may not"):
        scram_users.send_credential_changes(ServerConnection(("kafka1:9093",)), [], {})


def test_scram_credential_change_is_refused_over_a_plaintext_port(monkeypatch):
    monkeypatch.setattr(scram_users, "make_server_connect_function", pytest.fail)
    slot = ("billing", "SCRAM-SHA-512")
    new = {slot: scram.derive_credential("payments", *slot, canary())}
    with pytest.raises(ProtocolError, match="still use a plaintext port"):
        scram_users.send_credential_changes(ServerConnection(("kafka1:9092",)), [], new)


def test_salt_is_deterministic_and_unique_per_cluster_user_and_mechanism():
    names = [
        (cluster, user, mechanism)
        for cluster, user in (("a", "bc"), ("ab", "c"), ("a", "c"))
        for mechanism in ("SCRAM-SHA-512", "SCRAM-SHA-256")
    ]
    salts = [scram.derive_credential(*item, "pencil").salt for item in names]
    assert len({*salts}) == len(names)
    # Another salt would make every cluster set its passwords again.
    assert salts[0] == hashlib.sha256(b"strongbox\0a\0bc\0SCRAM-SHA-512").digest()


def test_credential_changes_are_batched_so_that_no_request_names_a_user_twice():
    slots = [("a", "SCRAM-SHA-512"), ("b", "SCRAM-SHA-256"), ("a", "SCRAM-SHA-256")]
    assert scram_users.batch_without_repeated_users(slots) == [slots[:2], slots[2:]]
    assert scram_users.batch_without_repeated_users([]) == []
    new, gone = [("b", "SCRAM-SHA-256"), ("a", "SCRAM-SHA-512")], ("a", "SCRAM-SHA-256")
    assert scram_users.batch_without_repeated_users([*new, gone]) == [new, [gone]]


# The exchange in RFC 7677.
NONCE, SIGNED = "rOprNGfwEbeRWgbNEkqO", "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
FIRST = f"r={NONCE}%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i="
PROOF = "p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="


@pytest.mark.parametrize(
    ("first", "last", "why"),
    [
        (f"{FIRST}4096", SIGNED, ""),
        (f"{FIRST}4096", SIGNED.replace("6r", "7r"), "may not be a real broker"),
        (f"{FIRST}4096", "", "may not be a real broker"),
        (f"{FIRST}4095", SIGNED, "too few iterations"),
        (f"{FIRST.replace(NONCE, 'other')}4096", SIGNED, "has the wrong nonce"),
        ("", SIGNED, "has the wrong nonce"),
    ],
)
def test_scram_login_verifies_the_server_signature(monkeypatch, first, last, why):
    monkeypatch.setattr(scram.secrets, "token_urlsafe", lambda _: NONCE)
    asked = []

    def ask(frame):
        asked.append(frame)
        if len(asked) == 1:
            return answered(HANDSHAKE, [])
        return answered(AUTHENTICATE, None, (first, last)[len(asked) - 2], 0)

    if why:
        with pytest.raises(ProtocolError, match=why):
            scram.scram_login(ask, "user", "SCRAM-SHA-256", "pencil")
    else:
        scram.scram_login(ask, "user", "SCRAM-SHA-256", "pencil")
        assert asked[2].endswith(PROOF.encode())
