"""Shows a progress line whenever a program has printed nothing to its terminal for a second.

A program calls `start_progress` once. From then on, the line is erased before anything is written
to standard output or error. `progress_display` draws it.

Every command loads this module, so it must import nothing heavy.
"""

from __future__ import annotations

import atexit
import os
import posix  # gevent replaces the functions of `os` with ones that switch greenlets
import re
import signal
import stat
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from strongbox.operator_io import progress_display
from strongbox.operator_io.progress_display import HOLD, QUIT, RELEASE, RELEASE_IN_LINE, TEXT
from strongbox.operator_io.text import escape_unprintable

#: ``off`` in this variable turns the line off.
SWITCH = "PYINFRA_PROGRESS"
_MAX_TEXT_LENGTH = 500  # so that a request is written to its pipe in one piece
_LINE_END = re.compile(rb"[\r\n](\033\[[0-9;]*[A-Za-z])*\Z")


@dataclass
class _Progress:
    """The connection to the display.

    :param owner: the ID of the process that may use it, which a fork may not. 0 if there is none.
    :param texts: the program's general text, and then those of `waiting_for`. The last is shown.
    """

    owner: int = 0
    display: int = 0
    requests: int = -1
    replies: int = -1
    texts: list[str] = field(default_factory=lambda: ["working"])


_PROGRESS = _Progress()


def is_progress_enabled() -> bool:
    return os.environ.get(SWITCH) != "off"


def is_progress_shown() -> bool:
    return _PROGRESS.owner == os.getpid()


def start_progress() -> None:
    """Show the line until the program ends, if standard error is a terminal."""
    if is_progress_shown() or not (is_progress_enabled() and sys.stderr.isatty()):
        return
    with suppress(OSError):  # the program can do without the line
        _start_display(sys.stderr.fileno())
        atexit.register(stop_progress)
        _send_text()
        _watch_writes(sys.stderr)
        _watch_writes(sys.stdout)


def _start_display(terminal: int) -> None:
    its_input, _PROGRESS.requests = os.pipe()
    _PROGRESS.replies, its_output = os.pipe()
    files = enumerate((its_input, its_output, terminal))
    try:
        _PROGRESS.display = posix.posix_spawn(
            sys.executable,
            [sys.executable, "-I", "-S", progress_display.__file__],
            # Other variables may hold secrets.
            {name: value for name, value in os.environ.items() if name == "LD_LIBRARY_PATH"},
            file_actions=[(os.POSIX_SPAWN_DUP2, file, number) for number, file in files],
            setsigmask=[signal.SIGINT],
        )
    finally:
        posix.close(its_input)
        posix.close(its_output)
    _PROGRESS.owner = os.getpid()


def stop_progress() -> None:
    """Erase the line for good."""
    if is_progress_shown():
        _send(QUIT)
        _PROGRESS.owner = 0
        with suppress(ChildProcessError):  # gevent has collected it
            posix.waitpid(_PROGRESS.display, 0)


def show_progress(text: str) -> None:
    """Have the line say what the program does from now on."""
    _PROGRESS.texts[0] = text
    _send_text()


@contextmanager
def waiting_for(what: str) -> Iterator[None]:
    """Have the line name what the block waits for."""
    _PROGRESS.texts.append(text := f"waiting for {what}")
    _send_text()
    try:
        yield
    finally:
        _PROGRESS.texts.remove(text)
        _send_text()


@contextmanager
def pause_progress() -> Iterator[None]:
    """Leave the terminal to a prompt or another program, which must finish its last line."""
    _hold()
    try:
        yield
    finally:
        _send(RELEASE)


def _watch_writes(stream: Any) -> None:
    """Wrap the stream's lowest layer, which every kind of output and every reference to it uses."""
    file = getattr(stream.buffer, "raw", stream.buffer)
    if file.isatty():
        file.write = partial(_write_to_terminal, file.write)
    elif not stat.S_ISREG(mode := os.fstat(file.fileno()).st_mode) and not stat.S_ISCHR(mode):
        file.write = partial(_write_to_pipe, file.write)


def _write_to_terminal(write: Callable[[bytes], int], data: bytes) -> int:
    if not data:
        return write(data)
    _hold()
    try:
        return write(data)
    finally:
        _send(RELEASE if _LINE_END.search(bytes(data[-64:])) else RELEASE_IN_LINE)


def _write_to_pipe(write: Callable[[bytes], int], data: bytes) -> int:
    if data:
        stop_progress()  # the reader, such as grep, may print to the terminal at any time
    return write(data)


def _hold() -> None:
    _send(HOLD)
    if is_progress_shown():
        os.read(_PROGRESS.replies, 1)


def _send_text() -> None:
    if is_progress_shown():
        _send(TEXT + escape_unprintable(_PROGRESS.texts[-1])[:_MAX_TEXT_LENGTH].encode())


def _send(request: bytes) -> None:
    if is_progress_shown():
        try:
            os.write(_PROGRESS.requests, request + b"\n")
        except BrokenPipeError:  # the display has ended
            _PROGRESS.owner = 0
