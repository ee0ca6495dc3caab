"""The types that define a compliance check and hold its result on a host.

A check has one of four outcomes. It fails if the host deviates, is unknown if something could not
be read, is switched off by a named setting, or passes. A check that examined nothing is unknown,
not passed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from typing import Any, NamedTuple

#: Begins the line of `CheckResult.exemptions` that records a reset of a host's audit checkpoints.
AUDIT_RESET_PREFIX = "audit_reset by "


class InspectionError(Exception):
    """The state that a check needs could not be read, so its outcome is unknown. One line
    says why.
    """


@dataclass(frozen=True)
class Check:
    """The definition of a check: its ID, and a statement that is true when it passes.

    :param serves: the compliance controls it supports, as keys of
        `compliance.controls.REQUIREMENTS`.
    """

    id: str
    claim: str
    serves: tuple[str, ...]


@dataclass(frozen=True)
class PassEvidence:
    """The evidence for a passing check: the number of objects examined, and their description.

    :param count: how many objects the host reported and the check examined, never how many are
        declared. With 0 the check cannot pass.
    :param text: what they were, for the report.
    """

    count: int
    text: str

    def __bool__(self) -> bool:
        return self.count > 0 and bool(self.text)

    def __str__(self) -> str:
        return self.text


@dataclass(frozen=True)
class CheckResult:
    """The result of a compliance check on one host.

    :param findings: one line for each deviation found.
    :param evidence: what was examined, which the report shows as evidence of a pass. A non-empty
        string counts as one examined object.
    :param unknown: one line for each part that could not be evaluated.
    :param exemptions: one line for each setting that exempts a part from the check, starting with
        the setting's name.
    :param baseline: what the next verification compares this host with, whatever the outcome. With
        None, the report carries the previous baseline forward.
    """

    findings: Sequence[str]
    evidence: PassEvidence | str
    unknown: Sequence[str] = ()
    exemptions: Sequence[str] = ()
    baseline: Sequence[str] | None = None


@dataclass(frozen=True)
class RoleCheck:
    """A check that is bound to one host, and ready to be evaluated. See `bind_checks`.

    :param ask: that function. Returns a `CheckResult`, or only the deviations, one line each.
    :param evidence: a description of what was examined, or a function that returns one; used if
        ``ask`` returns only deviations.
    :param disabled_by: the setting that disables the check, if any.
    :param keeps_baseline: see `define_check`.
    """

    check: Check
    ask: Callable[[], CheckResult | Sequence[str]]
    evidence: str | Callable[[], PassEvidence | str] = ""
    disabled_by: str = ""
    keeps_baseline: bool = True

    def evaluate(self) -> CheckResult:
        if self.disabled_by:
            baseline = None if self.keeps_baseline else ()
            return CheckResult((), "", exemptions=(self.disabled_by,), baseline=baseline)
        outcome = self.ask()
        if isinstance(outcome, CheckResult):
            return outcome
        return CheckResult(
            outcome, self.evidence if isinstance(self.evidence, str) else self.evidence()
        )


class HostCheck(NamedTuple):
    """A check with the function that evaluates it. See `define_check`."""

    check: Check
    judge: Callable[..., CheckResult]
    where: Callable[[Any], object]
    disabled_by: Callable[[Any], str] = lambda _: ""
    serves_when_disabled: tuple[str, ...] = ()
    keeps_baseline: bool = True


def define_check(
    id: str,
    claim: str,
    *serves: str,
    where: Callable[[Any], object] = lambda _: True,
    disabled_by: Callable[[Any], str] = lambda _: "",
    serves_when_disabled: tuple[str, ...] = (),
    keeps_baseline: bool = True,
) -> Callable[[Callable[..., CheckResult]], HostCheck]:
    """Return the decorator that makes a function a check.

    The function's first argument is the declaration of a host, which *where* and *disabled_by* get
    too.

    :param claim: the statement that is true when the check passes.
    :param serves: codes of the compliance requirements for which the check is evidence.
    :param where: selects the hosts that the check applies to.
    :param disabled_by: returns the setting that switches the check off, such as ``audit_siem is not
        set``, or "". Reports still list such a check.
    :param serves_when_disabled: the requirements that lack evidence while it is off, if other
        checks cover the rest.
    :param keeps_baseline: whether its baseline is still valid after it was switched off.
    """
    check = Check(id, claim, serves)
    return lambda judge: HostCheck(
        check, judge, where, disabled_by, serves_when_disabled, keeps_baseline
    )


def collect_checks_from_modules(*modules: Mapping[str, object]) -> tuple[HostCheck, ...]:
    """Return the checks in the given module namespaces, in the order of their definition."""
    return tuple(
        item for names in modules for item in names.values() if isinstance(item, HostCheck)
    )


def bind_checks(checks: Iterable[HostCheck], declared: object) -> list[RoleCheck]:
    """Return those of a role's checks that apply to a host, bound to its declaration."""
    bound = []
    for item in checks:
        if item.where(declared):
            disabled_by = item.disabled_by(declared)
            is_reduced = disabled_by and item.serves_when_disabled
            check = (
                replace(item.check, serves=item.serves_when_disabled) if is_reduced else item.check
            )
            ask = partial(item.judge, declared)
            bound.append(
                RoleCheck(check, ask, disabled_by=disabled_by, keeps_baseline=item.keeps_baseline)
            )
    return bound


class CheckOutcome(StrEnum):
    """The outcome of a check, from worst to best. Reports sort in this order."""

    FINDING = "finding"
    UNKNOWN = "could not tell"
    OFF = "switched off"
    HOLDS = "holds"
