"""Lets callers pass a renamed parameter by its former keyword."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any, TypeVar, cast

_Function = TypeVar("_Function", bound=Callable[..., Any])


def former_keywords(**renamed: str) -> Callable[[_Function], _Function]:
    """Return a decorator. Each argument is a former keyword, with the present one as its value."""

    def decorate(function: _Function) -> _Function:
        @wraps(function)
        def call(*arguments: Any, **keywords: Any) -> Any:
            present = {renamed.get(name, name): value for name, value in keywords.items()}
            return function(*arguments, **present)

        return cast(_Function, call)

    return decorate
