"""Runs a declared command on the operator's machine, without a terminal and with a time limit."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

from strongbox.operator_io.child_process import run_until_exit
from strongbox.operator_io.error_secrets import mask_error_secrets
from strongbox.operator_io.secret_source import find_command_problem
from strongbox.operator_io.text import escape_unprintable

_LONGEST = 1024 * 1024  # bytes; more than any certificate chain
_MAX_REASON_LENGTH = 300  # characters
_COLOUR = re.compile(r"\x1b\[[0-9;]*[A-Za-z]")
# The output of `set -x` and `curl -v`, which may have any secret, and the frames of stack traces.
_TRACE = re.compile(r'\++ |[<>] |at \S+\(|\.\.\. \d+ more|File ".*", line \d')
_CAUSE = re.compile(
    r"error|exception|fatal|fail|denied|refused|reject|forbidden|invalid|illegal|expired|sealed"
    r"|locked|problem|missing|required|exceeded|reset by|timed out|timeout|read-only|n't\b"
    r"|\b(?:no|not|cannot|bad|un(?:able|authori[sz]ed|available|known|reachable))\b"
    r"|^curl: |^ssh: ",
    re.IGNORECASE,
)


def run_unattended(
    command: Sequence[str],
    variables: Mapping[str, str],
    timeout_s: int,
    *,
    stdin: IO[bytes] | int = subprocess.DEVNULL,
    stdout: IO[bytes] | int = subprocess.DEVNULL,
    stderr: IO[bytes],
) -> int:
    """Run a command and return its exit code. A timeout or interrupt kills its children too.

    :raises subprocess.TimeoutExpired: after *timeout_s*.
    :raises ValueError: if the command needs a shell.
    """
    if problem := find_command_problem(command):
        raise ValueError(f"it {problem}")
    # In its own session the command has no terminal to prompt on, and can be killed as a group.
    return run_until_exit(
        command,
        stdin=stdin,
        stdout=stdout,
        stderr=stderr,
        env={**os.environ, **variables},
        timeout=timeout_s,
        start_new_session=True,
    ).returncode


def read_command_output(file: IO[bytes]) -> bytes:
    """Return the first MiB of what a command wrote to a file."""
    file.seek(0)
    return file.read(_LONGEST)


def find_last_error_line(errors: bytes, output: bytes = b"") -> str:
    """Return why a command failed, on one line, shortened and masked.

    That is the last line of its standard error, after the earlier lines that state a cause: many
    programs end with a summary, a stack trace or their usage.

    :param output: its standard output, which is searched for a cause if *errors* is empty.
    """
    lines = _list_lines(errors) or [it for it in _list_lines(output) if _CAUSE.search(it)]
    if not lines:
        return "it gave no reason"
    *earlier, last = lines
    causes = [line for line in earlier if _CAUSE.search(line)]
    if not (causes or _CAUSE.search(last)):
        causes = earlier[-2:]
    shown = dict.fromkeys([*causes[:2], *causes[-2:], last])
    return "; ".join(escape_unprintable(line[:_MAX_REASON_LENGTH]) for line in shown)


def _list_lines(data: bytes) -> list[str]:
    """Return the masked lines of a command's output, without colours and traces."""
    text = _COLOUR.sub("", data.decode(errors="replace"))
    # A carriage return ends a line, unless a shell quotes it as part of a name.
    text = re.sub(r"\r+\n|\r(?![:'])", "\n", text)
    # Masking takes long on an endless line, of which only the start is shown.
    text = re.sub(r"(?m)^(.{2000}).+", r"\1", text)
    lines = (line.strip().replace("\t", " ") for line in mask_error_secrets(text).split("\n"))
    return [line for line in lines if line and not _TRACE.match(line)]


def suggest_unix_line_ends(command: Sequence[str], errors: bytes) -> str:
    """Return a hint, in parentheses, if a failed command's script has Windows line ends.

    A carriage return in its errors proves nothing: OpenSSH and progress bars print them too.
    """
    # The program itself, or the first file that it is given if it is a shell.
    is_shell = re.fullmatch(r"(?:ba|da|k|z)?sh", Path(command[0]).name)
    script = next((it for it in command[1:] if it[:1] != "-"), "") if is_shell else command[0]
    start = b""
    with suppress(OSError, ValueError):
        if Path(script).is_file():
            with Path(script).open("rb") as file:
                start = file.read(4096)
    if (b"\r\n" in start and b"\0" not in start) or re.search(rb"\r: |\\r'", errors):
        return " (its script has Windows line ends: convert them)"
    return ""
