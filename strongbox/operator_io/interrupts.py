"""Makes Ctrl-C exit with 130, SIGTERM with 143 and SIGHUP with 129, after cleaning up.

After Ctrl-C, pyinfra's code is 0, and click's is 1. Inherited signal settings and unusable
standard streams are reset first.

This module is loaded first, so it must import nothing heavy.
"""

from __future__ import annotations

import atexit
import fcntl
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import NoReturn

from strongbox.operator_io.progress import stop_progress

# The text that follows "interrupted". The last entry applies.
_CONSEQUENCES = ["run the same command again to finish"]


@contextmanager
def _report_interrupt_as(consequence: str) -> Iterator[None]:
    """Say this, instead of the advice to run again, if a signal arrives during the block."""
    _CONSEQUENCES.append(consequence)
    try:
        yield
    finally:
        _CONSEQUENCES.pop()


def _format_message() -> str:
    return f"interrupted: {_CONSEQUENCES[-1]}\n"


def take_over_signals() -> None:
    """Call `exit_on_interrupt` in a process that another program has started, such as pyinfra."""
    _reset_inherited_state()
    with suppress(ValueError):  # not in the main thread
        exit_on_interrupt(atexit._run_exitfuncs)  # the project's own, as under pyinfra


def _reset_inherited_state() -> None:
    """Undo what nohup or a scheduler has passed on, except for the protection from hangups."""
    _replace_unusable_streams()
    with suppress(ValueError):  # not in the main thread
        # Otherwise the kernel discards exit codes, and Python reports 0 for every child.
        if signal.getsignal(signal.SIGCHLD) == signal.SIG_IGN:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        if signal.SIGHUP in signal.pthread_sigmask(signal.SIG_BLOCK, ()):
            signal.signal(signal.SIGHUP, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())


def _replace_unusable_streams() -> None:
    """Put /dev/null in place of closed standard streams, and of nohup's unreadable input."""
    while (null := os.open(os.devnull, os.O_RDWR)) <= 2:
        os.set_inheritable(null, True)
    if sys.__stdin__ and fcntl.fcntl(0, fcntl.F_GETFL) & os.O_ACCMODE == os.O_WRONLY:
        os.dup2(null, 0)
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            setattr(sys, name, os.fdopen(os.dup(null), mode))
    os.close(null)


def exit_on_interrupt(clean_up: Callable[[], None] = lambda: None) -> None:
    """Make the signals call *clean_up*, and end the process at once."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, partial(_exit, clean_up))
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # as under nohup
        signal.signal(signal.SIGHUP, partial(_exit, clean_up))


def _exit(clean_up: Callable[[], None], number: int, _frame: object) -> NoReturn:
    try:
        _ignore_hangup()
        _restore_echo()
        if len(_CONSEQUENCES) > 1:  # the cursor is behind a prompt
            with suppress(OSError):
                os.write(2, b"\n")
        clean_up()
        with suppress(OSError):  # Ctrl-C may have ended the reader of a pipe too
            sys.stderr.write(_format_message())
            sys.stderr.flush()
        sys.stdout.flush()
    finally:
        # Not sys.exit: whichever greenlet happens to run would catch it, and pyinfra would exit
        # with 0. Closing the connections releases the locks on the hosts.
        os._exit(128 + number)


def _ignore_hangup() -> None:
    """A terminal that is closed sends SIGHUP twice, and the second must not end the cleanup."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)


def _restore_echo() -> None:
    """Turn the terminal's echo on, which a prompt for a password has turned off."""
    import termios

    with suppress(OSError, termios.error):
        terminal = os.open("/dev/tty", os.O_RDWR | os.O_NOCTTY)
        if os.tcgetpgrp(terminal) == os.getpgrp():
            modes = termios.tcgetattr(terminal)
            if modes[3] & termios.ICANON:  # otherwise, a pager has the terminal
                modes[3] |= termios.ECHO
                termios.tcsetattr(terminal, termios.TCSANOW, modes)


def _raise_exit(number: int, _frame: object) -> NoReturn:
    _ignore_hangup()
    stop_progress()
    with suppress(OSError):
        os.write(2, f"\n{_format_message()}".encode())
    sys.exit(128 + number)


@contextmanager
def unwind_on_interrupt() -> Iterator[None]:
    """Make the signals raise `SystemExit`, so that a command undoes its partial work."""
    _reset_inherited_state()
    before = {}
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
            with suppress(ValueError):  # not in the main thread
                before[number] = signal.signal(number, _raise_exit)
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
