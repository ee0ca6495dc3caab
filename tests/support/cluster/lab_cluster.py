"""A lab, with the methods and inventories with which tests run commands against it."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from threading import Lock
from typing import IO, Any

from lab import fetch, lifecycle, network
from lab.__main__ import ssh_command
from lab.dist.__main__ import KAFKA_3, KAFKA_4, Release
from lab.state import PROJECT, Lab
from strongbox.custody import age_identity
from tests.fake.conftest import forked_run
from tests.support.cluster import host_proofs
from tests.support.cluster.lab_command import traces
from tests.support.execution.approval import run_approving
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import THOROUGH

INVENTORY = "inventories/lab.py"
SITE, ACCESS = "deploys/site.py", "deploys/access.py"
_WITH = """\
import runpy
_lab = runpy.run_path({lab!r})
_more = {more!r}
zookeepers = [(name, data | _more) for name, data in _lab["zookeepers"]]
controllers = [(name, data | _more) for name, data in _lab["controllers"]]
brokers = [(name, data | _more) for name, data in _lab["brokers"]]
connect = [(name, data | _more) for name, data in _lab["connect"]]
all = _lab["all"]
"""
# The options with which a refusal is tested.
WAYS = ("--dry", "-y") if THOROUGH else ("-y",)
Result = subprocess.CompletedProcess[str]


@dataclass
class Running:
    """A pyinfra process in the background, and the file with its output."""

    process: subprocess.Popen[bytes]
    file: IO[bytes]

    def output(self) -> str:
        # The process shares the file's offset, so reading must not move it.
        file = self.file.fileno()
        return os.pread(file, os.fstat(file).st_size, 0).decode()

    def ended(self) -> bool:
        return self.process.poll() is not None

    def finish(self) -> str:
        """Wait for the process to exit, and return its output."""
        self.process.wait(HANGS_S)
        return self.output()

    def end(self, number: signal.Signals) -> None:
        """Send a signal that ends the process."""
        self.process.send_signal(number)
        self.process.wait(HANGS_S)
        assert self.process.returncode != 0, "the run had already finished"


@dataclass
class Cluster:
    """A lab, with methods that run commands against it.

    :ivar client: the client properties for `load`, if they differ from the lab's bundles.
    :ivar folder: the cluster folder, in which pyinfra and strongbox run.
    """

    lab: Lab
    client: Path | None = None
    info: dict[str, Any] = field(default_factory=dict, repr=False)
    ready: subprocess.Popen[str] | None = field(default=None, repr=False)
    busy: Lock = field(default_factory=Lock, repr=False)
    folder: Path = field(default=PROJECT, repr=False)
    approves: bool = field(default=True, init=False, repr=False)
    vouches: bool = field(default=True, init=False, repr=False)

    @property
    def hosts(self) -> list[str]:
        return [host["name"] for host in self.info["hosts"]]

    @property
    def brokers(self) -> list[str]:
        return [host["name"] for host in self.info["hosts"] if host["role"] == "brokers"]

    @property
    def zookeepers(self) -> list[str]:
        return [host["name"] for host in self.info["hosts"] if "zookeepers" in host["groups"]]

    @property
    def controllers(self) -> list[str]:
        return [host["name"] for host in self.info["hosts"] if "controllers" in host["groups"]]

    @property
    def quorum(self) -> list[str]:
        """The hosts that store the metadata: ZooKeeper's if there are any, or the controllers'."""
        return self.zookeepers or self.controllers

    def address(self, name: str) -> str:
        return next(host["address"] for host in self.info["hosts"] if host["name"] == name)

    def environment(self, **more: str) -> dict[str, str]:
        kept = {key: value for key, value in os.environ.items() if not key.startswith("PYINFRA_")}
        if self.folder != PROJECT:
            kept["PYTHONPATH"] = str(PROJECT)  # the lab's inventory imports `lab`
        if self.vouches:
            host_proofs.remember_consoles(self.lab, self.folder)
        kept |= host_proofs.locate_operator_state(self.lab)
        return kept | {"STRONGBOX_LAB": self.lab.name, "PYINFRA_PROGRESS": "off"} | more

    @contextmanager
    def approving_nothing(self) -> Iterator[None]:
        """Let a run in the block stop for its destructive changes.

        Elsewhere, `run` and `python` repeat such a run with the token that it has printed.
        """
        before, self.approves = self.approves, False
        try:
            yield
        finally:
            self.approves = before

    @contextmanager
    def vouching_for_no_host(self) -> Iterator[None]:
        """Let a run in the block refuse a locked or replaced host.

        Elsewhere, commands know the consoles' fingerprints, and a replacement is confirmed.
        """
        before, self.vouches = self.vouches, False
        try:
            yield
        finally:
            self.vouches = before

    def _run_approving(self, run: Callable[..., Result], *words: str) -> Result:
        if self.approves:
            run = partial(run_approving, run)
        return host_proofs.run_confirming_replacements(run, *words) if self.vouches else run(*words)

    def run(self, *command: str, **environment: str) -> Result:
        return self._run_approving(partial(self._run_once, **environment), *command)

    def _run_once(self, *command: str, **environment: str) -> Result:
        return subprocess.run(
            command,
            cwd=self.folder if {"pyinfra", "strongbox"} & {*command} else PROJECT,
            env=self.environment(**environment),
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
            timeout=HANGS_S,
            check=False,
        )

    def python(self, *arguments: str, **environment: str) -> Result:
        """Run Python. pyinfra and strongbox are forked from `ready`, unless that is busy."""
        return self._run_approving(partial(self._python_once, **environment), *arguments)

    def _python_once(self, *arguments: str, **environment: str) -> Result:
        ours = arguments[0] == "-m" and arguments[1] in ("pyinfra", "strongbox")
        if not (ours and self.ready and self.busy.acquire(blocking=False)):
            return self._run_once(sys.executable, *arguments, **environment)
        try:
            with tempfile.TemporaryDirectory() as folder:
                words, variables = [*arguments[1:]], self.environment(**environment)
                return forked_run(self.ready, Path(folder), words, variables, cwd=self.folder)
        finally:
            self.busy.release()

    def pyinfra(self, *options: str, deploy: str = SITE, **environment: str) -> Result:
        return self.python("-m", "pyinfra", INVENTORY, deploy, *options, **environment)

    def site(self, *options: str) -> dict[str, Any]:
        """Run site.py, and return pyinfra's JSON output."""
        result = self.pyinfra("-y", "--json", *options)
        assert result.returncode == 0, result.stderr[-4000:]
        return dict(json.loads(result.stdout))

    def drift(self) -> Result:
        return self.python("-m", "strongbox", "drift", INVENTORY, SITE)

    def assert_in_step(self) -> None:
        result = self.drift()
        assert result.returncode == 0, (result.stdout + result.stderr)[-3000:]

    def ssh(self, host: str, script: str, check: bool = True, stdin: str = "") -> str:
        """Run a script as root on a host, and return its standard output."""
        result = subprocess.run(
            self.connected(host, f"sudo sh -c {shlex.quote(script)}"),
            input=stdin, capture_output=True, text=True, timeout=HANGS_S, check=False,
        )  # fmt: skip
        if check:
            assert result.returncode == 0, result.stderr[-2000:]
        return result.stdout

    def everywhere(self, script: str, hosts: Iterable[str] = (), stdin: str = "") -> dict[str, str]:
        """Run a script on these hosts, or on all, in parallel. Return its output by host."""
        chosen = list(hosts) or self.hosts
        with ThreadPoolExecutor(len(chosen)) as pool:
            outputs = pool.map(lambda host: self.ssh(host, script, stdin=stdin), chosen)
            return dict(zip(chosen, outputs, strict=True))

    def connected(self, host: str, *command: str) -> list[str]:
        """Return an ssh command that shares one connection with all others to that host."""
        words = ssh_command(self.lab, host, *command)
        at = words.index("ssh") + 1
        # A socket's path must be short, so it is not in the clone.
        path = f"/run/{self.lab.namespace}-%h"
        kept = ("ControlMaster=auto", f"ControlPath={path}", "ControlPersist=300")
        return [*words[:at], *(word for item in kept for word in ("-o", item)), *words[at:]]

    def hang_up(self, *hosts: str) -> None:
        """Close the shared connections to hosts that go down, as ssh would not notice.

        Without names, close all, also those to hosts that were removed.
        """
        addresses = [self.lab.host(host).address for host in hosts] or ["*"]
        for address in addresses:
            for path in Path("/run").glob(f"{self.lab.namespace}-{address}"):
                subprocess.run(
                    ["ssh", "-F", "/dev/null", "-S", path, "-O", "exit", "any"],
                    capture_output=True,
                    check=False,
                    timeout=HANGS_S,
                )

    def tool(self, *words: str, **environment: str) -> str:
        """Run ``python -m lab``, and return its output."""
        if words[0] in ("cut", "reboot", "stop"):
            self.hang_up(words[1])
        result = self.python("-m", "lab", *words, **environment)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def resize(self, *options: str, **environment: str) -> None:
        """Add and remove hosts. The others keep running."""
        self.tool("up", *options, **environment)
        self.info = json.loads(self.tool("info", "--json"))

    def up(self, *options: str, release: Release | None = None, **environment: str) -> None:
        """Start new hosts, and create the keys and the archive that site.py needs.

        :param release: the one to preinstall; by default, that of the lab's inventory.
        """
        if release:
            environment = {fetch.WITH_KAFKA_4: str(int(release == KAFKA_4))} | environment
        self.resize(*options, **environment)
        release = release or (KAFKA_3 if self.lab.has_zookeeper else KAFKA_4)
        if not self.lab.identity.exists():
            age_identity.create_age_identity(self.lab.identity)
        for words in (
            ("lab.dist", "--release", release.version),
            ("strongbox", "ca", "init", "-i", INVENTORY),
        ):
            result = self.python("-m", *words)
            assert result.returncode == 0, result.stdout + result.stderr

    def down(self) -> None:
        """Remove the lab, unless STRONGBOX_KEEP_LAB is set."""
        self.hang_up()
        if not os.environ.get("STRONGBOX_KEEP_LAB"):
            self.tool("down")
            assert traces(self.lab) == []

    def pid(self, host: str) -> int:
        """Return the PID, on this machine, of the host's init process."""
        return lifecycle.driver(self.lab).init_pid(self.lab.host(host))

    def service(self, host: str) -> str:
        role = next(item["role"] for item in self.info["hosts"] if item["name"] == host)
        return {
            "zookeepers": "zookeeper",
            "controllers": "kafka-controller",
            "connect": "kafka-connect",
        }.get(role, "kafka")

    def active(self, host: str) -> str:
        """Return systemd's state of the host's service."""
        return self.ssh(host, f"systemctl is-active {self.service(host)} || :").strip()

    def within(self, *command: str) -> Result:
        """Run a command in the lab's network, where the host names resolve."""
        return self.run(*network.inside_with_names(self.lab), *command)

    def kafka(self, *arguments: str, host: str = "kafka1") -> str:
        return self.ssh(host, f"kafka-cli {shlex.join(arguments)}")

    def load(self, *arguments: str, admin: bool = True) -> list[str]:
        """Return the command that sends and checks messages; see lab/load.py."""
        client = self.client or self.lab.clients / "demo/librdkafka.properties"
        admin_ = self.client or self.lab.clients / "admin/librdkafka.properties"
        return [
            *network.inside_with_names(self.lab), sys.executable, "-m", "lab.load",
            "--client", str(client), "--replicas", str(min(3, len(self.brokers))),
            *(["--admin", str(admin_)] if admin else []), *arguments,
        ]  # fmt: skip

    def start(
        self, deploy: str, *options: str, inventory: str = INVENTORY, **environment: str
    ) -> Running:
        """Start a deploy in the background."""
        output_file = tempfile.TemporaryFile()  # noqa: SIM115 - outlives this call
        command = [sys.executable, "-m", "pyinfra", inventory, deploy, "-y", *options]
        return Running(
            subprocess.Popen(
                command, cwd=self.folder, env=self.environment(**environment),
                stdin=subprocess.DEVNULL, stdout=output_file, stderr=subprocess.STDOUT,
            ),
            output_file,
        )  # fmt: skip

    @contextmanager
    def under_load(
        self, topic: str, done: Path, rate: int, *options: str, admin: bool = True
    ) -> Iterator[dict[str, Any]]:
        """Send *rate* messages per second, idempotent and with acks=all, during the block.

        :param done: a path that does not exist; creating it ends the load.
        :param options: further options of lab/load.py.
        :param admin: whether to create the topic and its ACLs.
        :return: the report of lab/load.py, which is filled after the block.
        """
        report: dict[str, Any] = {}
        load = subprocess.Popen(
            self.load("--topic", topic, "--rate", str(rate), "--messages", "900000", "--flush",
                      "--gather-ms", "250", "--until", str(done), *options, admin=admin),
            cwd=PROJECT, env=self.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            text=True,
        )  # fmt: skip
        try:
            # Wait for the topic, which cannot be created once the test has stopped the quorum.
            assert load.stderr is not None
            assert any(line == "sending\n" for line in load.stderr), "the load did not begin"
            yield report
        finally:
            done.touch()
            stdout, stderr = load.communicate(timeout=HANGS_S)
        assert stdout, stderr[-2000:]
        report.update(json.loads(stdout))
        print(json.dumps(report), stderr[-500:])

    def pids(self, hosts: Iterable[str] = ()) -> dict[str, str]:
        """Return the PID and start time of each host's services."""
        return self.everywhere(
            "systemctl show -p MainPID,ExecMainStartTimestampMonotonic "
            "kafka kafka-controller zookeeper",
            hosts,
        )


def lab_with(folder: Path, **settings: Any) -> Path:
    """Write the lab's inventory with further settings to *folder*, and return its path."""
    inventory = folder / "lab.py"  # group_data/lab.py applies to an inventory of this name
    inventory.write_text(_WITH.format(lab=str(PROJECT / INVENTORY), more=settings))
    return inventory
