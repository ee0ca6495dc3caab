"""The `define_check` decorator and the helpers that host checks and port checks share. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from strongbox.roles.evidence.model import Check, CheckResult, ExpectedHost, InspectionError

ObservedHost = Mapping[str, Any]
#: Evaluates a check from a host's declared state and its observed state.
CheckFunction = Callable[[ExpectedHost, Any], CheckResult]


class HostCheck(NamedTuple):
    """A check, the function that evaluates it, and a predicate for the hosts that it applies to."""

    check: Check
    judge: CheckFunction
    where: Callable[[ExpectedHost], object]


def define_check(
    id: str, claim: str, *serves: str, where: Callable[[ExpectedHost], object] = lambda _: True
) -> Callable[[CheckFunction], HostCheck]:
    """Return a decorator that turns a check function into a `HostCheck`.

    :param claim: the statement that is true when the check passes.
    :param serves: codes of the compliance requirements for which the check is evidence.
    :param where: selects the hosts that the check applies to.
    """
    return lambda judge: HostCheck(Check(id, claim, serves), judge, where)


def collect_checks_from_modules(*modules: Mapping[str, object]) -> tuple[HostCheck, ...]:
    """Return the checks in the given module namespaces, in the order of their definition."""
    return tuple(
        item for names in modules for item in names.values() if isinstance(item, HostCheck)
    )


def unwrap_probe_value_or_raise(value: Any) -> Any:
    """Return one value of a probe's result.

    :raises InspectionError: if the probe reported an error in its place.
    """
    if isinstance(value, dict) and "error" in value:
        raise InspectionError(str(value["error"]))
    return value


def join_truncated(paths: Sequence[str], count: int = 0, shown: int = 5) -> str:
    """Join the first `shown` paths with commas, and add "and N more" for the rest.

    :param count: the total number, if `paths` is already truncated.
    """
    count = count or len(paths)
    listed = ", ".join(paths[:shown])
    return f"{listed} and {count - shown} more" if count > shown else listed
