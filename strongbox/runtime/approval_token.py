"""Ends a plan: prints the token of a dry run's destructive changes, or requires their approval."""

from __future__ import annotations

from contextlib import suppress

import click

from strongbox.engine import approval
from strongbox.engine.run_options import get_run_options
from strongbox.operator_io.suggested_commands import format_option, rewrite_commands
from strongbox.runtime.confirmation_prompt import ask_about_unplanned


def print_token_or_require_approval() -> None:
    """Call once the plan is printed, and before the prompt. A real run is then bound to the plan.

    :raises PyinfraError: if the plan's destructive changes are not approved.
    """
    options = get_run_options()
    is_plan_only = options.dry or (options.json and not options.yes)
    if not is_plan_only:
        approval.bind_to_plan(ask_about_unplanned)
    elif approval.list_destructive_changes():
        option = format_option("common_approve", approval.compute_plan_token())
        line = f"to allow these destructive changes, apply with {option}"
        # On standard output, where scripts find it, and where no text of a host appears.
        with suppress(OSError):
            click.echo(rewrite_commands(line), err=options.json)
