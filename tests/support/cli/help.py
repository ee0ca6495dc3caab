"""Running and parsing commands, for several test files."""

import shlex

import click
from click.testing import CliRunner

from strongbox.cli import main


def run(line):
    return CliRunner().invoke(main, shlex.split(line))


def parse(words):
    """Return the context of the innermost command. Raise click's error for invalid usage."""
    command, (name, *rest) = main, words
    while rest and isinstance(command, click.Group) and command.get_command(None, rest[0]):
        command, (name, *rest) = command.get_command(None, rest[0]), rest
    assert command is not main
    return command.make_context(name, rest)
