"""Writes to standard error with colours, line wrapping and a progress line."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from io import TextIOWrapper

import click

from strongbox.operator_io.mask_secrets import mask_forms
from strongbox.runtime.output_format import wrapped

_UNTOLD = 80


def columns() -> int:
    """Return the terminal's width in columns, or 0 if standard error is not a terminal."""
    if not sys.stderr.isatty():
        return 0
    return os.get_terminal_size(sys.stderr.fileno()).columns or _UNTOLD


def styled(text: str, colour: str | None = None, bold: bool | None = None) -> str:
    return text if os.environ.get("NO_COLOR") else click.style(text, colour, bold=bold)


def say(text: str, colour: str | None = None) -> None:
    """Print `text` to standard error, masking secrets that are recognisable by their format.

    Write errors are ignored, so that a run continues when its pipe is closed or the log's disk is
    full.
    """
    text = mask_forms(text)
    with suppress(OSError):
        click.echo(styled(text, colour) if colour else text, err=True)


def drop_unread() -> None:
    """Flush standard error at exit, and redirect it to /dev/null if that fails.

    Otherwise Python's own failed flush would change the exit code.
    """
    try:
        sys.stderr.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())


def say_folded(text: str, name: str) -> None:
    """Print `text` wrapped to the terminal's width, with its leading `name` in bold."""
    width = columns()
    folded = wrapped(text, width) if width else text
    say(folded.replace(name, styled(name, bold=True), 1))


def wipe_line_above() -> None:
    """Erase the last printed line, if standard error is a terminal."""
    if columns():
        click.echo("\033[1A\r\033[K", err=True, nl=False)


def wants_progress() -> bool:
    return os.environ.get("PYINFRA_PROGRESS") != "off"


def progress(text: str) -> None:
    """Show `text` as a progress line on the terminal until anything else is printed.

    The escape sequence that erases the line stays in standard error's buffer until the next output.
    """
    width, stream = columns(), sys.stderr
    if width and wants_progress():
        if isinstance(stream, TextIOWrapper) and stream.write_through:  # with PYTHONUNBUFFERED
            stream.reconfigure(line_buffering=True, write_through=False)
        stream.write(f"{text[: width - 1]}\r")
        stream.flush()
        stream.write("\033[K")
