"""`make test-changed`: its base commit, its time budget and its exit code."""

import os
import subprocess
import sys

import pytest
from click.testing import CliRunner

from lab.state import PROJECT
from tests.long import __main__ as runner
from tests.long import budget, changes, parts, runs

MAP = """
[[rule]]
paths = ["code/*"]
tests = ["lab/test_{quick,slow}"]
[minutes]
"lab/test_quick" = 1
"lab/test_slow" = 30
"""
QUICK, SLOW = "tests/lab/test_quick.py", "tests/lab/test_slow.py"


def git(project, *arguments, hour=0):
    date = f"@{1_700_000_000 + 3600 * hour} +0000"
    return subprocess.run(
        ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments],
        cwd=project, env={"PATH": os.environ["PATH"], "GIT_COMMITTER_DATE": date},
        capture_output=True, text=True, check=True,
    ).stdout.strip()  # fmt: skip


def commit(project, path, hour, text="text"):
    (project / path).parent.mkdir(exist_ok=True)
    (project / path).write_text(text)
    git(project, "add", path)
    git(project, "commit", "-m", path, hour=hour)
    return git(project, "rev-parse", "HEAD")


def changed(project, base=""):
    return changes.list_changed(project, changes.find_base(project, base))


@pytest.fixture
def project(tmp_path):
    git(tmp_path, "init", "-b", "main")
    commit(tmp_path, "tests/long.toml", 0, MAP)
    return tmp_path


def test_on_main_the_commits_of_the_last_six_hours_count_as_changed(project):
    for path, hour in (("old", 10), ("earlier", 15), ("last", 20)):
        commit(project, path, hour)
    assert changed(project) == ["earlier", "last"]


def test_all_files_count_as_changed_in_a_short_history(project):
    assert changed(project) == ["tests/long.toml"]


def test_branch_changes_are_taken_from_its_merge_base_with_main_however_old(project):
    git(project, "switch", "-c", "topic")
    commit(project, "first", 10)
    commit(project, "second", 100)
    git(project, "switch", "main")
    commit(project, "on-main", 101)
    git(project, "switch", "topic")
    assert changed(project) == changed(project, "main") == ["first", "second"]


def test_unpushed_commits_count_as_changed(project):
    git(project, "update-ref", "refs/remotes/origin/main", commit(project, "pushed", 99))
    commit(project, "local", 100)
    assert changed(project) == ["local"]


def test_uncommitted_new_and_renamed_files_count(project):
    commit(project, "old name", 1)
    git(project, "mv", "old name", "new name")
    (project / "untrackéd").touch()
    assert changed(project) == ["new name", "old name", "untrackéd"]


def outcomes(limit, minutes, slowdown):
    now = [0.0]

    def run(test):
        now[0] += 60 * minutes[test] * slowdown
        return True

    results = budget.run_within(limit, list(minutes), minutes, run, lambda: now[0])
    return [result.outcome for result in results]


@pytest.mark.parametrize(("slowdown", "ran"), [(0.25, 3), (1, 2), (2, 1)])
def test_long_test_starts_only_if_its_scaled_duration_fits_the_time_budget(slowdown, ran):
    expected = ["passed"] * ran + ["not run"] * (3 - ran)
    assert outcomes(25, {"a": 5, "b": 10, "c": 20}, slowdown) == expected


def test_first_selected_test_runs_even_when_the_time_budget_is_used_up():
    assert outcomes(-3, {"a": 5, "b": 10}, 1) == ["passed", "not run"]


@pytest.mark.parametrize(
    ("limit", "expected"),
    [(0, ["a"]), (16, ["b", "a"]), (35, ["b", "a c"]), (75, ["b", "d", "a c"])],
)
def test_files_that_share_a_cluster_run_together_last_and_count_towards_the_budget(limit, expected):
    minutes, started = {"a": 5, "b": 10, "c": 20, "d": 40}, []

    def run_shared(files):
        started.append(" ".join(files))
        return [budget.Result(file, "passed", 1) for file in files]

    def clock():
        return 60 * sum(minutes[test] for test in started)

    results = budget.run_within(
        limit, list(minutes), minutes, lambda it: not started.append(it), clock, "ac", run_shared
    )
    assert sorted(result.test for result in results) == list(minutes)
    assert started == expected


def test_each_file_of_a_shared_run_gets_its_own_result(tmp_path):
    bodies = {
        "test_good": "def test_it():\n    pass\ndef test_long():\n    pytest.skip()",
        "test_good_not": "def test_it():\n    pass\ndef test_other():\n    assert False",
        "test_setup": "def test_it(missing_fixture):\n    pass",
        "test_skipped": "def test_it():\n    pytest.skip()",
    }
    (tmp_path / "lab").mkdir()
    for name, body in bodies.items():
        (tmp_path / f"lab/{name}.py").write_text(f"import pytest\n{body}\n")
    files, report = [f"lab/{name}.py" for name in bodies], tmp_path / "junit.xml"

    def run(*chosen):
        command = [sys.executable, "-m", "pytest", "--rootdir=.", f"--junitxml={report}", *chosen]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, check=False).returncode

    def read(has_run_passed):
        return [result.outcome for result in runs.read_results(files, report, has_run_passed)]

    assert read(False) == ["FAILED"] * 4, "pytest wrote no report"
    assert read(run(*files) == 0) == ["passed", "FAILED", "FAILED", "FAILED"]
    assert read(run(files[0]) == 0)[0] == "passed"
    assert read(False)[0] == "FAILED", "make failed although no test did"


def test_test_long_runs_the_shared_files_of_all_its_parts_in_one_process(monkeypatch):
    started = []

    def run_make(_target, files, _option):
        started.append(files.removeprefix("FILE=").replace("tests/lab/test_", ""))
        return True

    monkeypatch.setattr(parts, "run_make", run_make)
    monkeypatch.setattr(runs, "run_make", run_make)
    result = CliRunner().invoke(parts.main, ["kills", "claims"])
    assert started == ["key_age.py", "rotation_kills.py prove.py verify.py"]
    assert "passed  claims\nFAILED  tests/lab/test_rotation_kills.py" in result.output
    assert result.exit_code == 1, "no report shows that the shared files ran"


@pytest.fixture
def invoke(project, monkeypatch):
    """Runs the command on the small project; returns its result and the tests that it started."""
    monkeypatch.setattr(runner, "PROJECT", project)

    def run(*arguments, failing=()):
        started = []
        monkeypatch.setattr(
            runner, "run_test", lambda test: started.append(test) or test not in failing
        )
        return CliRunner().invoke(runner.main, arguments), started

    return run


def test_a_failure_fails_the_run_and_the_other_tests_still_run(project, invoke):
    commit(project, "code/a.py", 10)
    result, started = invoke(failing=[QUICK])
    assert (result.exit_code, started) == (1, [QUICK, SLOW])
    assert result.output.endswith("1 passed, 1 failed, 0 skipped\n")


def test_failure_of_a_file_that_shares_a_cluster_fails_the_run(project, invoke, monkeypatch):
    commit(project, "tests/long.toml", 1, f'shared = ["lab/test_quick"]{MAP}')
    commit(project, "code/a.py", 10)
    monkeypatch.setattr(runs, "run_make", lambda *_: False)
    result, started = invoke()
    assert (result.exit_code, started) == (1, [SLOW])
    assert f"FAILED     0.0 min  {QUICK}\n" in result.output


def test_tests_that_exceed_the_time_budget_are_listed_as_not_run(project, invoke):
    commit(project, "code/a.py", 10)
    result, started = invoke("--minutes", "10")
    assert (result.exit_code, started) == (0, [QUICK])
    assert f"not run   30.0 min  {SLOW}\n1 did not fit into 10 minutes" in result.output


@pytest.mark.parametrize(("program", "ran"), [("sh", [QUICK, SLOW]), ("no-such-program", [SLOW])])
def test_file_is_listed_as_not_run_only_if_its_program_is_missing(project, invoke, program, ran):
    commit(project, "tests/long.toml", 1, f'{MAP}[needs]\n"lab/test_quick" = "{program}"')
    commit(project, "code/a.py", 10)
    result, started = invoke()
    assert (result.exit_code, started) == (0, ran)
    assert result.output.endswith(f"{len(ran)} passed, 0 failed, {2 - len(ran)} skipped\n")
    for output in (result.output, invoke("--list")[0].output):
        assert (f"{QUICK} is not run: it needs {program} in PATH" in output) == (QUICK not in ran)


def test_list_option_marks_tests_that_exceed_the_time_budget(project, invoke):
    commit(project, "code/a.py", 10)
    result, started = invoke("--minutes", "10", "--list")
    assert f"{QUICK}\n" in result.output and f"{SLOW} (over MINUTES)\n" in result.output
    assert started == []


@pytest.mark.parametrize("minutes", ["30m", "nan"])
def test_minutes_that_are_no_number_are_refused_in_one_line(invoke, minutes):
    result, started = invoke("--minutes", minutes)
    assert result.output.startswith(f"Error: MINUTES={minutes} is not a number")
    assert (result.exit_code, result.output.count("\n"), started) == (1, 1, [])


def test_a_removed_test_that_is_still_in_the_map_is_named(project, invoke):
    commit(project, QUICK, 10)
    git(project, "rm", QUICK)
    result, started = invoke("--base", "HEAD")
    assert f"{QUICK} no longer exists: update tests/long.toml" in result.output
    assert (result.exit_code, started) == (1, [])


def test_rotate_option_runs_the_next_long_test_when_no_change_selects_one(project, invoke):
    commit(project, "README.md", 10)
    assert invoke()[1] == []
    assert invoke("--rotate")[1] == [QUICK]
    commit(project, "NOTICE", 20)
    assert invoke("--rotate")[1] == [SLOW]


def test_rotation_passes_over_a_file_whose_program_is_missing(project, invoke):
    commit(project, "tests/long.toml", 1, f'{MAP}[needs]\n"lab/test_quick" = "no-such-program"')
    for name in ("README.md", "NOTICE"):
        commit(project, name, 10)
        assert invoke("--rotate")[1] == [SLOW]


def test_a_shallow_clone_is_named_as_the_cause_of_a_full_selection(project, invoke):
    (project / ".git/shallow").write_text(commit(project, "README.md", 10) + "\n")
    assert "git fetch --unshallow" in invoke("--list")[0].output


@pytest.mark.parametrize(("body", "status"), [("pass", 0), ("pytest.skip()", 5)])
def test_a_long_run_in_which_everything_is_skipped_fails(tmp_path, body, status):
    file = tmp_path / "test_it.py"
    file.write_text(f"import pytest\ndef test_it():\n    {body}\n")
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.conftest", file],
        cwd=PROJECT, env=os.environ | {"STRONGBOX_THOROUGH": "1"}, capture_output=True, check=False,
    )  # fmt: skip
    assert result.returncode == status, result.stdout


@pytest.mark.parametrize("base", ["no-such-branch", "--all"])
def test_an_unknown_base_is_refused_in_one_line(invoke, base):
    result, started = invoke(f"--base={base}")
    assert (result.exit_code, started) == (1, [])
    assert result.output.startswith(f"Error: BASE={base} is not a commit")
    assert result.output.count("\n") == 1
