"""Prints the progress and results of a workflow for the operator."""

from __future__ import annotations

import click

from strongbox.operator_io.suggested_commands import rewrite_commands


def print_line(line: object, err: bool = False) -> None:
    """Print a line at once. Only a terminal gets its colours."""
    click.echo(line, err=err)


def print_advice(message: str, err: bool = False) -> None:
    """Print a message that may suggest a command."""
    print_line(rewrite_commands(message), err=err)
