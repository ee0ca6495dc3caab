"""Checks the arguments of the public API. An error shows a value's type, never its content."""

from __future__ import annotations

import inspect
import os
from collections.abc import Mapping
from typing import Any

from strongbox_messages.settings import Settings, load_properties, parse

Buffer = bytes | bytearray | memoryview
Properties = Mapping[str, str] | str | os.PathLike[str]


def to_settings(properties: Properties) -> Settings:
    """Return the parsed settings of a mapping, or of the file at a path."""
    if isinstance(properties, str | os.PathLike):
        return parse(load_properties(properties))
    if not hasattr(properties, "items"):
        raise TypeError(
            "properties must be the path of messages.properties, or a mapping of strongbox.* "
            f"settings, not {type(properties).__name__}"
        )
    return parse(properties)


def to_bytes(value: Any) -> bytes:
    """Return the bytes of a bytes-like record value."""
    try:
        return bytes(memoryview(value))
    except TypeError:
        raise TypeError(
            f"value must be bytes, bytearray, memoryview or None, not {type(value).__name__}: "
            "encode or serialize a message before it is encrypted, and decrypt a record's raw bytes"
        ) from None


def check_topic(topic: object) -> None:
    if not isinstance(topic, str):
        raise TypeError(
            f"topic must be a str, not {type(topic).__name__}: the arguments of encrypt() and "
            "decrypt() are (value, topic)"
        )


def check_inner(inner: Any, *parameters: str) -> None:
    """Raise TypeError unless *inner* is None, or can be called with these parameters."""
    if inner is None:
        return
    expected = f"inner must be a callable that takes ({', '.join(parameters)})"
    if not callable(inner):
        raise TypeError(f"{expected}, not {type(inner).__name__}")
    try:
        signature = inspect.signature(inner, follow_wrapped=False)
    except (TypeError, ValueError):  # some built-in functions have none
        signature = None
    is_serializer_class = isinstance(inner, type) and "__call__" in dir(inner)
    try:
        if signature:
            signature.bind(*parameters)
    except TypeError:
        name = getattr(inner, "__name__", type(inner).__name__)
        fix = f"wrap it, as in `lambda {', '.join(parameters)}: {name}(...)`"
        if is_serializer_class:
            fix = f"pass an instance, as in {name}()"
        raise TypeError(f"{expected}, which {name} does not: {fix}") from None
