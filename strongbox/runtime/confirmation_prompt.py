"""Asks the operator to confirm the changes of a run without ``-y``."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from pyinfra import state
from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.operations import fail_operation
from strongbox.operator_io.confirmation import (
    ask_for_enter,
    confirm_before_change,
    is_confirming,
    require_confirmation,
)
from strongbox.runtime.terminal import print_message


def prompt_for_confirmation() -> str:
    """Ask the operator to confirm the changes. Return an empty string if confirmed, or else the
    reason.

    :raises PyinfraError: if there is no input.
    """
    try:
        return ask_for_enter("apply these changes")
    except EOFError as error:
        raise PyinfraError(str(error)) from None


def read_answer_for_pyinfra() -> str:
    """Read the answer to one of pyinfra's own prompts, for which only an empty one confirms."""
    if is_confirming(answer := input()):
        return ""
    if not state.failed_hosts:  # with any, pyinfra fails the run itself
        print_message(f"cancelled: the answer was {answer!r}")
        sys.exit(1)
    return answer


def confirm_at_first_change(step: Callable[[], str]) -> None:
    """Arrange for a confirmation prompt before the first change, in a run whose plan showed none.

    :param step: returns the name of the step that is running.
    """
    refusal = ""

    def confirm() -> None:
        nonlocal refusal
        if not refusal:  # other hosts reach this point too, and must not prompt again
            print_message(f"{step()}: has changes that the plan did not show", "yellow")
            try:
                refusal = prompt_for_confirmation()
            except PyinfraError as error:
                refusal = str(error)
        if refusal:
            raise PyinfraError(refusal)

    require_confirmation(confirm)
    for steps in state.ops.values():
        for operation in steps.values():
            operation.command_generator = partial(
                _confirm_before_commands, operation.command_generator
            )


def _confirm_before_commands(commands: Callable[[], Iterator[Any]]) -> Iterator[Any]:
    """Yield an operation's commands, requiring confirmation before each except one that stops the
    run.
    """
    for command in commands():
        if getattr(command, "function", None) is not fail_operation:
            confirm_before_change()
        yield command
