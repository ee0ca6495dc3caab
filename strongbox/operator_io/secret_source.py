"""Reads a secret on the operator's machine, from a file or from a command's output.

No error shows the secret, a command's output, or its arguments. Each error starts with *what*, the
secret's name in messages, such as ``passphrase``.
"""

from __future__ import annotations

import os
import shlex
import stat
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from strongbox.operator_io.child_process import run_until_exit
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.progress import waiting_for
from strongbox.operator_io.shell_syntax import (
    find_shell_syntax,
    find_shell_syntax_in_words,
    suggest_shell,
)
from strongbox.operator_io.text import decode_text, strip_invisible

MAX_SECRET_BYTES = 16 * 1024  # bytes; anything longer is the wrong file
_COMMAND_TIMEOUT = 300  # seconds; a person may have to touch a token or answer a prompt
# Begins the argument that says why a command is refused. No program can be started with a NUL.
_REFUSED = "\0needs a shell\0"


class SecretError(OperatorError):
    """A secret could not be read, or is unusable. The message is one line with the fix."""


@dataclass(frozen=True, repr=False)
class Secret:
    """A secret string that prints as asterisks; only `reveal` returns its value."""

    _value: str

    def reveal(self) -> str:
        return self._value

    def __repr__(self) -> str:
        return f"{type(self).__name__}(********)"

    __str__ = __repr__


@dataclass(frozen=True)
class SecretSource:
    """The source of a secret: a file, the output of a command (argv), or an environment
    variable.
    """

    file: str = ""
    command: tuple[str, ...] = ()
    variable: str = ""

    def __repr__(self) -> str:
        # Arguments of a command may be secret themselves.
        return f"{type(self).__name__}({self})"

    def __str__(self) -> str:
        """Describe the source for messages, such as ``file ca.pass``."""
        if self.file:
            return f"file {self.file}"
        if self.command:
            return f"command {self.command[0]!r}"
        return f"environment variable {self.variable}"


def split_command(command: str | tuple[str, ...]) -> tuple[str, ...]:
    """Return a command as argv. Text is split the way a shell would, but no shell runs it.

    Text that needs a shell gives an argv that cannot be run, and that `find_command_problem`
    explains. It is refused only where it is needed, so that it stops no unrelated deploy.

    :raises ValueError: for unbalanced quotes or an empty command.
    """
    try:
        words = tuple(shlex.split(command)) if isinstance(command, str) else command
    except ValueError:
        raise ValueError(
            "has unbalanced quotes: close the quote, or write the command as a list of strings"
        ) from None
    if not words or not words[0]:
        raise ValueError("names no program: give the command that prints the secret")
    if isinstance(command, str):
        problem = find_shell_syntax(command)
    else:
        problem = find_shell_syntax_in_words(words)
    if problem:
        # Messages show the first word, and an assignment there may hold a secret.
        return ("sh", _REFUSED + problem, *words)
    return words


def find_command_problem(command: Sequence[str]) -> str:
    """Return why a result of `split_command` cannot be run, with the fix; empty if it can."""
    return next((it.removeprefix(_REFUSED) for it in command if it.startswith(_REFUSED)), "")


def parse_command_setting(value: object) -> object:
    """Convert a setting that holds a command, as text or a list of words, to argv.

    Any other type is returned unchanged, for the field's own type check.

    :raises ValueError: as `split_command` does.
    """
    if isinstance(value, list | tuple):
        if not all(isinstance(word, str) for word in value):
            raise ValueError("must be a command, as a string or a list of strings")
        return split_command(tuple(value))
    return split_command(value) if isinstance(value, str) else value


def read_secret_file(
    path: Path, what: str, *, regular: bool = False, limit: int = MAX_SECRET_BYTES
) -> bytes:
    """Return the content of a secret's file, which no other user may be able to read.

    :param path: a leading ``~`` is the current user's home.
    :param regular: also require a regular file that the current user owns.
    :param limit: the largest acceptable size, in bytes.
    :raises SecretError: if the file is unreadable, exposed, empty or too long.
    """
    path = path.expanduser()
    try:
        # Without O_NONBLOCK, a named pipe without a writer would block the run.
        flags = os.O_RDONLY | os.O_CLOEXEC | (os.O_NONBLOCK if regular else 0)
        descriptor = os.open(path, flags)
        try:
            _check_file_is_private(path, what, os.fstat(descriptor), regular)
            with os.fdopen(descriptor, "rb", closefd=False) as file:
                data = file.read(limit + 1)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise SecretError(
            f"{what} file {path}: {error.strerror}; check the path, and that this user can read "
            "the file"
        ) from None
    if len(data) > limit:
        raise SecretError(
            f"{what} file {path} is longer than {limit} bytes: check that it is the "
            "right file, and holds only the secret"
        )
    if not data.strip():
        raise SecretError(f"{what} file {path} is empty: write the secret into it")
    return data


def _check_file_is_private(path: Path, what: str, found: os.stat_result, regular: bool) -> None:
    mode = stat.S_IMODE(found.st_mode)
    if regular and not stat.S_ISREG(found.st_mode):
        raise SecretError(
            f"{what} file {path} is not a regular file: give the path of the file that holds the "
            "secret, not of a directory or a pipe"
        )
    if regular and found.st_uid != os.geteuid():
        raise SecretError(
            f"{what} file {path} belongs to the user with id {found.st_uid}, who can change it: "
            f"chown {os.geteuid()} {shlex.quote(str(path))}"
        )
    if mode & 0o077:
        raise SecretError(
            f"{what} file {path} can be read by others (mode {mode:o}): "
            f"chmod 600 {shlex.quote(str(path))}"
        )


def run_secret_command(command: tuple[str, ...], what: str) -> bytes:
    """Run a command without a shell, and return its output, the secret.

    :raises SecretError: if it cannot be run, fails or times out.
    """
    program = command[0]
    if problem := find_command_problem(command):
        raise SecretError(f"{what} command {problem}")
    try:
        # The command inherits the terminal for prompts; only its output is captured.
        stdin = None if sys.__stdin__ else subprocess.DEVNULL
        with waiting_for(f"the {what} command"):
            result = run_until_exit(command, stdin=stdin, stderr=None, timeout=_COMMAND_TIMEOUT)
    except subprocess.TimeoutExpired:
        raise SecretError(
            f"{what} command {program!r} took longer than {_COMMAND_TIMEOUT} s: run it by hand, "
            "and check whether it waits for a login or for input"
        ) from None
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or "cannot be run"
        raise SecretError(
            f"{what} command {program!r}: {reason}; check that the program is installed, "
            f"executable and in PATH{suggest_shell(command)}"
        ) from None
    if result.returncode:
        raise SecretError(
            f"{what} command {program!r} failed with exit code {result.returncode}: run it by "
            f"hand to see why, for example an expired login{suggest_shell(command)}"
        )
    return result.stdout


def read_secret_text(
    what: str,
    file: str,
    command: tuple[str, ...] = (),
    *,
    regular: bool = False,
    errors: str = "strict",
    word: bool = False,
) -> str:
    """Return a secret from the command, or else the file, without surrounding whitespace or
    byte-order marks.

    :param errors: as for `bytes.decode`.
    :param word: also require a single word of printable ASCII, as for a token.
    :raises SecretError: if it cannot be read, or is empty or malformed.
    """
    data = (
        run_secret_command(command, what)
        if command
        else read_secret_file(Path(file), what, regular=regular)
    )
    source = SecretSource("" if command else file, command)
    try:
        secret = strip_invisible(decode_text(data, errors))
    except ValueError as error:
        raise SecretError(f"{what} {source} {error}") from None
    if not secret:
        raise SecretError(
            f"{what} {source} is empty: it must {'print' if command else 'contain'} the secret"
        )
    if word and not (secret.isascii() and secret.isprintable() and " " not in secret):
        raise SecretError(
            f"{what} {source} must be one word of printable ASCII: remove everything but the "
            "secret itself"
        )
    return secret
