"""CI runs every short test of tests/lab, and knows every scenario."""

import re

from lab.state import PROJECT
from tests.runner import suite
from tests.support.execution.preloaded import run_preloaded

LIST_SHORT_TESTS = """
import pytest

class Plugin:
    def pytest_collection_finish(self, session):
        from tests.lab.conftest import _hosts, _topology

        for item in session.items:
            if not any("test-long" in it.kwargs["reason"] for it in item.iter_markers("skipif")):
                where = _topology(item) if _hosts(item.nodeid) == "cluster" else "own-lab"
                print("short:", where, item.nodeid)

assert pytest.main(["--collect-only", "-qq", "--assert=plain", "tests/lab"], [Plugin()]) == 0
"""


def test_every_short_lab_test_runs_in_a_scenario():
    output = run_preloaded(LIST_SHORT_TESTS)
    short = re.findall(r"^short: (\S+) (.*)", output, re.M)
    assert short, output
    scenarios = "".join(it.read_text() for it in PROJECT.glob("tests/scenarios/test_*.py"))
    covered = re.findall(r'^ +cluster\.run_short_tests\("?(\w+)', scenarios.lower(), re.M)
    missing = [test for topology, test in short if topology not in covered]
    assert missing == [], "use a shared cluster, make it a scenario's step, or mark it @takes_long"


def test_every_scenario_has_a_lab_of_its_own(monkeypatch):
    monkeypatch.chdir(PROJECT)
    jobs = suite.list_scenario_jobs()
    assert len({job.lab[:7] for job in jobs.values()}) == len(jobs)


def test_ci_runs_every_scenario_and_both_other_folders(monkeypatch):
    monkeypatch.chdir(PROJECT)
    scenarios = {it.stem.removeprefix("test_") for it in PROJECT.glob("tests/scenarios/test_*.py")}
    assert scenarios > {"kraft", "zookeeper"}
    assert suite.list_scenario_jobs().keys() == scenarios | {"machine", "check-fake"}
