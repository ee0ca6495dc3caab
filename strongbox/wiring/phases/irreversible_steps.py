"""Refuses a run while hosts disagree on a step of a migration or takeover that nobody asked for.

The phase of a migration or takeover is read from the hosts, and the most advanced one counts, so
that an interrupted run is finished. One host could thus make a run take a step on all others.
"""

from __future__ import annotations

from collections.abc import Collection

from pyinfra.api.exceptions import OperationError

from strongbox.engine.file_plan import ProcedurePhase
from strongbox.operator_io.text import abbreviate
from strongbox.services.unfinished_step import has_begun_step


def require_majority_or_record(
    procedure: str,
    phase: ProcedurePhase,
    *,
    ahead: Collection[str],
    behind: Collection[str],
    brokers: Collection[str],
) -> None:
    """Raise OperationError if a minority of hosts is configured for a phase that can be rolled
    back, and no interrupted run explains it.

    Every broker records a step before any host is configured for it, so the word of the hosts that
    are ahead is not needed.

    :param procedure: as in `ProcedureStep`.
    :param ahead: the hosts that are configured for the phase.
    :param behind: those that would be, had the step been completed.
    :param brokers: the brokers that can be inspected.
    """
    behind = {*behind} - {*ahead}
    if len(ahead) > len(behind):
        return
    witnesses = sorted({*brokers} - {*ahead})
    if not witnesses or any(has_begun_step(name, procedure, phase) for name in witnesses):
        return
    raise OperationError(
        f"the configuration of {abbreviate(sorted(ahead))} is for a later phase of the {procedure} "
        f"than that of {abbreviate(sorted(behind))}, and no other broker has recorded such a step: "
        "find out who changed the properties file on the former, then delete it there and run "
        "again. Nothing was changed"
    )


def require_agreement_or_confirmation(
    claim: str,
    *,
    ahead: Collection[str],
    behind: Collection[str],
    are_brokers_ready: Collection[bool],
    confirmation: str,
    is_confirmed: bool,
) -> None:
    """Raise OperationError if some hosts are past a step and others are not, unless the operator
    has confirmed it.

    :param claim: what holds after the step.
    :param ahead: the hosts that are configured for a phase after the step.
    :param behind: those that are configured for one before it.
    :param are_brokers_ready: for each broker, whether it has at least reached the phase before the
        step. Unless most have, no interrupted run explains the difference, and no confirmation
        helps.
    :param confirmation: the ``--data`` argument that confirms the step.
    """
    if not (ahead and behind):
        return
    is_resumable = 2 * sum(are_brokers_ready) > len(are_brokers_ready)
    if is_resumable and is_confirmed:
        return
    inspect = (
        "find out which hosts have a wrong properties file and who changed it, then delete that "
        "file on them and run again"
    )
    resume = (
        f"if a run with --data {confirmation} was interrupted, run again with that option, which "
        "cannot be rolled back. Otherwise "
    )
    raise OperationError(
        f"the configuration of {abbreviate(sorted(ahead))} says that {claim}, but that of "
        f"{abbreviate(sorted(behind))} does not: {resume if is_resumable else ''}{inspect}. "
        "Nothing was changed"
    )
