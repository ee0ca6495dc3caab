"""Encodes and decodes Kafka and ZooKeeper messages according to a schema. Pure; runs on
hosts too.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from typing import Any

_NUMBERS = {
    kind: struct.Struct(f">{letter}")
    for kind, letter in {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i",
                         "int64": "q", "float64": "d"}.items()
}  # fmt: skip
_LIKELY_CAUSE = "the server may not be Kafka, or not a supported release"


class ProtocolError(ValueError):
    """A server's response is an error, or is malformed. ``code`` is Kafka's error code, or 0."""

    def __init__(self, said: str, code: int = 0) -> None:
        super().__init__(said)
        self.code = code


def parse_schema(text: str) -> dict[str, Any]:
    """Parse the text form of a message schema into a dictionary of field types.

    :param text: the fields in order, as in ``host:string racks:[string]? disks:[size:int64]``.
        Types are `_NUMBERS`, ``string``, ZooKeeper's longer ``ustring``, ``bytes``, ``uuid`` and
        arrays. A ``?`` marks a nullable type.
    """
    (fields, *_) = _parse_field_type(iter(re.findall(r"\w+:|\w+\??|\[|\]\??", f"[{text}]")))
    return dict(fields)


def _parse_field_type(words: Iterator[str]) -> Any:
    """Parse the next type of a schema. An array becomes ``[type]``, or ``[type, None]`` if
    nullable.
    """
    if (first := next(words)) != "[":
        return first
    element: Any = {}
    for word in words:
        if word[0] == "]":
            return [element, *([None] if word != "]" else [])]
        if word[-1] == ":":
            element[word[:-1]] = _parse_field_type(words)
        else:
            element = word
    raise AssertionError(
        "an array has no end in a protocol schema, which is a bug in strongbox: report it"
    )


def encode_value(kind: Any, value: Any, flexible: bool = False) -> bytes:
    """Encode a value of a schema type in the wire format.

    :param value: for a structure, its fields in order.
    :param flexible: use Kafka's flexible encoding: compact lengths, and tags after each structure.
    """
    if isinstance(kind, dict):
        fields = [
            encode_value(field_type, value[at], flexible)
            for at, field_type in enumerate(kind.values())
        ]
        return b"".join(fields) + (b"\0" if flexible else b"")
    if isinstance(kind, list):
        items = b"".join(encode_value(kind[0], item, flexible) for item in value or ())
        return _encode_length(value, "int32", flexible) + items
    if kind in _NUMBERS:
        return _NUMBERS[kind].pack(value)
    if kind == "uuid":
        return bytes.fromhex(value)
    data = value.encode() if isinstance(value, str) else value
    return _encode_length(data, _length_prefix_type(kind), flexible) + (data or b"")


def _length_prefix_type(kind: str) -> str:
    return "int16" if kind.startswith("string") else "int32"


def _encode_length(value: Any, number: str, flexible: bool) -> bytes:
    size = -1 if value is None else len(value)
    if not flexible:
        return _NUMBERS[number].pack(size)
    rest, encoded = size + 1, b""
    while rest > 0x7F:
        rest, encoded = rest >> 7, encoded + bytes([rest & 0x7F | 0x80])
    return encoded + bytes([rest])


class ResponseReader:
    """Decodes the fields of a response in sequence. ``tags`` has the last structure's tagged
    fields.

    :raises ProtocolError: if the response is truncated or malformed.
    """

    def __init__(self, data: bytes, flexible: bool = False) -> None:
        self._data, self._at, self._flexible = data, 0, flexible
        self.tags: dict[int, bytes] = {}

    def read_value(self, kind: Any) -> Any:
        """Decode the next value of a schema type. A structure becomes a dictionary, a UUID its hex
        digits.
        """
        if isinstance(kind, str) and kind in _NUMBERS:
            return self._read_number(kind)
        if isinstance(kind, dict):
            fields = {name: self.read_value(field_type) for name, field_type in kind.items()}
            if self._flexible:
                self.tags = {
                    self._read_varint(): self._read_bytes(self._read_varint())
                    for _ in range(self._read_varint())
                }
            return fields
        if isinstance(kind, list):
            size = self._read_length("int32", None in kind)
            return None if size < 0 else [self.read_value(kind[0]) for _ in range(size)]
        if kind == "uuid":
            return self._read_bytes(16).hex()
        size = self._read_length(_length_prefix_type(kind), "?" in kind)
        data = self._read_bytes(max(0, size))
        return None if size < 0 else data.decode(errors="replace") if "string" in kind else data

    def expect_end(self) -> None:
        if self._at < len(self._data):
            raise ProtocolError(f"malformed response: it has trailing bytes ({_LIKELY_CAUSE})")

    def _read_bytes(self, size: int) -> bytes:
        start, self._at = self._at, self._at + size
        if self._at > len(self._data):
            raise ProtocolError(f"malformed response: it is truncated ({_LIKELY_CAUSE})")
        return self._data[start : self._at]

    def _read_number(self, number: str) -> Any:
        return _NUMBERS[number].unpack(self._read_bytes(_NUMBERS[number].size))[0]

    def _read_length(self, number: str, may_be_null: bool) -> int:
        size = self._read_varint() - 1 if self._flexible else int(self._read_number(number))
        if size < -may_be_null:
            raise ProtocolError(
                f"malformed response: a field has the invalid length {size} ({_LIKELY_CAUSE})"
            )
        return size

    def _read_varint(self) -> int:
        value = shift = 0
        while (byte := self._read_bytes(1)[0]) & 0x80:
            value, shift = value | (byte & 0x7F) << shift, shift + 7
        return value | byte << shift
