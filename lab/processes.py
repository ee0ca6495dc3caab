"""Identifies the processes that the lab started, also when a PID is reused."""

from __future__ import annotations

import os
import select
import signal
from pathlib import Path

from lab import pidfd


def start_time(pid: int) -> int | None:
    """Start of the process in clock ticks since boot (proc(5), field 22); None if there is none."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return None
    # The second field is the program's name in brackets, which may itself hold spaces.
    fields = text.rpartition(")")[2].split()
    return None if fields[0] == "Z" else int(fields[19])


def boot_id() -> str:
    """Return the boot ID. Start times count from the boot, so they can repeat after a reboot."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def record(path: Path, pid: int) -> None:
    """Record a process's identity in a file."""
    path.write_text(f"{pid} {start_time(pid)} {boot_id()}\n")


def recorded(path: Path) -> int | None:
    """Return the recorded PID, if that process is still running."""
    try:
        number, started, boot = path.read_text().split()
        pid, ticks = int(number), int(started)
    except FileNotFoundError, ValueError:
        return None
    return pid if start_time(pid) == ticks and boot_id() == boot else None


def ended(path: Path, timeout_s: float, number: int = 0) -> bool:
    """Return whether the recorded process ends within that time.

    :param number: a signal to send first.
    """
    pid = recorded(path)
    if pid is None:
        return True
    try:
        handle = pidfd.open_process(pid)
    except ProcessLookupError:
        return True
    try:
        # Check again: the PID may have been reused before the pidfd was opened.
        if recorded(path) != pid:
            return True
        pidfd.send_signal(handle, number)
        return bool(select.select([handle], [], [], timeout_s)[0])
    except ProcessLookupError:
        return True
    finally:
        os.close(handle)


def end_recorded(path: Path, timeout_s: float) -> None:
    """Ask the recorded process to end, and kill it after the timeout."""
    if not ended(path, timeout_s, signal.SIGTERM):
        ended(path, 10.0, signal.SIGKILL)


def first_of_namespace(parent: int) -> int | None:
    """Return the child that is PID 1 of its own namespace, if there is one."""
    for task in Path(f"/proc/{parent}/task").glob("*/children"):
        try:
            children = task.read_text().split()
        except FileNotFoundError, ProcessLookupError:
            continue
        for child in children:
            try:
                status = Path(f"/proc/{child}/status").read_text()
            except FileNotFoundError, ProcessLookupError:
                continue
            # "NSpid:" lists its number in each nested namespace, the innermost last.
            numbers = next(line for line in status.splitlines() if line.startswith("NSpid:"))
            if numbers.split()[1:] != [child] and numbers.split()[-1] == "1":
                return int(child)
    return None


def inotify_instances() -> int:
    """How many are in use by root on this machine, containers included."""
    count = 0
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if process.stat().st_uid != 0:
                continue
            count += sum(
                str(file.readlink()) == "anon_inode:inotify" for file in (process / "fd").iterdir()
            )
        except FileNotFoundError, ProcessLookupError, PermissionError:
            continue
    return count
