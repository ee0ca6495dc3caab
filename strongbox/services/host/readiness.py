"""Waits until a service that is starting is ready. Runs on the host."""

from __future__ import annotations

import math
import os
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import CallError, call_with_timeout, command_stdout

_READY_TRY_S, _READY_PAUSE_S = 120, 0.4
_UNIT_QUERY_S = 3  # between two queries to systemd, which take CPU time from the starting service
_BUSY_FACTOR = 6
_ACTIVE_DISK_BYTES = 100 << 10  # per second: less than a hard disk manages in small random reads
_LONGEST_PROGRESS_S = 30 * 86_400  # every call to a host needs a time limit
_CPU_TICKS = 100  # per second: the unit of CPU time in /proc on every Linux machine


class NotReadyError(Exception):
    """Raised by a readiness check to say what is missing.

    :param remaining: how much work is left, in any unit, if that is known.
    :param measure: returns a number that grows as that work proceeds. It is called rarely.
    """

    def __init__(
        self, missing: str, remaining: int | None = None, measure: Callable[[], int] = int
    ) -> None:
        super().__init__(missing)
        self.remaining, self.measure = remaining, measure


@dataclass(frozen=True)
class StartWait:
    """How long to wait for a service, and what to advise if it does not become ready.

    :param unit: without ``.service``.
    :param timeout_s: seconds without progress until the start counts as failed.
    :param hint: where the operator should look next.
    :param setting: the name of the setting for *timeout_s*, if there is one.
    """

    unit: str
    timeout_s: int
    hint: str
    setting: str = ""

    @property
    def longest_s(self) -> int:
        """The time limit of the call that waits, even for a process that makes progress."""
        return self.timeout_s * _BUSY_FACTOR + _LONGEST_PROGRESS_S


@dataclass(frozen=True)
class _MainProcess:
    pid: str = ""
    cpu_ticks: int = 0
    is_frozen: bool = False
    read_bytes: int = 0
    written_bytes: int = 0


def wait_until_ready(wait: StartWait, is_ready: Callable[[], bool]) -> None:
    """Call *is_ready* about twice a second until it returns true. An exception counts as false.

    The timeout begins again with any progress: `NotReadyError` reports less remaining work than
    ever before, or its measure reaches a new high. While it reports no work, as in log recovery,
    reading from disk is progress; later, clients cause that too. Once the process was restarted,
    only the remaining work counts, as a crash loop repeats the rest.

    A process that uses a quarter of a CPU or its disk may be slow, or may only spin and log. It
    gets six times the timeout.

    :raises CallError: if the unit has failed, or the time is over; then with what was last seen.
    """
    began = looked = progressed = time.monotonic()
    asked, process, is_busy = began - _UNIT_QUERY_S, _MainProcess(), False
    least, most, pids = math.inf, 0, set()
    while True:
        missing = _try_check(is_ready)
        if missing is None:
            return
        now = time.monotonic()
        if missing.remaining is not None and missing.remaining < least:
            least, most, progressed = missing.remaining, 0, now
        if now - looked >= min(20, wait.timeout_s // 3):
            before, process = process, _read_main_process(wait.unit)
            is_busy, is_reading = _assess_activity(before, process, now - looked)
            pids.add(process.pid)
            measured = _try_measure(missing)
            has_advanced = is_reading if least == math.inf else measured > most
            if has_advanced and len(pids - {""}) == 1:
                progressed = now
            looked, most = now, max(most, measured)
        if now - asked >= _UNIT_QUERY_S:
            asked = now
            if _has_unit_failed(wait.unit):
                raise _start_error(wait, "has failed")
        if now - progressed >= wait.timeout_s * (_BUSY_FACTOR if is_busy else 1):
            if process.is_frozen:
                cause = f", as it is frozen (systemctl kill --signal CONT {wait.unit})"
            else:
                seen = [str(missing), _describe_process(process, len(pids - {""}), is_busy)]
                cause = f" (last seen: {'; '.join(filter(None, seen))})"
            if wait.setting:
                limit = f"{wait.setting} is {wait.timeout_s}"
                cause += f"; no progress for {now - progressed:.0f} s, and {limit}"
            raise _start_error(wait, f"did not come back within {now - began:.0f} s{cause}")
        time.sleep(_READY_PAUSE_S)


def _assess_activity(before: _MainProcess, now: _MainProcess, seconds: float) -> tuple[bool, bool]:
    """Return whether the process was busy between two looks, and whether it read from disk."""
    if now.pid != before.pid:
        return False, False
    is_reading = now.read_bytes - before.read_bytes > _ACTIVE_DISK_BYTES * seconds
    is_writing = now.written_bytes - before.written_bytes > _ACTIVE_DISK_BYTES * seconds
    is_computing = (now.cpu_ticks - before.cpu_ticks) / _CPU_TICKS >= seconds / 4
    return is_reading or is_writing or is_computing, is_reading


def _try_measure(missing: NotReadyError) -> int:
    with suppress(Exception):
        return call_with_timeout(_READY_TRY_S, missing.measure) or 0
    return 0


def _try_check(is_ready: Callable[[], bool]) -> NotReadyError | None:
    """Return what is missing, or None if the service is ready."""
    try:
        answer = call_with_timeout(_READY_TRY_S, is_ready)
    except NotReadyError as error:
        return error
    except Exception as error:
        return NotReadyError(f"the check failed with {type(error).__name__}")
    if answer is None:
        return NotReadyError(f"no answer within {_READY_TRY_S} s")
    return None if answer else NotReadyError("")


def _describe_process(process: _MainProcess, processes: int, is_busy: bool) -> str:
    if processes > 1:
        return "systemd has restarted it meanwhile"
    if not process.pid:
        return "it has no process"
    return f"its process runs, and is {'busy' if is_busy else 'nearly idle'}"


def wait_until_command_succeeds(wait: StartWait, command: str) -> None:
    """Wait like `wait_until_ready`, with a shell command as the check."""
    wait_until_ready(
        wait, lambda: not subprocess.run(["sh", "-c", command], check=False).returncode
    )


def _start_error(wait: StartWait, what: str) -> CallError:
    return CallError(f"{os.uname().nodename}: {wait.unit} {what}: {wait.hint}")


def _has_unit_failed(unit: str) -> bool:
    done = subprocess.run(["systemctl", "is-failed", "--quiet", f"{unit}.service"], check=False)
    return done.returncode == 0


def _read_main_process(unit: str) -> _MainProcess:
    try:
        pid = command_stdout("systemctl", "show", "-P", "MainPID", f"{unit}.service").strip()
        stat = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()
        return _MainProcess(
            pid, int(stat[11]) + int(stat[12]), stat[0] == b"T", *_read_disk_io(pid)
        )
    except (OSError, IndexError, subprocess.SubprocessError):  # none runs, or systemd is busy
        return _MainProcess()


def _read_disk_io(pid: str) -> tuple[int, int]:
    """Return the bytes that a process has read from storage, and written to it."""
    try:
        counts = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    except OSError:  # a kernel without I/O accounting
        return 0, 0
    return int(counts["read_bytes"]), int(counts["write_bytes"])
