"""Evaluates a check for each service of a shared host, and combines the results. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from pyinfra.api.exceptions import PyinfraError

from strongbox.compliance.check_types import CheckResult, InspectionError, RoleCheck


def evaluate_for_each_service(judges: Mapping[str, Callable[[], CheckResult]]) -> CheckResult:
    """Return one result whose lines name their unit. It passes only if every service does.

    Its baseline has the lines of all services. If one has none, the previous baseline stays.

    :param judges: the function that evaluates the check, by unit.
    """
    findings: list[str] = []
    unknown: list[str] = []
    exemptions: list[str] = []
    seen: list[str] = []
    baselines: list[Sequence[str] | None] = []
    for unit, judge in judges.items():
        try:
            result = judge()
        except (InspectionError, PyinfraError) as error:
            result = CheckResult((), "", (str(error),))
        findings += (f"{unit}: {line}" for line in result.findings)
        unknown += (f"{unit}: {line}" for line in result.unknown)
        exemptions += (
            f"{line} ({unit})" for line in result.exemptions
        )  # such a line begins with its setting
        baselines.append(result.baseline)
        if result.evidence:
            seen.append(f"{unit}: {result.evidence}")
        elif not (result.findings or result.unknown or result.exemptions):
            unknown.append(
                f"{unit}: nothing to check was found: {result.evidence}".removesuffix(": ")
            )
    baseline = None if None in baselines else [line for it in baselines for line in it or ()]
    return CheckResult(findings, "; ".join(seen), unknown, exemptions, baseline)


def combine_role_checks(by_unit: Mapping[str, Sequence[RoleCheck]]) -> list[RoleCheck]:
    """Return each of the services' checks once, to be evaluated for all services that have it."""
    by_id: dict[str, dict[str, RoleCheck]] = {}
    for unit, checks in by_unit.items():
        for item in checks:
            by_id.setdefault(item.check.id, {})[unit] = item
    return [
        replace(
            next(iter(checks.values())),
            ask=partial(evaluate_for_each_service, {u: it.evaluate for u, it in checks.items()}),
        )
        for checks in by_id.values()
    ]
