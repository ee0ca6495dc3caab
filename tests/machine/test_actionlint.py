"""actionlint accepts the GitHub workflow that `strongbox new` writes."""

import shutil
import subprocess

import pytest
from click.testing import CliRunner

from strongbox.cli.new import new
from strongbox.workflows.new.pipelines import PIPELINES
from tests.support.execution import conda_forge
from tests.support.execution.thorough import takes_long

pytestmark = [
    takes_long,
    pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not in PATH"),
]


def test_actionlint_accepts_the_workflow(tmp_path):
    result = CliRunner().invoke(new, [str(tmp_path / "payments"), "--ci", "github"])
    assert result.exit_code == 0, result.output
    (config := tmp_path / "actionlint.yml").write_text("self-hosted-runner: {labels: [kafka]}")
    workflow = tmp_path / "payments" / PIPELINES["github"]
    with conda_forge.installed("actionlint=1.7") as prefix:
        subprocess.run([prefix / "bin/actionlint", "-config-file", config, workflow], check=True)
