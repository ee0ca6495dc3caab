"""A scenario's cluster: a lab, and the cluster folder from which an operator runs it.

All state is in the lab's folder, so that another process can continue on a kept lab.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import uuid4

from cryptography import x509

from lab.state import PROJECT
from tests.support.cluster import listed_changes
from tests.support.cluster.lab_cluster import INVENTORY, Cluster, Result
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import ATTACH
from tests.support.execution.speed import HANGS_S
from tests.support.verification.verify_runs import answers, assert_verified, read_newest

#: Gets a record in each partition after every step.
LEDGER = "ledger"
_LOAD = "load"
_PARTITIONS = 3
#: The declarations that `check_ledger` and `loses_nothing` need.
ACCESS = {
    "access_topics": {name: {"partitions": _PARTITIONS} for name in (LEDGER, _LOAD)},
    "access_acls": {"demo": {"produces": [LEDGER, _LOAD], "consumes": [LEDGER, _LOAD]}},
}
_INVENTORY = """\
import runpy as _runpy

_runpy.run_path({recorder!r})["record"]()
_lab = _runpy.run_path({lab!r})
_declared = {declared!r}
zookeepers, controllers, brokers, connect = (
    [
        (name, data | _declared["all"] | _declared.get(group, {{}}) | _declared.get(name, {{}}))
        for name, data in _lab[group]
    ]
    for group in ("zookeepers", "controllers", "brokers", "connect")
)
all = _lab["all"]
"""


@dataclass
class Scenario(Cluster):
    """A `Cluster` whose pyinfra and strongbox commands run in a folder from `strongbox new`.

    :ivar state: what later steps need, as JSON. It is saved after each step.
    :ivar completed: the deploys that the current step ran to their end.
    :ivar variables: further environment variables of every command.
    :ivar plans: what the last command listed if it was a dry run, by its deploy and settings.
    """

    state: dict[str, Any] = field(default_factory=dict, repr=False)
    completed: set[str] = field(default_factory=set, repr=False)
    variables: dict[str, str] = field(default_factory=dict, repr=False)
    plans: dict[str, Any] = field(default_factory=dict, repr=False)

    def __post_init__(self) -> None:
        self.folder = self.lab.folder / "lab"
        self.state_file = self.lab.folder / "scenario.json"

    def environment(self, **more: str) -> dict[str, str]:
        return super().environment(**self.variables | more)

    def python(self, *arguments: str, **environment: str) -> Result:
        self.plans.clear()
        result = super().python(*arguments, **environment)
        if result.returncode == 0 and (name := applied_deploy(*arguments)):
            self.completed.add(name)
        return result

    def _python_once(self, *arguments: str, **environment: str) -> Result:
        if path := environment.get(listed_changes.VARIABLE):
            Path(path).write_text("")  # a run that stopped for its approval has listed some too
        return super()._python_once(*arguments, **environment)

    def resize(self, *options: str, **environment: str) -> None:
        super().resize(*options, **environment)
        if not self.folder.exists():
            self.folder.mkdir()
            self.strongbox("new", ".")
            shutil.copy(PROJECT / "group_data/lab.py", self.folder / "group_data")
            self.declare(**ACCESS)

    def declare(self, where: str = "all", /, **settings: Any) -> None:
        """Change settings of all hosts, a group or a host in the inventory. None removes one."""
        declared = self.state.setdefault("declared", {})
        merged = declared.get(where, {}) | settings
        declared[where] = {key: value for key, value in merged.items() if value is not None}
        text = _INVENTORY.format(
            lab=str(PROJECT / INVENTORY), declared=declared, recorder=listed_changes.__file__
        )
        self.plans.clear()
        (self.folder / INVENTORY).write_text(text)

    def strongbox(self, *words: str) -> str:
        """Run a command, which must succeed, and return its standard output."""
        return _succeeded(self.python("-m", "strongbox", *words)).stdout

    def deploy(self, name: str, /, *options: str, **data: Any) -> str:
        """Run a deploy with settings for this run. It must succeed. Return all its output.

        Directly after its dry run, it must list the same changes.
        """
        settings = {key: value for key, value in data.items() if key != "common_approve"}
        key = repr((name, settings, [it for it in options if it not in ("--dry", "--diff")]))
        plan, path = self.plans.get(key), self.lab.folder / "listed-changes"
        variables = {listed_changes.VARIABLE: str(path)}
        result = _succeeded(self._run_deploy(name, options, data, **variables))
        output = result.stdout + result.stderr
        if "--dry" in options:
            self.plans[key] = listed_changes.read(path, output)
        elif plan and "PYTHONPATH" not in self.variables:  # which selects an earlier release
            listed_changes.assert_same(plan, listed_changes.read(path, output))
        return output

    def plan_and_deploy(self, name: str, /, *options: str, **data: Any) -> str:
        """Run a deploy after its dry run, and allow only that plan's destructive changes."""
        plan = self.deploy(name, *options, "--dry", **data)
        token = re.search(r"(?m)^to allow .*[ =](\w+)$", plan)
        approval = {"common_approve": token[1]} if token else {}
        with self.approving_nothing():
            return self.deploy(name, *options, **data, **approval)

    def refused(self, name: str, /, *options: str, **data: Any) -> str:
        """Like `deploy`, but the run must stop with exit code 1."""
        return failure_output(self._run_deploy(name, options, data))

    def unapproved(self, name: str, /, *options: str, **data: Any) -> str:
        """Like `refused`, for a run with ``-y`` alone: `deploy` and `refused` give the token."""
        with self.approving_nothing():
            return self.refused(name, *options, **data)

    def _run_deploy(
        self, name: str, options: tuple[str, ...], data: dict[str, Any], **variables: str
    ) -> Result:
        for key, value in data.items():
            options += ("--data", f"{key}={value if isinstance(value, str) else json.dumps(value)}")
        if "--dry" not in options:  # with -y, pyinfra would make no plan
            options += ("-y",)
        return self.pyinfra(*options, deploy=f"deploys/{name}.py", **variables)

    def install(self) -> None:
        """Install the cluster on hosts that are `up`, with its topics and two client bundles."""
        self.deploy("site")
        self.deploy("access")
        self.issue_bundles()

    def issue_bundles(self, *options: str) -> None:
        for who in (("admin", "--operator"), ("demo",)):
            self.strongbox("clients", "issue", *who, "--out", str(self.lab.clients), *options)

    def assert_verified(self, *options: str) -> dict[str, Any]:
        return assert_verified(self, *options)

    def prove(self) -> dict[str, Any]:
        """Run `strongbox prove`, whose checks must all pass, and return its report."""
        self.strongbox("prove", "--confirm", "lab")
        report = json.loads(read_newest(self))
        assert answers(report, "finding") == answers(report, "could not tell") == {}
        return dict(report)

    @contextmanager
    def loses_nothing(self, rate: int = 20) -> Iterator[None]:
        """Produce and consume during the block. No message may fail, be lost or be duplicated."""
        with self.under_load(_LOAD, self.lab.folder / uuid4().hex, rate, admin=False) as report:
            yield
        nothing_lost(report)

    def kcat(self, *words: str) -> str:
        """Run kcat as the application, and return its output."""
        client = self.client or self.lab.clients / "demo/librdkafka.properties"
        return _succeeded(self.within("timeout", "600", "kcat", "-F", str(client), *words)).stdout

    def served_certificate(self, host: str, port: int) -> x509.Certificate:
        """Return the certificate that a new connection to the port gets."""
        address = self.address(host)
        target = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
        shown = self.within("openssl", "s_client", "-connect", target)
        assert "BEGIN CERTIFICATE" in shown.stdout, shown.stderr
        return x509.load_pem_x509_certificate(shown.stdout.encode())

    def check_ledger(self, step: str) -> None:
        """Append a record to each partition, which must then hold all earlier ones, in order.

        Writing comes first, as it brings a restarted leader's high watermark up to date.
        """
        record = self.lab.folder / "record"
        record.write_text(f"{step}-{uuid4().hex}")
        expected = self.state.setdefault("ledger", [[] for _ in range(_PARTITIONS)])
        for partition, records in enumerate(expected):
            where = ("-t", LEDGER, "-p", str(partition))
            self.kcat("-P", *where, "-X", "enable.idempotence=true", str(record))
            records.append(record.read_text())
        found: list[list[str]] = [[] for _ in expected]
        for line in self.kcat("-C", "-e", "-t", LEDGER, "-f", r"%p %s\n").splitlines():
            number, value = line.split()
            found[int(number)].append(value)
        assert found == expected

    def run_short_tests(self, topology: str) -> None:
        """Run the short tests of tests/lab for that shared topology on this cluster.

        They add and remove ACLs, and expect a folder that declares none.
        """
        declared = self.state["declared"]["all"]
        access = {key: value for key, value in declared.items() if key.startswith("access_")}
        self.declare(**dict.fromkeys(access))
        own = ("PYTEST_", "STRONGBOX_THOROUGH")
        variables = {key: value for key, value in os.environ.items() if not key.startswith(own)}
        variables[ATTACH] = json.dumps([topology, self.lab.name, str(self.folder)])
        command = [
            sys.executable,
            "-m",
            "pytest",
            "-q",
            "--tb=short",
            "--durations=10",
            "tests/lab",
        ]
        assert subprocess.call(command, cwd=PROJECT, env=variables, timeout=HANGS_S) == 0
        self.declare(**access)
        self.deploy("access")


def applied_deploy(*arguments: str) -> str | None:
    """Return the name of the deploy that Python applies with these arguments, if any."""
    if {"--dry", "--help", "--print-command"} & {*arguments}:
        return None
    match arguments:
        case ("-m", "pyinfra", *words):
            return next((Path(it).stem for it in words if it.startswith("deploys/")), None)
        case ("-m", "strongbox", "run", name, *_) | ("-m", "strongbox", "prove" as name, *_):
            return name.replace("-", "_")
    return None


def _succeeded(result: Result) -> Result:
    assert result.returncode == 0, f"{result.stdout[-3000:]}\n{result.stderr[-4000:]}"
    return result
