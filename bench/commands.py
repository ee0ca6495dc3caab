"""Times every command and deploy that can be repeated, at two sizes, and prints a Markdown table.

    python -m bench.commands [--against CHECKOUT] [--rounds 3] [--only PATTERN] [--driver uml]

Commands run on one of three clusters. The large size has ten times the declarations.

    offline   50 or 500 hosts that are never contacted; 500 or 5,000 topics
    recorded  6 or 60 new hosts that pyinfra simulates; 50 or 500 topics
    lab       6 hosts at both sizes, as 60 do not fit on one machine; 50 or 500 topics

Each topic has four ACLs. Deploys run as `strongbox run` and as plain `pyinfra`. Left out are those
that change a cluster once, such as a migration, and those that need AWS, Connect or a key service.

--against names another checkout with its .venv. The two take turns, except on a lab: each builds
its own, one after the other. Figures are medians, after one round that fills the caches.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import re
import statistics
import subprocess
import tarfile
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from bench.figures import table
from bench.own_lab import say
from lab import cgroups
from lab.state import INVENTORY, NSPAWN, PROJECT, UML, Lab, environment

_OFFLINE, _RECORDED, _LAB = "offline", "recorded", "lab"
_SMALL, _LARGE = 1, 10
_HOSTS = {_OFFLINE: 50, _RECORDED: 6}
_TOPICS = {_OFFLINE: 500, _RECORDED: 50, _LAB: 50}
_LAB_NAME = os.environ.get("STRONGBOX_LAB", "commands")
_NEW_HOST_REPLIES = {"python3 -I": "new", "dpkg-query": "--end--", "getent passwd": "--end--"}
_RENEW_ALL = "rotate-certs -y --data rotate=leaf --data rotate_again_after_minutes=0"


def _both_forms(*deploys: str) -> Iterator[str]:
    for deploy in deploys:
        name, _, options = deploy.partition(" ")
        yield f"strongbox run {deploy}"
        yield f"pyinfra {INVENTORY} deploys/{name.replace('-', '_')}.py {options}".strip()


def _strongbox(*commands: str) -> Iterator[str]:
    return (f"strongbox {command}" for command in commands)


_COMMANDS = {
    _OFFLINE: [
        *_strongbox(
            "--help", "help", "commands", "settings", "checks", "refusals", "completion bash",
            "ports", "readiness", "ca show", "ca request", "custody show", "metrics",
            "clients issue applicationN", "clients renew --all", "clients list",
        ),
    ],
    _RECORDED: [*_both_forms("site --dry")],
    _LAB: [
        *_both_forms(
            "site --dry", "site -y", "access -y", "verify", "unlock -y", "try-keys -y",
            "move-partitions --dry", "patch-hosts --dry", "rotate-certs -y", _RENEW_ALL,
        ),
        *_strongbox(
            "status", "drift", "certs", "access", "audit --changes", "audit check", "evidence",
        ),
    ],
}  # fmt: skip
_HEADS = (
    "Command", "Cluster", "Wall, s", "CPU, s", "Lab's CPU, s", "Memory, MiB",
    "Large/small: CPU", "Large/small: memory", "This/other: wall", "This/other: CPU",
)  # fmt: skip


class Cost(NamedTuple):
    """What one run took. The lab's CPU time includes that of its idle servers."""

    wall_s: float
    cpu_s: float
    lab_cpu_s: float
    mib: float
    exit_code: float


def _declare_hosts(count: int, archive: Path) -> str:
    """Return an inventory of three ZooKeeper servers and brokers, which pyinfra simulates."""
    groups: dict[str, list[object]] = {"zookeepers": [], "brokers": []}
    digest = hashlib.sha512(archive.read_bytes()).hexdigest()
    for number in range(1, count + 1):
        is_broker = number > 3
        service = "kafka" if is_broker else "zookeeper"
        data = {
            "kafka_broker_id" if is_broker else "zookeeper_id": number,
            f"{service}_archive": str(archive),
            f"{service}_archive_sha512": digest,
            "common_hostname": f"{service}{number}.example.com",
            "common_addresses": [f"10.0.{number // 250}.{number % 250 + 1}"],
            "volumes_unencrypted": True,
            "metrics_port": 9100,
            "fake_responses": _NEW_HOST_REPLIES,
            "fake_delay": 0.0,
            "fake_delay_jitter": 0.0,
        }
        groups["brokers" if is_broker else "zookeepers"].append((f"@fake/{service}{number}", data))
    return "".join(f"{group} = {hosts!r}\n" for group, hosts in groups.items())


def _declare_topics(count: int) -> str:
    """Return the settings for topics, of which each application writes ten and reads ten."""
    names = [f"topic{number}" for number in range(count)]
    topics = {name: {"partitions": 1, "retention.ms": 86_400_000} for name in names}
    acls = {
        f"application{at // 10}": {"produces": names[at : at + 10], "consumes": names[at::-1][:10]}
        for at in range(0, count, 10)
    }
    return f"access_topics = {topics!r}\naccess_acls = {acls!r}\n"


@dataclass(frozen=True)
class Folder:
    """A cluster folder that runs the code of one checkout."""

    path: Path
    checkout: Path
    cluster: str
    size: int

    def create(self) -> None:
        for name in ("group_data", "inventories"):
            (self.path / name).mkdir(parents=True)
        for name in ("config.py", "deploys"):
            (self.path / name).symlink_to(self.checkout / name)
        settings = (self.checkout / "group_data/all.py").read_text()
        settings += _declare_topics(_TOPICS[self.cluster] * self.size)
        if self.cluster == _LAB:
            for name in (INVENTORY, "group_data/lab.py"):
                (self.path / name).write_text((self.checkout / name).read_text())
        else:
            with tarfile.open(archive := self.path / "kafka_2.13-3.9.2.tgz", "w:gz") as tar:
                tar.addfile(tarfile.TarInfo("kafka/libs/kafka_2.13-3.9.2.jar"))
            hosts = _declare_hosts(_HOSTS[self.cluster] * self.size, archive)
            (self.path / INVENTORY).write_text(hosts)
            (self.path / "passphrase").touch(0o600)
            (self.path / "passphrase").write_text(os.urandom(16).hex())
            settings += "common_cluster = 'bench'\ntls_passphrase_file = 'passphrase'\n"
        (self.path / "group_data/all.py").write_text(settings)
        first = "strongbox run access -y" if self.cluster == _LAB else "strongbox ca init"
        if self.measure(first).exit_code:
            raise SystemExit(f"{self.checkout}: `{first}` failed")

    def measure(self, command: str) -> Cost:
        program, *arguments = command.split()
        with tempfile.TemporaryFile("w+") as output:
            lab_cpu_s, began = self._read_lab_cpu_s(), time.monotonic()
            process = subprocess.Popen(
                [self.checkout / ".venv/bin" / program, *arguments],
                cwd=self.path, env=_make_environment(self.checkout),
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )  # fmt: skip
            _, status, used = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
            cost = Cost(
                time.monotonic() - began,
                used.ru_utime + used.ru_stime,
                self._read_lab_cpu_s() - lab_cpu_s,
                used.ru_maxrss / 1024,
                process.returncode,
            )
            figures = " ".join(f"{name}={value:.2f}" for name, value in cost._asdict().items())
            say(f"{self.checkout.name}, {self.cluster} {self.size}, {command}: {figures}")
            if cost.exit_code:
                output.seek(0)
                say(output.read()[-1000:])
        return cost

    def _read_lab_cpu_s(self) -> float:
        if self.cluster != _LAB:
            return 0
        pattern = f"*-{Lab(_LAB_NAME, (self.checkout / '.lab').resolve()).namespace}/cpu.stat"
        files = (file for root in cgroups.hierarchies() for file in root.glob(pattern))
        return sum(int(file.read_text().split()[1]) for file in files) / 1e6


def _make_environment(checkout: Path) -> dict[str, str]:
    return environment() | {
        "STRONGBOX_LAB": _LAB_NAME,
        "PYTHONPATH": str(checkout),  # for the package `lab`
        "PYTHONDONTWRITEBYTECODE": "",  # an installed package has bytecode
    }


def _run_lab(checkout: Path, *arguments: str) -> None:
    command = [str(checkout / ".venv/bin/python"), "-m", "lab", *arguments]
    subprocess.run(command, cwd=checkout, env=_make_environment(checkout), stdout=2, check=True)


class Benchmark:
    """Collects the cost of each run, by cluster and command, and then by checkout and size."""

    def __init__(self, asked: argparse.Namespace, scratch: Path) -> None:
        self._asked, self._scratch = asked, scratch
        self._costs: dict[tuple[str, str], dict[tuple[Path, int], list[Cost]]] = defaultdict(dict)

    def measure_cluster(self, cluster: str) -> None:
        checkouts = [*filter(None, [self._asked.against]), PROJECT]
        if cluster != _LAB:
            self._take_turns(cluster, checkouts, _SMALL)
            self._take_turns(cluster, [PROJECT], _LARGE)
        elif self._select(_LAB, _SMALL):
            for checkout in checkouts:
                self._measure_lab(checkout)

    def _measure_lab(self, checkout: Path) -> None:
        try:
            _run_lab(checkout, "run", "--driver", self._asked.driver, "--no-verify")
            self._take_turns(_LAB, [checkout], _SMALL)
            if checkout == PROJECT:
                self._take_turns(_LAB, [checkout], _LARGE)
        finally:
            _run_lab(checkout, "down")

    def _select(self, cluster: str, size: int) -> list[str]:
        label = f"{cluster} {'small' if size == _SMALL else 'large'}"
        return [it for it in _COMMANDS[cluster] if re.search(self._asked.only, f"{label} {it}")]

    def _take_turns(self, cluster: str, checkouts: Sequence[Path], size: int) -> None:
        if not (commands := self._select(cluster, size)):
            return
        folders = [
            Folder(Path(tempfile.mkdtemp(dir=self._scratch)), it, cluster, size) for it in checkouts
        ]
        for folder in folders:
            folder.create()
        for command in commands:
            rounds = [
                [it.measure(command.replace("applicationN", f"application{n}")) for it in folders]
                for n in range(self._asked.rounds + 1)
            ]
            for checkout, costs in zip(checkouts, zip(*rounds, strict=True), strict=True):
                self._costs[cluster, command][checkout, size] = list(costs[1:] or costs)

    def format_table(self) -> str:
        return table(_HEADS, (self._format_row(*key) for key in self._costs))

    def _format_row(self, cluster: str, command: str) -> list[str]:
        runs = self._costs[cluster, command]
        medians = {
            key: Cost(*map(statistics.median, zip(*costs, strict=True)))
            for key, costs in runs.items()
        }
        large, other = medians.get((PROJECT, _LARGE)), medians.get((self._asked.against, _SMALL))
        own = medians.get((PROJECT, _SMALL)) or medians[PROJECT, _LARGE]
        codes = sorted({cost.exit_code for costs in runs.values() for cost in costs} - {0})
        return [
            f"`{command.replace(INVENTORY, 'INVENTORY')}`"
            + "".join(f", exit {it}" for it in codes),
            cluster,
            f"{own.wall_s:.1f}",
            f"{own.cpu_s:.1f}",
            f"{own.lab_cpu_s:.1f}" if cluster == _LAB else "",
            f"{own.mib:.0f}",
            f"{_sum_cpu_s(large) / _sum_cpu_s(own):.1f}" if large else "",
            f"{large.mib / own.mib:.1f}" if large else "",
            f"{own.wall_s / other.wall_s:.2f}" if other else "",
            f"{_sum_cpu_s(own) / _sum_cpu_s(other):.2f}" if other else "",
        ]


def _sum_cpu_s(cost: Cost) -> float:
    return cost.cpu_s + cost.lab_cpu_s


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--against", type=lambda path: Path(path).resolve(), metavar="CHECKOUT")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--only", default="", metavar="PATTERN", help="searched in 'lab small strongbox status'"
    )
    parser.add_argument("--driver", choices=(NSPAWN, UML), default=NSPAWN, help="uml has LUKS")
    with tempfile.TemporaryDirectory() as scratch:
        benchmark = Benchmark(parser.parse_args(), Path(scratch))
        for cluster in _COMMANDS:
            benchmark.measure_cluster(cluster)
    print(benchmark.format_table())


if __name__ == "__main__":
    main()
