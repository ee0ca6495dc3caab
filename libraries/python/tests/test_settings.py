"""Invalid settings are refused with their name."""

from __future__ import annotations

import ssl
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from conftest import Properties, Service
from servers import Transit, certificate, serving

from strongbox_messages import (
    Decryptor,
    Encryptor,
    SettingsError,
    custody,
    load_properties,
    secret_file,
)
from strongbox_messages.session_header import parse, split


@pytest.mark.parametrize(
    ("change", "says"),
    [
        ({"strongbox.domian": "x"}, "no setting strongbox.domian: did you mean strongbox.domain?"),
        ({"strongbox.key.orders": "x"}, r": did you mean strongbox.keys.orders\?"),
        ({"strongbox.writer.eu.orders": "x"}, r": did you mean strongbox.writers.eu.orders\?"),
        ({"strongbox.keys": "age:a"}, r": did you mean strongbox.keys.TOPIC\?"),
        ({"strongbox.keys.": "age:a"}, r"no setting strongbox.keys\."),
        ({"bootstrap.servers": "x"}, r"no setting bootstrap.servers: remove it$"),
        ({"strongbox.domain": ""}, r"strongbox.domain is empty"),
        ({"strongbox.writer": "our payments"}, r"strongbox.writer: not a valid writer name"),
        ({"strongbox.domain": "a/b"}, r"strongbox.domain: not a valid domain name"),
        ({"strongbox.domain": "a" * 65}, r"strongbox.domain: .* 1 to 64 letters"),
        ({"strongbox.keys.a/b": "age:a"}, r"strongbox.keys.a/b: not a valid topic name"),
        ({"strongbox.keys.orders": "rot13:a"}, r"must begin with age:, aws-kms: or vault:"),
        ({"strongbox.keys.orders": "aws-kms:alias/orders"}, r"must be aws-kms:ARN"),
        ({"strongbox.keys.orders": "vault:orders"}, r"must be vault:MOUNT/NAME"),
        ({"strongbox.keys.orders": "vault:transit/" + "k" * 248}, r"must be vault:MOUNT/NAME"),
        ({"strongbox.keys.orders": "age:a,"}, r"keys.orders: the list has an empty entry"),
        ({"strongbox.writers.order": "a:b"}, r"strongbox.keys.order is missing"),
        ({"strongbox.writers.orders": "payments:MFkw"}, r"payments has no valid P-256 public key"),
        ({"strongbox.clear.until.orders": "soon"}, r"must be a date such as 2027-03-31"),
        ({"strongbox.clear.until.orders": "20270331"}, r"must be a date such as 2027-03-31"),
        ({"strongbox.clear.until.order": "2027-03-31"}, r"strongbox.keys.order is missing"),
        ({"strongbox.renamed.a.orders": "order"}, r"strongbox.keys.order is missing"),
        ({"strongbox.renamed.a*": "orders"}, r"strongbox.renamed.a\*: not a valid topic name"),
        (
            {"strongbox.renamed.orders": "orders"},
            r"strongbox.renamed.orders and strongbox.writers.orders cannot both be set",
        ),
        ({"strongbox.keys.*": "age:a"}, r"strongbox.keys.\*: not a valid topic name"),
        ({"strongbox.skip.sessions": "AB" * 16}, "copy its 32 hex digits"),
        ({"strongbox.keys.orders": "none"}, r"writers.orders: strongbox.keys.orders is missing"),
        ({"strongbox.keys.orders": "none, age:a"}, r"must begin with age:"),
        ({"strongbox.headers.order": "kind"}, r"strongbox.keys.order is missing"),
        ({"strongbox.join.secret": "x"}, "did you mean strongbox.join.secret.file"),
        (
            {"strongbox.vault.address": "http://vault.example"},
            r"must be a URL such as https://HOST:PORT",
        ),
        (
            {"strongbox.vault.address": "https://vault.example:x"},
            r"must be a URL such as https://HOST:PORT",
        ),
        ({"strongbox.aws.endpoint": "kms.example"}, r"must be a URL such as https://HOST:PORT"),
        ({"strongbox.age.recipients.orders-2026": "age1x"}, r"an invalid age recipient"),
        (
            {"strongbox.keys.orders": "vault:transit/orders"},
            r"strongbox.vault.address is missing",
        ),
    ],
)
def test_invalid_setting_is_refused_by_reader_and_writer(
    change: Properties, says: str, properties: Properties
) -> None:
    for make in (Decryptor, Encryptor):
        with pytest.raises(SettingsError, match=says):
            make({**properties, **change})


@pytest.mark.parametrize(
    ("missing", "says"),
    [
        ("strongbox.domain", "strongbox.domain is missing"),
        ("strongbox.writers.orders", r"strongbox.writers.TOPIC is missing"),
        ("strongbox.age.identity.file", r"strongbox.age.identity.file is missing"),
    ],
)
def test_reader_names_a_missing_required_setting(
    missing: str, says: str, properties: Properties
) -> None:
    del properties[missing]
    with pytest.raises(SettingsError, match=says):
        Decryptor(properties)


@pytest.mark.parametrize("missing", ["strongbox.writer", "strongbox.writer.key.file"])
def test_writer_names_a_missing_required_setting(missing: str, properties: Properties) -> None:
    del properties[missing]
    with pytest.raises(SettingsError, match=f"^{missing} is missing"):
        Encryptor(properties)


def test_writer_without_recipients_for_a_topic_cannot_encrypt_for_it(
    properties: Properties,
) -> None:
    properties["strongbox.keys.invoices"] = "age:invoices"
    writer = Encryptor(properties)
    assert writer.encrypt(b"hello", "orders")
    with pytest.raises(SettingsError, match=r"strongbox.age.recipients.invoices is missing"):
        writer.encrypt(b"hello", "invoices")


@pytest.mark.parametrize(
    ("setting", "kind"),
    [("strongbox.writer.key.file", Encryptor), ("strongbox.age.identity.file", Decryptor)],
)
def test_world_readable_invalid_or_missing_secret_file_is_refused(
    setting: str, kind: type[Encryptor] | type[Decryptor], properties: Properties, tmp_path: Path
) -> None:
    file = Path(properties[setting])
    file.chmod(0o644)
    with pytest.raises(SettingsError, match=f"is world-readable: run chmod o= {file}"):
        kind(properties)
    file.write_text("canary")
    file.chmod(0o640)
    with pytest.raises(SettingsError) as refused:
        kind(properties)
    assert str(file) in str(refused.value) and "canary" not in str(refused.value)
    file.unlink()
    with pytest.raises(SettingsError, match="No such file"):
        kind(properties)


def test_longest_matching_topic_prefix_setting_applies(
    properties: Properties, service: Service
) -> None:
    properties |= {
        "strongbox.keys.shop-*": "vault:transit/short",
        "strongbox.keys.shop-a*": "vault:transit/long",
        "strongbox.keys.shop-ab": "vault:transit/own",
        "strongbox.writers.shop-*": properties["strongbox.writers.orders"],
        "strongbox.join.secret.file": "joins",  # what only Kafka Streams needs
    }
    writer, reader = Encryptor(properties), Decryptor(properties)
    for topic, key in (("shop-ab", "own"), ("shop-abc", "long"), ("shop-b", "short")):
        value = writer.encrypt(b"hello", topic)
        assert parse(split(value)).header.key_id == f"transit/{key}"
        assert reader.decrypt(value, topic) == b"hello"
    with pytest.raises(SettingsError, match=r"strongbox.keys.shop is missing"):
        writer.encrypt(b"hello", "shop")
    with pytest.raises(SettingsError, match=r"strongbox.writers.shop is missing"):
        reader.decrypt(b"hello", "shop")


def test_secret_file_mode_is_not_checked_on_a_system_without_modes(
    properties: Properties, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "payments.pem").chmod(0o666)
    monkeypatch.setattr(secret_file, "_HAS_MODES", False)
    assert Encryptor(properties).encrypt(b"hello", "orders")


def test_tilde_in_a_path_is_not_expanded(properties: Properties) -> None:
    properties["strongbox.writer.key.file"] = "~/payments.pem"
    with pytest.raises(SettingsError, match=r"signing key ~/payments.pem: No such file"):
        Encryptor(properties)


def test_properties_file_is_loaded_and_a_malformed_one_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "messages.properties"
    file.write_text("# ours\n\nstrongbox.domain = production\nstrongbox.keys.a=age:b = c\n")
    assert load_properties(file) == {
        "strongbox.domain": "production",
        "strongbox.keys.a": "age:b = c",
    }
    for text, says in (
        ("a\n", "line 1: expected name = value"),
        ("strongbox.a = b\\\n", "line 1: expected name = value, without backslashes"),
        ("a = b\na = c\n", "line 2: a is set twice: remove one of the lines"),
    ):
        file.write_text(text)
        with pytest.raises(SettingsError, match=says):
            load_properties(file)
    with pytest.raises(SettingsError, match="No such file"):
        load_properties(tmp_path / "missing")


def test_backslashes_in_a_librdkafka_properties_file_are_kept(tmp_path: Path) -> None:
    file = tmp_path / "librdkafka.properties"
    file.write_text("sasl.username=billing\nsasl.password=correct\\horse=7\\\n")
    assert load_properties(file) == {
        "sasl.username": "billing",
        "sasl.password": "correct\\horse=7\\",
    }


@pytest.mark.parametrize(
    "saved",
    [
        lambda text: text.encode("utf-8-sig"),
        lambda text: text.replace("\n", "\r\n").encode(),
        lambda text: text.rstrip("\n").encode(),
        lambda text: f"\n\n{text}\n \n".replace("\n", " \n\t").encode(),
    ],
    ids=["mark", "crlf", "no last line end", "blanks"],
)
def test_files_are_read_as_editors_save_them(
    saved: Callable[[str], bytes], properties: Properties, tmp_path: Path
) -> None:
    token, ca = tmp_path / "token", certificate(tmp_path, "127.0.0.1")
    token.write_text("s.first\n")
    token.chmod(0o600)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(ca)
    with serving(Transit(), tls) as address:
        properties |= {
            "strongbox.keys.bills": "vault:transit/bills",
            "strongbox.writers.bills": properties["strongbox.writers.orders"],
            "strongbox.vault.address": address,
            "strongbox.vault.ca.file": str(ca),
            "strongbox.vault.token.file": str(token),
        }
        file = tmp_path / "messages.properties"
        file.write_text("".join(f"{name} = {value}\n" for name, value in properties.items()))
        for each in (file, token, ca, tmp_path / "reader.age", tmp_path / "payments.pem"):
            each.write_bytes(saved(each.read_text()))
        assert load_properties(file) == properties
        writer, reader = Encryptor(load_properties(file)), Decryptor(load_properties(file))
        for topic in ("orders", "bills"):
            assert reader.decrypt(writer.encrypt(b"hello", topic), topic) == b"hello"


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16", "utf-16-le", "utf-32"])
def test_file_in_another_encoding_is_refused(
    encoding: str, properties: Properties, tmp_path: Path
) -> None:
    content = "strongbox.domain = grün".encode(encoding)
    says = "is not UTF-8 text: save it again"
    file = tmp_path / "file"
    file.write_bytes(content)
    file.chmod(0o600)
    with pytest.raises(SettingsError, match=f"{file} {says}"):
        load_properties(file)
    if b"\0" in content:
        for kind, name in (
            (Encryptor, "strongbox.writer.key.file"),
            (Decryptor, "strongbox.age.identity.file"),
        ):
            with pytest.raises(SettingsError, match=f"{file} {says}"):
                kind({**properties, name: str(file)})


@pytest.mark.parametrize("library", ["pyrage", "boto3"])
def test_missing_optional_library_is_reported_with_its_pip_command(
    library: str, properties: Properties, monkeypatch: pytest.MonkeyPatch
) -> None:
    arn = "arn:aws:kms:eu-central-1:111122223333:key/1234"
    if library == "boto3":
        properties["strongbox.keys.orders"] = f"aws-kms:{arn}"
    for name in {library, *(name for name in sys.modules if name.startswith(f"{library}."))}:
        monkeypatch.setitem(sys.modules, name, None)
    for module in ("age", "aws_kms"):
        monkeypatch.delitem(sys.modules, f"strongbox_messages.custody.{module}", raising=False)
        monkeypatch.delattr(custody, module, raising=False)
    for make in (Decryptor, Encryptor):
        with pytest.raises(SettingsError, match=f"needs {library}.*: pip install {library}"):
            make(properties)
