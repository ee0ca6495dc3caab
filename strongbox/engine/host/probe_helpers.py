"""Helpers that probes share: reading system files, running commands, and time limits."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

_COMMAND_TIMEOUT_S = 30


class CallError(Exception):
    """A failure whose message is written for the operator, who sees it without a type name."""


def read_file_lines(path: Path | str, errors: str = "replace") -> list[str]:
    """Return the lines of a file, or an empty list if it does not exist."""
    text = Path(path).read_bytes().decode(errors=errors) if Path(path).exists() else ""
    return text.removesuffix("\n").split("\n") if text else []


def is_port_listening(port: int) -> bool:
    """Return whether any process of this host listens on a TCP port."""
    for family in ("tcp6", "tcp"):
        # Listening sockets come first. With small reads, the kernel skips the connections.
        with suppress(FileNotFoundError), Path("/proc/net", family).open("rb", 256) as table:
            table.readline()
            for _, address, _, state, *_ in map(bytes.split, table):
                if state == b"01":  # established
                    break
                if state == b"0A" and address.endswith(b":%04X" % port):
                    return True
    return False


def command_stdout(*command: str) -> str:
    """Run a command and return its output; raise an error if it fails or takes over 30 seconds."""
    done = subprocess.run(
        command, capture_output=True, text=True, check=True, timeout=_COMMAND_TIMEOUT_S
    )
    return done.stdout


class TimeLimitError(Exception):
    """Interrupts a call that takes too long. It is no OSError, so that handlers of those let it
    pass.
    """


def call_with_timeout(seconds: int, act: Callable[[], T]) -> T | None:
    """Call *act* and return its result, or None if it takes longer than *seconds*."""

    def on_alarm(*_: object) -> None:
        raise TimeLimitError

    signal.signal(signal.SIGALRM, on_alarm)
    signal.alarm(seconds)
    try:
        return act()
    except TimeLimitError:
        return None
    finally:
        signal.alarm(0)
