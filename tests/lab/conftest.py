"""Real clusters, provisioned over SSH by site.py, that these tests share, and their order."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Generator, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock
from typing import IO, Any

import pytest
from xdist.scheduler import LoadScopeScheduling
from xdist.workermanage import WorkerController

from lab import fetch, lifecycle, network
from lab.__main__ import ssh_command
from lab.dist.__main__ import KAFKA_3, KAFKA_4, Release
from lab.state import PROJECT, Lab
from strongbox.roles.custody import age_identity
from tests.examples import THOROUGH, takes_long
from tests.fake.conftest import forked_run, ready
from tests.lab import server_logs
from tests.lab.tool import traces
from tests.long import selection
from tests.speed import HANGS_S

__all__ = ["ready"]
INVENTORY = "inventories/lab.py"
SITE = "deploys/site.py"
# The topologies of the fixture `cluster`. A test that names none gets KRAFT.
KRAFT, ZOOKEEPER, SIX_HOSTS = "kraft", "zookeeper", "six-hosts"
# The last letter of each one's lab, and its hosts.
_TOPOLOGIES = {
    KRAFT: ("c", "--controllers", "1", "--brokers", "3"),
    ZOOKEEPER: ("i", "--zookeepers", "3", "--brokers", "1"),
    SIX_HOSTS: ("j", "--zookeepers", "3", "--brokers", "3"),
}
#: A scenario sets this variable to its topology, lab and cluster folder, as JSON. Only that
#: topology's tests run then, on the scenario's cluster.
ATTACH = "STRONGBOX_ATTACH"
_ATTACHED = json.loads(os.environ.get(ATTACH, "null"))
_SHARED_FILES = selection.load(PROJECT).shared
# These run last on each shared cluster, in this order, as the last leaves it with other settings.
_LAST_FILES = (
    "test_faults.py", "test_hardening.py", "test_kafka_guards.py", "test_zookeeper_faults.py",
    "test_access.py", "test_rotation.py", "test_rotation_kills.py", "test_site_restarts.py",
)  # fmt: skip
# The groups that have short tests, the slowest first. All others follow.
_SLOWEST = ("cluster", "machine", "disks")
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

    def said(self) -> str:
        # The process shares the file's offset, so reading must not move it.
        file = self.file.fileno()
        return os.pread(file, os.fstat(file).st_size, 0).decode()

    def ended(self) -> bool:
        return self.process.poll() is not None

    def finish(self) -> str:
        """Wait for the process to exit, and return its output."""
        self.process.wait(HANGS_S)
        return self.said()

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
        return kept | {"STRONGBOX_LAB": self.lab.name, "PYINFRA_PROGRESS": "off"} | more

    def run(self, *command: str, **environment: str) -> Result:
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
        ours = arguments[0] == "-m" and arguments[1] in ("pyinfra", "strongbox")
        if not (ours and self.ready and self.busy.acquire(blocking=False)):
            return self.run(sys.executable, *arguments, **environment)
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
            said = pool.map(lambda host: self.ssh(host, script, stdin=stdin), chosen)
            return dict(zip(chosen, said, strict=True))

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
        said = tempfile.TemporaryFile()  # noqa: SIM115 - outlives this call
        command = [sys.executable, "-m", "pyinfra", inventory, deploy, "-y", *options]
        return Running(
            subprocess.Popen(
                command, cwd=self.folder, env=self.environment(**environment),
                stdin=subprocess.DEVNULL, stdout=said, stderr=subprocess.STDOUT,
            ),
            said,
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
            self.load("--topic", topic, "--rate", str(rate), "--messages", "900000",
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
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None, None, None]:
    """Start the slowest groups first, and provision each shared topology once."""
    # pytest itself regroups tests by the parameter of `cluster`, which mixes up the files.
    collected = {item: index for index, item in enumerate(items)}
    yield

    def place(item: pytest.Item) -> tuple[int, ...]:
        hosts, file = _hosts(item.nodeid), item.path.name
        if hosts != "cluster":
            return (_SLOWEST.index(hosts) if hosts in _SLOWEST else len(_SLOWEST),)
        last = _LAST_FILES.index(file) if file in _LAST_FILES else -1
        return 0, [*_TOPOLOGIES].index(_topology(item)), last, collected[item]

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


def on(*topologies: str, long: Iterable[str] = ()) -> pytest.MarkDecorator:
    """Run a test on each of these topologies, and as a long test on those in *long*."""
    marks = dict.fromkeys(topologies, ()) | dict.fromkeys(long, (takes_long,))
    # KRAFT is passed as None, so that it shares the cluster with tests that have no parameter.
    cases = [pytest.param(None if it == KRAFT else it, id=it, marks=marks[it]) for it in marks]
    return pytest.mark.parametrize("cluster", cases, indirect=True)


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
    yield from provisioned(lab_beside(_TOPOLOGIES[topology][0]), ready, *hosts_of(topology))


def hosts_of(topology: str) -> tuple[str, ...]:
    """Return the options of ``python -m lab up`` for a shared topology."""
    return ("--driver", "nspawn", "--corporate", *_TOPOLOGIES[topology][1:])


def lab_beside(kind: str) -> Lab:
    """Return the lab whose name ends in the letter *kind*. Each pytest worker has its own."""
    worker = os.environ.get("PYTEST_XDIST_WORKER", "").removeprefix("gw")
    return Lab(f"{os.environ.get('STRONGBOX_LAB', 'test')[: 7 - len(worker)]}{worker}{kind}")


def provisioned(lab: Lab, ready: subprocess.Popen[str], *options: str) -> Iterator[Cluster]:
    made = Cluster(lab, ready=ready)
    made.up(*options)  # `ready` encrypts the CA keys without scrypt's second of work for each
    result = made.python("-m", "lab", "run", "--no-verify", "--messages", "100", *options)
    assert result.returncode == 0, (result.stdout + result.stderr)[-6000:]
    made.info = json.loads(made.tool("info", "--json"))
    yield made
    made.down()


def lab_with(folder: Path, **settings: Any) -> Path:
    """Write the lab's inventory with further settings to *folder*, and return its path."""
    inventory = folder / "lab.py"  # group_data/lab.py applies to an inventory of this name
    inventory.write_text(_WITH.format(lab=str(PROJECT / INVENTORY), more=settings))
    return inventory


def nothing_lost(report: dict[str, Any]) -> None:
    assert report["sent"] == report["acknowledged"] == report["received"] > 0, report
    assert report["lost"] == report["duplicated"] == report["out_of_order"] == 0, report
    assert report["produce_errors"] == [], report
    assert report["fault"] == "", report


def serves(cluster: Cluster, topic: str = "bulk") -> None:
    result = cluster.run(*cluster.load("--topic", topic, "--messages", "300"))
    nothing_lost(json.loads(result.stdout))


def changed(results: dict[str, Any]) -> dict[str, list[str]]:
    """Return the hosts that each operation changed, from pyinfra's JSON output."""
    return {
        item["name"]: sorted(item["success"])
        for item in results["results"]["operations"]
        if item["success"]
    }


def said(result: Result) -> str:
    """Return the output of a run, which must have failed with exit code 1 and no traceback."""
    output = result.stdout + result.stderr
    assert result.returncode == 1, output[-3000:]
    assert "Traceback" not in output, output[-3000:]
    return output
