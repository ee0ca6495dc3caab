"""Makes a local server's system calls fail, and reads the failures that it has recorded."""

import subprocess
from contextlib import contextmanager
from unittest.mock import patch

from strongbox.services.host import disk_failures


@contextmanager
def _injecting(pid, calls, fault, paths=()):
    selection = [word for path in paths for word in ("-P", path)]
    command = ["strace", "-f", "-o", "/dev/null", "-e", f"trace={calls}", *selection]
    command += ["-e", f"inject={calls}:{fault}", "-p", str(pid)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            assert "attached" in tracer.stderr.readline()
            yield
        finally:
            tracer.kill()  # after SIGTERM, it would wait for a process that is exiting


def failing(process, calls, *paths, error="EIO", after_s=0):
    """Fail these system calls of a process during the block: on these files, or on all."""
    delay = f":delay_enter={after_s}s" if after_s else ""
    return _injecting(process.pid, calls, f"error={error}{delay}", paths)


def hanging_flushes(pid, seconds=3600):
    """Delay each flush of a process, at most until the block ends. Its other writes go on."""
    return _injecting(pid, "fsync,fdatasync", f"delay_enter={seconds}s")


def read_records(folder):
    """Return the failures in the folder that stands in for a unit's state and runtime folders."""
    with (
        patch.object(disk_failures, "locate_records", lambda _: folder),
        patch.object(disk_failures, "locate_hung_disks", lambda _: f"{folder}/hung.prom"),
    ):
        return disk_failures.read_disk_failures(("kafka",))
