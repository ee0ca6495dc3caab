"""Writes to standard error with colours and line wrapping."""

from __future__ import annotations

import os
import sys
from contextlib import suppress

import click

from strongbox.operator_io.mask_secrets import mask_tokens_and_urls
from strongbox.operator_io.text import escape_controls
from strongbox.runtime.run_output_lines import wrap_line

_DEFAULT_COLUMNS = 80


def get_terminal_width() -> int:
    """Return the terminal's width in columns, or 0 if standard error is not a terminal."""
    if not sys.stderr.isatty():
        return 0
    return os.get_terminal_size(sys.stderr.fileno()).columns or _DEFAULT_COLUMNS


def style_text(text: str, colour: str | None = None, bold: bool | None = None) -> str:
    return text if os.environ.get("NO_COLOR") else click.style(text, colour, bold=bold)


def print_message(text: str, colour: str | None = None, bold: str = "") -> None:
    """Print `text` to standard error, masking secrets that are recognisable by their format, and
    escaping control characters, which a host may have chosen.

    Write errors are ignored, so that a run continues when its pipe is closed or the log's disk is
    full.

    :param bold: a part of the text to print in bold.
    """
    text = escape_controls(mask_tokens_and_urls(text))
    text = text.replace(bold, style_text(bold, bold=True), 1) if bold else text
    with suppress(OSError):
        click.echo(style_text(text, colour) if colour else text, err=True)


def discard_unwritable_stderr() -> None:
    """Flush standard error at exit, and redirect it to /dev/null if that fails.

    Otherwise Python's own failed flush would change the exit code.
    """
    try:
        sys.stderr.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())


def print_wrapped_step(text: str, name: str) -> None:
    """Print `text` wrapped to the terminal's width, with its leading `name` in bold."""
    width = get_terminal_width()
    folded = "\n".join(wrap_line(line, width) for line in text.split("\n")) if width else text
    print_message(folded, bold=name)


def erase_previous_line() -> None:
    """Erase the last printed line, if standard error is a terminal."""
    if get_terminal_width():
        click.echo("\033[1A\r\033[K", err=True, nl=False)
