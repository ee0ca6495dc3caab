"""Runs one role's checks on the current host, and prints their outcomes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from types import ModuleType

from pyinfra import host, inventory, logger, state

from strongbox.compliance.check_types import (
    Check,
    CheckResult,
    PassEvidence,
    RoleCheck,
    bind_checks,
    collect_checks_from_modules,
)
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile, PlanError, plan_path_changes
from strongbox.engine.path_queries import get_path_states
from strongbox.operator_io.text import escape_unprintable

Files = Sequence[ManagedDirectory | ManagedFile]


def list_checks(
    module: ModuleType, declared: object, after: Callable[[], object] = tuple
) -> list[RoleCheck]:
    """Return those checks of a role's ``checks.py`` that apply to their input, *declared*.

    :param after: called before each check. Its error makes that check unknown.
    """

    def evaluate(check: RoleCheck) -> CheckResult:
        after()
        return check.evaluate()

    bound = bind_checks(collect_checks_from_modules(vars(module)), declared)
    return [replace(check, ask=partial(evaluate, check)) for check in bound]


def make_files_check(role: str, wanted: Files) -> RoleCheck:
    """Return the check of the files that a role manages."""

    def compare() -> CheckResult:
        try:
            changes = plan_path_changes(wanted, get_path_states([item.path for item in wanted]))
        except PlanError as error:
            return CheckResult([str(error)], "")
        findings = [f"{step.item.path} needs a change: {step.reason}" for step in changes]
        return CheckResult(findings, PassEvidence(len(wanted), f"{len(wanted)} files and folders"))

    return RoleCheck(Check(f"{role}.files", "The role's files are as declared", ()), compare)


def report_checks(*checks: RoleCheck) -> None:
    """Evaluate checks while the run is planned. A finding or an unknown outcome makes pyinfra exit
    with 1, after it has checked the other roles and hosts too.
    """
    # Other runs need not load these.
    from strongbox.compliance.check_types import CheckOutcome
    from strongbox.workflows.verify.evaluate import evaluate_check

    outcomes = {
        CheckOutcome.FINDING: ("FAILED", logger.error),
        CheckOutcome.UNKNOWN: ("UNKNOWN", logger.error),
        CheckOutcome.OFF: ("off", logger.info),
        CheckOutcome.HOLDS: ("passed", logger.info),
    }
    for item in checks:
        for answer in evaluate_check(item.check, host.name, item.evaluate):
            word, log = outcomes[answer.outcome]
            for line in answer.evidence:
                host.log(f"{word} {item.check.id}: {escape_unprintable(line)}", log)
            if answer.outcome in (CheckOutcome.FINDING, CheckOutcome.UNKNOWN):
                state.failed_hosts.add(inventory.get_host(host.name))
