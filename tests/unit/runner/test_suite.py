"""What `make test` and `make test-scenarios` run, and when they fail."""

import pytest

from tests.runner.suite import main
from tests.support.runner.project import (
    AWS,
    MAP,
    ONE_HOST,
    assert_refused,
    commit,
    invoke,
    step,
)


def test_scenarios_reuse_the_result_of_the_main_suite_only_if_asked(project):
    result, started = invoke(main, "test")
    assert (result.exit_code, started) == (0, ["check-unit", "one_host", "test-libraries"])
    result, started = invoke(main, "scenarios", "--resume=1")
    assert (result.exit_code, started) == (0, ["aws", "machine"])
    assert "12 s    runs_site (site)\n" in result.output
    assert result.output.endswith("all 2 deploys completed\n")
    assert invoke(main, "scenarios")[1] == ["aws", "machine", "one_host"]


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (step("site", "skipped"), "runs_site skipped"),
        ("", "no step ran"),
        (step("site") + "exit 1", "one_host FAILED"),
    ],
)
def test_scenario_that_did_not_pass_in_full_fails_both_suites(project, script, message):
    assert invoke(main, "test")[0].exit_code == 0
    commit(project, ONE_HOST, script)
    for command in ("test", "scenarios"):
        result, _ = invoke(main, command)
        assert result.exit_code == 1 and message in result.output


def test_deploy_that_no_scenario_completes_fails_the_run(project):
    commit(project, "deploys/new.py")
    result, _ = invoke(main, "scenarios")
    assert result.exit_code == 1
    assert result.output.endswith("FAILED: no scenario completed these deploys: new\n")


def test_every_listed_job_runs_whatever_its_estimate(project):
    text = MAP.replace("ci = [", 'ci = ["check-fake", ').replace('"aws" = 10', '"aws" = 9999')
    commit(project, "tests/runner/long.toml", text)
    result, started = invoke(main, "scenarios")
    assert (result.exit_code, started) == (0, ["aws", "check-fake", "machine", "one_host"])


def test_listed_scenario_without_a_file_fails_the_run(project):
    commit(project, "tests/runner/long.toml", MAP.replace("ci = [", 'ci = ["kraft", '))
    result, _ = invoke(main, "scenarios")
    assert result.exit_code == 1 and "kraft FAILED" in result.output


def test_one_scenario_runs_alone_whatever_the_environment_says(project, monkeypatch):
    monkeypatch.setenv("STRONGBOX_THOROUGH", "1")
    monkeypatch.setenv("STRONGBOX_KEEP_LAB", "1")
    commit(project, AWS, step("ebs") + '[ -z "$STRONGBOX_THOROUGH$STRONGBOX_KEEP_LAB" ]')
    result, started = invoke(main, "scenarios", "--scenario=aws")
    assert (result.exit_code, started) == (0, ["aws"])


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--scenario=none", "SCENARIO=none: use one of machine, aws, one_host"),
        ("--keep=yes", "KEEP=yes: use 1 or 0"),
        ("--resume=no", "RESUME=no: use 1 or 0"),
        ("--keep=1", "KEEP and FROM need a scenario"),
        ("--from=ebs", "KEEP and FROM need a scenario"),
        ("--scenario=machine --keep=1", "KEEP and FROM need a scenario"),
        ("--scenario=aws --from=ebs", "FROM=ebs: aws has no kept lab"),
    ],
)
def test_bad_value_is_refused_in_one_line(project, options, message):
    assert_refused(main, f"scenarios {options}", message)
