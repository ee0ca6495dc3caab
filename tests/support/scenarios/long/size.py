"""Runs the commands and clients of the size test."""

import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass

from lab import network
from lab.state import PROJECT
from tests.support.scenarios.scenario import Scenario

_MAX_WIDTH = 500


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

    def run(self, command, *, max_lines):
        """Run a strongbox command, which must succeed with a short output. Return that."""
        result = self.cluster.run(sys.executable, "-m", "strongbox", *command.split())
        output = result.stdout + result.stderr
        print(f"$ strongbox {command}\n{output}")
        assert result.returncode == 0
        # The number of progress reports depends on the machine's speed.
        lines = [line for line in output.splitlines() if "waiting" not in line]
        assert len(lines) <= max_lines
        assert max(map(len, lines)) <= _MAX_WIDTH
        return output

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
