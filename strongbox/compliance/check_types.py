"""The types that define a compliance check and hold its result on a host.

A check has one of four outcomes. It fails if the host deviates, is unknown if something could not
be read, is switched off by a named setting, or passes. A check that examined nothing is unknown,
not passed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass


class InspectionError(Exception):
    """The state that a check needs could not be read, so its outcome is unknown. One line
    says why.
    """


@dataclass(frozen=True)
class Check:
    """The definition of a check: its ID, and a statement that is true when it passes.

    :param serves: the compliance controls it supports, as keys of
        `roles.evidence.compliance_controls.REQUIREMENTS`.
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

    :param wrong: one line for each deviation found.
    :param seen: what was examined, which the report shows as evidence of a pass. A non-empty string
        counts as one examined object.
    :param unclear: one line for each part that could not be evaluated.
    :param off: one line for each setting that exempts a part from the check, starting with the
        setting's name.
    """

    wrong: Sequence[str]
    seen: PassEvidence | str
    unclear: Sequence[str] = ()
    off: Sequence[str] = ()


@dataclass(frozen=True)
class RoleCheck:
    """A compliance check, paired with the function that evaluates it on a host.

    :param ask: that function. Returns a `CheckResult`, or only the deviations, one line each.
    :param seen: a description of what was examined, or a function that returns one; used if ``ask``
        returns only deviations.
    :param off: the setting that disables the check, if any.
    """

    check: Check
    ask: Callable[[], CheckResult | Sequence[str]]
    seen: str | Callable[[], PassEvidence | str] = ""
    off: str = ""

    def evaluate(self) -> CheckResult:
        if self.off:
            return CheckResult((), "", off=(self.off,))
        outcome = self.ask()
        if isinstance(outcome, CheckResult):
            return outcome
        return CheckResult(outcome, self.seen if isinstance(self.seen, str) else self.seen())


def disabled_check(check: Check, setting: str) -> RoleCheck:
    """Return a check that does not run because of a setting, so that reports still list it.

    :param setting: its name and state, such as ``audit_siem is not set``.
    """
    return RoleCheck(check, tuple, off=setting)
