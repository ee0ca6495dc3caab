"""What `make test-long` and `make test-changed` run. Each option is a variable of make."""

from __future__ import annotations

import math
import shutil
import sys
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path

import click

from lab.state import VAGRANT
from tests.runner import changes, selection, suite
from tests.runner.jobs import (
    LABS,
    PASSED,
    TIME_LIMIT,
    Job,
    measure_slowdown,
    report_omissions,
    reuse_results,
    run_jobs,
)

_FOLDERS = ("tests/unit", "tests/fake", "tests/machine", "tests/lab", "tests/scenarios")
_NEED_LIBRARIES = {"tests/lab/test_database.py", "tests/lab/test_messages_clients.py"}
# Not the developer's own lab, which would be removed.
_LAB = "testx"
_NAMED_FILES = 5


def _list_file_jobs(
    test_map: selection.LongTestMap, *options: str, only: Collection[str] | None = None
) -> list[Job]:
    """Return the jobs that run test files.

    :param options: the jobs' restrictions.
    :param only: the files to run. A part of a group has the group's estimate, but a name of its
        own, so that its result does not count for the others.
    """
    jobs = []
    for index, (group, files) in enumerate(_group_files(test_map).items()):
        if chosen := [file for file in files if only is None or file in only]:
            name = group if chosen == files else _name_files(chosen)
            command, estimate = [*suite.PYTEST, *options, *chosen], test_map.estimate(group)
            variables, lab = {"STRONGBOX_THOROUGH": "1"}, f"long{index}"
            jobs.append(Job(name, command, variables, lab, estimate, restrictions=options))
    return jobs


def _group_files(test_map: selection.LongTestMap) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for folder in _FOLDERS:
        for file in sorted(map(str, Path(folder).rglob("test_*.py"))):
            # Of the other files, only the unit tests differ in a thorough run.
            if (job := test_map.find_job(file)) or folder == "tests/unit":
                groups.setdefault(job or f"{folder}/*", []).append(file)
    return groups


def _name_files(files: Sequence[str]) -> str:
    stems = ",".join(Path(file).stem.removeprefix("test_") for file in files)
    return f"{Path(files[0]).parent}/test_{{{stems}}}.py" if files[1:] else files[0]


def _list_make_jobs(test_map: selection.LongTestMap) -> list[Job]:
    jobs = [
        Job("make lab", [*suite.MAKE, "lab", f"STRONGBOX_LAB={_LAB}"], lab=_LAB),
        Job("make vagrant", [*suite.MAKE, "vagrant"]),
    ]
    for job in jobs:
        job.estimate, job.runs_alone = test_map.estimate(job.name), True
    return jobs


def _select_parts(test_map: selection.LongTestMap, parts: list[str]) -> list[Job]:
    checks, scenarios = suite.list_check_jobs(), [*suite.list_scenario_jobs().values()]
    if not parts:
        # A scenario with long steps runs only once, with all its steps.
        scenarios = [job for job in scenarios if job.command[-1] not in test_map.tests]
        return [*checks, *scenarios, *_list_file_jobs(test_map, "--only-long")]
    chosen: list[Job] = []
    files: list[str] = []
    groups = _group_files(test_map)
    without_lab = [job for job in (*checks, *scenarios) if not job.lab]
    for part in parts:
        if named := {"checks": without_lab, "scenarios": scenarios}.get(part):
            chosen += named
            continue
        matching = [job for job in (*checks, *scenarios) if part in job.name]
        found = [file for it in groups.items() for file in _match_files(part, *it)]
        if not (matching or found):
            raise click.ClickException(
                f"PART={part}: use checks, scenarios, or a part of a name in "
                "`make test-long LIST=1`"
            )
        chosen += matching
        files += found
    others = [job for job in (*checks, *scenarios) if job in chosen]
    return [*others, *_list_file_jobs(test_map, only=files)]


def _match_files(part: str, job: str, files: list[str]) -> list[str]:
    """Return the job's files that PART selects: a word in a group's name means only its file."""
    named = [file for file in files if part in file and not job.endswith("*")]
    return named or (files if part in job else [])


def _select_changed(test_map: selection.LongTestMap, base: str) -> list[Job]:
    project = Path()
    try:
        base = changes.find_base(project, base)
        changed = changes.list_changed(project, base)
    except changes.GitError as error:
        raise click.ClickException(str(error)) from None
    sources = {str(file): file.read_text() for file in Path("tests").rglob("*.py")}
    tests = test_map.select(changed, sources)
    # With a fixed seed, a property that fails was broken by the change and not found by chance.
    jobs = _list_file_jobs(test_map, "--hypothesis-seed=1", only=tests)
    jobs += [job for job in _list_make_jobs(test_map) if job.name in tests]
    if gone := tests.difference(*((job.name, *job.command) for job in jobs)):
        raise click.ClickException(f"{min(gone)} no longer exists: update {selection.MAP_FILE}")
    print(f"--> files changed since {base[:8]}: {len(changed)}; long tests: {len(tests)}")
    if changed and not tests:
        more = ", ..." if changed[_NAMED_FILES:] else ""
        print(f"no long test depends on {', '.join(changed[:_NAMED_FILES])}{more}")
    if changes.is_shallow(project):
        print("warning: in a shallow clone all files may count as changed: git fetch --unshallow")
    return jobs


def _order_jobs(jobs: Sequence[Job], minutes: float) -> list[Job]:
    """Put the longest first, so that the lanes end close together, and those that run alone last.

    If not all are expected to fit, the shortest come first, so that as many as possible run.
    """
    sign = -1 if _expect_minutes(jobs) * measure_slowdown(jobs) <= minutes else 1
    return sorted(jobs, key=lambda job: (job.runs_alone, sign * job.estimate))


def _expect_minutes(jobs: Sequence[Job]) -> float:
    """Return how long the jobs that have not passed take, if the longest start first."""
    waiting = [job for job in jobs if job.result.outcome != PASSED]
    return _simulate_run(sorted(waiting, key=lambda job: (job.runs_alone, -job.estimate)))[0]


def _simulate_run(jobs: Sequence[Job], minutes: float = math.inf) -> tuple[float, list[Job]]:
    """Return when a run in this order ends by the estimates, and the jobs that it leaves out."""
    lanes, late = [0.0] * suite.LANES, []
    for job in jobs:
        end = (max(lanes) if job.runs_alone else min(lanes)) + job.estimate
        if end > minutes:
            late.append(job)
        elif job.runs_alone:
            lanes = [end] * suite.LANES
        else:
            lanes[lanes.index(min(lanes))] = end
    return max(lanes), late


def _print_list(waiting: Sequence[Job]) -> None:
    if not waiting:
        print("no job is left to run")
        return
    for job in waiting:
        print(f"{job.estimate:6.1f} min  {job.name}")
    total, expected = sum(job.estimate for job in waiting), _expect_minutes(waiting)
    print(f"{total:6.1f} min  in total, or {math.ceil(expected)} with {suite.LANES} jobs at a time")


def _parse_minutes(_context: click.Context, _option: click.Parameter, text: str | None) -> float:
    with suppress(ValueError):
        if not math.isnan(minutes := float(text or "inf")):
            return minutes
    raise click.ClickException(f"MINUTES={text} is not a number: give one such as MINUTES=30")


@click.command()
@click.option("--changed", is_flag=True, help="Run only the long tests that a change affects.")
@click.option("--base", default="", help="The commit to compare with.")
@click.option("--part", default="", help="Run only the jobs with one of these words in their name.")
@click.option("--resume", callback=suite.parse_switch, help="1 skips what passed on this commit.")
@click.option("--minutes", callback=_parse_minutes, help="Start only the jobs that fit.")
@click.option("--list", "lists", callback=suite.parse_switch, help="1 only prints the jobs.")
def main(changed: bool, base: str, part: str, resume: bool, minutes: float, lists: bool) -> None:
    """Run all tests with their long cases, or a selection."""
    test_map = selection.load(Path())
    selected = _select_changed(test_map, base) if changed else _select_parts(test_map, part.split())
    for job in selected:
        if (program := test_map.needs.get(job.name)) and not shutil.which(program):
            job.omission = f"needs {program} in PATH"
    jobs = [job for job in selected if not job.omission]
    if resume:
        reuse_results(jobs)
    jobs = _order_jobs(jobs, minutes)
    waiting = [job for job in jobs if job.result.outcome != PASSED]
    has_passed = True
    if lists:
        for job in _simulate_run(waiting, minutes)[1]:
            job.omission = TIME_LIMIT
        _print_list([job for job in waiting if not job.omission])
    elif jobs:
        if any(job.name == "make vagrant" for job in waiting) and (LABS / VAGRANT).exists():
            raise click.ClickException(
                "this would remove your Vagrant machines: run `make vagrant-down` first"
            )
        suite.prepare("for-tests")
        if any(_NEED_LIBRARIES.intersection(job.command) for job in waiting):
            suite.prepare("libraries")
        has_passed = run_jobs(jobs, suite.LANES, minutes)
    report_omissions(selected)
    sys.exit(not has_passed)


if __name__ == "__main__":
    main()
