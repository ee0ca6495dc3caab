"""Shows a progress line while a command is silent: ``python -m lab.progress COMMAND...``.

Only the standard library is needed, so this can run while the virtual environment is created.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread
from typing import Any

from strongbox.operator_io.progress import is_progress_shown, start_progress

_LATE_OUTPUT_S = 2  # a daemon that a command leaves behind may keep the pipe open


@contextmanager
def relay_output() -> Iterator[dict[str, Any]]:
    """Yield options for `subprocess`, with which a child's output erases the progress line.

    They replace those of ``stdout`` and ``stderr`` that are the terminal.
    """
    if not is_progress_shown():
        yield {}
        return
    read_end, write_end = os.pipe()
    relay = Thread(target=_copy_to_stderr, args=(read_end,), daemon=True)
    relay.start()
    try:
        yield {name: write_end for name in ("stdout", "stderr") if getattr(sys, name).isatty()}
    finally:
        os.close(write_end)
        relay.join(_LATE_OUTPUT_S)


def _copy_to_stderr(read_end: int) -> None:
    with open(read_end, "rb") as pipe:
        for line in pipe:
            sys.stderr.buffer.write(line)
            sys.stderr.buffer.flush()


def main() -> None:
    command = sys.argv[1:]
    start_progress()
    if not is_progress_shown():
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it
        os.execvp(command[0], command)
    signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C reaches the command too
    # The open files include those of make's job server.
    with relay_output() as output, subprocess.Popen(command, close_fds=False, **output) as child:
        signal.signal(signal.SIGTERM, lambda *_: child.terminate())
    sys.exit(128 - child.returncode if child.returncode < 0 else child.returncode)


if __name__ == "__main__":
    main()
