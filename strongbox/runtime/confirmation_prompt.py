"""Asks the operator to confirm the changes of a run without ``-y``."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import click
from pyinfra import state
from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.operations import stop_run
from strongbox.operator_io.confirmation import before_change, require_confirmation
from strongbox.runtime.terminal import say

_NO_INPUT = (
    "there is no input to confirm with, so nothing was changed: use -y to apply without "
    "confirmation"
)


def declined() -> str:
    """Ask the operator to confirm the changes. Return an empty string if confirmed, or else the
    reason.

    :raises PyinfraError: if there is no input.
    """
    click.echo("Press Enter to apply these changes, or Ctrl-C to cancel: ", err=True, nl=False)
    try:
        answer = input()
    except EOFError:
        click.echo(err=True)
        raise PyinfraError(_NO_INPUT) from None
    if answer:
        return f"nothing was changed: the answer was {answer!r}, and only Enter alone confirms"
    return ""


def ask_at_first_change(step: Callable[[], str]) -> None:
    """Arrange for a confirmation prompt before the first change, in a run whose plan showed none.

    :param step: returns the name of the step that is running.
    """
    refusal = ""

    def confirm() -> None:
        nonlocal refusal
        if not refusal:  # other hosts reach this point too, and must not prompt again
            say(f"{step()}: has changes that the plan did not show", "yellow")
            try:
                refusal = declined()
            except PyinfraError as error:
                refusal = str(error)
        if refusal:
            raise PyinfraError(refusal)

    require_confirmation(confirm)
    for steps in state.ops.values():
        for operation in steps.values():
            operation.command_generator = partial(_confirmed, operation.command_generator)


def _confirmed(commands: Callable[[], Iterator[Any]]) -> Iterator[Any]:
    """Yield an operation's commands, requiring confirmation before each except one that stops the
    run.
    """
    for command in commands():
        if getattr(command, "function", None) is not stop_run:
            before_change()
        yield command
