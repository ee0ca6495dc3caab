"""Runs one command over SSH between two markers, so that other output is never taken for its own.

A login script, PAM or sudo may print anything before and after. Nothing is sent to the command
until its first marker has arrived, so a secret cannot be read by one of those either.
"""

from __future__ import annotations

import re
import secrets
import shlex
import time
from collections.abc import Callable
from threading import Event
from types import SimpleNamespace
from typing import Any

from strongbox.engine.call_codec import INCOMPLETE, MAX_REPLY_BYTES
from strongbox.operator_io.text import escape_unprintable

#: Time for the login and sudo, which may wait for a directory service.
START_LIMIT_S = 120
STEP_VARIABLE = "STRONGBOX_STEP"
# A reply in base64, and a charge for each line, which costs memory too.
_MAX_BYTES, _LINE_COST = MAX_REPLY_BYTES * 3 // 2, 100
_MAX_NOISE_BYTES = 1 << 20
_CHUNK, _TICK_S = 1 << 18, 1.0
# stderr follows stdout on the same stream, as a login script may redirect either. It is read only
# up to the exit status, as a daemon that the command has started may keep stderr open.
# Hardened hosts export TMOUT, which Bash would take as the timeout of each `read`.
_FRAME = (
    f'c=${STEP_VARIABLE}; unset {STEP_VARIABLE} TMOUT; exec 3>&1; echo "$0<"; '
    'e=$({{ sh -c "$c" 2>&1 >&3 3>&-{stdin}; echo "$0>$?"; }} | while IFS= read -r l; do '
    'printf "%s\\n" "$l"; case $l in (*"$0>"*) break; esac; done); s=${{e##*"$0>"}}; '
    'printf "%s\\n" "$0>$s" "${{e%"$0>"*}}" "$0."; {linger}exit $s'
)
# Messages are parsed, so they must not be translated.
_LOCALE = ("LC_ALL=C.UTF-8", "LANGUAGE=")


class FrameError(Exception):
    """A command's output is incomplete, too large or late. The message is the reason."""


class NotStartedError(FrameError):
    """The host ended the session before the command began.

    :param printed: the end of what the host printed instead, escaped.
    """

    def __init__(self, printed: str) -> None:
        super().__init__(f"the host did not run the command: {printed or 'it printed nothing'}")
        self.printed = printed


class LateError(FrameError):
    """The time limit has passed."""

    def __init__(self) -> None:
        super().__init__("the host did not reply in time")


class FramedCommand:
    """A shell command on a host, and its SSH channel.

    :param reads_stdin: otherwise its stdin is /dev/null.
    :param lingers: the frame stays until `close`, as a recording sudo can lose the end of the
        output of a command that has exited.
    """

    def __init__(self, command: str, reads_stdin: bool = False, lingers: bool = True) -> None:
        self._command, self._token = command, secrets.token_hex(8)
        self._stdin = "" if reads_stdin else " </dev/null"
        self._linger = "read -r e; " if lingers else ""
        self.channel: Any = None
        #: How much longer the host may be waited for.
        self.seconds_left: float = START_LIMIT_S
        #: Set when `read_line` has reached the end of the output.
        self.status: int | None = None
        self._arrived = Event()
        self._stdout, self._noise = bytearray(), bytearray()
        self._budget = _MAX_BYTES

    def prepend(self, first: str) -> None:
        """Run a command that reads stdin first, and this one only if that succeeds."""
        self._command = f"{first} && {{ {self._command}; }}{self._stdin}"
        self._stdin = ""

    def build_command_line(self, *variables: str) -> str:
        """Return the command in its frame. The command comes first, for readers of sudo's log."""
        step = f"{STEP_VARIABLE}={self._command}"
        frame = _FRAME.format(stdin=self._stdin, linger=self._linger)
        return shlex.join(["env", *variables, step, *_LOCALE, "sh", "-c", frame, self._token])

    def start(
        self,
        transport: Any,
        command_line: str,
        prompt: bytes = b"",
        on_prompt: Callable[[], bytes] = bytes,
    ) -> None:
        """Run a command line that includes `build_command_line`, and wait until the command begins.

        :param on_prompt: returns what to send each time that *prompt* is printed before then.
        :raises FrameError: if it does not begin.
        """
        self.channel = transport.open_session(timeout=START_LIMIT_S)
        # paramiko clears a buffer's event when that buffer is empty, but the two share this one.
        wakeup = SimpleNamespace(set=self._arrived.set, clear=lambda: None)
        self.channel.in_buffer.set_event(wakeup)
        self.channel.in_stderr_buffer.set_event(wakeup)
        self.channel.exec_command(command_line)
        self.seconds_left = START_LIMIT_S
        marker, answered = f"{self._token}<\n".encode(), 0
        while marker not in self._stdout:
            if prompt and self._stdout.count(prompt) + self._noise.count(prompt) > answered:
                answered += 1
                self.send(on_prompt())
            if len(self._stdout) > _MAX_NOISE_BYTES:
                raise FrameError(f"its login prints more than 1 MiB: {self._describe_noise()}")
            try:
                if not self._receive():
                    raise NotStartedError(self._describe_noise(prompt))
            except LateError:
                raise FrameError(
                    f"its login or sudo has not run the command within {START_LIMIT_S} s, and may "
                    f"wait for input (printed: {self._describe_noise(prompt) or 'nothing'})"
                ) from None
        del self._stdout[: self._stdout.index(marker) + len(marker)]

    def search_before_start(self, pattern: str) -> str:
        """Return a pattern's first group in what has been printed while `start` waits."""
        found = re.search(pattern, self._stdout.decode(errors="replace"))
        return found[1] if found else ""

    def send(self, data: bytes) -> None:
        """Write to the command's stdin. If that is closed, its output tells why."""
        try:
            for at in range(0, len(data), _CHUNK):
                self.channel.settimeout(max(self.seconds_left, _TICK_S))
                self.channel.sendall(data[at : at + _CHUNK])
        except TimeoutError:
            raise LateError from None
        except OSError, EOFError:
            return

    def read_line(self) -> bytes | None:
        """Return the next line of the command's stdout without its end, or None after the last."""
        if self.status is not None:
            return None
        line, marker, status = self._read_raw_line().partition(f"{self._token}>".encode())
        if not marker:
            return line
        self.status = int(status) if status.isdigit() and len(status) <= 3 else 255
        return line or None

    def read_stderr(self) -> list[bytes]:
        """Skip the rest of stdout, and return the lines of stderr."""
        while self.read_line() is not None:
            pass
        lines = [*iter(self._read_raw_line, f"{self._token}.".encode())]
        while lines and not lines[-1]:
            lines.pop()
        return lines

    def close(self) -> None:
        if self.channel is not None:
            try:
                self.channel.close()
            except OSError, EOFError:
                return

    def reset(self) -> None:
        """Discard a failed start, so that `start` can be called again."""
        self.close()
        self._stdout.clear()
        self._noise.clear()

    def _read_raw_line(self) -> bytes:
        searched = 0
        while (end := self._stdout.find(b"\n", searched)) < 0:
            searched = len(self._stdout)
            if not self._receive():
                raise FrameError(
                    f"{INCOMPLETE}: the connection was lost, or the command was killed"
                )
        line = bytes(self._stdout[:end])
        del self._stdout[: end + 1]
        self._spend(_LINE_COST)
        return line

    def _receive(self) -> bool:
        """Wait for more output. Return False at its end."""
        while True:
            self._arrived.clear()
            has_ended = self.channel.eof_received or self.channel.closed
            stdout = self.channel.recv(_CHUNK) if self.channel.recv_ready() else b""
            stderr = self.channel.recv_stderr(_CHUNK) if self.channel.recv_stderr_ready() else b""
            self._spend(len(stdout) + len(stderr))
            self._stdout += stdout
            self._noise += stderr
            if stdout or stderr or has_ended:
                return bool(stdout or stderr)
            if self.seconds_left <= 0:
                raise LateError
            # A prompt stops this whole process, and that time is not the host's.
            began = time.monotonic()
            self._arrived.wait(_TICK_S)
            self.seconds_left -= min(time.monotonic() - began, _TICK_S)

    def _spend(self, count: int) -> None:
        self._budget -= count
        if self._budget < 0:
            raise FrameError(f"the reply is larger than {MAX_REPLY_BYTES >> 20} MiB")

    def _omit_command(self, printed: bytearray) -> bytes:
        """Cut out the command line, which sudo repeats after its reason for refusing it."""
        parts = printed.split(self._token.encode())
        return b"...".join(part.partition(f"{STEP_VARIABLE}=".encode())[0] for part in parts)

    def _describe_noise(self, prompt: bytes = b"") -> str:
        """Return the end of what was printed before the command, as one line."""
        texts = [self._omit_command(stream)[-300:] for stream in (self._stdout, self._noise)]
        text = b"\n".join(texts).replace(prompt, b"").decode(errors="replace")
        return escape_unprintable(" ".join(text.split()))
