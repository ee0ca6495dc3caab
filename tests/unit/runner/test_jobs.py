"""The job runner's output, lanes, time limit, clean-up and recorded results."""

from pathlib import Path

import pytest

from tests.runner import jobs
from tests.runner.jobs import (
    FAILED,
    LEFT_OUT,
    PASSED,
    Job,
    Result,
    report_omissions,
    reuse_results,
    run_jobs,
)
from tests.support.execution.speed import WAIT_S
from tests.support.runner.project import commit

pytestmark = pytest.mark.usefixtures("project")


def shell(name, script="", **fields):
    return Job(name, ["sh", "-c", script], **fields)


def outcomes(planned):
    return [job.result.outcome for job in planned]


def test_only_a_failed_job_prints_its_output_and_the_next_still_runs(project, capsys):
    bad = shell("bad", "echo 'a.py::test_broken FAILED [100%]'; echo the cause >&2; exit 1")
    good = shell("good", "echo chatter; echo '=== 3 passed, 1 skipped in 2.50s ==='")
    assert not run_jobs([bad, good], 1)
    output = capsys.readouterr().out
    assert "test_broken FAILED [100%]\n--> bad FAILED\nthe cause\n--> good passed\n" in output
    assert "3 passed, 1 skipped\ntotal" in output and "chatter" not in output
    assert "chatter" in (project / ".lab/test.logs/good.log").read_text()


@pytest.mark.parametrize(
    ("alone", "first"), [("", "a 0%, b 0%, 1"), ("a", "a 0%, 2"), ("b", "a 0%, 2")]
)
def test_two_jobs_run_at_a_time_unless_one_runs_alone(monkeypatch, capsys, alone, first):
    monkeypatch.setattr(jobs, "_PROGRESS_EVERY_S", 0)
    assert run_jobs([shell(name, runs_alone=name == alone) for name in "abc"], 2)
    assert capsys.readouterr().out.splitlines()[1].endswith(f"min  {first} waiting")


def test_job_takes_the_lane_of_the_one_that_ended(project):
    scripts = {"a": "until [ -e c ]; do sleep 0.01; done", "b": "", "c": ""}
    note = "echo $STRONGBOX_LAB_LANE >$STRONGBOX_LAB;"
    assert run_jobs([shell(name, note + it, lab=name) for name, it in scripts.items()], 2)
    assert [int((project / name).read_text()) for name in scripts] == [0, 1, 1]


def test_extra_lane_runs_its_jobs_in_turn_while_the_others_are_busy(project):
    """The second overtakes `b`, which must wait for the only usual lane."""
    scripts = {"a": "until [ -e y ]; do sleep 0.01; done", "x": "", "b": "test -e y", "y": ""}
    note = "echo $STRONGBOX_LAB_LANE >$STRONGBOX_LAB;"
    planned = [
        shell(name, note + script, lab=name, uses_extra_lane=name in "xy")
        for name, script in scripts.items()
    ]
    assert run_jobs(planned, 1)
    assert [int((project / name).read_text()) for name in scripts] == [0, 1, 0, 1]


@pytest.mark.parametrize(("took", "outcome"), [(10, PASSED), (20, LEFT_OUT)])
def test_job_starts_only_if_its_scaled_estimate_fits(took, outcome):
    earlier = shell("earlier", "exit 1", estimate=10, result=Result(PASSED, took))
    planned = [earlier, shell("long", estimate=20), shell("short", estimate=5)]
    assert run_jobs(planned, 1, minutes=30)
    assert outcomes(planned) == [PASSED, outcome, PASSED]


@pytest.mark.parametrize("keeps", [False, True])
def test_only_the_labs_of_a_failed_job_are_removed_unless_kept(project, keeps):
    job = shell("a", "cd .lab; mkdir x1 x1b x12; exit 1", lab="x1", keeps_lab=keeps)
    assert not run_jobs([job], 1)
    left = {it.name for it in project.glob(".lab/x*")}
    assert left == ({"x1", "x1b", "x12"} if keeps else {"x12"})


def test_lab_that_cannot_be_removed_fails_its_job(capsys):
    assert not run_jobs([shell("a", "touch .lab/x", lab="x")], 1)
    assert "lab x was not removed" in capsys.readouterr().out


@pytest.mark.parametrize("name", ["INT", "TERM"])
def test_signal_ends_a_hung_job_and_removes_its_lab(project, monkeypatch, capsys, name):
    monkeypatch.setattr(jobs, "_GRACE_S", 0.05)
    script = (
        f"trap '' INT; mkdir .lab/x; printf test_hangs; kill -{name} $PPID; sleep 600; echo woke"
    )
    planned = [shell("hung", script, lab="x"), shell("next")]
    assert not run_jobs(planned, 1)
    assert outcomes(planned) == [FAILED, LEFT_OUT]
    assert "--> hung FAILED\ntest_hangs\n" in capsys.readouterr().out
    assert not (project / ".lab/x").exists()
    assert report_omissions(planned) == "incomplete: hung, next (interrupted)\n"


@pytest.mark.parametrize(("estimate", "limit"), [(0.1, 30), (3, 30), (20, 100)])
def test_limit_is_five_times_the_estimate_and_at_least_half_an_hour(estimate, limit):
    assert shell("a", estimate=estimate).limit == limit


@pytest.fixture
def overdue(project, monkeypatch):
    """Puts the job `hung` over its limit once it has made its lab."""

    def limit(job):
        return 0 if job.name == "hung" and (project / ".lab/x").exists() else 30

    monkeypatch.setattr(Job, "limit", property(limit))
    monkeypatch.setattr(jobs, "_GRACE_S", WAIT_S)


def test_overdue_job_shows_where_it_was_and_fails_even_with_status_0(project, overdue, capsys):
    script = "trap 'echo in test_hangs; exit 0' INT; mkdir .lab/x; while :; do sleep 0.01; done"
    planned = [shell("hung", script, lab="x"), shell("next")]
    assert not run_jobs(planned, 1)
    assert outcomes(planned) == [FAILED, PASSED]
    assert "--> hung FAILED\nin test_hangs\n" in capsys.readouterr().out
    assert not (project / ".lab/x").exists()
    assert report_omissions(planned) == "incomplete: hung (stopped at its limit of 0 minutes)\n"


def test_overdue_job_that_ignores_the_interrupt_is_killed(overdue, monkeypatch):
    monkeypatch.setattr(jobs, "_GRACE_S", 0.05)
    planned = [shell("hung", "trap '' INT; mkdir .lab/x; sleep 600; touch woke", lab="x")]
    assert not run_jobs(planned, 1)
    assert not Path("woke").exists()


def test_other_lane_continues_while_an_overdue_job_cleans_up(overdue):
    wait = "until [ -e {} ]; do sleep 0.01; done".format
    hung = f"trap 'touch stops; {wait('last')}; touch clean; exit' INT; mkdir .lab/x; {wait('no')}"
    planned = [shell("hung", hung, lab="x"), shell("b", wait("stops")), shell("c", "touch last")]
    assert not run_jobs(planned, 2)
    assert outcomes(planned) == [FAILED, PASSED, PASSED] and Path("clean").exists()


def is_reused():
    reuse_results([job := shell("a")])
    return job.result.outcome == PASSED


def test_result_holds_only_for_its_unchanged_commit(project):
    assert run_jobs([shell("a")], 1) and is_reused()
    (project / "new").touch()
    assert run_jobs([shell("a")], 1) and not is_reused()
    commit(project, "new")
    assert not is_reused()


def test_result_is_not_reused_if_files_changed_during_the_job(project):
    assert run_jobs([job := shell("a", "touch new")], 1)
    assert "counts for no commit" in job.result.detail
    (project / "new").unlink()
    assert not is_reused()


@pytest.mark.parametrize(
    "variable",
    ["PYTEST_ADDOPTS", "STRONGBOX_LAB_DEBIAN", "STRONGBOX_TEST_VAULT", "STRONGBOX_VAGRANT_BOX"],
)
def test_result_is_not_reused_if_pytest_or_the_lab_had_further_options(monkeypatch, variable):
    monkeypatch.setenv(variable, "13")
    assert run_jobs([shell("a")], 1)
    monkeypatch.delenv(variable)
    assert not is_reused()


def test_job_does_not_inherit_the_callers_make_flags(project, monkeypatch):
    commit(project, "Makefile", "check: ; false")
    monkeypatch.setenv("MAKEFLAGS", "i")
    assert not run_jobs([shell("a", "make check")], 1)


def test_later_failure_replaces_a_pass():
    assert run_jobs([shell("a")], 1) and not run_jobs([shell("a", "exit 1")], 1)
    assert not is_reused()
