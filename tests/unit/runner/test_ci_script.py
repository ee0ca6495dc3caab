"""The last line and the exit code of .ci/run, from where it has entered the new root."""

import shlex
import subprocess
import sys

import pytest

from lab.state import PROJECT
from tests.support.runner.project import AWS, FILES, ONE_HOST, commit

_, FIRST, REST = (PROJECT / ".ci/run").read_text().partition("as_newcomer() {")
RUNNER = """
from tests.runner import jobs, suite
jobs._POLL_S, suite.PYTEST = 0.01, ("sh", "pytest.sh")
suite.main()
"""
# The project's lab.py would hide the real package.
PYTHON = f"PYTHONPATH={shlex.quote(str(PROJECT))} {shlex.quote(sys.executable)} -P runner.py"
TARGETS = f"""
test: ; @{PYTHON} test
test-scenarios: ; @{PYTHON} scenarios --resume=$(RESUME)
"""


@pytest.mark.parametrize(
    ("changed", "script", "status", "message"),
    [
        ("NOTICE", "", 0, "all 2 deploys completed"),
        (ONE_HOST, "exit 1", 2, "one_host FAILED"),
        (AWS, "exit 1", 2, "aws FAILED"),
        (AWS, "kill -TERM $PPID; while :; do sleep 0.01; done", 2, "aws (interrupted)"),
    ],
)
def test_run_passes_only_if_every_job_has_passed(project, changed, script, status, message):
    """Its time limit is below the estimate of the job `machine`."""
    commit(project, "runner.py", RUNNER)
    commit(project, "Makefile", FILES["Makefile"] + TARGETS)
    commit(project, changed, script)
    result = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", f"MINUTES=19\n{FIRST}{REST}"],
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == status and message in result.stdout, result.stdout
    assert result.stdout.splitlines()[-1].startswith("--> complete") == (status == 0)
    assert status or "machine passed" in result.stdout
