"""Any damage to a record is refused, wherever it is."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest
from conftest import Properties, Service
from hypothesis import given, settings
from hypothesis import strategies as st

from strongbox_messages import DecryptionError, Decryptor, Encryptor
from strongbox_messages.session_header import SessionHeader, parse, split


def test_messages_of_any_size_round_trip(writer: Encryptor, reader: Decryptor) -> None:
    for message in (b"", b"x", b"\xf8SB\x01", b"a" * 100_000):
        value = writer.encrypt(message, "orders")
        assert value is not None and (len(message) < 5 or message not in value)
        assert reader.decrypt(value, "orders") == message


def test_tombstone_is_not_encrypted(writer: Encryptor, reader: Decryptor) -> None:
    assert writer.encrypt(None, "orders") is None
    assert reader.decrypt(None, "orders") is None


def test_record_truncated_at_any_byte_is_refused(writer: Encryptor, reader: Decryptor) -> None:
    value = writer.encrypt(b"hello", "orders")
    head = len(split(value))

    def reasons() -> list[str]:
        return [_reason(lambda n=n: reader.decrypt(value[:n], "orders")) for n in range(len(value))]

    expected = ["clear"] * 3 + ["version"] + ["malformed"] * (head + 24) + ["content"] * 5
    assert reasons() == expected
    assert reader.decrypt(value, "orders") == b"hello"
    assert reasons() == expected  # also refused by a reader that has cached the session


def test_record_with_any_byte_changed_is_refused(service: Service, properties: Properties) -> None:
    writer, reader = Encryptor(properties), Decryptor(properties)
    value = writer.encrypt(b"hello", "orders")
    head = len(split(value))
    bits = Random(1)
    for at in range(len(value)):
        damaged = bytearray(value)
        damaged[at] ^= 1 << bits.randrange(8)
        reason = _reason(lambda damaged=damaged: reader.decrypt(bytes(damaged), "orders"))
        assert (reason == "content") == (at >= head), (at, reason)
    assert service.opened == 0 or service.opened == 1  # a forged head causes no request


@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.binary(max_size=300))
def test_arbitrary_bytes_parse_or_are_refused(data: bytes) -> None:
    for value in (data, b"\xf8SB\x01" + data, b"\xf8SB\x01\x00\xa0\x00" + data):
        try:
            parsed = parse(split(value))
        except DecryptionError:
            continue
        assert parsed.header.pack() == parsed.bound


_name = st.text("abcXYZ019._-", min_size=1, max_size=64)


@settings(max_examples=50, deadline=None, derandomize=True)
@given(
    st.builds(
        SessionHeader,
        salt=st.binary(min_size=16, max_size=16),
        domain=_name,
        topic=_name,
        writer=_name,
        scheme=st.text("abc-", min_size=1, max_size=16),
        key_id=_name,
        key_version=st.text("019:", max_size=128),
        wrapped=st.binary(min_size=1, max_size=300),
    )
)
def test_record_header_survives_a_pack_and_parse_round_trip(head: SessionHeader) -> None:
    assert parse(head.pack() + bytes(32 + 64)).header == head


def _reason(call: Callable[[], object]) -> str:
    with pytest.raises(DecryptionError) as refused:
        call()
    return refused.value.reason


def test_oversized_or_empty_header_fields_are_refused() -> None:
    good = SessionHeader(bytes(16), "production", "orders", "payments", "age", "a", "", b"x")
    for bad in ({"domain": ""}, {"topic": "a b"}, {"wrapped": b""}, {"wrapped": bytes(16385)}):
        with pytest.raises(
            ValueError, match=r"is too long for the record format|has at most 16384 bytes"
        ):
            replace(good, **bad).pack()
