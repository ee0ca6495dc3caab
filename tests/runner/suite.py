"""What `make test` and `make test-scenarios` run. Each option is a variable of make."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import click

from tests.runner import selection
from tests.runner.jobs import LABS, Job, report_omissions, reuse_results, run_jobs

LANES = 2
MAKE = ("make", "--no-print-directory")
PYTEST = (sys.executable, "-m", "pytest", "-v", "-ra", "--tb=short")


def parse_switch(_context: click.Context, option: click.Parameter, text: str | None) -> bool:
    if text and text not in ("0", "1"):
        raise click.ClickException(f"{option.opts[0][2:].upper()}={text}: use 1 or 0")
    return text == "1"


def prepare(*targets: str) -> None:
    """Make what the jobs need beforehand, as they could not install it in parallel."""
    if status := subprocess.call([*MAKE, "--silent", *targets]):
        sys.exit(status)


def list_check_jobs() -> list[Job]:
    estimate = selection.load(Path()).estimate
    targets = ("check-unit", "test-libraries")
    return [Job(it, [*MAKE, it], estimate=estimate(it)) for it in targets]


def list_scenario_jobs() -> dict[str, Job]:
    """Return the jobs of `make test-scenarios`, in the order in which they start."""
    test_map = selection.load(Path())
    jobs = {name: _make_scenario_job(name) for name in test_map.ci}
    for name, job in jobs.items():
        job.estimate = test_map.estimate(name)
    return jobs


def _make_scenario_job(name: str) -> Job:
    if name == "check-fake":
        return Job(name, [*MAKE, name])
    if name == "machine":
        return Job(name, [*PYTEST, "tests/machine"], lab="smachine")
    lab = f"s{name.replace('_', '')[:7]}"  # as in tests/scenarios/conftest.py
    return Job(name, [*PYTEST, f"tests/scenarios/test_{name}.py"], lab=lab, has_steps=True)


def _continue_from(job: Job, step: str) -> None:
    if not (LABS / job.lab / "scenario.json").exists():
        raise click.ClickException(f"FROM={step}: {job.name} has no kept lab: run it with KEEP=1")
    job.command, job.is_continued = [*job.command, f"--from={step}"], True
    command = [*job.command, "--collect-only"]
    errors = subprocess.run(command, capture_output=True, text=True, check=False).stderr
    if errors.startswith("ERROR: "):
        raise click.ClickException(f"FROM={errors.removeprefix('ERROR: ').strip()}")


def _report_coverage(jobs: Sequence[Job]) -> bool:
    """Name the deploys that did not run, and return whether all did."""
    deploys = {file.stem for file in Path("deploys").glob("*.py")}
    missing = deploys.difference(*(step["deploys"] for job in jobs for step in job.result.steps))
    if not missing:
        print(f"all {len(deploys)} deploys completed")
        return True
    print(f"FAILED: no scenario completed these deploys: {', '.join(sorted(missing))}")
    return False


@click.group()
def main() -> None:
    """Run a test suite."""


@main.command("test")
def _run_main_suite() -> None:
    """Run the checks, the libraries' tests and the scenario one_host, in parallel."""
    scenario = list_scenario_jobs()["one_host"]
    # Its steps are sequential, so it could not make up for lost time once the others have ended.
    scenario.command = ["nice", "-n", "-5", *scenario.command]
    jobs = [scenario, *list_check_jobs()]
    has_passed = run_jobs(jobs, len(jobs))
    report_omissions(jobs)
    sys.exit(not has_passed)


@main.command("scenarios")
@click.option("--scenario", help="Run only this one.")
@click.option("--keep", callback=parse_switch, help="1 keeps its lab.")
@click.option("--from", "step", help="Continue with this step on its kept lab, which stays.")
@click.option("--resume", callback=parse_switch, help="1 skips what has passed on this commit.")
def _run_scenarios(scenario: str, keep: bool, step: str, resume: bool) -> None:
    """Run the scenarios, and the short tests of tests/machine and tests/fake."""
    known = list_scenario_jobs()
    if scenario and scenario not in known:
        raise click.ClickException(f"SCENARIO={scenario}: use one of {', '.join(known)}")
    jobs = [known[scenario]] if scenario else [*known.values()]
    if keep or step:
        if not (scenario and jobs[0].has_steps):
            raise click.ClickException("KEEP and FROM need a scenario, such as SCENARIO=one_host")
        jobs[0].keeps_lab = True
        if step:
            _continue_from(jobs[0], step)
    elif resume:
        reuse_results(jobs)
    for job in jobs:
        # Two scenarios leave CPU time unused while they wait, and the other jobs need no cluster.
        job.uses_extra_lane = not job.has_steps
    prepare("for-tests")
    has_passed = run_jobs(jobs, LANES)
    if keep or step:
        print(f"remove the kept lab with: make lab-down STRONGBOX_LAB={jobs[0].lab}")
    if not scenario:
        has_passed &= _report_coverage(jobs)
    report_omissions(jobs)
    sys.exit(not has_passed)


if __name__ == "__main__":
    main()
