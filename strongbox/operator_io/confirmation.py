"""Asks the operator for confirmation before a change that the run's plan did not show.

pyinfra does not prompt if its plan shows no change, even without ``-y``. It still executes the
operations, and one that inspects the cluster may then find something to change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import click

#: Ends the line of a change that deletes data, keys or permissions. No plan leaves it out.
DESTRUCTIVE = " (destructive)"
_PENDING: list[Callable[[], None]] = []


def shorten_changes(lines: Sequence[str], most: int) -> list[str]:
    """Return the first lines of a plan's step, and all that are destructive."""
    if len(lines) <= most + 1:  # to say that one is left out would take a line too
        return [*lines]
    return [line for at, line in enumerate(lines) if at < most or line.endswith(DESTRUCTIVE)]


def is_confirming(answer: str) -> bool:
    """Return whether the answer to a prompt is Enter alone, ``y`` or ``yes``."""
    return not answer or answer.strip().lower() in ("y", "yes")


def ask_for_enter(action: str) -> str:
    """Ask whether to take an action. Return an empty string if confirmed, or else the reason.

    :raises EOFError: with the fix, if there is no input.
    """
    click.echo(f"Press Enter to {action}, or Ctrl-C to cancel: ", err=True, nl=False)
    try:
        answer = input()
    except EOFError:
        click.echo(err=True)
        raise EOFError(
            "there is no input to confirm with, so nothing was changed: use -y to apply without "
            "confirmation"
        ) from None
    if is_confirming(answer):
        return ""
    return f"nothing was changed: the answer was {answer!r}, and only Enter, y or yes confirms"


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
