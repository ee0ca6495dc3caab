"""The program that draws the progress line on its standard error. `progress` starts it.

It is a process because a thread would stand still during key derivation, which holds Python's
global lock. It imports only the standard library, and reads one request per line of its input.
"""

from __future__ import annotations

import os
import select
import sys
import termios
import time

#: Sets the text that follows.
TEXT = b"T"
#: Erases the line, and answers with one byte. Nothing is drawn until a matching release.
HOLD = b"H"
#: The releases: after a finished line, and after one that is still open, such as a prompt.
RELEASE, RELEASE_IN_LINE = b"R", b"L"
QUIT = b"Q"

_SILENCE_S = 1.0
_TICK_S = 0.25
_DEFAULT_COLUMNS = 80
_TERMINAL = 2
_ERASE = "\033[K"


class _Display:
    def __init__(self) -> None:
        self.began = self.last_output = time.monotonic()
        self.text = self.drawn = ""
        self.holds = 0
        self.is_in_line = False

    def handle(self, request: bytes) -> None:
        kind = request[:1]
        if kind == TEXT:
            self.text = request[1:].decode(errors="replace")
        elif kind == HOLD:
            self.holds += 1
            self.erase()
            os.write(1, b".")
        elif kind == QUIT:
            sys.exit()
        else:
            self.holds -= 1
            self.is_in_line = kind == RELEASE_IN_LINE
            self.last_output = time.monotonic()

    def refresh(self) -> None:
        now = time.monotonic()
        if self.holds or self.is_in_line or now - self.last_output < _SILENCE_S:
            return
        if not _is_in_foreground() or _is_terminal_in_use():
            self.erase()
            self.last_output = now
            return
        minutes, seconds = divmod(int(now - self.began), 60)
        width = os.get_terminal_size(_TERMINAL).columns or _DEFAULT_COLUMNS
        line = f"[{minutes}:{seconds:02}] {self.text}"[: width - 1]
        if line != self.drawn:
            # The cursor returns to where it was, so nothing to its left is ever overwritten.
            os.write(_TERMINAL, f"{line}{_ERASE}\033[{len(line)}D".encode())
            self.drawn = line

    def erase(self) -> None:
        if self.drawn and _is_in_foreground():
            os.write(_TERMINAL, _ERASE.encode())
        self.drawn = ""


def _is_in_foreground() -> bool:
    try:
        return os.tcgetpgrp(_TERMINAL) == os.getpgrp()
    except OSError:  # not the controlling terminal, so there is no job control
        return True


def _is_terminal_in_use() -> bool:
    """Return whether some program pages, or waits for a password or another answer."""
    usual = termios.ECHO | termios.ICANON
    if termios.tcgetattr(_TERMINAL)[3] & usual != usual:
        return True
    try:
        path = os.ttyname(_TERMINAL)
        if not os.access(path, os.R_OK):  # as after su
            path = "/dev/tty"
        terminal = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)
        try:
            os.read(terminal, 0)  # Linux refuses this while another reader waits
        finally:
            os.close(terminal)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _serve(display: _Display) -> None:
    parent, unfinished = os.getppid(), b""
    while os.getppid() == parent:  # a fork of the parent may keep the input open
        if select.select([0], [], [], _TICK_S)[0]:
            if not (data := os.read(0, 1 << 16)):
                return
            *requests, unfinished = (unfinished + data).split(b"\n")
            for request in requests:
                display.handle(request)
        display.refresh()


def main() -> None:
    display = _Display()
    try:
        try:
            _serve(display)
        finally:
            display.erase()
    except OSError, termios.error:  # the terminal or the parent is gone
        sys.exit(1)


if __name__ == "__main__":
    main()
