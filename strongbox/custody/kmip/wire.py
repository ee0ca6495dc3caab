"""A KMIP client that encrypts and decrypts with a key on the server. Standard library only.

It speaks KMIP 1.4, 1.2 or 2.0, whichever the server accepts. Messages are TTLV: the tag, type,
length and value of each item, padded to 8 bytes. Every response is validated before it is used.
"""

from __future__ import annotations

import re
import secrets
import socket
import ssl
import struct
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from typing import TypeVar

from strongbox.custody.backend_support import CONNECTION_CLOSED_ERRORS

PORT = 5696
#: Key IDs and names that are safe to print and to store, also in the form ``NAME=ID``.
KEY = re.compile(r"[^=\x00-\x1f\x7f]{1,255}")
VERSIONS = ((1, 4), (1, 2), (2, 0))
MAX_KMIP_RESPONSE_BYTES = 256 * 1024  # bytes in a response
_MAX_DEPTH = 16
_TIMEOUT_S = 10.0  # timeout per server, from connecting to the end of the response
_SERVER = re.compile(
    r"(?:\[([0-9a-fA-F:]+)\]|([\w-]{1,63}(?:\.[\w-]{1,63})*))(?::([0-9]{1,5}))?", re.ASCII
)


class KmipError(Exception):
    """A KMIP request failed.

    The message is worded to follow the server's name, and never quotes the server's own text.
    """


class KmipUnavailableError(KmipError):
    """A KMIP server is unreachable or temporarily unavailable; retrying later may help."""


class KmipRefusedError(KmipError):
    """The KMIP server refused a request.

    :param reason: the KMIP Result Reason code.
    """

    def __init__(self, reason: int) -> None:
        super().__init__(f"refuses the request (KMIP reason {reason:#x})")
        self.reason = reason


class ItemType(IntEnum):
    """The TTLV item types that this client uses. Items of other types are decoded as bytes."""

    STRUCTURE = 1
    INTEGER = 2
    ENUMERATION = 5
    TEXT = 7
    BYTES = 8


_NUMBERS: dict[int, struct.Struct] = {
    ItemType.INTEGER: struct.Struct(">i"),
    ItemType.ENUMERATION: struct.Struct(">I"),
}
_HEAD = struct.Struct(">II")


class Tag(IntEnum):
    ATTRIBUTE = 0x420008
    ATTRIBUTE_NAME = 0x42000A
    ATTRIBUTE_VALUE = 0x42000B
    BATCH_COUNT = 0x42000D
    BATCH_ITEM = 0x42000F
    BLOCK_CIPHER_MODE = 0x420011
    CRYPTOGRAPHIC_ALGORITHM = 0x420028
    CRYPTOGRAPHIC_LENGTH = 0x42002A
    CRYPTOGRAPHIC_PARAMETERS = 0x42002B
    CRYPTOGRAPHIC_USAGE_MASK = 0x42002C
    INITIAL_DATE = 0x420039
    IV_COUNTER_NONCE = 0x42003D
    NAME = 0x420053
    NAME_TYPE = 0x420054
    NAME_VALUE = 0x420055
    OBJECT_TYPE = 0x420057
    OPERATION = 0x42005C
    PADDING_METHOD = 0x42005F
    PROTOCOL_VERSION = 0x420069
    PROTOCOL_VERSION_MAJOR = 0x42006A
    PROTOCOL_VERSION_MINOR = 0x42006B
    REQUEST_HEADER = 0x420077
    REQUEST_MESSAGE = 0x420078
    REQUEST_PAYLOAD = 0x420079
    RESPONSE_HEADER = 0x42007A
    RESPONSE_MESSAGE = 0x42007B
    RESPONSE_PAYLOAD = 0x42007C
    RESULT_REASON = 0x42007E
    RESULT_STATUS = 0x42007F
    STATE = 0x42008D
    UNIQUE_BATCH_ITEM_ID = 0x420093
    UNIQUE_IDENTIFIER = 0x420094
    ORIGINAL_CREATION_DATE = 0x4200BC
    DATA = 0x4200C2
    ATTRIBUTES = 0x420125


class Operation(IntEnum):
    LOCATE = 0x08
    GET_ATTRIBUTES = 0x0B
    ENCRYPT = 0x1F
    DECRYPT = 0x20


_AES, _CBC, _UNPADDED = 3, 1, 1
_TIMEOUT_ERRORS = TimeoutError, socket.timeout  # distinct classes before Python 3.10
_SUCCESS = 0
_GENERAL_FAILURE = 0x100
#: Internal Server Error, Server Limit Exceeded, Protection Storage Unavailable.
_TEMPORARY_REASONS = {0x2A, 0x3A, 0x44}
#: Invalid Message, Unsupported Protocol Version.
_WRONG_VERSION_REASONS = {0x04, 0x3F}


@dataclass(frozen=True)
class TtlvItem:
    """One tag, type and value of a KMIP message."""

    tag: int
    kind: int
    value: Items | int | str | bytes


Items = tuple[TtlvItem, ...]


@dataclass(frozen=True)
class KmipKeyAttributes:
    """The attributes of a key on a KMIP server, as KMIP's numeric codes; 0 if not reported."""

    unique_id: str
    object_type: int = 0
    algorithm: int = 0
    length: int = 0
    usage: int = 0
    state: int = 0


#: The tags of the numeric fields of `KmipKeyAttributes`, in field order.
_ATTRIBUTES = (
    Tag.OBJECT_TYPE, Tag.CRYPTOGRAPHIC_ALGORITHM, Tag.CRYPTOGRAPHIC_LENGTH,
    Tag.CRYPTOGRAPHIC_USAGE_MASK, Tag.STATE,
)  # fmt: skip


def encode_ttlv(item: TtlvItem) -> bytes:
    if isinstance(item.value, tuple):
        value = b"".join(map(encode_ttlv, item.value))
    elif isinstance(item.value, int):
        value = _NUMBERS[item.kind].pack(item.value)
    else:
        value = item.value.encode() if isinstance(item.value, str) else item.value
    return _HEAD.pack(item.tag << 8 | item.kind, len(value)) + value + bytes(-len(value) % 8)


def decode_ttlv(data: bytes) -> TtlvItem:
    """Decode a TTLV message; raise `KmipError` unless it is exactly one complete item."""
    items = _decode_items(memoryview(data), 0)
    if len(items) != 1:
        raise _invalid_response_error("has more than one message")
    return items[0]


def _decode_items(data: memoryview, depth: int) -> Items:
    items = []
    while data:
        if len(data) < _HEAD.size:
            raise _invalid_response_error("ends in the middle of an item")
        head, length = _HEAD.unpack_from(data)
        end = _HEAD.size + length
        if end + -length % 8 > len(data):
            raise _invalid_response_error("has an item that is longer than the message")
        try:
            kind = head & 0xFF
            items.append(
                TtlvItem(head >> 8, kind, _decode_value(kind, data[_HEAD.size : end], depth))
            )
        except (ValueError, struct.error):
            raise _invalid_response_error("has an item that does not match its type") from None
        data = data[end + -length % 8 :]
    return tuple(items)


def _decode_value(kind: int, data: memoryview, depth: int) -> Items | int | str | bytes:
    if kind == ItemType.STRUCTURE:
        if depth == _MAX_DEPTH:
            raise _invalid_response_error("is nested too deeply")
        return _decode_items(data, depth + 1)
    if kind in _NUMBERS:
        (number,) = _NUMBERS[kind].unpack(data)
        return int(number)
    return str(data, "utf-8") if kind == ItemType.TEXT else bytes(data)


def _invalid_response_error(how: str) -> KmipError:
    return KmipError(
        f"sent an invalid KMIP response: it {how}; check that custody_kmip_servers names the "
        "server's KMIP port (usually 5696), and see the server's log"
    )


T = TypeVar("T", int, str, bytes, tuple[TtlvItem, ...])


def _find_values(items: Iterable[TtlvItem], tag: Tag, kind: type[T]) -> list[T]:
    """Return the values of all items with the given tag and Python type."""
    return [item.value for item in items if item.tag == tag and isinstance(item.value, kind)]


def _require_one_value(items: Iterable[TtlvItem], tag: Tag, kind: type[T]) -> T:
    """Return the value of the only item with the given tag and Python type, or raise
    `KmipError`.
    """
    found = _find_values(items, tag, kind)
    if len(found) != 1:
        raise _invalid_response_error(f"has {len(found)} items with tag {tag:x} instead of one")
    return found[0]


def ttlv_structure(tag: int, *items: TtlvItem) -> TtlvItem:
    return TtlvItem(tag, ItemType.STRUCTURE, items)


def ttlv_integer(tag: int, value: int) -> TtlvItem:
    return TtlvItem(tag, ItemType.INTEGER, value)


def ttlv_enumeration(tag: int, value: int) -> TtlvItem:
    return TtlvItem(tag, ItemType.ENUMERATION, value)


def ttlv_text(tag: int, value: str) -> TtlvItem:
    return TtlvItem(tag, ItemType.TEXT, value)


def parse_kmip_server(value: str) -> tuple[str, int]:
    """Return the host and port from ``HOST``, ``HOST:PORT`` or ``[IPv6]:PORT``."""
    match = _SERVER.fullmatch(value)
    port = int(match[3] or PORT) if match else 0
    if not match or not 0 < port < 65536:
        raise ValueError("must be HOST or HOST:PORT, such as kmip.example.com:5696")
    return match[1] or match[2], port


class KmipClient:
    """Sends KMIP requests, trying each server in turn until one responds.

    :param tls: creates the TLS context with the client certificate. It is called once, for the
        first request.
    """

    def __init__(
        self, servers: Sequence[tuple[str, int]], tls: Callable[[], ssl.SSLContext]
    ) -> None:
        self._servers = tuple(servers)
        self._tls = tls
        self._context: ssl.SSLContext | None = None
        self._version = VERSIONS[0]

    def locate_by_name(self, name: str) -> list[str]:
        """Return the unique IDs of all objects with the given name that this client may see."""
        value = (ttlv_text(Tag.NAME_VALUE, name), ttlv_enumeration(Tag.NAME_TYPE, 1))
        attribute = ttlv_structure(
            Tag.ATTRIBUTE,
            ttlv_text(Tag.ATTRIBUTE_NAME, "Name"),
            ttlv_structure(Tag.ATTRIBUTE_VALUE, *value),
        )
        since_2 = ttlv_structure(Tag.ATTRIBUTES, ttlv_structure(Tag.NAME, *value))
        return _find_values(
            self.send_request(Operation.LOCATE, (attribute, since_2)), Tag.UNIQUE_IDENTIFIER, str
        )

    def get_attributes(self, key: str) -> KmipKeyAttributes:
        response = self.send_request(
            Operation.GET_ATTRIBUTES, (ttlv_text(Tag.UNIQUE_IDENTIFIER, key),)
        )
        named = {
            _require_one_value(item, Tag.ATTRIBUTE_NAME, str): _find_values(
                item, Tag.ATTRIBUTE_VALUE, int
            )
            for item in _find_values(response, Tag.ATTRIBUTE, tuple)
        }
        tagged = [item for part in _find_values(response, Tag.ATTRIBUTES, tuple) for item in part]
        values = []
        for tag in _ATTRIBUTES:
            name = tag.name.replace("_", " ").title()  # in KMIP 1.x
            values.append([0, *named.get(name, ()), *_find_values(tagged, tag, int)][-1])
        return KmipKeyAttributes(_require_one_value(response, Tag.UNIQUE_IDENTIFIER, str), *values)

    def get_creation_time(self, key: str) -> int:
        """Return when a key was created, in seconds since 1970. For an imported key, that is its
        original creation date, if reported.
        """
        response = self.send_request(
            Operation.GET_ATTRIBUTES, (ttlv_text(Tag.UNIQUE_IDENTIFIER, key),)
        )
        tags = (Tag.INITIAL_DATE, Tag.ORIGINAL_CREATION_DATE)
        names = {tag.name.replace("_", " ").title() for tag in tags}  # in KMIP 1.x
        values = [
            value
            for item in _find_values(response, Tag.ATTRIBUTE, tuple)
            if _require_one_value(item, Tag.ATTRIBUTE_NAME, str) in names
            for value in _find_values(item, Tag.ATTRIBUTE_VALUE, bytes)
        ]
        for part in _find_values(response, Tag.ATTRIBUTES, tuple):
            values += [value for tag in tags for value in _find_values(part, tag, bytes)]
        times = [int.from_bytes(value, "big") for value in values]
        if not times or not 0 < min(times) < 1 << 34:
            raise KmipError("the KMIP server reports no Initial Date: ask its administrator")
        return min(times)

    def encrypt_or_decrypt(self, operation: Operation, key: str, iv: bytes, data: bytes) -> bytes:
        """Have the server encrypt or decrypt with AES-CBC without padding. *data* must be whole
        blocks.
        """
        response = self.send_request(
            operation,
            (
                ttlv_text(Tag.UNIQUE_IDENTIFIER, key),
                ttlv_structure(
                    Tag.CRYPTOGRAPHIC_PARAMETERS,
                    ttlv_enumeration(Tag.BLOCK_CIPHER_MODE, _CBC),
                    ttlv_enumeration(Tag.PADDING_METHOD, _UNPADDED),
                    ttlv_enumeration(Tag.CRYPTOGRAPHIC_ALGORITHM, _AES),
                ),
                TtlvItem(Tag.DATA, ItemType.BYTES, data),
                TtlvItem(Tag.IV_COUNTER_NONCE, ItemType.BYTES, iv),
            ),
        )
        if _require_one_value(response, Tag.UNIQUE_IDENTIFIER, str) != key:
            raise _invalid_response_error("refers to another key")
        return _require_one_value(response, Tag.DATA, bytes)

    def send_request(self, operation: int, payload: Items) -> Items:
        """Send a KMIP request to the first server that responds, and return the response payload.

        :param payload: with any attributes in both forms, KMIP 1.x and 2.0.
        :raises KmipRefusedError: if a server refuses. After a refusal without a specific reason,
            the other servers are tried first.
        :raises KmipUnavailableError: if no server succeeded and at least one was unavailable.
        :raises KmipError: if no server is usable, with the reason for each.
        """
        if self._context is None:
            self._context = self._tls()
        failures: dict[str, KmipError] = {}
        for server in self._servers:
            try:
                return self._send_negotiating_version(server, operation, payload)
            except KmipError as error:
                if isinstance(error, KmipRefusedError) and error.reason != _GENERAL_FAILURE:
                    raise
                failures["{}:{}".format(*server)] = error
                # Try this server last from now on, so that one that hangs costs only one timeout.
                self._servers = tuple(sorted(self._servers, key=lambda item: item == server))
        if refusals := [item for item in failures.values() if isinstance(item, KmipRefusedError)]:
            raise refusals[0]
        is_unavailable = any(isinstance(item, KmipUnavailableError) for item in failures.values())
        message = "; ".join(f"{server} {failure}" for server, failure in failures.items())
        raise (KmipUnavailableError if is_unavailable else KmipError)(message)

    def _send_negotiating_version(
        self, server: tuple[str, int], operation: int, payload: Items
    ) -> Items:
        """Send a request in the last accepted KMIP version, falling back to the other versions."""
        for version in sorted(VERSIONS, key=lambda item: item != self._version):
            unsupported_tag = Tag.ATTRIBUTES if version < (2, 0) else Tag.ATTRIBUTE
            content = tuple(item for item in payload if item.tag != unsupported_tag)
            try:
                response = self._send_to_server(server, operation, version, content)
            except KmipRefusedError as error:
                if error.reason in _WRONG_VERSION_REASONS:
                    continue
                self._version = version
                raise
            self._version = version
            return response
        versions = " or ".join(f"{major}.{minor}" for major, minor in VERSIONS)
        raise KmipError(
            f"does not accept the request in KMIP {versions}: enable one of these protocol "
            "versions on the server"
        )

    def _send_to_server(
        self, server: tuple[str, int], operation: int, version: tuple[int, int], payload: Items
    ) -> Items:
        assert self._context is not None
        request_id = secrets.token_bytes(8)
        request = _encode_request(operation, version, request_id, payload)
        deadline = time.monotonic() + _TIMEOUT_S
        try:
            with socket.create_connection(server, _TIMEOUT_S) as plain:
                plain.settimeout(_seconds_until(deadline))
                with self._context.wrap_socket(plain, server_hostname=server[0]) as connection:
                    connection.settimeout(_seconds_until(deadline))
                    # A server that rejects our certificate may have closed already; its TLS alert
                    # can still be read.
                    with suppress(*CONNECTION_CLOSED_ERRORS):
                        connection.sendall(request)
                    data = _read_response(connection, deadline)
        except ssl.SSLCertVerificationError as error:
            raise KmipError(
                f"has a certificate that is not trusted ({error.verify_message}): check "
                "custody_kmip_ca_file, and that the certificate is valid for that host name"
            ) from None
        except CONNECTION_CLOSED_ERRORS:
            raise KmipUnavailableError(
                "closes the connection (if it always does, it may not accept "
                "custody_kmip_certificate)"
            ) from None
        except ssl.SSLError as error:
            raise KmipError(_explain_tls_failure(error.reason or "no reason given")) from None
        except OSError as error:
            reason = (
                "timed out"
                if isinstance(error, _TIMEOUT_ERRORS)
                else error.strerror or "connection lost"
            )
            raise KmipUnavailableError(f"does not answer ({reason})") from None
        return _extract_response_payload(decode_ttlv(data), operation, request_id)


def _explain_tls_failure(reason: str) -> str:
    if "HANDSHAKE_FAILURE" in reason:
        return (
            "has no TLS cipher suite in common with this machine: enable an ECDHE suite on the "
            "server (the TLS_RSA_ suites of KMIP 1.x are not offered)"
        )
    if "PROTOCOL" in reason:
        return "does not offer TLS 1.2: enable it on the server"
    return (
        f"refuses the TLS connection ({reason}): check that the server trusts and has a user for "
        "custody_kmip_certificate"
    )


def _encode_request(
    operation: int, version: tuple[int, int], number: bytes, payload: Items
) -> bytes:
    header = ttlv_structure(
        Tag.REQUEST_HEADER,
        ttlv_structure(
            Tag.PROTOCOL_VERSION,
            ttlv_integer(Tag.PROTOCOL_VERSION_MAJOR, version[0]),
            ttlv_integer(Tag.PROTOCOL_VERSION_MINOR, version[1]),
        ),
        ttlv_integer(Tag.BATCH_COUNT, 1),
    )
    item = ttlv_structure(
        Tag.BATCH_ITEM,
        ttlv_enumeration(Tag.OPERATION, operation),
        TtlvItem(Tag.UNIQUE_BATCH_ITEM_ID, ItemType.BYTES, number),
        ttlv_structure(Tag.REQUEST_PAYLOAD, *payload),
    )
    return encode_ttlv(ttlv_structure(Tag.REQUEST_MESSAGE, header, item))


def _read_response(connection: ssl.SSLSocket, end: float) -> bytes:
    connection.settimeout(_seconds_until(end))
    head = connection.recv(_HEAD.size)
    if not head:
        raise ConnectionResetError
    head += _receive_exactly(connection, _HEAD.size - len(head), end)
    tag_and_type, length = _HEAD.unpack(head)
    if tag_and_type != Tag.RESPONSE_MESSAGE << 8 | ItemType.STRUCTURE:
        raise _invalid_response_error("is not a response message")
    if length > MAX_KMIP_RESPONSE_BYTES:
        raise _invalid_response_error(f"is too long ({length} bytes)")
    body = _receive_exactly(connection, length, end)
    if connection.pending():
        raise _invalid_response_error("has trailing data")
    return head + body


def _receive_exactly(connection: ssl.SSLSocket, length: int, end: float) -> bytes:
    data = bytearray()
    while len(data) < length:
        connection.settimeout(_seconds_until(end))
        try:
            part = connection.recv(min(length - len(data), 65536))
        except CONNECTION_CLOSED_ERRORS:
            part = b""
        if not part:
            raise KmipUnavailableError("closes the connection in the middle of its response")
        data += part
    return bytes(data)


def _seconds_until(end: float) -> float:
    remaining = end - time.monotonic()
    if remaining <= 0:
        raise TimeoutError
    return remaining


def _extract_response_payload(message: TtlvItem, operation: int, number: bytes) -> Items:
    """Return a response's payload, after checking that it answers our request and reports
    success.
    """
    assert isinstance(message.value, tuple)
    _require_one_value(message.value, Tag.RESPONSE_HEADER, tuple)
    item = _require_one_value(message.value, Tag.BATCH_ITEM, tuple)
    succeeded = _require_one_value(item, Tag.RESULT_STATUS, int) == _SUCCESS
    numbers = _find_values(item, Tag.UNIQUE_BATCH_ITEM_ID, bytes)
    operations = _find_values(item, Tag.OPERATION, int)
    for received, expected in ((numbers, [number]), (operations, [operation])):
        # The response to a request that was refused as a whole has no item ID or operation.
        if received != expected and (received or succeeded):
            raise _invalid_response_error("belongs to another request")
    if not succeeded:
        (reason,) = _find_values(item, Tag.RESULT_REASON, int)[:1] or (_GENERAL_FAILURE,)
        raise (
            KmipUnavailableError("is temporarily unavailable")
            if reason in _TEMPORARY_REASONS
            else KmipRefusedError(reason)
        )
    return _require_one_value(item, Tag.RESPONSE_PAYLOAD, tuple)
