"""Records that every implementation must accept or refuse."""

from __future__ import annotations

import json
import runpy
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.serialization import MessageField, SerializationContext
from conftest import Properties, Service
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from strongbox_messages import DecryptionError, Decryptor, Encryptor, SettingsError, session
from strongbox_messages.custody import build
from strongbox_messages.custody.age import Age
from strongbox_messages.custody.protocol import DamagedError, DataKey, DeniedError, KeyProvider
from strongbox_messages.serialization import ValueDeserializer
from strongbox_messages.session_header import SessionHeader, parse, split

FOLDER = Path(__file__).parents[2] / "vectors"
VECTORS: dict[str, Any] = json.loads((FOLDER / "messages.json").read_text())


class Table:
    """Unwraps the data keys that the vectors list."""

    def new_key(self, key_id: str, domain: str, topic: str) -> DataKey:
        raise NotImplementedError

    def unwrap(self, head: SessionHeader) -> bytes:
        try:
            return bytes.fromhex(VECTORS["custody"][head.wrapped.hex()])
        except KeyError:
            raise DamagedError("not in the table") from None


@pytest.fixture
def taker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Decryptor:
    identity = tmp_path / "identity"
    identity.write_text(VECTORS["age"]["identity"])
    identity.chmod(0o600)

    def provider(scheme: str, *_: object) -> KeyProvider:
        return Age({}, identity) if scheme == "age" else Table()

    monkeypatch.setattr(build, "_provider", provider)
    return Decryptor({**VECTORS["reader"], "strongbox.age.identity.file": str(identity)})


@pytest.mark.parametrize("vector", VECTORS["taken"], ids=lambda vector: vector["name"])
def test_valid_vectors_decrypt_to_their_messages(taker: Decryptor, vector: dict[str, str]) -> None:
    message = taker.decrypt(bytes.fromhex(vector["value"]), vector["topic"])
    assert message is not None and message.hex() == vector["message"]


@pytest.mark.parametrize("vector", VECTORS["refused"], ids=lambda vector: vector["name"])
def test_invalid_vectors_are_refused_with_a_cold_and_a_warm_cache(
    taker: Decryptor, vector: dict[str, str]
) -> None:
    value = bytes.fromhex(vector["value"])
    for _ in range(2):
        with pytest.raises(DecryptionError) as refused:
            taker.decrypt(value, vector["topic"], 3, 42)
        assert refused.value.reason == vector["reason"]
        assert str(refused.value).startswith(f"topic {vector['topic']}, partition 3, offset 42: ")


def test_writes_the_same_bytes_as_the_vectors_but_for_the_signature() -> None:
    for vector in VECTORS["taken"]:
        if "salt" not in vector:
            continue
        value = bytes.fromhex(vector["value"])
        parsed = parse(split(value))
        assert parsed.header.pack() == parsed.bound
        cipher = session.cipher(parsed, bytes.fromhex(vector["data_key"]))
        assert cipher is not None
        sealed = cipher.encrypt(
            bytes.fromhex(vector["nonce"]), bytes.fromhex(vector["message"]), None
        )
        assert value.endswith(sealed)


def test_signature_is_deterministic() -> None:
    """So a generator that a snapshot restored cannot repeat an ECDSA nonce."""
    vector = VECTORS["taken"][0]
    head = split(bytes.fromhex(vector["value"]))
    signer = load_pem_private_key(VECTORS["writers_key"].encode(), None)
    assert isinstance(signer, ec.EllipticCurvePrivateKey)
    assert session.begin(parse(head).header, bytes.fromhex(vector["data_key"]), signer)[0] == head


@pytest.mark.parametrize("vector", VECTORS["age_files"], ids=lambda vector: vector["name"])
def test_age_file_vectors_give_the_expected_result(vector: dict[str, str], tmp_path: Path) -> None:
    identity = tmp_path / "identity"
    identity.write_text(VECTORS["age"]["identity"])
    identity.chmod(0o600)
    head = SessionHeader(
        b"", "production", "orders", "", "age", "set", "", bytes.fromhex(vector["file"])
    )
    try:
        result = "opens" if Age({}, identity).unwrap(head) == bytes(range(32)) else "another key"
    except DeniedError:
        result = "denied"
    except DamagedError:
        result = "damaged"
    assert result == vector["result"]


@pytest.mark.parametrize("vector", VECTORS["declarations"], ids=lambda vector: vector["name"])
def test_settings_vectors_select_the_expected_key_and_headers(
    vector: dict[str, Any], service: Service, tmp_path: Path
) -> None:
    key_file = tmp_path / "payments.pem"
    key_file.write_text(VECTORS["writers_key"])
    key_file.chmod(0o600)
    topic = vector["topic"]
    payments: Properties = {
        "strongbox.domain": "production",
        "strongbox.writer": "payments",
        "strongbox.writer.key.file": str(key_file),
    }
    writer, reader = (
        Encryptor(payments | vector["settings"]),
        Decryptor(payments | vector["settings"]),
    )
    if vector["key"] is None:
        with pytest.raises(SettingsError, match="was not sent, as it cannot be encrypted"):
            writer.encrypt(b"hello", topic)
        writer = Encryptor(payments | {f"strongbox.keys.{topic}": "vault:transit/shop"})
    value = writer.encrypt(b"hello", topic)
    assert vector["key"] in (None, f"vault:{parse(split(value)).header.key_id}")

    def outcome(value: bytes) -> str:
        try:
            return "taken" if reader.decrypt(value, topic) == b"hello" else "changed"
        except DecryptionError as refused:
            return refused.reason
        except SettingsError:
            return "stops"

    assert (outcome(b"hello"), outcome(value)) == (vector["clear"], vector["signed"])
    if vector["signed"] == "taken":
        context = SerializationContext(topic, MessageField.VALUE, [("kind", b""), ("tenant", b"")])
        seen = ValueDeserializer(reader, lambda _, context: context.headers)(value, context)
        assert [name for name, _ in seen] == vector["headers"]


def test_committed_vectors_match_their_generator() -> None:
    assert (
        runpy.run_path(str(FOLDER / "make.py"))["text"]() == (FOLDER / "messages.json").read_text()
    )
