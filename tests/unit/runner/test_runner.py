"""`make test-changed` and `make test-long`: what they select, resume and refuse."""

import os
import subprocess
import sys

import pytest

from lab.state import PROJECT
from tests.runner import changes
from tests.runner.long import main
from tests.support.execution.preloaded import run_preloaded
from tests.support.runner.project import (
    MAP,
    QUICK,
    SLOW,
    assert_refused,
    commit,
    git,
    invoke,
    write,
)


def changed(project, base=""):
    return changes.list_changed(project, changes.find_base(project, base))


def test_on_main_the_last_commit_counts_as_changed(project):
    assert changed(project) == changes.list_files(project)
    commit(project, "earlier")
    commit(project, "last")
    assert changed(project) == ["last"]


def test_branch_changes_are_taken_from_its_merge_base_with_main(project):
    git(project, "switch", "-c", "topic")
    commit(project, "first")
    commit(project, "second")
    git(project, "switch", "main")
    commit(project, "on-main")
    git(project, "switch", "topic")
    assert changed(project) == changed(project, "main") == ["first", "second"]


def test_unpushed_commits_count_as_changed(project):
    git(project, "update-ref", "refs/remotes/origin/main", commit(project, "pushed"))
    commit(project, "local")
    assert changed(project) == ["local"]


def test_uncommitted_new_and_renamed_files_count(project):
    commit(project, "old name")
    git(project, "mv", "old name", "new name")
    (project / "untrackéd").touch()
    assert changed(project) == ["new name", "old name", "untrackéd"]


def test_a_failure_fails_the_run_and_the_other_tests_still_run(project):
    commit(project, QUICK, "exit 1")
    commit(project, "code/a.py")
    result, started = invoke(main, "--changed")
    assert (result.exit_code, started) == (1, ["quick", "slow"])


def test_changed_test_runs_with_its_long_cases_and_a_fixed_seed(project):
    commit(project, SLOW, '[ "$STRONGBOX_THOROUGH" ] && echo "$@" | grep -e --hypothesis-seed=1')
    result, started = invoke(main, "--changed")
    assert (result.exit_code, started) == (0, ["slow"])


def test_short_cases_are_left_out_only_if_the_scenarios_run_too(project):
    commit(project, SLOW, 'echo "$@" | grep -e --only-long')
    assert invoke(main)[0].exit_code == 0
    assert invoke(main, "--part=slow")[0].exit_code == 1


@pytest.mark.parametrize("restricted", [(), ("--changed",)])
def test_result_without_short_cases_or_random_seed_does_not_count_for_a_part(project, restricted):
    commit(project, SLOW, "true")
    assert "slow" in invoke(main, *restricted)[1]
    assert invoke(main, "--part=slow", "--resume=1")[1] == ["slow"]
    assert invoke(main, *restricted, "--resume=1")[1] == []


def test_changed_files_are_named_if_they_select_no_test(project):
    (project / "notes.txt").touch()
    assert "no long test depends on notes.txt\n" in invoke(main, "--changed")[0].output


def test_only_long_selects_the_long_cases_of_a_file_on_real_hosts():
    options = ("--co", "--assert=plain", "--only-long", "tests/lab/test_messages.py")
    output = run_preloaded("import pytest; assert pytest.main() == 0", *options)
    assert "test_100_000_messages" in output
    assert "test_packet_capture" not in output


def test_no_job_starts_after_the_time_limit(project):
    result, started = invoke(main, "--part=slow", "--minutes=0")
    assert (result.exit_code, started) == (0, [])
    assert ["left", "out", SLOW] in map(str.split, result.output.splitlines())
    assert result.output.endswith(f"\nincomplete: {SLOW} (time limit)\n")


def test_long_run_repeats_only_what_has_not_passed_on_this_commit(project):
    commit(project, SLOW, "test -e .lab/repaired")
    result, started = invoke(main, "--resume=1")
    everything = "aws check-unit machine one_host other quick slow test-libraries"
    assert (result.exit_code, " ".join(started)) == (1, everything)
    assert listed("--resume=1") == [SLOW]
    (project / ".lab/repaired").touch()
    for expected in (["slow"], []):
        result, started = invoke(main, "--resume=1")
        assert (result.exit_code, started) == (0, expected)
    invoke(main, "--resume=0", "--minutes=0")  # a fresh start that stops at once
    assert " ".join(invoke(main, "--resume=1")[1]) == everything


def test_long_run_has_a_scenario_with_long_steps_only_once(project):
    rule = '[[rule]]\npaths = ["x"]\ntests = ["scenarios/test_aws"]'
    commit(project, "tests/runner/long.toml", MAP + rule)
    assert [it for it in listed() if "aws" in it] == ["tests/scenarios/test_aws.py"]


def test_parts_select_groups_and_names(project):
    result, started = invoke(main, "--part=lab/ checks", "--list=1")
    assert started == []
    assert result.output.splitlines() == [
        f"  12.0 min  {SLOW}",
        "   4.0 min  check-unit",
        "   3.0 min  test-libraries",
        "  19.0 min  in total, or 12 with 2 jobs at a time",
    ]


def listed(*options):
    lines = invoke(main, "--list=1", *options)[0].output.splitlines()
    return [line.partition(" min  ")[2] for line in lines if " min  " in line][:-1]


@pytest.mark.parametrize(
    ("minutes", "expected"),
    [("29", [SLOW, QUICK, "make vagrant", "make lab"]), ("28", [QUICK, SLOW, "make lab"])],
)
def test_longest_job_is_first_if_all_fit_and_those_that_run_alone_are_last(
    project, minutes, expected
):
    (project / "image").touch()
    write(project, "code/a.py", "")
    assert listed("--changed", f"--minutes={minutes}") == expected


def test_list_names_the_jobs_that_do_not_fit_in_its_last_line(project):
    result, _ = invoke(main, "--part=lab/ checks", "--list=1", "--minutes=5")
    assert result.output.splitlines()[-2:] == [
        "   7.0 min  in total, or 4 with 2 jobs at a time",
        f"incomplete: {SLOW} (time limit)",
    ]


@pytest.fixture
def group(project):
    """The name of a job with three files."""
    for name in ("left", "right"):
        write(project, f"tests/lab/test_{name}.py", "")
    text = MAP.replace('"lab/test_slow"', '"lab/test_{left,right,slow}"')
    commit(project, "tests/runner/long.toml", text)
    return "tests/lab/test_{left,right,slow}.py"


def test_files_of_a_group_are_one_job(group):
    assert listed("--part=lab/") == listed(f"--part={group}") == [group]
    assert invoke(main, "--part=lab/")[1] == ["left", "right", "slow"]


def test_only_the_selected_files_of_a_group_run_and_count_as_passed(project, group):
    commit(project, SLOW, "true")
    assert invoke(main, "--changed")[1] == ["slow"]
    assert listed("--part=left right") == ["tests/lab/test_{left,right}.py"]
    assert invoke(main, "--part=left right")[1] == ["left", "right"]
    assert listed("--part=lab/", "--resume=1") == [group]


@pytest.mark.parametrize(("program", "ran"), [("sh", ["slow"]), ("no-such-program", [])])
def test_file_is_listed_as_not_run_only_if_its_program_is_missing(project, program, ran):
    commit(project, "tests/runner/long.toml", f'{MAP}[needs]\n"lab/test_slow" = "{program}"')
    result, started = invoke(main, "--part=slow")
    assert (result.exit_code, started) == (0, ran)
    assert result.output.endswith(f"incomplete: {SLOW} (needs {program} in PATH)\n") == (not ran)


def test_last_line_names_each_reason_for_leaving_a_job_out(project):
    commit(project, "tests/runner/long.toml", f'{MAP}[needs]\n"lab/test_slow" = "missing"')
    commit(project, "code/a.py")
    result, _ = invoke(main, "--changed", "--minutes=0")
    last = f"incomplete: {QUICK} (time limit); {SLOW} (needs missing in PATH)"
    assert (result.exit_code, result.output.splitlines()[-1]) == (0, last)


def test_a_removed_test_that_is_still_in_the_map_is_named(project):
    git(project, "rm", QUICK)
    assert_refused(main, "--changed", f"{QUICK} no longer exists: update tests/runner/long.toml")


def test_developers_own_lab_and_vagrant_machines_are_left_alone(project):
    commit(project, "image")
    (project / ".lab/lab").mkdir()
    assert invoke(main, "--changed")[1] == ["lab", "vagrant"]
    assert (project / ".lab/lab").exists() and not (project / ".lab/testx").exists()
    (project / ".lab/vagrant").mkdir()
    result, started = invoke(main, "--changed")
    assert (result.exit_code, started) == (1, [])
    assert "run `make vagrant-down` first" in result.output


def test_a_shallow_clone_is_named_as_the_cause_of_a_full_selection(project):
    (project / ".git/shallow").write_text(commit(project, "README.md") + "\n")
    assert "git fetch --unshallow" in invoke(main, "--changed", "--list=1")[0].output


@pytest.mark.parametrize(
    ("variable", "body", "status"),
    [
        ("STRONGBOX_THOROUGH", "pass", 0),
        ("STRONGBOX_THOROUGH", "pytest.skip()", 5),
        ("STRONGBOX_LAB_LANE", "pytest.skip()", 5),
    ],
)
def test_job_in_which_everything_is_skipped_fails(tmp_path, variable, body, status):
    file = tmp_path / "test_it.py"
    file.write_text(f"import pytest\ndef test_it():\n    {body}\n")
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "tests.conftest", file],
        cwd=PROJECT, env=os.environ | {variable: "1"}, capture_output=True, check=False,
    )  # fmt: skip
    assert result.returncode == status, result.stdout


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--changed --base=no-such-branch", "BASE=no-such-branch is not a commit"),
        ("--changed --base=--all", "BASE=--all is not a commit"),
        ("--minutes=30m", "MINUTES=30m is not a number"),
        ("--minutes=nan", "MINUTES=nan is not a number"),
        ("--part=nothing", "PART=nothing: use checks"),
        ("--list=yes", "LIST=yes: use 1 or 0"),
    ],
)
def test_bad_value_is_refused_in_one_line(project, options, message):
    assert_refused(main, options, message)


@pytest.mark.parametrize(
    ("words", "ignored"),
    [
        ("test-file FILE=x LIST=1", "LIST"),
        ("test-long SCENARIO=kraft LIST=1", "SCENARIO"),
        ("test-long-volumes BASE=HEAD", "BASE"),
        ("test-changed PART=swap", "PART"),
        ("test-scenarios LIST=1", "LIST"),
        ("check LIST=1", "LIST"),
        ("test-scenarios SCENARIO=aws KEEP=1 FROM=x RESUME=1 MINUTES=9 LIST=0", ""),
        ("test-changed BASE=HEAD RESUME=1 MINUTES=9 LIST=1", ""),
        ("test-long PART=x RESUME=1 MINUTES=9 LIST=1", ""),
    ],
)
def test_make_refuses_an_option_that_its_target_would_ignore(words, ignored):
    result = subprocess.run(
        ["make", "--dry-run", *words.split()], cwd=PROJECT, env={"PATH": os.environ["PATH"]},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == (2 if ignored else 0), result.stderr
    assert (f"does not take {ignored}:" in result.stderr) == bool(ignored)
