"""Helpers that the checks of processes, files, brokers and ports share. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from strongbox.compliance.check_types import CheckResult, InspectionError
from strongbox.workflows.verify.host.host_state import Unreadable
from strongbox.workflows.verify.model import ExpectedHost

#: Evaluates a check from a host's declared state and its observed state.
CheckFunction = Callable[[ExpectedHost, Any], CheckResult]


def require_readable[T](value: T | Unreadable | None) -> T:
    """Return one value of a host's state.

    :raises InspectionError: if the host could not read it, or left it out.
    """
    if isinstance(value, Unreadable):
        raise InspectionError(value.error)
    if value is None:
        raise InspectionError("the host's response lacks a value that was requested: run again")
    return value


def join_truncated(paths: Sequence[str], count: int = 0, shown: int = 5) -> str:
    """Join the first `shown` paths with commas, and add "and N more" for the rest.

    :param count: the total number, if `paths` is already truncated.
    """
    count = count or len(paths)
    listed = ", ".join(paths[:shown])
    return f"{listed} and {count - shown} more" if count > shown else listed
