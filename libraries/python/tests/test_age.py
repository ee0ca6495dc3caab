"""Tests of the age key provider."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest
from conftest import Properties
from pyrage import x25519

from strongbox_messages import Decryptor, Encryptor, KeyUnavailableError, StoppedError
from strongbox_messages.custody.age import Age, version
from strongbox_messages.custody.protocol import DamagedError, DeniedError
from strongbox_messages.session_header import SessionHeader

VECTORS = json.loads((Path(__file__).parents[2] / "vectors" / "messages.json").read_text())


def test_key_version_matches_the_vectors_and_ignores_recipient_order() -> None:
    record = next(vector for vector in VECTORS["taken"] if vector["name"] == "age")
    found = version([VECTORS["age"]["recipient"]])
    assert found.encode().hex() in record["value"]
    assert version(["a", "b"]) == version(["b", "a", "b"]) != version(["a"])


def test_unwrap_fails_for_a_non_recipient_or_a_damaged_key(identity: str, tmp_path: Path) -> None:
    others = str(x25519.Identity.generate().to_public())
    age = Age({"ours": [others, identity], "theirs": [others]}, tmp_path / "reader.age")
    for key_id, kind, says in (("ours", None, ""), ("theirs", DeniedError, "no identity matches")):
        made = age.new_key(key_id, "production", "orders")
        head = SessionHeader(
            b"", "production", "orders", "", "age", key_id, made.version, made.wrapped
        )
        if kind is None:
            assert age.unwrap(head) == made.key
        else:
            with pytest.raises(kind, match=says):
                age.unwrap(head)
    with pytest.raises(DamagedError, match="damaged"):
        age.unwrap(SessionHeader(b"", "production", "orders", "", "age", "ours", "", b"x"))


def test_too_many_age_recipients_are_refused(properties: Properties) -> None:
    many = ",".join(str(x25519.Identity.generate().to_public()) for _ in range(200))
    writer = Encryptor({**properties, "strongbox.age.recipients.orders-2026": many})
    with pytest.raises(
        KeyUnavailableError,
        match="a wrapped key has at most 16384 bytes: list fewer age recipients",
    ):
        writer.encrypt(b"hello", "orders")


def test_reader_with_the_wrong_identity_stops_instead_of_skipping_records(
    properties: Properties, tmp_path: Path
) -> None:
    value = Encryptor(properties).encrypt(b"hello", "orders")
    wrong = tmp_path / "wrong.age"
    wrong.write_text(str(x25519.Identity.generate()))
    wrong.chmod(0o600)
    reader = Decryptor({**properties, "strongbox.age.identity.file": str(wrong)})
    expected = "topic orders, partition 1, offset 7: .*no identity matches.*strongbox.keys.orders"
    with pytest.raises(StoppedError, match=expected):
        reader.decrypt(value, "orders", 1, 7)
    with pytest.raises(StoppedError, match=expected):
        asyncio.run(reader.decrypt_async(value, "orders", 1, 7))
