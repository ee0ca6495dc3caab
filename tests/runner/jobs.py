"""Runs test commands in parallel, prints their progress, and records their results by commit.

Paths are relative to the project, which is the working directory.
"""

from __future__ import annotations

import json
import math
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from lab.state import LANE
from tests.runner import changes

LABS = Path(".lab")
PASSED, FAILED, CONTINUED, LEFT_OUT = "passed", "FAILED", "continued", "left out"
TIME_LIMIT, _INTERRUPTED = "time limit", "interrupted"
_LOGS = LABS / "test.logs"
_POLL_S = 1.0
_PROGRESS_EVERY_S = 30
#: How long an interrupted job may clean up before it is killed.
_GRACE_S = 60.0
# A job is stopped at this multiple of its estimate, as some machines are three times slower. A
# short job may still have to download or build what later ones find ready.
_LIMIT_FACTOR, _LEAST_LIMIT_MINUTES = 5, 30
# Options such as -k leave tests out, and the other variables select other hosts or programs.
_VARIATIONS = ("PYTEST_ADDOPTS", "STRONGBOX_LAB_", "STRONGBOX_TEST_", "STRONGBOX_VAGRANT_")
_PERCENT = re.compile(r"\[ *(\d+)%\]")
_FAILURE = re.compile(r"\b(FAILED|ERROR) ")
_TOTALS = re.compile(r"^=* ?(\d+ [a-z]+(?:, \d+ [a-z]+)*) in [\d.]+s", re.MULTILINE)


@dataclass
class Result:
    """How a job ended.

    :ivar steps: those of a scenario, as tests/scenarios/conftest.py writes them.
    :ivar restrictions: those of the job.
    """

    outcome: str = LEFT_OUT
    minutes: float = 0.0
    detail: str = ""
    steps: list[dict[str, Any]] = field(default_factory=list)
    restrictions: Sequence[str] = ()


@dataclass
class Job:
    """A command, and its result.

    :ivar lab: the job's STRONGBOX_LAB. That lab and those of `lab_beside` are removed before and
        after the job, unless `keeps_lab` is set.
    :ivar estimate: its minutes on an idle machine, if known.
    :ivar uses_extra_lane: whether it may also take a lane beyond the usual number.
    :ivar restrictions: options of the command that make it test less. Its result does not count
        for a run without them.
    :ivar omission: why it did not run, or not to its end.
    """

    name: str
    command: Sequence[str]
    variables: Mapping[str, str] = field(default_factory=dict)
    lab: str = ""
    estimate: float = 0.0
    has_steps: bool = False
    keeps_lab: bool = False
    is_continued: bool = False
    runs_alone: bool = False
    uses_extra_lane: bool = False
    restrictions: Sequence[str] = ()
    result: Result = field(default_factory=Result)
    omission: str = ""

    @property
    def limit(self) -> float:
        """The minutes after which it is stopped."""
        return max(_LIMIT_FACTOR * self.estimate, _LEAST_LIMIT_MINUTES)

    def file(self, folder: Path, suffix: str) -> Path:
        folder.mkdir(parents=True, exist_ok=True)
        return folder / (re.sub(r"\W", "-", self.name.removesuffix(".py")) + suffix)


def _list_variations() -> list[str]:
    variables = (name for name, value in os.environ.items() if value and name != LANE)
    return sorted(name for name in variables if name.startswith(_VARIATIONS))


def _current_commit() -> str:
    """Return the commit that is being tested; empty if a result would not hold for any."""
    return "" if _list_variations() else changes.find_clean_commit(Path())


def _result_file(job: Job, commit: str) -> Path:
    suffix = ".continued.json" if job.is_continued else ".json"
    return job.file(LABS / "test.results" / (commit or "uncommitted"), suffix)


def reuse_results(jobs: Sequence[Job]) -> None:
    """Give each job that has passed on this commit its result, so that it does not run again."""
    if not (commit := _current_commit()):
        unset = "".join(f", and no {name}" for name in _list_variations())
        print(f"--> nothing is resumed: that needs a clean work tree{unset}")
        return
    for job in jobs:
        with suppress(FileNotFoundError, ValueError):  # a killed run may leave half a file
            result = Result(**json.loads(_result_file(job, commit).read_text()))
            if result.outcome == PASSED and {*result.restrictions} <= {*job.restrictions}:
                result.detail += " (earlier run)"
                job.result = result


def _remove_labs(job: Job) -> str:
    """Remove the job's labs, and return the errors."""
    errors = ""
    if job.lab and not job.keeps_lab:
        for folder in {*LABS.glob(job.lab), *LABS.glob(f"{job.lab[:7]}[b-z]")}:
            # Its own process group protects it from a second Ctrl-C.
            result = subprocess.run(
                [sys.executable, "-m", "lab", "--name", folder.name, "down"], process_group=0,
                stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
            )  # fmt: skip
            if result.returncode:
                errors += f"lab {folder.name} was not removed: {result.stderr.strip()} "
    return errors


class _Run:
    """A running job. It writes to a file, as a leftover process could hold a pipe open."""

    def __init__(self, job: Job, lane: int) -> None:
        self.job, self.lane, self.commit = job, lane, _current_commit()
        self.log, self.steps_file = job.file(_LOGS, ".log"), job.file(_LOGS, ".json").absolute()
        self.began, self.percent, self.lines_read = time.monotonic(), 0, 0
        self.kill_at = math.inf
        self.steps_file.unlink(missing_ok=True)
        _remove_labs(job)
        command = [*job.command, *[f"--steps-file={self.steps_file}"] * job.has_steps]
        variables = {"STRONGBOX_THOROUGH": "", "STRONGBOX_KEEP_LAB": "1" * job.keeps_lab}
        variables |= {"MAKEFLAGS": "", "HOSTS": ""}  # those of the caller, such as -i
        if job.lab:
            variables |= {"STRONGBOX_LAB": job.lab, LANE: str(lane)}
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                command, env={**os.environ, **variables, **job.variables}, process_group=0,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip

    def read_log(self) -> str:
        return self.log.read_text(errors="replace")

    def follow(self) -> bool:
        """Print new failures, and return whether the job is still running."""
        status = self.process.poll()
        lines = self.read_log().split("\n")
        for line in lines[self.lines_read : -1]:  # the last one is incomplete
            if percent := _PERCENT.search(line):
                self.percent = int(percent[1])
                if _FAILURE.search(line):
                    print(line, flush=True)
        self.lines_read = len(lines) - 1
        return status is None

    def send(self, number: signal.Signals) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def interrupt(self, reason: str) -> None:
        """Make pytest show where it is and clean up. A second signal would abort that."""
        if not self.job.omission:
            self.job.omission, self.kill_at = reason, time.monotonic() + _GRACE_S
            self.send(signal.SIGINT)

    def enforce_limit(self) -> None:
        """Stop the job if it is overdue, without waiting for it."""
        if time.monotonic() > self.kill_at:
            self.send(signal.SIGKILL)
        elif time.monotonic() - self.began > self.job.limit * 60:
            self.interrupt(f"stopped at its limit of {self.job.limit:g} minutes")

    def finish(self) -> None:
        """Remove the labs of the job, which has ended or was interrupted, and record its result."""
        if fault := self.job.omission:
            self.send(signal.SIGKILL)
        job, status = self.job, self.process.wait()
        fault = _remove_labs(job) or fault
        steps = json.loads(self.steps_file.read_text()) if self.steps_file.exists() else []
        if job.has_steps and not fault:
            faults = (f"{it['name']} {it['outcome']}" for it in steps if it["outcome"] != PASSED)
            fault = next(faults, "") if steps else "no step ran"
        outcome = FAILED if status or fault else CONTINUED if job.is_continued else PASSED
        detail = fault or "; ".join(_TOTALS.findall(self.read_log()))
        commit = self.commit if self.commit == _current_commit() else ""
        if self.commit and not commit:
            detail += " (counts for no commit: the work tree changed meanwhile)"
        minutes = (time.monotonic() - self.began) / 60
        job.result = Result(outcome, minutes, detail, steps, job.restrictions)
        _result_file(job, commit).write_text(json.dumps(asdict(job.result), indent=1))

    def report(self) -> None:
        job = self.job
        lines = self.read_log().splitlines() if job.result.outcome == FAILED else []
        kept = (it for it in lines if it and not _PERCENT.search(it))
        print(f"--> {job.name} {job.result.outcome}", *kept, sep="\n", flush=True)


def _stop(runs: Sequence[_Run]) -> None:
    """Interrupt the jobs, so that pytest shows where each is, and kill what is left of them."""
    for run in runs:
        run.interrupt(_INTERRUPTED)
    for run in runs:
        with suppress(subprocess.TimeoutExpired):
            run.process.wait(run.kill_at - time.monotonic())
        run.finish()
    for run in runs:  # last, as the terminal may be gone
        run.report()


@contextmanager
def _collect_signals() -> Iterator[list[int]]:
    received: list[int] = []
    former = {
        number: signal.signal(number, lambda it, _: received.append(it))
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if (number, signal.getsignal(number)) != (signal.SIGHUP, signal.SIG_IGN)  # nohup
    }
    try:
        yield received
    finally:
        for number, handler in former.items():
            signal.signal(number, handler)


def measure_slowdown(jobs: Sequence[Job]) -> float:
    """Return how many times longer than estimated the passed jobs took; at least 1."""
    timed = [it for it in jobs if it.estimate and it.result.outcome == PASSED]
    if not timed:
        return 1.0
    return max(1.0, sum(it.result.minutes for it in timed) / sum(it.estimate for it in timed))


def _choose_next(
    waiting: Sequence[Job], running: Sequence[_Run], lanes: int
) -> tuple[Job, int] | None:
    """Return a job that can start now, and its lane. The extra lane has the number *lanes*."""
    if not waiting or any(run.job.runs_alone for run in running):
        return None
    taken = {run.lane for run in running}
    extra = [job for job in waiting if job.uses_extra_lane]
    if extra and lanes not in taken:
        return extra[0], lanes
    free = {*range(lanes)} - taken
    if not free or (running and waiting[0].runs_alone):
        return None
    return waiting[0], min(free)


def run_jobs(jobs: Sequence[Job], lanes: int, minutes: float = math.inf) -> bool:
    """Run the jobs that have not passed, in order, and print a summary.

    :param lanes: how many run at a time.
    :param minutes: a job that is expected to end later than this is left out.
    :return: whether no job failed, and the run was not interrupted.
    """
    waiting = [job for job in jobs if job.result.outcome != PASSED]
    commit = _current_commit()
    for job in waiting:
        _result_file(job, commit).unlink(missing_ok=True)
    print(f"--> jobs to run: {len(waiting)}; their output is in {_LOGS}", flush=True)
    running: list[_Run] = []
    began = printed = time.monotonic()
    with _collect_signals() as signals:
        try:
            while (waiting or running) and not signals:
                spent = (time.monotonic() - began) / 60
                if chosen := _choose_next(waiting, running, lanes):
                    job, lane = chosen
                    waiting.remove(job)
                    if spent + job.estimate * measure_slowdown(jobs) <= minutes:
                        running.append(_Run(job, lane))
                    else:
                        job.omission = TIME_LIMIT
                    continue
                if time.monotonic() - printed >= _PROGRESS_EVERY_S:
                    printed = time.monotonic()
                    states = [f"{run.job.name} {run.percent}%" for run in running]
                    states += [f"{len(waiting)} waiting"] if waiting else []
                    print(f"{spent:5.1f} min  {', '.join(states)}", flush=True)
                time.sleep(_POLL_S)
                for run in [it for it in running if not it.follow()]:
                    running.remove(run)
                    run.finish()
                    run.report()
                for run in running:
                    run.enforce_limit()
        finally:
            _stop(running)
    for job in waiting:
        job.omission = _INTERRUPTED
    _print_summary(jobs)
    print(f"{'stopped' if signals else 'total':9}{(time.monotonic() - began) / 60:6.1f} min")
    return not signals and all(job.result.outcome != FAILED for job in jobs)


def report_omissions(jobs: Sequence[Job]) -> str:
    """Print and return the last line of a run that left something out; otherwise nothing."""
    names: dict[str, list[str]] = {}
    for job in jobs:
        if job.omission:
            names.setdefault(job.omission, []).append(job.name)
    parts = [f"{', '.join(it)} ({reason})" for reason, it in names.items()]
    line = f"incomplete: {'; '.join(parts)}\n" if parts else ""
    print(line, end="")
    return line


def _print_summary(jobs: Sequence[Job]) -> None:
    for job in jobs:
        if job.result.steps:
            print(f"--> steps of {job.name}")
        for step in job.result.steps:
            deploys = f" ({', '.join(step['deploys'])})" if step["deploys"] else ""
            print(f"{step['outcome']:9}{step['seconds']:6.0f} s    {step['name']}{deploys}")
    print("--> summary")
    for job in jobs:
        it = job.result
        took = "" if it.outcome == LEFT_OUT else f"{it.minutes:.1f} min"
        print(f"{it.outcome:9}{took:>10}  {job.name:14}  {it.detail}".rstrip())
