import socket
import ssl
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.custody.kmip import wire
from strongbox.custody.kmip.wire import (
    ItemType,
    KmipClient,
    KmipError,
    KmipRefusedError,
    KmipUnavailableError,
    Tag,
    TtlvItem,
)
from tests.support.execution.speed import nobody
from tests.support.execution.thorough import examples
from tests.support.key_services.kmip import Platform, refused

_INTEGERS = {
    ItemType.INTEGER: (-(2**31), 2**31 - 1),
    ItemType.ENUMERATION: (0, 2**32 - 1),
}
tags = st.sampled_from(list(Tag)).map(int)
leaves = st.one_of(
    *(
        st.builds(TtlvItem, tags, st.just(kind), st.integers(*ends))
        for kind, ends in _INTEGERS.items()
    ),
    st.builds(
        TtlvItem, tags, st.just(ItemType.TEXT), st.text(st.characters(exclude_categories=["Cs"]))
    ),
    st.builds(TtlvItem, tags, st.sampled_from((ItemType.BYTES, 3, 4, 6, 9)), st.binary()),
)
items = st.recursive(
    leaves,
    lambda inner: st.builds(
        TtlvItem, tags, st.just(ItemType.STRUCTURE), st.lists(inner, max_size=4).map(tuple)
    ),
    max_leaves=10,
)


@examples(40)
@given(items)
def test_ttlv_survives_an_encode_and_decode_round_trip(item):
    assert wire.decode_ttlv(wire.encode_ttlv(item)) == item


@examples(40)
@given(items.map(wire.encode_ttlv), st.data())
def test_damaged_messages_never_crash_the_decoder(message, data):
    changed = bytearray(message)
    for _ in range(data.draw(st.integers(1, 3))):
        changed[data.draw(st.integers(0, len(changed) - 1))] = data.draw(st.integers(0, 255))
    read(bytes(changed[: data.draw(st.integers(0, len(changed)))]))


@examples(40)
@given(st.binary(max_size=200))
def test_arbitrary_bytes_never_crash_the_decoder(message):
    read(message)


def read(message):
    """Decode and read a server's message, as the client does."""
    try:
        answer = wire.decode_ttlv(message)
        if isinstance(answer.value, tuple):
            wire._extract_response_payload(answer, wire.Operation.DECRYPT, b"number")
    except KmipError as error:
        assert "\n" not in str(error)


def test_worst_case_message_is_decoded_in_bounded_memory():
    empty, size = (
        wire.encode_ttlv(wire.ttlv_structure(Tag.DATA)),
        wire.MAX_KMIP_RESPONSE_BYTES // 16,
    )
    message = wire.encode_ttlv(TtlvItem(Tag.DATA, ItemType.BYTES, empty * (size // len(empty))))
    tracemalloc.start()
    try:
        wire.decode_ttlv(message[:3] + bytes([ItemType.STRUCTURE]) + message[4:])
        assert tracemalloc.get_traced_memory()[1] < 64 * size
    finally:
        tracemalloc.stop()


def test_too_deeply_nested_message_is_refused():
    item = wire.ttlv_structure(Tag.DATA)
    for _ in range(wire._MAX_DEPTH - 1):
        item = wire.ttlv_structure(Tag.DATA, item)
    assert wire.decode_ttlv(wire.encode_ttlv(item)) == item
    with pytest.raises(KmipError, match="nested too deeply"):
        wire.decode_ttlv(wire.encode_ttlv(wire.ttlv_structure(Tag.DATA, item)))


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("kms1.test", ("kms1.test", 5696)),
        ("10.0.0.1:9999", ("10.0.0.1", 9999)),
        ("[::1]:5697", ("::1", 5697)),
        ("[::1]", ("::1", 5696)),
    ],
)
def test_server_address_is_parsed_with_default_port_5696(text, found):
    assert wire.parse_kmip_server(text) == found


@pytest.mark.parametrize(
    "text", ["", "kms1:0", "kms1:65536", "https://kms1", "a..b", "::1", "u@kms1", "kms1\n"]
)
def test_invalid_server_address_is_refused(text):
    with pytest.raises(ValueError, match="HOST or HOST:PORT"):
        wire.parse_kmip_server(text)


@pytest.fixture(scope="module")
def key(platform):
    return platform.create("wire")


@pytest.mark.parametrize("version", wire.VERSIONS)
def test_client_works_with_every_supported_kmip_version(platform, key, version):
    client = KmipClient(
        [wire.parse_kmip_server(platform.server)], lambda: platform.context("kafka")
    )
    client._version = version
    assert client.locate_by_name("wire") == [key]
    assert client.get_attributes(key) == wire.KmipKeyAttributes(key, 2, 3, 256, 12, 2)
    iv, data = b"i" * 16, b"d" * 32
    encrypted = client.encrypt_or_decrypt(wire.Operation.ENCRYPT, key, iv, data)
    assert len(encrypted) == len(data)
    assert encrypted != data
    assert client.encrypt_or_decrypt(wire.Operation.DECRYPT, key, iv, encrypted) == data
    assert client._version == version


def test_client_falls_back_to_the_next_kmip_version(platform, key, monkeypatch):
    for unknown in (wire.VERSIONS[0], wire.VERSIONS[1]):
        versions = platform._engine._protocol_versions
        kept = [item for item in versions if (item.major, item.minor) != unknown]
        monkeypatch.setattr(platform._engine, "_protocol_versions", kept)
        client = KmipClient(
            [wire.parse_kmip_server(platform.server)], lambda: platform.context("kafka")
        )
        assert client.locate_by_name("wire") == [key]
        assert client._version != unknown
    monkeypatch.setattr(platform._engine, "_protocol_versions", [])
    with pytest.raises(
        KmipError, match=r"does not accept the request in KMIP 1\.4 or 1\.2 or 2\.0"
    ):
        client.locate_by_name("wire")


def renamed(answer):
    """Turn a response into one for another operation."""
    message = wire.decode_ttlv(answer)
    number = next(
        item.value
        for part in message.value
        for item in part.value
        if item.tag == Tag.UNIQUE_BATCH_ITEM_ID
    )
    return answer.replace(number, b"12345678")


@pytest.mark.parametrize(
    ("change", "kind", "reason"),
    [
        (
            lambda answer: answer[:5],
            KmipUnavailableError,
            "closes the connection in the middle of its response",
        ),
        (
            lambda answer: answer[:-1],
            KmipUnavailableError,
            "closes the connection in the middle of its response",
        ),
        (lambda answer: answer[:4] + b"\xff\xff\xff\xff", KmipError, "too long .4294967295 bytes"),
        (lambda answer: b"HTTP/1.1 400 Bad Request\r\n\r\n", KmipError, "not a response message"),
        (lambda answer: answer + b"more", KmipError, "has trailing data"),
        (lambda answer: answer[:-8], KmipUnavailableError, "in the middle of its response"),
        (renamed, KmipError, "belongs to another request"),
        (lambda answer: answer.replace(b"\x42\x00\x5c", b"\x42\x00\x5d"), KmipError, "to another"),
    ],
)
def test_bad_response_raises_the_matching_error_and_names_the_server(
    platform, key, change, kind, reason
):
    platform.next(change)
    with pytest.raises(KmipError, match=reason) as error:
        platform.admin.get_attributes(key)
    assert type(error.value) is kind
    assert str(error.value).startswith(platform.server)


def test_response_about_another_key_is_refused(platform, key):
    other = platform.create("other")
    asked = wire.encode_ttlv(wire.ttlv_text(Tag.UNIQUE_IDENTIFIER, key))
    platform.next(
        lambda answer: answer.replace(
            asked, wire.encode_ttlv(wire.ttlv_text(Tag.UNIQUE_IDENTIFIER, other))
        )
    )
    with pytest.raises(KmipError, match="refers to another key"):
        platform.admin.encrypt_or_decrypt(wire.Operation.DECRYPT, key, bytes(16), bytes(32))


def test_client_fails_over_to_the_next_server(platform, key):
    with nobody() as absent:
        servers = [
            absent,
            wire.parse_kmip_server(platform.server),
            wire.parse_kmip_server(platform.server),
        ]
        client = KmipClient(servers, lambda: platform.context("kafka"))
        assert client.locate_by_name("wire") == [key]
        platform.next(lambda answer: answer[:20])
        assert client.locate_by_name("wire") == [key]
        platform.next(refused(0x2A))
        assert client.locate_by_name("wire") == [key]
        platform.next(refused(0x100))
        assert client.locate_by_name("wire") == [key]
        platform.next(lambda answer: b"HTTP/1.1", lambda answer: answer[:20])
        with pytest.raises(
            KmipUnavailableError, match=r"127.0.0.1:\d+ does not answer .Connection refused."
        ):
            client.locate_by_name("wire")
        platform.next(refused(0x100), refused(0x100))
        with pytest.raises(KmipRefusedError):
            client.locate_by_name("wire")


def test_refused_request_is_not_retried_on_another_server(platform):
    client = KmipClient(
        [wire.parse_kmip_server(platform.server)] * 2, lambda: platform.context("kafka")
    )
    before = platform.asked
    with pytest.raises(KmipRefusedError):
        client.get_attributes("999")
    assert platform.asked == before + 1


def test_silent_server_times_out_as_unavailable(platform, monkeypatch):
    monkeypatch.setattr(wire, "_TIMEOUT_S", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = KmipClient([silent.getsockname()], lambda: platform.context("kafka"))
        with pytest.raises(KmipUnavailableError, match="timed out"):
            client.locate_by_name("wire")


def test_unreachable_server_is_tried_last_on_the_next_request(platform, key, monkeypatch):
    asked, connect, there = [], socket.create_connection, wire.parse_kmip_server(platform.server)
    monkeypatch.setattr(
        socket, "create_connection", lambda *to: asked.append(to[0]) or connect(*to)
    )
    with nobody() as absent:
        client = KmipClient([absent, there], lambda: platform.context("kafka"))
        with pytest.raises(KmipRefusedError):
            client.get_attributes("999")
        assert client.locate_by_name("wire") == [key]
        assert asked == [absent, there, there]


@pytest.mark.parametrize("newest", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_untrusted_server_or_client_certificate_is_reported(platform, tmp_path, newest):
    with Platform(tmp_path, newest) as other:
        server = wire.parse_kmip_server(other.server)
        with pytest.raises(KmipError, match="certificate that is not trusted"):
            KmipClient([server], lambda: platform.context("kafka")).locate_by_name("wire")

        def ours():
            context = other.context("kafka")
            context.load_cert_chain(*platform.certificate("kafka"))
            return context

        with pytest.raises(KmipError, match="custody_kmip_certificate"):
            KmipClient([server], ours).locate_by_name("wire")
        assert other.admin.locate_by_name("wire") == []
        with pytest.raises(KmipError, match=r"not trusted .Hostname mismatch"):
            KmipClient([("localhost", server[1])], lambda: other.context("kafka")).locate_by_name(
                "wire"
            )


def test_server_without_a_common_tls_version_or_cipher_is_reported(tmp_path):
    with Platform(tmp_path, ssl.TLSVersion.TLSv1_2) as platform:

        def newer():
            context = platform.context("kafka")
            context.minimum_version = ssl.TLSVersion.TLSv1_3
            return context

        with pytest.raises(KmipError, match=r"does not offer TLS 1\.2"):
            KmipClient([wire.parse_kmip_server(platform.server)], newer).locate_by_name("wire")
        platform.tls.set_ciphers("AES256-SHA256:AES128-SHA256")  # of KMIP 1.x
        with pytest.raises(KmipError, match="has no TLS cipher suite in common with this machine"):
            platform.admin.locate_by_name("wire")
