"""A process that a command leaves behind, and that holds its streams, as an agent does."""

import os
import signal
import sys
from pathlib import Path

# It ends by itself and erases its record, so that a test that waits for it fails.
_CODE = "import os, sys, time; time.sleep(60); os.truncate(sys.argv[1], 0)"


class Daemon:
    def __init__(self, folder):
        self._file = folder / "daemon.pids"
        self._file.touch()
        #: The shell command.
        self.start = f"{sys.executable} -ISc '{_CODE}' {self._file} & echo $! >>{self._file}"

    def is_running(self):
        pids = self._file.read_text().split()
        return bool(pids) and all(map(_is_alive, pids))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for pid in filter(_is_alive, self._file.read_text().split()):
            os.kill(int(pid), signal.SIGKILL)


def _is_alive(pid):
    try:
        return ") Z " not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
