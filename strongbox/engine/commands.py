"""The commands that an operation yields, and joining them into few SSH sessions."""

from __future__ import annotations

from collections.abc import Generator, Iterable
from itertools import islice

from pyinfra.api.command import (
    FileUploadCommand,
    FunctionCommand,
    StringCommand,
)

Command = StringCommand | FunctionCommand | FileUploadCommand
Commands = Generator[Command]
_MOST_JOINED = 50  # an argument can have at most 128 KiB


def merge_commands(commands: Iterable[StringCommand]) -> Commands:
    """Join commands that have no stdin with ``&&``, as each costs an SSH session and a sudo."""
    remaining = iter(commands)
    while joined := [*islice(remaining, _MOST_JOINED)]:
        yield StringCommand(*joined, _separator=" && ")
