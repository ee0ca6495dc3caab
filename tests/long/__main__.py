"""What ``make test-changed`` runs: the long tests that the changes since a base commit affect."""

from __future__ import annotations

import math
import shutil
import sys
from contextlib import suppress

import click

from lab.state import PROJECT, VAGRANT, Lab
from tests.long import budget, changes, selection
from tests.long.runs import run_make, run_together

# Not the developer's own lab, which `make lab-down` would remove.
_LAB = "STRONGBOX_LAB=testx"


def run_test(test: str) -> bool:
    """Run one entry of the map on hosts of its own, and return whether it passed."""
    click.echo(f"--> {test}")
    if test == "make lab":
        passed = run_make("lab", _LAB)
        return run_make("lab-down", _LAB) and passed
    if test == "make vagrant":
        if Lab(VAGRANT).folder.exists():
            click.echo("this would remove your Vagrant machines: run `make vagrant-down` first")
            return False
        return run_make("vagrant")
    # With a fixed seed, a property that fails was broken by the change and not found by chance.
    return run_make("test-file", f"FILE={test}", "SEED=1")


def _parse_minutes(_context: click.Context, _option: click.Parameter, text: str) -> float:
    with suppress(ValueError):
        if not math.isnan(minutes := float(text)):
            return minutes
    raise click.ClickException(f"MINUTES={text} is not a number: give one such as MINUTES=30")


@click.command()
@click.option("--base", default="", help="The commit to compare with.")
@click.option(
    "--minutes", default="inf", callback=_parse_minutes, help="Start only the tests that fit."
)
@click.option("--rotate", is_flag=True, help="If nothing is selected, run the next test in turn.")
@click.option("--list", "list_only", is_flag=True, help="Print the selection and run nothing.")
def main(base: str, minutes: float, rotate: bool, list_only: bool) -> None:
    """Run the long tests that a change affects, cheapest first."""
    test_map = selection.load(PROJECT)
    try:
        base = changes.find_base(PROJECT, base)
        changed = changes.list_changed(PROJECT, base)
        commits = changes.count_commits(PROJECT)
        files = changes.list_files(PROJECT)
    except changes.GitError as error:
        raise click.ClickException(str(error)) from None
    sources = {
        path: (PROJECT / path).read_text()
        for path in files
        if path.startswith("tests/") and path.endswith(".py")
    }
    tests = test_map.select(changed, sources)
    click.echo(f"--> files changed since {base[:8]}: {len(changed)}; long tests: {len(tests)}")
    if changes.is_shallow(PROJECT):
        click.echo(
            "warning: in a shallow clone all files may count as changed: git fetch --unshallow"
        )
    unavailable = [it for it, program in test_map.needs.items() if not shutil.which(program)]
    untested = [
        f"{test} is not run: it needs {test_map.needs[test]} in PATH"
        for test in tests
        if test in unavailable
    ]
    tests = [test for test in tests if test not in unavailable]
    if rotate and not tests:
        tests = [test_map.next_in_rotation(commits, without=unavailable)]
        click.echo("--> taking the next long test in turn")
    for test in tests:
        if test in changed and not (PROJECT / test).exists():
            raise click.ClickException(f"{test} no longer exists: update {selection.MAP_FILE}")
    total = 0.0
    for test in tests:
        is_over = total > 0 and total + test_map.minutes[test] > minutes
        total += test_map.minutes[test]
        click.echo(f"{test_map.minutes[test]:6.1f} min  {test}{' (over MINUTES)' * is_over}")
    click.echo(f"{total:6.1f} min  in all")
    if list_only or not tests:
        for line in untested:
            click.echo(line)
        return
    results = list(
        budget.run_within(
            minutes,
            tests,
            test_map.minutes,
            run_test,
            shared=test_map.shared,
            run_shared=run_together,
        )
    )
    click.echo("--> long tests")
    for result in results:
        click.echo(f"{result.outcome:<8}{result.minutes:6.1f} min  {result.test}")
    for line in untested:
        click.echo(line)
    outcomes = [result.outcome for result in results]
    if left := outcomes.count("not run"):
        click.echo(
            f"{left} did not fit into {minutes:.0f} minutes and are untested: "
            f"`make test-changed BASE={base[:8]}` runs the whole selection"
        )
    passed, failed = outcomes.count("passed"), outcomes.count("FAILED")
    click.echo(f"{passed} passed, {failed} failed, {left + len(untested)} skipped")
    sys.exit("FAILED" in outcomes)


if __name__ == "__main__":
    main()
