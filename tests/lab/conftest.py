"""The real clusters that these tests share, and the order of the tests."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest
from xdist.scheduler import LoadScopeScheduling
from xdist.workermanage import WorkerController

from lab.state import PROJECT, Lab
from tests.fake.conftest import ready
from tests.runner import selection
from tests.support.cluster import server_logs
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import (
    ATTACH,
    KRAFT,
    TOPOLOGIES,
    hosts_of,
    lab_beside,
    provisioned,
)

__all__ = ["ready"]
_ATTACHED = json.loads(os.environ.get(ATTACH, "null"))
_SHARED_FILES = selection.load(PROJECT).shared
# These run last on each shared cluster, in this order, as the last two leave other settings.
_LAST_FILES = (
    "test_faults.py", "test_hardening.py", "test_kafka_guards.py", "test_zookeeper_faults.py",
    "test_rotation.py", "test_rotation_faults.py", "test_zookeeper_rotation.py",
    "test_site_restarts.py", "test_access.py",
)  # fmt: skip
# The groups that have short tests, the slowest first. All others follow.
_SLOWEST = ("cluster", "machine", "disks")


class _ByHosts(LoadScopeScheduling):
    """Runs tests that share hosts in sequence, and other groups in parallel.

    A worker starts its last test only once it has its next group, which no other worker can then
    take. So it is first given the fastest group, and the slowest only while it runs that one.
    """

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._does_cheap = set[WorkerController]()

    def _split_scope(self, nodeid: str) -> str:
        return _hosts(nodeid)

    def _reschedule(self, node: WorkerController) -> None:
        if not self.workqueue or self._pending_of(self.assigned_work[node]) < 2:
            super()._reschedule(node)

    def _assign_work_unit(self, node: WorkerController) -> None:
        if self._pending_of(self.assigned_work[node]) and node not in self._does_cheap:
            self.workqueue.move_to_end(next(reversed(self.workqueue)), last=False)
            self._does_cheap.add(node)
        else:
            self._does_cheap.discard(node)
        super()._assign_work_unit(node)


def _hosts(nodeid: str) -> str:
    """Return the name of a test's group. The tests of a group use the same hosts or disks."""
    file = Path(nodeid.partition("::")[0])
    if file.parent.name != "lab":
        return "disks" if file.name.startswith("test_volumes") else "machine"
    return "cluster" if str(file) in _SHARED_FILES else file.name


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    """Start the slowest groups first, and provision each shared topology once."""
    # pytest itself regroups tests by the parameter of `cluster`, which mixes up the files.
    collected = {item: index for index, item in enumerate(items)}
    yield

    def place(item: pytest.Item) -> tuple[int, ...]:
        hosts, file = _hosts(item.nodeid), item.path.name
        if hosts != "cluster":
            return (_SLOWEST.index(hosts) if hosts in _SLOWEST else len(_SLOWEST),)
        last = _LAST_FILES.index(file) if file in _LAST_FILES else -1
        return 0, [*TOPOLOGIES].index(_topology(item)), last, collected[item]

    items.sort(key=place)
    if _ATTACHED:
        wanted = ("cluster", _ATTACHED[0])
        items[:] = [item for item in items if (_hosts(item.nodeid), _topology(item)) == wanted]


def _topology(item: pytest.Item) -> str:
    return (item.callspec.params.get("cluster") if hasattr(item, "callspec") else None) or KRAFT


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the servers' warnings to a failed test's report, as their logs go with the lab."""
    report = yield
    if report.failed and report.when == "call":
        for fixture in getattr(item, "funcargs", {}).values():
            if isinstance(fixture, Cluster):
                report.sections += server_logs.report_sections(fixture.lab)
    return report


def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> LoadScopeScheduling:
    return _ByHosts(config, log)


# Removed before the tests of other folders start, as idle servers use CPU time too.
@pytest.fixture(scope="package")
def cluster(request: pytest.FixtureRequest, ready: subprocess.Popen[str]) -> Iterator[Cluster]:
    """Containers without volumes, configured as a company's (lab/corporate.py).

    By default Kafka 4 with one controller and three brokers; `on` selects another topology. pytest
    removes one before it provisions the next.
    """
    if _ATTACHED:
        _, lab, folder = _ATTACHED
        attached = Cluster(Lab(lab), ready=ready, folder=Path(folder))
        attached.info = json.loads(attached.tool("info", "--json"))
        yield attached
        return
    topology = getattr(request, "param", None) or KRAFT
    yield from provisioned(lab_beside(TOPOLOGIES[topology][0]), ready, *hosts_of(topology))
