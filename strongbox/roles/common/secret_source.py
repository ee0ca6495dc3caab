"""Reads a secret on the operator's machine from a file or from what a command prints.

No error shows the secret, what a command printed, or a command's arguments. Each starts with
*what*, the secret's name for people, such as ``passphrase``.
"""

from __future__ import annotations

import os
import shlex
import stat
import subprocess
from dataclasses import dataclass
from pathlib import Path

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.text import decode, trim

LONGEST = 16 * 1024  # bytes; more is the wrong file
_COMMAND_TIMEOUT = 300  # seconds; a person may have to touch a token or answer a prompt


class SecretError(OperatorError):
    """No usable secret; the message is one line with what to do."""


@dataclass(frozen=True, repr=False)
class Secret:
    """A secret whose text shows only where it is used."""

    _value: str

    def reveal(self) -> str:
        return self._value

    def __repr__(self) -> str:
        return f"{type(self).__name__}(********)"

    __str__ = __repr__


@dataclass(frozen=True)
class Source:
    """Where a secret is kept: a file, what a command (argv) prints, or an environment variable."""

    file: str = ""
    command: tuple[str, ...] = ()
    variable: str = ""

    def __repr__(self) -> str:
        # Arguments of a command may be secret themselves.
        return f"{type(self).__name__}({self})"

    def __str__(self) -> str:
        """For messages, such as ``file ca.pass``."""
        if self.file:
            return f"file {self.file}"
        if self.command:
            return f"command {self.command[0]!r}"
        return f"environment variable {self.variable}"


def argv(command: str | tuple[str, ...]) -> tuple[str, ...]:
    """A command as argv; text is split the way a shell would, but no shell runs it.

    :raises ValueError: for unbalanced quotes or nothing to run.
    """
    try:
        words = tuple(shlex.split(command)) if isinstance(command, str) else command
    except ValueError:
        raise ValueError(
            "has unbalanced quotes: close the quote, or write the command as a list of strings"
        ) from None
    if not words or not words[0]:
        raise ValueError("names no program: give the command that prints the secret")
    return words


def command_words(value: object) -> object:
    """For a setting that holds a command: text or a list of words becomes argv.

    :raises ValueError: as `argv`; what is neither is returned as it is, for the type's own check.
    """
    if isinstance(value, list | tuple):
        if not all(isinstance(word, str) for word in value):
            raise ValueError("must be a command, as a string or a list of strings")
        return argv(tuple(value))
    return argv(value) if isinstance(value, str) else value


def from_file(path: Path, what: str, *, regular: bool = False) -> bytes:
    """The content of a file that nobody else can read.

    :param path: ``~`` in front is the home of whoever runs this.
    :param regular: also refuses what is no regular file of this process's own user.
    :raises SecretError:
    """
    path = path.expanduser()
    try:
        # Without O_NONBLOCK a named pipe that nobody writes to would hold the run.
        flags = os.O_RDONLY | os.O_CLOEXEC | (os.O_NONBLOCK if regular else 0)
        descriptor = os.open(path, flags)
        try:
            _check_file(path, what, os.fstat(descriptor), regular)
            with os.fdopen(descriptor, "rb", closefd=False) as file:
                data = file.read(LONGEST + 1)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise SecretError(
            f"{what} file {path}: {error.strerror}; check the path, and that this user can read "
            "the file"
        ) from None
    if len(data) > LONGEST:
        raise SecretError(
            f"{what} file {path} is longer than {LONGEST} bytes: check that it is the right file, "
            "and holds only the secret"
        )
    if not data.strip():
        raise SecretError(f"{what} file {path} is empty: write the secret into it")
    return data


def _check_file(path: Path, what: str, found: os.stat_result, regular: bool) -> None:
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


def from_command(command: tuple[str, ...], what: str) -> bytes:
    """What a command prints; it runs without a shell.

    :raises SecretError:
    """
    program = command[0]
    try:
        # The command inherits the terminal for prompts; only its output is captured.
        result = subprocess.run(
            command, stdout=subprocess.PIPE, timeout=_COMMAND_TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired:
        raise SecretError(
            f"{what} command {program!r} took longer than {_COMMAND_TIMEOUT} s: run it by hand, "
            "and check whether it waits for a login or for input"
        ) from None
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or "cannot be run"
        raise SecretError(
            f"{what} command {program!r}: {reason}; check that the program is installed, "
            "executable and in PATH"
        ) from None
    if result.returncode:
        raise SecretError(
            f"{what} command {program!r} failed with exit code {result.returncode}: run it by "
            "hand to see why, for example an expired login"
        )
    return result.stdout


def text(
    what: str,
    file: str,
    command: tuple[str, ...] = (),
    *,
    regular: bool = False,
    errors: str = "strict",
    word: bool = False,
) -> str:
    """What a command prints, or else a file holds, without what editors put around it.

    :param errors: as of `text.decode`.
    :param word: also refuses what is not one word of ASCII, as a token is.
    :raises SecretError:
    """
    data = from_command(command, what) if command else from_file(Path(file), what, regular=regular)
    where = Source("" if command else file, command)
    try:
        found = trim(decode(data, errors))
    except ValueError as error:
        raise SecretError(f"{what} {where} {error}") from None
    if not found:
        raise SecretError(
            f"{what} {where} is empty: it must {'print' if command else 'contain'} the secret"
        )
    if word and not (found.isascii() and found.isprintable() and " " not in found):
        raise SecretError(
            f"{what} {where} must be one word of printable ASCII: remove everything but the "
            "secret itself"
        )
    return found
