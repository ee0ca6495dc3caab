"""Keeps the argument names of earlier releases working, for functions that operators'
deploys call.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from inspect import signature
from typing import Any, TypeVar

F = TypeVar("F", bound=Callable[..., Any])


def accepts_former_args(*arguments: str, **renamed: str) -> Callable[[F], F]:
    """Return a decorator that lets a function also be called with its former arguments.

    :param arguments: the whole former argument list, in order, if some were removed. Those are
        ignored.
    :param renamed: each argument's current name, by its former name.
    """

    def decorate(function: F) -> F:
        parameters = signature(function).parameters
        removed = {*arguments} - {*parameters}
        max_positional = sum(item.kind is not item.KEYWORD_ONLY for item in parameters.values())

        def translate(*given: Any, **named: Any) -> tuple[tuple[Any, ...], dict[str, Any]]:
            # `dataclasses.replace` adds each field's old value under its current name, so a value
            # under a former name takes precedence.
            current = {name: value for name, value in named.items() if name not in renamed}
            named = current | {renamed[name]: named[name] for name in named if name in renamed}
            # An argument that would be given twice shows that the caller uses the former order.
            twice = {*list(parameters)[: len(given)]} & {*named}
            if arguments and (len(given) > max_positional or removed & {*named} or twice):
                given, named = (), {**dict(zip(arguments, given, strict=False)), **named}
            return given, {name: value for name, value in named.items() if name not in removed}

        @wraps(function)
        def call(*given: Any, **named: Any) -> Any:
            given, named = translate(*given, **named)
            return function(*given, **named)

        vars(call)["today"] = translate
        return call  # type: ignore[return-value]

    return decorate


def accepts_former_fields(**renamed: str) -> Callable[[F], F]:
    """Return a decorator that lets a dataclass also be created with its fields' former names."""

    def decorate(cls: Any) -> Any:
        cls.__init__ = accepts_former_args(**renamed)(cls.__init__)
        return cls

    return decorate
