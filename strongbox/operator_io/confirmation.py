"""Asks the operator for confirmation before a change that the run's plan did not show.

pyinfra does not prompt if its plan shows no change, even without ``-y``. It still executes the
operations, and one that inspects the cluster may then find something to change.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

import click

from strongbox.operator_io.prompts import NOTHING_CHANGED, prompting

_PENDING: list[Callable[[], None]] = []


def is_confirming(answer: str) -> bool:
    """Return whether the answer to a prompt is Enter alone, ``y`` or ``yes``."""
    return not answer or answer.strip().lower() in ("y", "yes")


def ask_for_enter(action: str, needs_yes: bool = False, consequence: str = NOTHING_CHANGED) -> str:
    """Ask whether to take an action. Return an empty string if confirmed, or else the reason.

    :param needs_yes: on a terminal, Enter alone does not confirm.
    :param consequence: what it means if the action is not confirmed.
    :raises EOFError: with the fix, if there is no input.
    """
    needs_yes = needs_yes and sys.stdin.isatty()
    how = "Type yes" if needs_yes else "Press Enter"
    try:
        with prompting(consequence):
            click.echo(f"{how} to {action}, or Ctrl-C to cancel: ", err=True, nl=False)
            answer = input()
    except EOFError:
        click.echo(err=True)
        raise EOFError(
            f"there is no input to confirm with, so {consequence}: use -y to apply without "
            "confirmation"
        ) from None
    if is_confirming(answer) and (answer or not needs_yes):
        return ""
    accepted = "y or yes" if needs_yes else "Enter, y or yes"
    return f"{consequence}: the answer was {answer!r}, and only {accepted} confirms"


def require_confirmation(ask: Callable[[], None]) -> None:
    """Register the prompt *ask* to be called before the run's next change. If it raises, it stays
    registered for later changes.
    """
    _PENDING[:] = [ask]


def confirm_before_change() -> None:
    """Show the confirmation prompt, if one is pending. Call this before running a command on a host
    or changing a local file.
    """
    for ask in _PENDING:
        ask()
    _PENDING.clear()
