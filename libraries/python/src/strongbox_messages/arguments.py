"""Checks the arguments of the public API. An error shows a value's type, never its content."""

from __future__ import annotations

import inspect
import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from strongbox_messages.session_header import TEXTS
from strongbox_messages.settings import Settings, load_properties, parse

Buffer = bytes | bytearray | memoryview
Properties = Mapping[str, str] | str | os.PathLike[str]

INVALID_TOPIC = (
    "the topic is not a valid topic name, and is withheld, as it may be a message (the arguments "
    "of encrypt() and decrypt() are (value, topic))"
)


class NotCallable:
    """Explains the mistake when a Kafka client is given this object in place of a serializer."""

    _call_advice: str

    if not TYPE_CHECKING:  # so that type checkers still report the mistake

        def __call__(self, *arguments, **keywords):
            del arguments, keywords  # error trackers record local variables
            raise TypeError(f"{type(self).__name__} is not callable: {self._call_advice}")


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


def is_topic_name(topic: str) -> bool:
    return bool(TEXTS["topic"].fullmatch(topic.encode(errors="replace")))


def quotable_topic(topic: str) -> str:
    """Return the topic, or a placeholder if it is invalid: swapped arguments put a message here."""
    return topic if is_topic_name(topic) else "(invalid name)"


def check_instance(value: object, method: str, expected: str, example: str) -> None:
    """Raise TypeError unless *value* is an object, not a class, that has this method."""
    if isinstance(value, type):
        raise TypeError(f"{expected}, not the class {value.__name__}: write {example}")
    if not hasattr(value, method):
        raise TypeError(f"{expected}, not {type(value).__name__}: write {example}")


def check_inner(inner: Any, *parameters: str) -> None:
    """Raise TypeError unless *inner* is None, or can be called with these parameters."""
    if inner is None:
        return
    expected = f"inner must be a callable that takes ({', '.join(parameters)})"
    if not callable(inner) or type(inner).__call__ is vars(NotCallable)["__call__"]:
        raise TypeError(f"{expected}, not {type(inner).__name__}")
    try:
        signature = inspect.signature(inner, follow_wrapped=False)
    except TypeError, ValueError:  # some built-in functions have none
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
