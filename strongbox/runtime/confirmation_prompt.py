"""Asks the operator to confirm the changes of a run without ``-y``."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

from pyinfra import state
from pyinfra.api.exceptions import PyinfraError

from strongbox.engine import approval, pyinfra_patches
from strongbox.engine.current_host import fail_operation
from strongbox.operator_io.change import Change
from strongbox.operator_io.confirmation import (
    ask_for_enter,
    confirm_before_change,
    is_confirming,
    require_confirmation,
)
from strongbox.operator_io.prompts import prompting
from strongbox.operator_io.text import escape_unprintable
from strongbox.runtime.terminal import print_message

_ENDED = "the run ended without making this or any later change"


def prompt_for_confirmation() -> str:
    """Ask the operator to confirm the changes. Return an empty string if confirmed, or else the
    reason.

    :raises PyinfraError: if there is no input.
    """
    _repeat_changes("These changes need your attention:", approval.list_notable_changes())
    is_destructive = bool(approval.list_destructive_changes())
    try:
        return ask_for_enter("apply these changes", needs_yes=is_destructive)
    except EOFError as error:
        raise PyinfraError(str(error)) from None


def ask_about_unplanned(changes: Sequence[Change]) -> str:
    """Ask before destructive changes that the plan lacked. Return the reason to stop, if any."""
    _repeat_changes("The plan did not show these changes:", changes)
    try:
        refusal = ask_for_enter("apply them too", needs_yes=True, consequence=_ENDED)
    except EOFError as error:
        return str(error)
    if not refusal:
        require_confirmation(lambda: None)  # in place of the question about a first change
    return refusal


def _repeat_changes(heading: str, changes: Sequence[Change]) -> None:
    if changes:
        print_message(heading)
    for change in changes:
        colour = "red" if change.is_destructive else "yellow"
        for line in filter(None, (change.former, str(change))):
            print_message(f"  {escape_unprintable(line)}", colour)


def read_answer_for_pyinfra() -> str:
    """Read the answer to one of pyinfra's own prompts, for which only an empty one confirms."""
    if is_confirming(answer := input()):
        return ""
    if not state.failed_hosts:  # with any, pyinfra fails the run itself
        print_message(f"cancelled: the answer was {answer!r}")
        sys.exit(1)
    return answer


def _replace_pyinfra_prompts() -> None:
    """Give pyinfra's own prompts the rules of strongbox's. ``-v`` and single roles use them."""
    pyinfra_patches.replace_prompt_input(read_answer_for_pyinfra)
    pyinfra_patches.wrap_prompt(lambda ask: partial(_ask_for_pyinfra, ask))


def _ask_for_pyinfra(ask: Callable[[str], bool], message: str) -> bool:
    """:param ask: pyinfra's function, which asks about the plan, or about failed hosts."""
    if state.is_executing:
        with prompting(_ENDED):
            return ask(message)
    if not (sys.stdin.isatty() and approval.list_notable_changes()):
        with prompting():
            return ask(message)
    print_message(message)
    if refusal := prompt_for_confirmation():
        print_message(refusal)
        sys.exit(1)
    return True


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
    pyinfra_patches.wrap_planned_commands(state, lambda it: partial(_confirm_before_commands, it))


def _confirm_before_commands(commands: Callable[[], Iterator[Any]]) -> Iterator[Any]:
    """Yield an operation's commands, requiring confirmation before each except one that stops the
    run.
    """
    for command in commands():
        if getattr(command, "function", None) is not fail_operation:
            confirm_before_change()
        yield command
