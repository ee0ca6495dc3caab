"""Calls the application's own serializer or deserializer, and keeps plaintext out of its errors.

Parsers quote their input, in an exception's text, attributes and frames, and applications copy
exceptions into logs and into the headers of dead letters, which brokers store. So an error is
replaced by one with only facts that do not come from the message.
"""

from __future__ import annotations

import asyncio
import inspect
import signal
from collections.abc import Awaitable, Callable
from contextlib import suppress
from traceback import walk_tb
from typing import Any

_MAX_CAUSES = 10  # a chain can be a cycle


def is_async(inner: object) -> bool:
    """Return whether a serializer or deserializer declares that its result must be awaited."""
    if not callable(inner):
        return False
    if inspect.iscoroutinefunction(inner) or inspect.iscoroutinefunction(type(inner).__call__):
        return True
    # Those of confluent-kafka return a coroutine from a plain method.
    return any(
        base.__module__.startswith("confluent_kafka.") and base.__name__.startswith("Async")
        for base in type(inner).__mro__
    )


def is_from_signal_handler(error: Exception) -> bool:
    """Return whether a function that is installed as a signal's handler has raised this."""
    handlers = map(signal.getsignal, signal.valid_signals())
    functions = (getattr(handler, "func", handler) for handler in handlers)  # of a partial
    codes = {getattr(function, "__code__", None) for function in functions}
    return any(frame.f_code in codes for frame, _ in walk_tb(error.__traceback__))


def serialize(inner: Callable[..., Any], topic: str, *arguments: Any) -> Any:
    """Return the bytes that a serializer makes of a message, or a coroutine that returns them."""
    try:
        message = inner(*arguments)
    except Exception as error:
        failure = _without_plaintext(error, topic, "serializer")
    else:
        if _is_buffer(message):
            return message
        if inspect.isawaitable(message):
            return _await_bytes(message, topic)
        failure = _not_bytes_error(type(message), topic)
        del message
    del arguments  # error trackers record local variables
    raise failure  # not in the handler: even `from None` keeps the original as __context__


async def _await_bytes(pending: Awaitable[Any], topic: str) -> Any:
    try:
        message = await pending
    except Exception as error:
        failure = _without_plaintext(error, topic, "serializer")
    else:
        if _is_buffer(message):
            return message
        failure = _not_bytes_error(type(message), topic)
        del message
    del pending  # a future shows its result
    raise failure


def deserialize(
    inner: Callable[[bytes, Any], Any],
    topic: str,
    message: bytes,
    context: Any,
    advise: Callable[[], str] = str,
    is_awaited: bool = False,
) -> Any:
    """Return what a deserializer makes of a decrypted message, or a coroutine that returns it.

    :param advise: returns text to append to an error.
    :param is_awaited: whether the caller is asynchronous. Otherwise only coroutines and futures
        count as pending, as a finished message can be awaitable too, such as the model of an ORM.
    """
    try:
        value = inner(message, context)
    except Exception as error:
        if is_from_signal_handler(error):
            raise
        failure = _without_plaintext(error, topic, "deserializer", advise())
    else:
        if inspect.isawaitable(value) and (
            is_awaited or inspect.iscoroutine(value) or asyncio.isfuture(value)
        ):
            return _await_value(value, topic, _is_null(message), advise)
        if value is not None or _is_null(message):
            return value
        failure = _false_tombstone_error(topic, advise())
    del message
    raise failure


async def _await_value(
    pending: Awaitable[Any], topic: str, is_null: bool, advise: Callable[[], str]
) -> Any:
    try:
        value = await pending
    except Exception as error:
        if is_from_signal_handler(error):
            raise
        failure = _without_plaintext(error, topic, "deserializer", advise())
    else:
        if value is not None or is_null:
            return value
        failure = _false_tombstone_error(topic, advise())
    del pending
    raise failure


def _is_buffer(message: Any) -> bool:
    try:
        memoryview(message)
    except TypeError:
        return False
    return True


def _is_null(message: bytes) -> bool:
    return message.strip() in (b"", b"null")


def _not_bytes_error(returned: type, topic: str) -> Exception:
    if returned is type(None):
        return ValueError(
            f"topic {topic}: the serializer returned None for a message, which would be sent as a "
            "tombstone: let it raise on failure, and send None to delete"
        )
    return TypeError(
        f"topic {topic}: the serializer returned {returned.__name__}, not bytes: let it encode its "
        "result, as in json.dumps(value).encode()"
    )


def _false_tombstone_error(topic: str, advice: str) -> Exception:
    return ValueError(
        f"topic {topic}: the deserializer returned None for a record that is not a tombstone: let "
        f"it raise on failure, and catch that around poll(){advice}"
    )


def _without_plaintext(error: Exception, topic: str, role: str, advice: str = "") -> Exception:
    """Return an exception with only the classes and source locations of *error* and its causes.

    It has the same class, so that handlers still match, or else the nearest base class that can be
    built from a message.
    """
    chain: list[BaseException] = [error]
    while len(chain) <= _MAX_CAUSES and (cause := chain[-1].__cause__ or chain[-1].__context__):
        chain.append(cause)
    text = (
        f"topic {topic}: the {role} failed with {', caused by '.join(map(_describe, chain))}: its "
        f"text is withheld, as it may quote the plaintext{advice}"
    )
    # The signature of a built-in function, such as str.encode, cannot always be checked before.
    if isinstance(error, TypeError) and len(list(walk_tb(error.__traceback__))) == 1:
        text += f". The call itself failed: check which arguments the {role} takes"
    for kind in type(error).__mro__:
        with suppress(Exception):
            if issubclass(kind, Exception) and str(copy := kind(text)) in (text, repr(text)):
                return copy
    return Exception(text)


def _describe(error: BaseException) -> str:
    description = type(error).__qualname__
    status = getattr(error, "http_status_code", None)  # from a schema registry
    if isinstance(status, int) and 100 <= status < 600:
        description += f" (HTTP {status})"
    frame_locations = [
        f" at {frame.f_code.co_filename}:{line}" for frame, line in walk_tb(error.__traceback__)
    ]
    return description + "".join(frame_locations[-1:])
