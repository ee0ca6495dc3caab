"""Starts a command through sudo, with a password where sudo asks for one.

The password is sent only in reply to sudo's prompt. sudo reads it before it starts to record.
"""

from __future__ import annotations

import getpass
import re
import secrets
import signal
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

from gevent.lock import RLock

from strongbox.engine.ssh_frame import FramedCommand, FrameError, NotStartedError
from strongbox.operator_io import prompts
from strongbox.operator_io.secret_source import (
    Secret,
    SecretError,
    SecretSource,
    parse_command_setting,
    read_secret_text,
)

#: How pyinfra begins a command with sudo.
WITHOUT_PASSWORD = "sudo -H -n"  # noqa: S105
# sudo's and sudo-rs's messages.
_NEEDS_PASSWORD = re.compile("a password is required|interactive authentication is required")
_SETTINGS = "common_sudo_password_file or common_sudo_password_command"


@dataclass
class _Password:
    """One source's password, and what hosts have said to it in this process.

    :param accepted_by: the hosts that have asked for it and accepted it.
    :param problem: why it must not be used again.
    """

    source: SecretSource
    secret: Secret | None = None
    accepted_by: set[str] = field(default_factory=set)
    problem: str = ""
    lock: RLock = field(default_factory=RLock)

    def get(self, host: Any, user: str) -> Secret:
        """Return the password, reading it or asking for it the first time."""
        with self.lock:
            if self.secret is None and not self.problem:
                try:
                    self.secret = _read_password(self.source, host, user)
                except SecretError as error:
                    self.problem = str(error)
            if self.secret is None or self.problem:
                raise FrameError(self.problem)
            return self.secret


_passwords: dict[SecretSource, _Password] = {}


def start_with_sudo(host: Any, transport: Any, command: FramedCommand, command_line: str) -> None:
    """Start a command whose *command_line* contains `WITHOUT_PASSWORD`.

    :raises FrameError: with the fix, if sudo or the login does not run it.
    """
    user, source = transport.get_username(), _get_password_source(host)
    password = _passwords.setdefault(source, _Password(source))
    # sudo's messages are matched below, so they must not be translated.
    command_line = f"env LC_ALL=C {command_line}"
    try:
        # sudo logs this first attempt as a refusal, so it is made only if nothing is known.
        if not (source.file or source.command or password.accepted_by):
            try:
                return command.start(transport, command_line)
            except NotStartedError as error:
                if not _NEEDS_PASSWORD.search(error.printed):
                    raise
            command.reset()
        with ExitStack() as turn:
            _start_with_password(host, transport, command, command_line, password, turn)
    except NotStartedError as error:
        raise FrameError(_explain_failure(error, user)) from None


def uses_password(host: Any) -> bool:
    """Return whether a host's sudo has asked for a password in this process."""
    return any(host.name in password.accepted_by for password in _passwords.values())


def _start_with_password(
    host: Any,
    transport: Any,
    command: FramedCommand,
    command_line: str,
    password: _Password,
    turn: ExitStack,
) -> None:
    user = transport.get_username()
    secret, is_sent = password.get(host, user), False
    rejection = (
        f"sudo on {host.name} did not accept the password of {user}, and it was not tried again: "
        "check the password, and that sudo asks for nothing else, such as a one-time code"
    )

    def answer_prompt() -> bytes:
        nonlocal is_sent
        # One host at a time until each has accepted it: a directory service counts the failures of
        # all hosts towards one lockout.
        if host.name not in password.accepted_by:
            turn.enter_context(password.lock)
        if is_sent:
            password.problem = rejection
        if password.problem:
            _kill_waiting_sudo(transport, command.search_before_start(f"{token}=([0-9]{{1,9}})\n"))
            raise FrameError(password.problem)
        is_sent = True
        return f"{secret.reveal()}\n".encode()

    # sudo prints %% as %, so a shell that traces the command line does not print the prompt.
    token = secrets.token_hex(8)
    command_line = command_line.replace(WITHOUT_PASSWORD, f"sudo -H -S -p {token}%%:", 1)
    command_line = f"""sh -c 'echo "$0=$$"; exec "$@"' {token} {command_line}"""
    try:
        command.start(transport, command_line, f"{token}%:".encode(), answer_prompt)
    except FrameError as failure:
        error = failure
        if isinstance(error, NotStartedError):  # without the PID that was printed above
            error = NotStartedError(re.sub(f"{token}=[0-9]+ ?", "", error.printed))
        if is_sent and not password.problem:  # with passwd_tries=1 there is no second prompt
            cause = _explain_failure(error, user) if isinstance(error, NotStartedError) else error
            password.problem = f"the sudo password was not tried again after {host.name}: {cause}"
        raise error from None
    if is_sent:
        password.accepted_by.add(host.name)


def _kill_waiting_sudo(transport: Any, pid: str) -> None:
    """End a sudo that prompts again. PAM would count an abandoned prompt as a second failure."""
    with closing(FramedCommand(f"kill -KILL {pid}")) as kill, suppress(FrameError):
        kill.start(transport, kill.build_command_line())
        kill.read_stderr()


def _get_password_source(host: Any) -> SecretSource:
    """Return the source of a host's sudo password; an empty one for the terminal."""
    command = host.data.get("common_sudo_password_command")
    argv = cast("tuple[str, ...]", parse_command_setting(command)) if command else ()
    return SecretSource(str(host.data.get("common_sudo_password_file") or ""), argv)


def _read_password(source: SecretSource, host: Any, user: str) -> Secret:
    if source.file or source.command:
        text = read_secret_text("sudo password", source.file, source.command)
    else:  # pyinfra's own settings, which --same-sudo-password sets too
        given = host.data.get("_sudo_password") or host.state.config.SUDO_PASSWORD
        text = given or _ask_on_terminal(user)
    if not text or any(ord(character) < 32 for character in text):
        raise SecretError(
            "the sudo password is empty, or has more than one line: give only the password"
        )
    return Secret(text)


def _ask_on_terminal(user: str) -> str:
    try:
        Path("/dev/tty").open("rb").close()
    except OSError:
        raise SecretError(
            f"sudo does not work for {user} without a password, and there is no terminal to ask "
            f"for it: set {_SETTINGS}, or allow it with '{user} ALL=(ALL) NOPASSWD: ALL' in "
            "/etc/sudoers.d"
        ) from None
    # A run's own handler of Ctrl-C exits at once, which would leave the terminal without echo.
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    with prompts.prompting():
        try:
            return getpass.getpass(f"sudo password of {user} on the hosts: ")
        except EOFError:
            return ""
        except KeyboardInterrupt:
            signal.signal(signal.SIGINT, handler)
            signal.raise_signal(signal.SIGINT)
            raise
        finally:
            signal.signal(signal.SIGINT, handler)


def _explain_failure(error: NotStartedError, user: str) -> str:
    """Return why a command did not start, with a fix only if sudo was the cause."""
    allow = f"allow it with '{user} ALL=(ALL) NOPASSWD: ALL' in /etc/sudoers.d"
    for pattern, fix in (
        ("sudo'?: No such file", f"install the package sudo there, and {allow}"),
        ("must have a tty", f"allow it with 'Defaults:{user} !requiretty' in /etc/sudoers.d"),
        ("not allowed to execute|afraid I can't",
         f"{allow} (NOPASSWD: is optional), as a rule for single commands is not enough"),
        ("not in the sudoers|(is not allowed to|may not) run sudo", allow),
        ("env: .?sh.?: Permission denied",
         f"allow it with '{user} ALL=(ALL) EXEC: ALL' in /etc/sudoers.d, as NOEXEC blocks a shell"),
    ):  # fmt: skip
        if re.search(pattern, error.printed):
            return f"sudo does not work for {user} ({error.printed}): {fix}"
    return f"{error}; check that `ssh` as {user} can run `sudo true` there"
