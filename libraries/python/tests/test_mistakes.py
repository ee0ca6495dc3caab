"""An error names the application's mistake, and still quotes no plaintext."""

from __future__ import annotations

import json
import pickle
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.serialization import MessageField, SerializationContext, StringSerializer
from conftest import Properties, Service

from strongbox_messages import (
    DecryptingDeserializer,
    DecryptionError,
    Decryptor,
    EncryptingSerializer,
    Encryptor,
    KeyUnavailableError,
    SettingsError,
    load_properties,
)
from strongbox_messages.serialization import ValueDeserializer

CANARY = "Erika Example"
CONTEXT = SerializationContext("orders", MessageField.VALUE)

WRONG_ARGUMENTS: list[tuple[Callable[[Any, Any], Any], str]] = [
    (lambda w, r: Encryptor(None), "properties must be the path"),
    (lambda w, r: Decryptor([]), "properties must be the path"),
    (lambda w, r: load_properties({}), "path must name"),
    (lambda w, r: w.encrypt("orders", CANARY.encode()), r"topic must be a str.*\(value, topic\)"),
    (lambda w, r: r.decrypt("orders", bytearray(9)), "topic must be a str, not bytearray"),
    (lambda w, r: w.encrypt(b"", {"name": CANARY}), "topic must be a str, not dict"),
    (lambda w, r: r.decrypt(b"", CONTEXT), "topic must be a str, not SerializationContext"),
    (lambda w, r: w.encrypt(CANARY, "orders"), "value must be bytes.*not str"),
    (lambda w, r: w.encrypt(12, "orders"), "value must be bytes.*not int"),
    (lambda w, r: r.decrypt(CANARY, "orders"), "value must be bytes.*not str"),
    (
        lambda w, r: EncryptingSerializer(w)({"name": CANARY}, CONTEXT),
        "value must be bytes.*not dict",
    ),
    (
        lambda w, r: EncryptingSerializer(w, json.dumps),
        r"takes \(value, context\), which dumps does not",
    ),
    (
        lambda w, r: ValueDeserializer(r, json.loads),
        r"takes \(value, context\), which loads does not",
    ),
    (
        lambda w, r: EncryptingSerializer(w, StringSerializer),
        r"pass an instance, as in StringSerializer\(\)",
    ),
    (lambda w, r: EncryptingSerializer(w, "json"), "inner must be a callable.*not str"),
    (lambda w, r: w.for_topic("orders", lambda value, context: b""), r"takes \(value\)"),
    (lambda w, r: w.for_topic("orders", json.dumps)(CANARY), "returned str, not bytes"),
    (lambda w, r: EncryptingSerializer(w, pickle.dumps)(CANARY, CONTEXT), "check which arguments"),
    (lambda w, r: EncryptingSerializer(w)(CANARY.encode()), "context must name the topic"),
    (lambda w, r: ValueDeserializer(r)(b"", "orders"), "context must name the topic"),
    (lambda w, r: EncryptingSerializer(StringSerializer()), "encryptor must be an Encryptor"),
    (lambda w, r: DecryptingDeserializer(w), "decryptor must be a Decryptor, not Encryptor"),
    (lambda w, r: EncryptingSerializer(type(w)), "not the class Encryptor: write"),
    (lambda w, r: DecryptingDeserializer(type(r)), "not the class Decryptor: write"),
    (lambda w, r: w(CANARY, CONTEXT), r"not callable: .*EncryptingSerializer\(encryptor"),
    (lambda w, r: r(CANARY, CONTEXT), r"not callable: .*DecryptingConsumer\(config"),
    (lambda w, r: EncryptingSerializer(w, w), "inner must be a callable.*not Encryptor"),
]


@pytest.mark.parametrize(("call", "expected"), WRONG_ARGUMENTS)
def test_wrong_argument_is_named(
    writer: Encryptor, reader: Decryptor, call: Callable[[Any, Any], Any], expected: str
) -> None:
    with pytest.raises(TypeError, match=expected) as raised:
        call(writer, reader)
    assert CANARY not in str(raised.value)


def test_properties_may_be_a_path(properties: Properties, tmp_path: Path) -> None:
    file = tmp_path / "messages.properties"
    file.write_text("".join(f"{name} = {value}\n" for name, value in properties.items()))
    assert Decryptor(file).decrypt(Encryptor(str(file)).encrypt(b"x", "orders"), "orders") == b"x"


def test_setting_that_is_no_string_is_named(properties: Any, tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match=r"key.file must be a str, not \w*Path"):
        Encryptor({**properties, "strongbox.writer.key.file": tmp_path})


@pytest.mark.parametrize("parse", [lambda data, _: int(data), lambda data, _: None])
def test_inner_deserializers_failure_names_the_removed_headers(
    writer: Encryptor, properties: Properties, parse: Any
) -> None:
    deserialize = ValueDeserializer(Decryptor({**properties, "strongbox.headers": "trace"}), parse)
    value = writer.encrypt(CANARY.encode(), "orders")
    headers = [("trace", b""), ("__value_schema_id", b""), ("a\nb", b"")]
    with pytest.raises(ValueError) as raised:
        deserialize(value, SerializationContext("orders", MessageField.VALUE, headers))
    assert str(raised.value).endswith(
        r"headers '__value_schema_id', 'a\nb' were removed before the call: if the deserializer "
        "needs one, list it in strongbox.headers.orders, unless it chooses a class to load, as "
        "brokers can forge headers"
    )
    assert CANARY not in str(raised.value)
    with pytest.raises(ValueError) as raised:
        deserialize(value, SerializationContext("orders", MessageField.VALUE, headers[:1]))
    assert "removed" not in str(raised.value)


def test_schema_registrys_http_status_is_not_withheld(writer: Encryptor) -> None:
    class RegistryError(Exception):
        http_status_code = 401

    def serialize(message: str, _: Any) -> bytes:
        raise RegistryError(message)

    with pytest.raises(RegistryError, match=r"RegistryError \(HTTP 401\)"):
        EncryptingSerializer(writer, serialize)(CANARY, CONTEXT)


def test_refusal_names_the_position_and_the_setting_of_its_topic(reader: Decryptor) -> None:
    expected = r"^topic orders, partition 0, offset 7: .* set strongbox.clear.until.orders$"
    with pytest.raises(DecryptionError, match=expected):
        reader.decrypt(b"plaintext", "orders", 0, 7)


def test_use_for_record_keys_is_warned_of_once(
    writer: Encryptor, caplog: pytest.LogCaptureFixture
) -> None:
    serialize = EncryptingSerializer(writer)
    serialize(b"value", CONTEXT)
    assert not caplog.messages
    for _ in range(2):
        assert serialize(b"key", SerializationContext("orders", MessageField.KEY))
    (warning,) = caplog.messages
    assert "partitioning and compaction will break" in warning


def test_settings_of_the_other_role_are_named(properties: Properties) -> None:
    def without(*names: str) -> Properties:
        return {name: value for name, value in properties.items() if name not in names}

    with pytest.raises(SettingsError, match="these are a reader's settings"):
        Encryptor(without("strongbox.writer", "strongbox.writer.key.file"))
    with pytest.raises(SettingsError, match="these are a writer's settings"):
        Decryptor(without("strongbox.writers.orders", "strongbox.age.identity.file"))


@pytest.mark.parametrize("create", [Encryptor, Decryptor])
@pytest.mark.parametrize(
    "names",
    ["bootstrap.servers", "strongbox.settings.file value.serializer", "spring.kafka.client-id"],
)
def test_connection_settings_get_the_name_of_the_right_file(create: Any, names: str) -> None:
    with pytest.raises(SettingsError, match=r"use the client bundle's messages\.properties"):
        create(dict.fromkeys(names.split(), "x"))


@pytest.mark.parametrize(
    ("declared", "on_write", "on_read"),
    [("orders", SettingsError, SettingsError), ("Erika*", KeyUnavailableError, DecryptionError)],
)
def test_invalid_topic_is_not_quoted(
    properties: Properties, declared: str, on_write: type[Exception], on_read: type[Exception]
) -> None:
    for family in ("strongbox.keys.", "strongbox.writers."):
        properties[family + declared] = properties[family + "orders"]
    for call, kind in (
        (Encryptor(properties).encrypt, on_write),
        (Decryptor(properties).decrypt, on_read),
    ):
        with pytest.raises(kind, match=r"not a valid topic name|invalid name") as raised:
            call(b"orders", CANARY)
        assert CANARY not in str(raised.value)


def test_with_closes_an_encryptor_and_a_decryptor(properties: Properties, service: Service) -> None:
    with Encryptor(properties) as encryptor, Decryptor(properties) as decryptor:
        encrypt = encryptor.for_topic("orders")
        assert [decryptor.decrypt(encrypt(b"x"), "orders") for _ in range(2)] == [b"x", b"x"]
        assert service.made == 1 and not decryptor._closing.is_set()
    assert decryptor._closing.is_set()
    assert encrypt(b"x") and service.made == 2
