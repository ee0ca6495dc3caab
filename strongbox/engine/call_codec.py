"""Encodes the arguments of a call to a host, and validates the host's reply. Pure.

`engine.host.probe_dispatcher` is the other end.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Collection, Container, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, partial
from types import GenericAlias
from typing import Any, get_type_hints

from pydantic import ConfigDict, TypeAdapter, ValidationError

from strongbox.operator_io.text import escape_unprintable

#: The most that a host may send in reply to one command.
MAX_REPLY_BYTES = 32 * 1024 * 1024
INCOMPLETE = "the reply is incomplete"
_EXCERPT = 100
# In JSON text: the characters that move a terminal's cursor or begin an escape sequence. An escaped
# backslash is matched too, so that what follows it is not taken for an escape.
_TERMINAL_CONTROL = re.compile(
    r"\\\\|(\\b|\\r(?!\\n)|\\u00(?i:0[78def]|1b|[89][0-9a-f])|[\x80-\x9f])"
)


class ReplyError(ValueError):
    """A reply has no result: the function failed, or the reply is malformed.

    :param kind: the class name of the exception that the function raised, if it did.
    """

    def __init__(self, reason: str, kind: str = "") -> None:
        super().__init__(reason)
        self.kind = kind


def encode_argument(value: Any, available: Container[str], used: set[str]) -> Any:
    """Return a value as JSON data in which every object is tagged with its type.

    :param available: the names that the called function's module can define on a host.
    :param used: receives the names of the classes that the host needs.
    :raises TypeError: if the host could not rebuild the value.
    """

    def encode(item: Any) -> Any:
        return encode_argument(item, available, used)

    name = type(value).__name__
    if isinstance(value, Enum):
        if name not in available:
            return encode(value.value)
        used.add(name)
        return {"enum": [name, value.value]}
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, bytes):
        return {"bytes": base64.b64encode(value).decode()}
    if name in available and (is_dataclass(value) or hasattr(value, "_fields")):
        used.add(name)
        names = (
            [it.name for it in fields(value) if it.init] if is_dataclass(value) else value._fields
        )
        return {"object": [name, encode({key: getattr(value, key) for key in names})]}
    if isinstance(value, Mapping):
        return {"dict": [[encode(key), encode(item)] for key, item in value.items()]}
    if isinstance(value, list):
        return [*map(encode, value)]
    for container in (tuple, frozenset, set):
        if isinstance(value, container):
            return {container.__name__: [*map(encode, value)]}
    raise TypeError(f"a {name} cannot be sent to a host: the called module must import its class")


@cache
def get_reply_adapter[T](function: Callable[..., T]) -> TypeAdapter[tuple[T]]:
    """Return the validator of a 1-tuple of a function's return type."""
    # In a tuple, as a dataclass by itself takes no configuration. NaN would pass every comparison
    # with a limit.
    hint: Any = GenericAlias(tuple, get_type_hints(function)["return"])
    return TypeAdapter(hint, config=ConfigDict(allow_inf_nan=False))


def decode_reply[T](function: Callable[..., T], line: str) -> T:
    """Return the result of a call to *function*, validated against its return type.

    Terminal controls in its strings are escaped, so data that must stay exact is sent as bytes.

    :raises ReplyError: with text that the host may have chosen.
    """
    if len(line) > MAX_REPLY_BYTES:
        raise ReplyError(f"the reply is larger than {MAX_REPLY_BYTES >> 20} MiB")
    blobs: list[bytes] = []
    try:
        is_plain = line.isascii() and "\\" not in line  # the pattern is slow on megabytes of base64
        escaped = line if is_plain else _TERMINAL_CONTROL.sub(_escape_control, line)
        reply = json.loads(
            escaped, object_hook=partial(_decode_bytes, blobs), parse_constant=_refuse_constant
        )
    except ValueError, TypeError, RecursionError:
        raise _unexpected(_excerpt(line), "Invalid JSON") from None
    if isinstance(reply, dict) and isinstance(reply.get("problem"), str):
        kind = reply.get("kind")
        raise ReplyError(reply["problem"], kind if isinstance(kind, str) else "")
    if not isinstance(reply, dict) or "answer" not in reply:
        raise _unexpected(_excerpt(line), "neither a result nor an error")
    adapter: TypeAdapter[tuple[T]] = get_reply_adapter(function)
    try:
        (result,) = adapter.validate_python([reply["answer"]])
        if blobs and _has_terminal_control(result):  # pydantic accepts bytes for a string
            raise ValueError("control characters in a string")
    except ValidationError as error:
        first = error.errors(include_url=False, include_input=False)[0]
        where = ".".join(map(str, first["loc"][1:]))[:_EXCERPT] or "the result"
        raise _unexpected(where, first["msg"]) from None
    except (ValueError, TypeError, OverflowError, RecursionError) as error:  # in __post_init__
        raise _unexpected("the result", str(error)) from None
    return result


def _excerpt(line: str) -> str:
    """Return the start of a line, up to where a result would begin, which may be secret."""
    return line[:_EXCERPT].partition("{")[0] or "the reply"


def _unexpected(where: str, why: str) -> ReplyError:
    return ReplyError(f"unexpected output from the host: {where}: {why}")


def _escape_control(found: re.Match[str]) -> str:
    return (
        json.dumps(escape_unprintable(json.loads(f'"{found[1]}"')))[1:-1] if found[1] else found[0]
    )


def _decode_bytes(blobs: list[bytes], item: dict[str, Any]) -> Any:
    if [*item] != ["$bytes"]:
        return item
    blobs.append(base64.b64decode(item["$bytes"], validate=True))
    return blobs[-1]


def _has_terminal_control(value: Any) -> bool:
    if isinstance(value, str):
        return any(found[1] for found in _TERMINAL_CONTROL.finditer(json.dumps(value)))
    if is_dataclass(value):
        value = vars(value)
    parts = value.items() if isinstance(value, Mapping) else value
    is_container = isinstance(parts, Collection) and not isinstance(parts, bytes)
    return is_container and any(map(_has_terminal_control, parts))


def _refuse_constant(name: str) -> float:
    raise ValueError(name)
