"""A tiny project for the runners, whose test files are shell scripts."""

import json
import os
import subprocess
from pathlib import Path

from click.testing import CliRunner

QUICK, SLOW = "tests/unit/test_quick.py", "tests/lab/test_slow.py"
AWS, ONE_HOST = "tests/scenarios/test_aws.py", "tests/scenarios/test_one_host.py"
MAP = """
ci = ["machine", "aws", "one_host"]
[[rule]]
paths = ["code/*"]
tests = ["unit/test_quick", "lab/test_slow"]
[[rule]]
paths = ["image"]
tests = ["make lab", "make vagrant"]
[minutes]
"aws" = 10
"check-unit" = 4
"lab/test_slow" = 12
"machine" = 20
"make lab" = 8
"make vagrant" = 9
"one_host" = 5
"test-libraries" = 3
"unit/*" = 2
"unit/test_quick" = 1
"""


def step(deploy, outcome="passed"):
    """Return a scenario of one step."""
    steps = [{"name": f"runs_{deploy}", "outcome": outcome, "seconds": 12, "deploys": [deploy]}]
    return f"echo '{json.dumps(steps)}' >$steps\n"


FILES = {
    ".gitignore": ".lab\n__pycache__\n",
    "Makefile": """
for-tests:
check-fake check-unit test-libraries vagrant: ; @echo $@ >>.lab/started
lab: ; @echo $@ >>.lab/started; mkdir .lab/$(STRONGBOX_LAB)
""",
    "lab.py": "import shutil, sys; shutil.rmtree(f'.lab/{sys.argv[2]}')",
    "pytest.sh": """
for word; do case $word in tests/*) files="$files $word";; --steps*) steps=${word#*=};; esac; done
for file in $files; do
  basename ${file#*/test_} .py >>.lab/started
  [ ! -f $file ] || . ./$file
done
""",
    "deploys/ebs.py": "",
    "deploys/site.py": "",
    "tests/runner/long.toml": MAP,
    "tests/unit/test_other.py": "",
    QUICK: "",
    SLOW: "",
    AWS: step("ebs"),
    ONE_HOST: step("site"),
}


def git(project, *arguments):
    return subprocess.run(
        ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments],
        cwd=project, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True, check=True,
    ).stdout.strip()  # fmt: skip


def write(project, path, text):
    (project / path).parent.mkdir(parents=True, exist_ok=True)
    (project / path).write_text(text)


def commit(project, path, text="text"):
    write(project, path, text)
    git(project, "add", ".")
    git(project, "-c", "maintenance.auto=false", "commit", "-m", path)
    return git(project, "rev-parse", "HEAD")


def invoke(command, *arguments):
    """Return the command's result, and the sorted names of the jobs that it started."""
    started = Path(".lab/started")
    started.write_text("")
    result = CliRunner().invoke(command, arguments, catch_exceptions=False)
    return result, sorted(started.read_text().split())


def assert_refused(command, arguments, message):
    result, started = invoke(command, *arguments.split())
    assert result.output.startswith(f"Error: {message}")
    assert (result.exit_code, result.output.count("\n"), started) == (1, 1, [])
