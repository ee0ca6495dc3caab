"""Retired from `strongbox.protocol.codec`."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any

from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.kafka_api import format_kafka_error


class RetiredResponseReader:
    def number(self: Any, kind: str) -> int:
        return int(*struct.unpack(f">{kind}", self._read_bytes(struct.calcsize(f">{kind}"))))

    def text(self: Any, length: str = "h") -> str | None:
        size = self.number(length)
        return None if size < 0 else self.exactly(size).decode(errors="replace")

    def several(self: Any, read: Callable[[], Any]) -> list[Any]:
        return [read() for _ in range(self.number("i"))]

    def data(self: Any) -> bytes:
        return bytes(self.exactly(self.number("i")))

    def length(self: Any) -> int:
        return int(self._read_varint()) - 1

    def exactly(self: Any, size: int) -> bytes:
        return bytes(self._read_bytes(max(0, size)))

    def short_text(self: Any) -> str:
        return bytes(self.exactly(self.length())).decode(errors="replace")

    def short_several(self: Any, read: Callable[[], Any]) -> list[Any]:
        return [(read(), self.length())[0] for _ in range(self.length())]

    def refuse_error(self: Any, text: Callable[[], str | None]) -> None:
        code, message = self.number("h"), text()
        if code:
            raise ProtocolError(format_kafka_error(code, message), code)
