"""The shared clusters of tests/lab, and how a test selects or provisions one."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterable, Iterator

import pytest

from lab.state import Lab
from tests.support.cluster.lab_cluster import ACCESS, Cluster
from tests.support.execution.thorough import takes_long

# The topologies of the fixture `cluster`. A test that names none gets KRAFT.
KRAFT, ZOOKEEPER = "kraft", "zookeeper"
# Only for long tests.
ONE_BROKER, ZOOKEEPER_BROKERS = "one-broker", "zookeeper-brokers"
# The last letter of each one's lab, and its hosts.
TOPOLOGIES = {
    KRAFT: ("c", "--controllers", "1", "--brokers", "3"),
    ZOOKEEPER: ("i", "--zookeepers", "3", "--brokers", "1"),
    ONE_BROKER: ("h", "--controllers", "1", "--brokers", "1"),
    ZOOKEEPER_BROKERS: ("j", "--zookeepers", "1", "--brokers", "3"),
}
#: A scenario sets this variable to its topology, lab and cluster folder, as JSON. Only that
#: topology's tests run then, on the scenario's cluster.
ATTACH = "STRONGBOX_ATTACH"


def on(*topologies: str, long: Iterable[str] = ()) -> pytest.MarkDecorator:
    """Run a test on each of these topologies, and as a long test on those in *long*."""
    marks = dict.fromkeys(topologies, ()) | dict.fromkeys(long, (takes_long,))
    # KRAFT is passed as None, so that it shares the cluster with tests that have no parameter.
    cases = [pytest.param(None if it == KRAFT else it, id=it, marks=marks[it]) for it in marks]
    return pytest.mark.parametrize("cluster", cases, indirect=True)


def hosts_of(topology: str) -> tuple[str, ...]:
    """Return the options of ``python -m lab up`` for a shared topology."""
    return ("--driver", "nspawn", "--corporate", *TOPOLOGIES[topology][1:])


def lab_beside(kind: str) -> Lab:
    """Return the lab whose name ends in the letter *kind*. Each pytest worker has its own."""
    worker = os.environ.get("PYTEST_XDIST_WORKER", "").removeprefix("gw")
    return Lab(f"{os.environ.get('STRONGBOX_LAB', 'test')[: 7 - len(worker)]}{worker}{kind}")


def provisioned(lab: Lab, ready: subprocess.Popen[str], *options: str) -> Iterator[Cluster]:
    made = Cluster(lab, ready=ready)
    made.up(*options)  # `ready` encrypts the CA keys without scrypt's second of work for each
    result = made.python("-m", "lab", "run", "--no-verify", "--messages", "100", *options)
    assert result.returncode == 0, (result.stdout + result.stderr)[-6000:]
    result = made.pyinfra("-y", deploy=ACCESS)  # or verification reports the declared ACLs
    assert result.returncode == 0, (result.stdout + result.stderr)[-6000:]
    made.info = json.loads(made.tool("info", "--json"))
    yield made
    made.down()
