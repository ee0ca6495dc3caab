"""The steps of ``make vagrant``: builds a cluster with LUKS, and takes it through a reboot."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from rich.console import Console
from rich.table import Table

from lab import load
from lab.consoles import format_fingerprint_option
from lab.progress import relay_output
from lab.state import PROJECT, LabError
from lab.vagrant import machines, plan
from lab.vagrant.machines import RecordedMachine
from lab.vagrant.run import Vagrant
from strongbox import version

INVENTORY, SITE, UNLOCK = "inventories/vagrant.py", "deploys/site.py", "deploys/unlock.py"
VERIFY = "deploys/verify.py"
_REMOVE_ACLS = " ".join(["sudo", "kafka-cli", *load.list_acl_removal_arguments("hello")])
#: Prints the distribution, and versions of what differs most between distributions.
SYSTEM = (
    '. /etc/os-release; echo "$PRETTY_NAME"; uname -srm; '
    "for name in systemctl stat; do $name --version | head -n 1; done; "
    '[ "$(cat /sys/fs/selinux/enforce 2>/dev/null)" != 1 ] || echo "SELinux enforcing"'
)
_CLIENTS: dict[str, list[str]] = {"admin": ["--operator"], "demo": []}


@dataclass
class Proof:
    """The steps, each with the seconds that it took."""

    vagrant: Vagrant
    messages: int
    took: list[tuple[str, float]] = field(default_factory=list)
    #: The step that has begun and not passed.
    failed: str = ""
    #: The first machine's distribution and versions.
    system: list[str] = field(default_factory=list)
    #: The IDs of checks that did not pass; None if the checks did not run.
    open_checks: list[str] | None = None

    @contextmanager
    def _step(self, what: str) -> Iterator[None]:
        self.vagrant.say(what)
        began, self.failed = time.monotonic(), what
        yield
        self.failed = ""
        self.took.append((what, time.monotonic() - began))

    def _python(self, *arguments: str, names: bool = False) -> None:
        self.vagrant.run(sys.executable, *arguments, names=names)

    def run(self) -> None:
        """
        :raises LabError: at the first step that fails.
        """
        self.vagrant.check_internet()
        with self._step("Kafka's archive"), relay_output() as output:
            # Outside the machines' network, which has no route out.
            archive = [sys.executable, "-m", "lab.dist"]
            if subprocess.run(archive, cwd=PROJECT, check=False, **output).returncode != 0:
                raise LabError("lab.dist failed, see above")
        with self._step("machines"):
            self.vagrant.up()
        made = machines.read(self.vagrant.lab.folder)
        self.system = self.vagrant.ssh(made[0], SYSTEM).splitlines()
        admin = self.vagrant.lab.clients / "admin/librdkafka.properties"
        replicas = min(3, sum(item.role == "brokers" for item in made))
        sending = ("--admin", str(admin), "--replicas", str(replicas))
        with self._step("authorities and identities"):
            self._python("-m", "strongbox", "ca", "init", "-i", INVENTORY)
            for name, options in _CLIENTS.items():
                self._python(
                    "-m", "strongbox", "clients", "issue", "-i", INVENTORY, name,
                    "--out", str(self.vagrant.lab.clients), *options,
                )  # fmt: skip
        with self._step("provisioning"):
            self._python("-m", "pyinfra", "-y", INVENTORY, SITE)
        with self._step("a second run, which changes nothing"):
            self._unchanged()
        with self._step(f"{self.messages} messages"):
            self._load(self.messages, *sending)
            self._load(self.messages, "--kept")
        for item in made:
            with self._step(f"reboot of {item.name}"):
                self._reboot(item)
        with self._step("unlocking"):
            folder = Path(plan.read(os.environ).consoles)
            consoles = {item.name: folder / f"{item.name}.log" for item in made}
            fingerprints = format_fingerprint_option(consoles)
            self._python("-m", "pyinfra", "-y", INVENTORY, UNLOCK, *fingerprints)
        with self._step("messages are still there, and more go through"):
            self._load(self.messages, "--kept")
            self._load(self.messages, *sending)
            self._load(2 * self.messages, "--kept")
        with self._step("a run after the reboot, which changes nothing"):
            self._unchanged()
        if not plan.read(os.environ).box.file:
            with self._step("checks"):
                broker = next(item for item in made if item.role == "brokers")
                self.vagrant.ssh(broker, _REMOVE_ACLS)
                reports = f"evidence_dir={self.vagrant.lab.folder / 'evidence'}"
                self.open_checks = not_passed(self._as_json(VERIFY, "--data", reports).stdout)

    def _as_json(self, deploy: str, *options: str) -> subprocess.CompletedProcess[str]:
        with relay_output() as output:
            return subprocess.run(
                [
                    *self.vagrant.arguments(), sys.executable, "-m", "pyinfra", "-y", "--json",
                    *options, INVENTORY, deploy,
                ],
                cwd=PROJECT, env=self.vagrant.environment(), stdout=subprocess.PIPE, text=True,
                stderr=output.get("stderr"), check=False,
            )  # fmt: skip

    def _unchanged(self) -> None:
        result = self._as_json(SITE)
        if result.returncode != 0:
            raise LabError(f"pyinfra failed with exit code {result.returncode}, see above")
        if found := changed(result.stdout):
            raise LabError(f"a run on a cluster in step changed something: {', '.join(found)}")

    def _load(self, messages: int, *options: str) -> None:
        client = self.vagrant.lab.clients / "demo/librdkafka.properties"
        self._python(
            "-m", "lab.load", "--messages", str(messages), "--client", str(client), *options,
            names=True,
        )  # fmt: skip

    def _reboot(self, item: RecordedMachine) -> None:
        """Shut a machine down cleanly, and start it again."""
        before = self.vagrant.ssh(item, "cat /proc/sys/kernel/random/boot_id")
        self.vagrant.boot("reload", item.name)
        after = self.vagrant.ssh(item, "cat /proc/sys/kernel/random/boot_id")
        if before == after:
            raise LabError(f"{item.name} did not reboot")

    def report(self, console: Console) -> None:
        table = Table("step", "seconds", box=None, pad_edge=False)
        for what, seconds in self.took:
            table.add_row(what, f"{seconds:.0f}")
        if self.failed:
            table.add_row(self.failed, "FAILED")
        console.print(table)
        console.print("\n".join(self.result()), markup=False)

    def result(self) -> list[str]:
        """Return lines that are safe to share: versions, step names and check IDs, and no output of
        a run."""
        lines = [
            f"strongbox {version.get_running_version()} on the box "
            f"{plan.read(os.environ).box.name}",
            *self.system,
        ]
        if self.open_checks is not None:
            lines.append(f"checks that did not pass: {', '.join(self.open_checks) or 'none'}")
        outcome = f"FAILED at: {self.failed}" if self.failed else "every step passed"
        return [*lines, f"result: {outcome}"]


def not_passed(report: str) -> list[str]:
    """Return the IDs of the checks that failed or are unknown, from the JSON of deploys/verify.py.

    :raises LabError: when that is no such JSON.
    """
    try:
        return [
            claim["id"]
            for claim in json.loads(report)["claims"]
            if any(item["outcome"] in ("finding", "could not tell") for item in claim["answers"])
        ]
    except ValueError, KeyError, TypeError:
        raise LabError("deploys/verify.py printed no report that can be read, see above") from None


def changed(results: str) -> list[str]:
    """Names of the operations that changed something, from pyinfra's JSON of a real run.

    :raises LabError: when that is no such JSON.
    """
    try:
        operations = json.loads(results)["results"]["operations"]
        return [item["name"] for item in operations if item["success"]]
    except ValueError, KeyError, TypeError:
        raise LabError("pyinfra printed no results that can be read") from None
