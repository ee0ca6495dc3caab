"""Every example in a `--help` runs as printed."""

import os
import subprocess
import sys

from tests.fake.conftest import PROJECT

CASES = "tests/support/cli/help_examples.py"


def test_examples_run(tmp_path):
    """The cases call commands that import pyinfra's CLI, whose patches would break later tests."""
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PYTEST_")}
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", f"--basetemp={tmp_path}", CASES]
    result = subprocess.run(
        command, cwd=PROJECT, env=environment, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout[-8000:] + result.stderr
