"""Runs the tests of each file as the steps of one scenario, and records them.

A failed step ends its scenario. After every other step, the ledger topic must be complete. The
manual must list each kind of file that the step has left in ca/, ca-trust/ and custody/.
"""

from __future__ import annotations

import json
import os
import time
from pathlib import Path

import pytest

from lab.state import Lab
from tests.fake.conftest import ready
from tests.support.cluster import server_logs
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.thorough import THOROUGH, takes_long
from tests.support.manual.folder_files import assert_all_listed
from tests.support.scenarios.scenario import Scenario
from tests.support.scenarios.variants import VARIANTS, VariedScenario

__all__ = ["ready"]
_STEPS = pytest.StashKey[list[dict]]()
_STARTED = pytest.StashKey[float]()


def pytest_addoption(parser):
    parser.addoption("--from", metavar="STEP", help="continue on a kept lab with this step")
    parser.addoption("--steps-file", type=Path, help="write each step's result here, as JSON")
    parser.addoption("--variant", choices=[*VARIANTS], help="other system software on the hosts")


def _name(item):
    return item.name.removeprefix("test_")


def _is_left_out(item):
    """Return whether it is a long step in a short run. A skipped step would end its scenario."""
    return (
        not THOROUGH
        and item.path.parent.name == "scenarios"
        and takes_long.mark in item.own_markers
    )


def pytest_collection_modifyitems(config, items):
    config.hook.pytest_deselected(items=[*filter(_is_left_out, items)])
    items[:] = [item for item in items if not _is_left_out(item)]
    if not (wanted := config.getoption("from", None)):
        return
    names, wanted = [*map(_name, items)], wanted.removeprefix("test_")
    matching = [index for index, name in enumerate(names) if wanted in name]
    matching = [index for index in matching if names[index] == wanted] or matching
    if len(matching) != 1 or len({item.path for item in items}) != 1:
        raise pytest.UsageError(f"{wanted}: name one step of one scenario: {', '.join(names)}")
    config.hook.pytest_deselected(items=items[: matching[0]])
    del items[: matching[0]]


@pytest.fixture(scope="module")
def cluster(request, ready):
    """The scenario's lab, which its first step starts. It is named after the file."""
    name = request.path.stem.removeprefix("test_").replace("_", "")
    scenario = Scenario(Lab(f"s{name[:7]}"), ready=ready)
    if variant := request.config.getoption("variant", None):  # a long test, with its job's lab
        scenario = VariedScenario(lab_beside("v"), ready=ready, variant=variant)
    elif THOROUGH:
        scenario = Scenario(lab_beside("l"), ready=ready)
    continued = request.config.getoption("from", None)
    if not continued:
        scenario.hang_up()
        scenario.tool("down")
    elif scenario.state_file.exists():
        scenario.state = json.loads(scenario.state_file.read_text())
        scenario.info = json.loads(scenario.tool("info", "--json"))
    else:
        pytest.exit(f"lab {scenario.lab.name} was not kept: run from the start, with KEEP=1", 4)
    yield scenario
    if scenario.folder.exists():
        scenario.state_file.write_text(json.dumps(scenario.state))
    if os.environ.get("STRONGBOX_KEEP_LAB"):
        print(f"\nremove the kept lab with: python -m lab --name {scenario.lab.name} down")
    scenario.down()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    item.stash[_STARTED] = time.monotonic()
    for step in item.parent.stash.setdefault(_STEPS, []):
        if step["outcome"] != "passed":
            pytest.skip(f"step {step['name']} did not pass")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    scenario = item.funcargs["cluster"]
    scenario.completed.clear()
    yield
    if not item.get_closest_marker("no_ledger"):
        scenario.check_ledger(_name(item))
    assert_all_listed(scenario.lab.folder, "ca", "ca-trust", "custody")
    scenario.state_file.write_text(json.dumps(scenario.state))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.when == "teardown" or (report.when == "setup" and report.passed):
        return report
    scenario = item.funcargs.get("cluster")
    if report.failed and scenario:
        report.sections += server_logs.report_sections(scenario.lab)
    steps = item.parent.stash[_STEPS]
    steps.append(
        {
            "name": _name(item),
            "outcome": report.outcome,
            "seconds": round(time.monotonic() - item.stash[_STARTED], 1),
            "deploys": sorted(scenario.completed) if report.passed else [],
        }
    )
    if file := item.config.getoption("steps_file", None):
        file.with_suffix(".new").write_text(json.dumps(steps, indent=1))
        file.with_suffix(".new").replace(file)
    return report
