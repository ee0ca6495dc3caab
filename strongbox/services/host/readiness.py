"""Waits until a service that is starting is ready. Runs on the host."""

from __future__ import annotations

import math
import os
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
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
    :param is_recovered: the service's log recovery is over, even if it cannot count the work left.
    """

    def __init__(
        self,
        missing: str,
        remaining: int | None = None,
        measure: Callable[[], int] = int,
        *,
        is_recovered: bool = False,
    ) -> None:
        super().__init__(missing)
        self.remaining, self.measure = remaining, measure
        self.is_recovered = is_recovered or remaining is not None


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


@dataclass
class _StartProgress:
    """What a starting service has achieved so far. The times are those of the monotonic clock.

    :param highest_measure: since the remaining work last decreased.
    :param pids: the main processes that the unit has had.
    """

    progressed_at: float
    sampled_at: float
    is_recovered: bool = False
    least_remaining: float = math.inf
    highest_measure: int = 0
    process: _MainProcess = field(default_factory=_MainProcess)
    is_busy: bool = False
    pids: set[str] = field(default_factory=set)

    def note_remaining_work(self, missing: NotReadyError, now: float) -> None:
        """Count it as progress if log recovery has just ended, or less work is left than ever."""
        remaining = math.inf if missing.remaining is None else missing.remaining
        has_just_recovered = missing.is_recovered and not self.is_recovered
        if has_just_recovered or remaining < self.least_remaining:
            self.is_recovered = True
            self.least_remaining = remaining
            self.highest_measure = 0
            self.progressed_at = now

    def sample_process(self, unit: str, missing: NotReadyError, now: float) -> None:
        """Count it as progress if the unit's first process is recovering or copying data."""
        before, self.process = self.process, _read_main_process(unit)
        self.is_busy, is_reading = _assess_activity(before, self.process, now - self.sampled_at)
        if self.process.pid:
            self.pids.add(self.process.pid)
        measured = _try_measure(missing)
        has_advanced = measured > self.highest_measure if self.is_recovered else is_reading
        if has_advanced and len(self.pids) == 1:
            self.progressed_at = now
        self.sampled_at = now
        self.highest_measure = max(self.highest_measure, measured)


def wait_until_ready(wait: StartWait, is_ready: Callable[[], bool]) -> None:
    """Call *is_ready* about twice a second until it returns true. An exception counts as false.

    The timeout begins again with any progress: `NotReadyError` reports less remaining work than
    ever before, its measure reaches a new high, or log recovery ends. Until then, reading from disk
    is progress; later, clients cause that too. Once the process was restarted, the measure and the
    reading no longer count, as a crash loop repeats them.

    A process that uses a quarter of a CPU or its disk may be slow, or may only spin and log. It
    gets six times the timeout.

    :raises CallError: if the unit has failed, or the time is over; then with what was last seen.
    """
    began = time.monotonic()
    progress = _StartProgress(progressed_at=began, sampled_at=began)
    unit_queried_at = began - _UNIT_QUERY_S
    while True:
        missing = _try_check(is_ready)
        if missing is None:
            return
        now = time.monotonic()
        progress.note_remaining_work(missing, now)
        if now - progress.sampled_at >= min(20, wait.timeout_s // 3):
            progress.sample_process(wait.unit, missing, now)
        if now - unit_queried_at >= _UNIT_QUERY_S:
            unit_queried_at = now
            if _has_unit_failed(wait.unit):
                raise _start_error(wait, "has failed")
        stalled_s = now - progress.progressed_at
        if stalled_s >= wait.timeout_s * (_BUSY_FACTOR if progress.is_busy else 1):
            cause = _explain_timeout(wait, progress, missing, stalled_s)
            raise _start_error(wait, f"did not come back within {now - began:.0f} s{cause}")
        time.sleep(_READY_PAUSE_S)


def _explain_timeout(
    wait: StartWait, progress: _StartProgress, missing: NotReadyError, stalled_s: float
) -> str:
    if progress.process.is_frozen:
        cause = f", as it is frozen (systemctl kill --signal CONT {wait.unit})"
    else:
        activity = _describe_process(progress.process, len(progress.pids), progress.is_busy)
        cause = f" (last seen: {'; '.join(filter(None, [str(missing), activity]))})"
    if wait.setting:
        cause += f"; no progress for {stalled_s:.0f} s, and {wait.setting} is {wait.timeout_s}"
    return cause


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
