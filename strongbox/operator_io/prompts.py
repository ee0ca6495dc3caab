"""Every question to the operator. Only what is typed after a question appears answers it."""

from __future__ import annotations

import sys
import termios
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import click

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.interrupts import _report_interrupt_as
from strongbox.operator_io.progress import pause_progress

NOTHING_CHANGED = "nothing was changed"


@contextmanager
def prompting(consequence: str = NOTHING_CHANGED) -> Iterator[None]:
    """Discard what was typed ahead on a terminal. Print the prompt, and read, within the block.

    :param consequence: what Ctrl-C at the prompt means.
    """
    if sys.stdin.isatty():
        with suppress(OSError, termios.error):  # the terminal is gone, so reading fails too
            termios.tcflush(sys.stdin.fileno(), termios.TCIFLUSH)
    with pause_progress(), _report_interrupt_as(consequence):
        yield


def confirm(prompt: str, default: bool = False, err: bool = False) -> bool:
    """Ask for yes or no, as `click.confirm` does."""
    with prompting():
        return click.confirm(prompt, default=default, err=err)


def ask(prompt: str, default: str | None = None, show_default: bool = True) -> str:
    """Ask for a text, as `click.prompt` does."""
    with prompting():
        return str(click.prompt(prompt, default, show_default=show_default))


def ask_to_confirm(question: str) -> bool:
    """Ask a question that the command's ``-y`` answers. The answer may come from a pipe.

    :raises OperatorError: if there is no input.
    """
    try:
        return confirm(question)
    except click.Abort:
        if sys.stdin.isatty():
            raise
        click.echo()
        raise OperatorError(
            "there is no terminal to confirm on, so nothing was changed: check the lines above, "
            "and run this again with -y"
        ) from None
