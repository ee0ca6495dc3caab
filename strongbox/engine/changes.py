"""Announces and counts the changes of a run, and has the destructive ones approved."""

from __future__ import annotations

import difflib
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from pyinfra import host, logger, state
from pyinfra.api.output import format_text

from strongbox.engine.approval import record_or_require_approval
from strongbox.engine.fact_cache import (
    clear_fact_cache,
)
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_state import get_run_state
from strongbox.operator_io.change import DESTRUCTIVE_MARK, Change


def should_print_changes() -> bool:
    """Return whether to print the diffs and warnings of changes now: always while pyinfra plans,
    and during execution only if the plan was not shown, as with ``-y``.
    """
    if not state.is_executing or get_run_state().is_plan_hidden:
        return True
    return not state.should_check_for_changes()  # type: ignore[no-untyped-call]


@dataclass
class ChangeCounts:
    """The numbers in a run's last line.

    :param restarts: those of brokers, controllers, ZooKeeper servers and Connect workers.
    """

    changes: int = 0
    restarts: int = 0
    destructive: int = 0

    def add(self, other: ChangeCounts) -> None:
        self.changes += other.changes
        self.restarts += other.restarts
        self.destructive += other.destructive


class _CountsByOperation(dict[object, ChangeCounts]):
    """The counts of one run."""


def get_change_counts(operation: str = "", name: str = "") -> ChangeCounts:
    """Return what an operation has counted on a host: in the plan or, once that is over, in its
    execution. Without arguments, return what belongs to no single operation.
    """
    counts = get_run_state().get_part(_CountsByOperation)
    return counts.setdefault(operation and (operation, name, state.is_executing), ChangeCounts())


def count_changes(changes: int = 0, restarts: int = 0, destructive: int = 0) -> None:
    """Count what the current operation does beyond its calls of `report_change`.

    Call it before the first command, at which planning stops. An operation that runs a command and
    counts no change has made one.
    """
    if operation := getattr(host, "current_op_hash", None):
        get_change_counts(operation, host.name).add(ChangeCounts(changes, restarts, destructive))


def warn_of_destructive_change(what: str, approved_by: tuple[str, ...] = ()) -> None:
    """Announce and count, once, a destructive effect of the whole run.

    :param approved_by: as in `Change`.
    :raises OperationError: during the execution, if it is not approved.
    """
    change = Change(what, is_destructive=True, is_cluster_wide=True, approved_by=approved_by)

    def warn() -> None:
        record_or_require_approval("", [change])
        logger.warning(f"{what}. This cannot be undone{DESTRUCTIVE_MARK}", extra={"change": change})
        get_change_counts().add(ChangeCounts(changes=1, destructive=1))

    once_per_run(what, warn)


def report_change(what: str | Change) -> None:
    """Announce and count one change that an operation is about to make on the current host, and
    clear the fact cache. Call it before the operation's first command, at which planning stops.

    :param what: a text is a change that is not destructive.
    :raises OperationError: if it is destructive, and the approved plan lacks it.
    """
    report_changes([Change(what) if isinstance(what, str) else what])


def report_changes(changes: Sequence[Change]) -> None:
    """Do what `report_change` does for several changes, with at most one question."""
    record_or_require_approval(host.name, changes)
    clear_fact_cache()
    for change in changes:
        count_changes(1, destructive=change.is_destructive)
        log = partial(logger.info, extra={"change": change})
        if change.former:
            host.log(change.former, log)
        host.log(str(change), log)


def show_diff(path: str, old: list[str], new: list[str]) -> None:
    for line in difflib.unified_diff(old, new, f"{path} (now)", f"{path} (wanted)", lineterm=""):
        colour = {"+": "green", "-": "red", "@": "cyan"}.get(line[:1])
        logger.info(f"{host.print_prefix}{format_text(line, colour) if colour else line}")
