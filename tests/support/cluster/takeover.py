"""New brokers take over a cluster that strongbox did not install, while applications run."""

from __future__ import annotations

import base64
import re
import secrets
import signal
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab import network
from lab.dist.__main__ import KAFKA_3, KAFKA_4
from lab.state import GATEWAY, PROJECT
from strongbox.services import unfinished_step
from tests.support.clients.lab_clients import read_no_file
from tests.support.cluster.foreign_clusters import KINDS, Foreign, foreign
from tests.support.cluster.lab_cluster import INVENTORY, Cluster, Result, Running
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.approval import approve_plan
from tests.support.execution.speed import until

ADOPT, MIGRATE = "deploys/adopt.py", "deploys/migrate_to_kraft.py"
BACK = ("--data", "adopt_rollback=True")
_INVENTORY = """\
import runpy
from pathlib import Path
_lab = runpy.run_path({lab!r})
_declared = runpy.run_path({declared!r})
_more = {{name: value for name, value in _declared.items() if name.startswith("kafka_")}}
_more["kafka_archive"] = {archive!r}
brokers = [
    (name, data | _more | {{"kafka_broker_id": 100 + at}})
    for at, (name, data) in enumerate(_lab["brokers"], 1)
]
_hosts = list(_lab["brokers"])
if Path(__file__).with_name("controllers").exists():
    _same = {{
        name: value for name, value in _declared.items() if name.startswith("controller_")
    }} | {{"kafka_archive": {archive!r}}}
    controllers = [(name, data | _same) for name, data in _lab["controllers"]]
    _hosts += controllers
all = ([name for name, _ in _hosts], {{
    name: value for name, value in _declared.items() if name.startswith("access_")
}})
"""


@dataclass
class Taken:
    """An existing cluster (`theirs`), and the new hosts that take it over (`ours`)."""

    ours: Cluster
    theirs: Foreign
    inventory: Path
    #: What `strongbox adopt` printed about the old cluster.
    survey: str = ""

    def run(self, *options: str, deploy: str = ADOPT) -> Result:
        command = ("-m", "pyinfra", str(self.inventory), deploy, *(options or ("-y",)))
        return self.ours.python(*command)

    def start(self, *options: str) -> Running:
        approval = approve_plan(self.run("--dry", *options))
        return self.ours.start(ADOPT, *options, *approval, inventory=str(self.inventory))

    def killed(self, *options: str, when: Callable[[], object]) -> None:
        """Start a run, and kill it once the condition holds."""
        run = self.start(*options)
        until(lambda: when() or run.ended(), "the moment to kill the run")
        run.end(signal.SIGKILL)

    def interrupted(self, *options: str) -> None:
        """Start a run, and kill it once the first broker has restarted."""
        brokers = self.ours.brokers
        before = self.ours.pids(brokers)
        self.killed(*options, when=lambda: self.ours.pids(brokers) != before)

    def java(self, messages: int, how: str) -> None:
        """Send messages with Kafka's Java client, 100 per second."""
        output = self.ours.ssh(
            "kafka1",
            f"kafka-cli producer-perf-test --topic java --num-records {messages} --record-size 100 "
            f"--throughput 100 {how}",
        )
        assert f"{messages} records sent" in output, output

    def count(self, topic: str) -> int:
        ends = self.ours.kafka("get-offsets", "--topic", topic)
        return sum(int(line.rpartition(":")[2]) for line in ends.split())

    def bundle_on_host(self, name: str) -> str:
        """Copy a new client bundle to kafka1, and return the path of its Java properties."""
        folder = self.inventory.parent
        self.strongbox("clients", "issue", "-i", str(self.inventory), name, "--out", str(folder),
                       "--location", f"/tmp/{name}")  # fmt: skip
        packed = subprocess.run(
            ["tar", "-C", folder, "--mode=a+rX", "-c", name], capture_output=True, check=True
        )
        text = base64.b64encode(packed.stdout).decode()
        self.ours.ssh("kafka1", "base64 -d | tar -C /tmp -x", stdin=text)
        return f"/tmp/{name}/client.properties"

    def declare_scram_user(self, name: str) -> None:
        password = self.inventory.with_name("password")
        password.touch(0o600)
        password.write_text(secrets.token_hex(24))
        with self.inventory.with_name("declared.py").open("a") as declared:
            declared.write(
                "kafka_listeners = {'PARTNERS': {'port': 9095, 'auth': 'scram'}}\n"
                f"kafka_users = {{{name!r}: {{'sha512_file': {str(password)!r}}}}}\n"
            )

    def scram_users(self) -> str:
        return self.ours.kafka("configs", "--describe", "--entity-type", "users")

    @contextmanager
    def loses_nothing(self) -> Iterator[None]:
        """Produce and consume in plaintext during the block."""
        done = self.inventory.with_name("done")
        with self.ours.under_load("orders", done, 100, "--replicas", "2") as report:
            yield
        nothing_lost(report)

    def is_reassigning(self) -> bool:
        """Return whether replicas of the topic `bulk` are being added."""
        return "Adding" in self.ours.kafka("topics", "--describe", "--topic", "bulk")

    def with_controllers(self) -> None:
        """Add the lab's controllers to the inventory."""
        self.inventory.with_name("controllers").touch()

    def strongbox(self, *words: str) -> str:
        """Run a strongbox command, and return its standard output."""
        result = self.ours.within(".venv/bin/strongbox", *words)
        assert result.returncode == 0, result.stderr
        print(result.stderr)
        return result.stdout

    def bundle(self, name: str) -> Path:
        """Issue a client bundle, and return the path of its librdkafka properties."""
        folder = self.inventory.parent
        self.strongbox("clients", "issue", "-i", str(self.inventory), name, "--out", str(folder))
        return folder / name / "librdkafka.properties"

    def phase(self, *options: str, deploy: str = ADOPT) -> str:
        result = self.run("-y", *options, deploy=deploy)
        assert result.returncode == 0, (result.stdout + result.stderr)[-6000:]
        print(output := result.stdout + result.stderr)
        return output

    def replicas(self) -> set[int]:
        output = self.ours.kafka("topics", "--describe")
        found = re.findall(r"Replicas: ([\d,]+)\s+Isr: ([\d,]+)", output)
        assert found
        for there, in_sync in found:
            assert {*there.split(",")} == {*in_sync.split(",")}, output
        return {int(id_) for there, _ in found for id_ in there.split(",")}


@contextmanager
def taking_over(name: str, ready: object, tmp_path: Path) -> Iterator[Taken]:
    """Start an old cluster of that kind, and the hosts for a controller and three new brokers.

    With three, the default min.insync.replicas is above the old cluster's.
    """
    made = Cluster(lab_beside("q"), ready=ready)  # type: ignore[arg-type]
    kind = KINDS[name]
    release = KAFKA_3 if kind.has_ensemble else KAFKA_4
    try:
        made.up("--driver", "nspawn", "--controllers", "1", "--brokers", "3", release=release)
        inside = network.inside_with_names(made.lab)
        with foreign(name, tmp_path, GATEWAY, inside) as theirs:
            made.client = tmp_path / "client.properties"
            made.client.write_text(f"bootstrap.servers={theirs.address}\n")
            ask = (".venv/bin/strongbox", "adopt", theirs.address)
            until(lambda: "2 brokers" in made.within(*ask).stderr, "the brokers")
            survey = made.within(*ask)
            assert survey.returncode == 0, survey.stderr
            (tmp_path / "declared.py").write_text(survey.stdout)
            inventory = tmp_path / "lab.py"  # this name selects group_data/lab.py
            inventory.write_text(_INVENTORY.format(
                lab=str(PROJECT / INVENTORY), declared=str(tmp_path / "declared.py"),
                archive=str(PROJECT / ".lab/dist" / release.archive),
            ))  # fmt: skip
            yield Taken(made, theirs, inventory, survey.stderr)
    finally:
        made.down()


def join(taken: Taken) -> None:
    """Run the first phase."""
    taken.declare_scram_user("partner")
    joined = taken.phase()
    assert "all new brokers have joined the old cluster" in joined
    assert "the passwords of partner are not set or changed until" in joined
    read_no_file(taken.ours, taken.bundle("stranger"), 101, 102, 103)
    assert taken.replicas() <= {1, 2}


def move_partitions(taken: Taken) -> None:
    """Run the second phase, which is rolled back once, and the third, which is killed."""
    ours = taken.ours
    assert "the new brokers lead all partitions" in taken.phase()
    assert taken.replicas() == {1, 2, 101, 102, 103}
    taken.phase(*BACK)
    assert "Leader: 10" not in ours.kafka("topics", "--describe")
    taken.java(1000, f"--producer-props bootstrap.servers={taken.theirs.address} client.id=java-1")
    taken.phase()
    overrides = ours.kafka("configs", "--describe", "--entity-type", "topics")
    assert "max.decompressed.message.bytes" not in overrides
    begun = f"cat {unfinished_step.FILE}"
    taken.killed(when=lambda: ours.ssh("kafka1", begun, check=False))
    taken.run("-y")  # finishes that phase
    assert taken.replicas() == {101, 102, 103}


def assert_plaintext_client_is_reported(taken: Taken) -> None:
    refused = failure_output(taken.run("-y"))
    assert "applications must stop using the plaintext ports first" in refused
    assert "rdkafka-10.77.0.1 from 10.77.0.1" in refused
    needed = taken.strongbox("adopt", "--applications", str(taken.inventory))
    assert '"rdkafka-10.77.0.1": {"produces": ["orders"], "consumes": ["orders"]' in needed


def complete_with_tls_clients(taken: Taken, tmp_path: Path) -> None:
    """Run the last phases under load. Each run that restarts servers is killed once."""
    ours, old, declared = taken.ours, taken.theirs, taken.inventory.with_name("declared.py")
    at_once = ("--data", "adopt_quiet_hours=0.01")  # the brokers' time resolution
    final = ("--data", "adopt_finalise=lab")
    ours.client = taken.bundle("shop")
    encrypted = taken.bundle_on_host("java")
    with (
        ours.under_load("orders", tmp_path / "after", 100, admin=False) as after,
        ThreadPoolExecutor(1) as pool,
    ):
        java = pool.submit(taken.java, 30_000, f"--producer.config {encrypted}")
        until(
            lambda: "stop using the plaintext ports"
            not in failure_output(taken.run("-y", *at_once)),
            "the last client to leave the plaintext ports", every_s=5,
        )  # fmt: skip
        if not old.kind.has_ensemble:
            assert "the old ones are no longer voters" in taken.phase(*at_once, *final)
        assert "stop and disable Kafka on the old hosts" in failure_output(
            taken.run("-y", *at_once)
        )
        for name in {*old.processes} - {"zookeeper"}:
            old.end(name)
        taken.interrupted(*at_once)
        assert "inter-broker traffic uses TLS" in taken.phase(*at_once)
        if old.kind.has_ensemble:
            taken.phase(*BACK)
            taken.phase(*at_once)
        refused = failure_output(taken.run("-y", *at_once))
        assert "declare them in access_acls" in refused
        assert "shop: Read, Write topic orders" in refused
        used = taken.strongbox("access", "--used", "-i", str(taken.inventory))
        with declared.open("a") as more:
            more.write(used)
        assert '"shop": {"produces": ["orders"], "consumes": ["orders"], "groups": []' in used
        granted = taken.run("-y", deploy="deploys/access.py")
        assert granted.returncode == 0, granted.stderr
        ours.kafka("acls", "--add", "--allow-principal", "User:old", "--operation", "All",
                   "--topic", "*")  # fmt: skip
        assert "old: All topic *" in failure_output(taken.run("-y", *at_once))
        with ours.approving_nothing():
            kept = failure_output(taken.run("-y", deploy="deploys/access.py"))
        assert "'old': {'may': ['All topic *']}," in kept
        taken.phase(deploy="deploys/access.py")
        assert "adopt_finalise" in failure_output(taken.run("-y", *at_once))
        assert "partner" not in taken.scram_users()
        taken.interrupted(*at_once, *final)
        closed = taken.run("-y", *at_once, *final)
        assert closed.returncode == 0, closed.stderr
        assert ("partner" in taken.scram_users()) is not old.kind.has_ensemble
        java.result()
        assert taken.count("java") == 31_000
        for port, is_open in ((9192, False), (9094, True)):
            assert bool(ours.ssh("kafka1", f"ss -Hltn 'sport = :{port}'")) is is_open
        if old.kind.has_ensemble:
            assert "rollback is no longer possible" in failure_output(taken.run("-y", *BACK))
            taken.with_controllers()
            for _ in range(4):
                taken.phase("--data", "migrate_finalise=lab", deploy=MIGRATE)
            old.end("zookeeper")
            assert "partner" not in taken.scram_users()
            taken.phase(deploy="deploys/site.py")
            assert "partner" in taken.scram_users()
        else:
            output = re.search(r"sudo (kafka-cli features upgrade .*?)\. This", closed.stderr)
            assert output, closed.stderr
            ours.ssh("kafka1", output[1])
            assert "unregister controller 9" in taken.phase(deploy="deploys/site.py")
        text = declared.read_text()
        declared.write_text(f"{text}\ndel kafka_joins\n")
        site = taken.run("-y", deploy="deploys/site.py")
        assert site.returncode == 0 and "nothing changed" in site.stdout + site.stderr, site.stdout
    nothing_lost(after)
