"""Runs a program until it exits, although a daemon that it leaves behind may hold its pipes.

`subprocess.run` would wait for that daemon. Hosts use this module too.
"""

from __future__ import annotations

import math
import os
import select
import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

_EXIT_POLL_S = 0.1
_LATE_OUTPUT_S = 2  # for a filter that ends after the program, as in `exec > >(tr -d ' ')`
_KILLED_S = 5  # time for a killed program to exit
_LARGEST_PIPE = 1 << 20  # bytes


class OutputLimitError(Exception):
    """A program has printed more than its caller accepts."""


def is_hangup_ignored() -> bool:
    """Return whether this process ignores SIGHUP, as under nohup."""
    return signal.getsignal(signal.SIGHUP) == signal.SIG_IGN


def start_child(command: Sequence[str | Path], **options: Any) -> subprocess.Popen[bytes]:
    """Call `subprocess.Popen`. A child in its own session does not inherit an ignored SIGHUP.

    No terminal can send it that signal, and ssh ends its proxy with it.
    """
    if options.get("start_new_session") and is_hangup_ignored():
        options["preexec_fn"] = lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL)
    return subprocess.Popen(command, **options)


def run_until_exit(
    command: Sequence[str | Path],
    *,
    stdin: bytes | IO[bytes] | int | None = subprocess.DEVNULL,
    stdout: IO[bytes] | int = subprocess.PIPE,
    stderr: IO[bytes] | int | None = subprocess.PIPE,
    timeout: float = math.inf,
    max_bytes: float = math.inf,
    **options: Any,
) -> subprocess.CompletedProcess[bytes]:
    """Run a program, and return its exit code and output, which is only kept in memory.

    An error or interrupt kills it, and also its children if it has its own session.

    :raises subprocess.TimeoutExpired: after *timeout* seconds.
    :raises OutputLimitError: if a stream has more than *max_bytes*.
    """
    source, data = (subprocess.PIPE, stdin) if isinstance(stdin, bytes) else (stdin, b"")
    process = start_child(command, stdin=source, stdout=stdout, stderr=stderr, **options)
    try:
        output, errors = _communicate_until_exit(process, memoryview(data), timeout, max_bytes)
        return subprocess.CompletedProcess(command, process.returncode, output, errors)
    finally:
        if process.returncode is None:
            kill = os.killpg if options.get("start_new_session") else os.kill
            # Processes of another user, as with sudo, may survive, and are not waited for.
            with suppress(OSError, subprocess.TimeoutExpired):
                kill(process.pid, signal.SIGKILL)
                process.wait(_KILLED_S)
        for pipe in _list_open_pipes(process):
            pipe.close()


def _communicate_until_exit(
    process: subprocess.Popen[bytes], unsent: memoryview, timeout: float, max_bytes: float
) -> tuple[bytes, bytes]:
    received = {process.stdout: bytearray(), process.stderr: bytearray()}
    for pipe in _list_open_pipes(process):
        os.set_blocking(pipe.fileno(), False)
    deadline, has_exited = time.monotonic() + timeout, False
    while True:
        # Decided first, so that a process that was suspended still collects what has arrived.
        is_late = time.monotonic() >= deadline
        _wait_for_pipes_or_exit(process)
        for pipe in _list_open_pipes(process):
            with suppress(BlockingIOError):
                if pipe is process.stdin:
                    unsent = _feed_pipe(pipe, unsent)
                elif chunk := os.read(pipe.fileno(), _LARGEST_PIPE):
                    received[pipe] += chunk
                else:
                    pipe.close()
        if max(map(len, received.values())) > max_bytes:
            raise OutputLimitError
        if process.poll() is None:
            if is_late:
                raise subprocess.TimeoutExpired(process.args, timeout)
        elif (has_exited and is_late) or not _list_open_pipes(process):
            return bytes(received[process.stdout]), bytes(received[process.stderr])
        elif not has_exited:
            deadline, has_exited = time.monotonic() + _LATE_OUTPUT_S, True


def _list_open_pipes(process: subprocess.Popen[bytes]) -> list[IO[bytes]]:
    return [it for it in (process.stdin, process.stdout, process.stderr) if it and not it.closed]


def _wait_for_pipes_or_exit(process: subprocess.Popen[bytes]) -> None:
    if pipes := _list_open_pipes(process):
        poller = select.poll()
        for pipe in pipes:
            poller.register(pipe, select.POLLOUT if pipe is process.stdin else select.POLLIN)
        poller.poll(_EXIT_POLL_S * 1000)
    else:
        with suppress(subprocess.TimeoutExpired):
            process.wait(_EXIT_POLL_S)


def _feed_pipe(pipe: IO[bytes], unsent: memoryview) -> memoryview:
    """Write what fits and return the rest. Close the pipe at the end, or if it has no reader."""
    with suppress(BrokenPipeError):
        if unsent := unsent[os.write(pipe.fileno(), unsent) :]:
            return unsent
    pipe.close()
    return unsent
