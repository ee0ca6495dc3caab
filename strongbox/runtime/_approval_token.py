"""Prints the token of a dry run's destructive changes, and checks the one that a run is given."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import click
from pyinfra import state
from pyinfra.api.exceptions import PyinfraError

from strongbox.engine import _approval
from strongbox.engine.run_options import get_run_options
from strongbox.operator_io._change import Change
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import escape_unprintable

_FIX = (
    "To go on, review a new plan, and approve its token: run this deploy with --dry, or start the "
    "pipeline's job plan"
)


def print_or_check_token() -> None:
    """Call once the plan is printed. With ``common_approve``, the run is then bound to the plan.

    :raises PyinfraError: if that setting lacks the token of the plan's destructive changes.
    """
    cluster = getattr(state, "strongbox_cluster", None)
    if cluster is None or not state.check_for_changes:
        return
    options = get_run_options()
    destructive = _approval.list_destructive_changes()
    token = _approval.compute_token(cluster.name, destructive)
    if options.approved_tokens is not None and not options.dry:
        if destructive and token not in options.approved_tokens:
            problem = (
                "nothing was changed, as the plan's destructive changes, taken together, are not "
                "the approved ones"
            )
            raise PyinfraError(_format_refusal(problem, destructive))
        _approval.bind_to_plan(_refuse_unplanned)
    elif destructive and options.dry:
        line = f"to allow no other destructive change, apply with --data common_approve={token}"
        # On standard output, where scripts find it, and where no text of a host appears.
        with suppress(OSError):
            click.echo(rewrite_commands(line), err=options.json)


def _refuse_unplanned(changes: Sequence[Change]) -> str:
    return _format_refusal("the run ended before destructive changes that its plan lacked", changes)


def _format_refusal(problem: str, changes: Sequence[Change]) -> str:
    lines = [escape_unprintable(str(change)) for change in changes]
    return "\n    ".join([f"{problem}:", *lines, _FIX])
