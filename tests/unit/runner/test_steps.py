"""The runner with pytest and the hooks of tests/scenarios/conftest.py, on a lab without hosts."""

import json

import pytest

from lab.state import PROJECT
from tests.runner import suite
from tests.runner.suite import PYTEST, main
from tests.support.runner.project import ONE_HOST, assert_refused, commit, invoke
from tests.support.scenarios.scenario import applied_deploy

STEPS = """
import gc
from pathlib import Path
import pytest
from lab.state import Lab
from tests.scenarios import conftest

gc.freeze()  # as tests/conftest.py does

class WithoutHosts(conftest.Scenario):
    def __init__(self, lab, **_):
        super().__init__(Lab(lab.name, Path(".lab").absolute()))
        self.folder.mkdir(parents=True, exist_ok=True)

    def tool(self, *words):
        return "{}"

    def hang_up(self):
        pass

    def check_ledger(self, step):
        assert step == "install" or (step == "reboot" and Path(".lab/repaired").exists())

conftest.Scenario = WithoutHosts

@pytest.fixture(scope="module")
def ready():
    pass

def test_install(cluster):
    cluster.completed.add("site")
    cluster.state["key"] = 1

def test_reboot(cluster):
    cluster.completed.add("unlock")

@conftest.takes_long
def test_long(cluster):
    assert False

@pytest.mark.no_ledger
def test_erase(cluster):
    assert cluster.state["key"] == 1
"""


def test_incomplete_ledger_ends_a_scenario_which_continues_on_its_kept_lab(project, monkeypatch):
    monkeypatch.setattr(suite, "PYTEST", (*PYTEST, "-p", "tests.scenarios.conftest"))
    monkeypatch.setenv("PYTHONPATH", str(PROJECT))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    file = project / ".lab/test.results" / commit(project, ONE_HOST, STEPS) / "one_host.json"

    def run(option, status, suffix=".json"):
        result, _ = invoke(main, "scenarios", "--scenario=one_host", option)
        assert result.exit_code == status, result.output
        assert result.output.endswith("make lab-down STRONGBOX_LAB=sonehost\n")
        recorded = json.loads(file.with_suffix(suffix).read_text())
        steps = [(it["name"], it["outcome"], *it["deploys"]) for it in recorded["steps"]]
        return [recorded["outcome"], *steps]

    assert run("--keep=1", 1) == [
        "FAILED", ("install", "passed", "site"), ("reboot", "failed"), ("erase", "skipped"),
    ]  # fmt: skip
    assert_refused(main, "scenarios --scenario=one_host --from=r", "FROM=r: name one step")
    (project / ".lab/repaired").touch()
    assert run("--from=boot", 0, ".continued.json") == [
        "continued", ("reboot", "passed", "unlock"), ("erase", "passed"),
    ]  # fmt: skip
    assert json.loads(file.read_text())["outcome"] == "FAILED"


@pytest.mark.parametrize(
    ("command", "deploy"),
    [
        ("pyinfra inventories/lab.py deploys/unlock.py -y", "unlock"),
        ("pyinfra inventories/lab.py deploys/unlock.py --dry", None),
        ("pyinfra inventories/lab.py debug-inventory", None),
        ("strongbox run patch-hosts -y", "patch_hosts"),
        ("strongbox run site --help", None),
        ("strongbox run site --print-command", None),
        ("strongbox prove", "prove"),
        ("strongbox drift inventories/lab.py deploys/site.py", None),
    ],
)
def test_only_a_command_that_applies_a_deploy_counts_for_it(command, deploy):
    assert applied_deploy("-m", *command.split()) == deploy
