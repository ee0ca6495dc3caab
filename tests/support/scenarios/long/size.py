"""Runs the commands and clients of the size test, and records the costs for bench/size.py."""

import json
import os
import subprocess
import sys
import time
from contextlib import contextmanager
from dataclasses import dataclass

from lab import cgroups, network
from lab.state import PROJECT
from tests.support.scenarios.scenario import Scenario

#: The variable that names a file, to which each command adds a line of JSON.
COSTS = "STRONGBOX_SIZE_COSTS"
_MAX_WIDTH = 500
# A child of pytest would start with pytest's peak memory.
_MEASURE = """
import pathlib, resource, subprocess, sys
code = subprocess.call([sys.executable, *sys.argv[2:]])
used = resource.getrusage(resource.RUSAGE_CHILDREN)
pathlib.Path(sys.argv[1]).write_text(f"{used.ru_utime + used.ru_stime} {used.ru_maxrss / 1024}")
sys.exit(code)
"""


@dataclass
class Stage:
    """The cluster at one size.

    :ivar added: the numbers of the applications that this stage adds.
    """

    cluster: Scenario
    added: range

    @property
    def applications(self):
        return self.added.stop

    def run(self, command, *, max_lines, label=""):
        """Run a strongbox command, which must succeed with a short output. Return that."""
        usage = self.cluster.lab.folder / "usage"
        on_hosts, began = self._read_session_cpu_s(), time.monotonic()
        words = ("-c", _MEASURE, str(usage), "-m", "strongbox", *command.split())
        result = self.cluster.run(sys.executable, *words)
        wall_s, output = time.monotonic() - began, result.stdout + result.stderr
        print(f"$ strongbox {command}\n{output}")
        assert result.returncode == 0
        if file := os.environ.get(COSTS):
            cpu_s, mib = map(float, usage.read_text().split())
            costs = [wall_s, cpu_s, self._read_session_cpu_s() - on_hosts, mib]
            with open(file, "a") as out:  # noqa: PTH123
                print(
                    json.dumps([label or command.removesuffix(" -y"), self.applications, costs]),
                    file=out,
                )
        # The number of progress reports depends on the machine's speed.
        lines = [line for line in output.splitlines() if "waiting" not in line]
        assert len(lines) <= max_lines
        assert max(map(len, lines)) <= _MAX_WIDTH
        return output

    def _read_session_cpu_s(self):
        """Return the CPU time of all SSH sessions on the hosts."""
        return sum(
            int(file.read_text().split()[1]) / 1e6
            for root in cgroups.hierarchies()
            for host in self.cluster.hosts
            for unit in ("ssh.service", "user.slice")
            for file in (root / self.cluster.lab.machine(host)).glob(f"**/{unit}/cpu.stat")
        )

    def _start_clients(self, command, *numbers):
        cluster = self.cluster
        admin = str(cluster.lab.clients / "admin/librdkafka.properties")
        return subprocess.Popen(
            [*network.inside_with_names(cluster.lab), sys.executable, "-m",
             "tests.support.scenarios.long.size_clients", command, cluster.folder,
             *map(str, numbers)],
            cwd=PROJECT, env=cluster.environment(ADMIN_PROPERTIES=admin), text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
        )  # fmt: skip

    def run_clients(self, command, *numbers):
        """Run a function of size_clients.py."""
        with self._start_clients(command, *numbers) as process:
            process.communicate()
        assert process.returncode == 0

    @contextmanager
    def busy(self):
        """Send messages, of which none may be lost, and create and delete topics."""
        with self.cluster.loses_nothing(rate=4), self._start_clients("churn") as churn:
            assert churn.stdout.readline() == "replaced\n"
            try:
                yield
            finally:
                churn.communicate()
        assert churn.returncode == 0
