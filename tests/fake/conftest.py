"""Runs the real pyinfra CLI against recorded hosts.

A recorded host (``@fake/NAME``) has no connection. It replies to each command from its
``fake_responses``, whose keys are matched against the command's text.
"""

import json
import os
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import Any

import pytest

from tests.support.execution.approval import run_approving

PROJECT = Path(__file__).resolve().parents[2]


@dataclass
class Inventory:
    """A valid inventory of recorded hosts, which a test then changes or breaks."""

    archive: Path
    groups: dict[str, list[tuple[str, dict[str, Any]]]] = field(default_factory=dict)
    all: dict[str, Any] = field(default_factory=dict)

    def data(self, name):
        for members in self.groups.values():
            for host, data in members:
                if host == f"@fake/{name}":
                    return data
        raise KeyError(name)

    def everywhere(self, **settings):
        """Put the settings into every host's data, which overrides group_data."""
        for members in self.groups.values():
            for _, data in members:
                data.update(settings)

    def over_ssh(self):
        """Replace all recorded hosts with SSH hosts whose port refuses connections."""
        for members in self.groups.values():
            members[:] = [
                (host.removeprefix("@fake/"), data | {"ssh_hostname": "127.0.0.1", "ssh_port": 1})
                for host, data in members
            ]

    def move(self, name, **settings):
        """Replace one recorded host with an SSH host that has these additional settings."""
        for members in self.groups.values():
            members[:] = [
                (name, data | settings) if host == f"@fake/{name}" else (host, data)
                for host, data in members
            ]

    def write(self, folder):
        everything = sorted({host for members in self.groups.values() for host, _ in members})
        lines = [f"{name} = {members!r}" for name, members in self.groups.items()]
        lines.append(f"all = ({everything!r}, {self.all!r})")
        path = folder / "cluster.py"
        path.write_text("\n".join(lines) + "\n")
        return path


@pytest.fixture
def inventory(tmp_path):
    archive = tmp_path / "kafka.tgz"
    archive.write_bytes(b"not unpacked by these tests")
    made = Inventory(archive)
    made.all = {
        "common_cluster": "fake",
        "volumes_unencrypted": True,
        "tls_ca_dir": str(tmp_path / "ca"),
        "fake_delay": 0.0,
        "fake_delay_jitter": 0.0,
    }
    for group, prefix, identifier in (
        ("zookeepers", "zk", "zookeeper_id"),
        ("brokers", "kafka", "kafka_broker_id"),
    ):
        role = identifier.split("_")[0]
        made.groups[group] = [
            (
                f"@fake/{prefix}{number}",
                {
                    identifier: number,
                    "common_hostname": f"{prefix}{number}.fake.test",
                    "common_addresses": [f"10.0.{len(prefix)}.{number}"],
                    f"{role}_archive": str(archive),
                    f"{role}_archive_sha512": "0" * 128,
                },
            )
            for number in (1, 2, 3)
        ]
    return made


def _environment():
    # PYTHONUNBUFFERED would hide output that is lost because it is not flushed at exit.
    own = ("PYINFRA_", "AWS_", "PYTHONUNBUFFERED")
    kept = {key: value for key, value in os.environ.items() if not key.startswith(own)}
    return kept | {"PYINFRA_PROGRESS": "off"}


@pytest.fixture(scope="session")
def ready():
    """The fork server that starts each run: see tests/support/recorded/ready.py."""
    with subprocess.Popen(
        [sys.executable, "-m", "tests.support.recorded.ready"], cwd=PROJECT, env=_environment(),
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    ) as process:  # fmt: skip
        yield process


@cache
def _link_cluster_folder(parent):
    """Return a cluster folder with the clone's configuration, deploys and common settings.

    In the clone itself, every run would also query Git and read the example inventories' settings.
    """
    folder = parent / "linked-clone"
    (folder / "group_data").mkdir(parents=True)
    settings = (f"group_data/{group}.py" for group in ("all", "brokers", "zookeepers"))
    for name in ("config.py", "deploys", "tests", *settings):
        (folder / name).symlink_to(PROJECT / name)
    return folder


@pytest.fixture
def pyinfra(tmp_path, tmp_path_factory, ready):
    """Runs pyinfra. With ``approve=True``, a run that stops for a token is repeated with it."""

    def run(inventory, *arguments, approve=False, **options):
        once = partial(run_once, inventory, **options)
        return run_approving(once, *arguments) if approve else once(*arguments)

    def run_once(
        inventory,
        *arguments,
        cwd=None,
        before=("-m", "pyinfra"),
        variables=None,
        answer="",
        forked=True,
    ):
        words = [str(inventory.write(tmp_path)), *arguments]
        if forked:
            command = before[1:] if before[0] == "-m" else before
            cwd = cwd or _link_cluster_folder(tmp_path_factory.getbasetemp())
            return forked_run(ready, tmp_path, [*command, *words], variables, answer, cwd)
        return subprocess.run(
            [sys.executable, *before, *words],
            cwd=cwd or PROJECT,
            env=_environment() | (variables or {}),
            capture_output=True,
            text=True,
            input=answer,
            check=False,
        )

    return run


class ForkedProcess:
    """A command that runs in a fork of the `ready` process. Wait for it before starting another.

    :param files: the paths of its stdin, stdout and stderr, which are open once this returns.
    """

    def __init__(self, ready, words, files, variables=None, cwd=PROJECT):
        run = {"files": files, "words": words, "variables": variables or {}, "cwd": cwd}
        print(json.dumps(run, default=str), file=ready.stdin, flush=True)
        self.ready, self.pid, self.returncode = ready, int(ready.stdout.readline()), None

    def wait(self, _timeout=None):
        if self.returncode is None:
            self.returncode = int(self.ready.stdout.readline())
        return self.returncode

    def send_signal(self, number):
        if self.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)


def fork_on_terminal(ready, words, terminal, **options):
    """Start a command for `converse`, with the options of `ForkedProcess`."""
    return ForkedProcess(ready, words, [os.ttyname(terminal)] * 3, **options)


def forked_run(ready, folder, words, variables=None, answer="", cwd=PROJECT, shown=None):
    """Run a command in a fork of the `ready` process, and return a `CompletedProcess`.

    :param folder: where the files for stdin, stdout and stderr are created.
    :param words: ``pyinfra``, ``strongbox``, or ``-c`` and Python code; and the arguments.
    :param answer: the text on stdin.
    :param shown: the path of a terminal or pipe that gets the output instead of those files.
    """
    files = [folder / name for name in ("stdin", "stdout", "stderr")]
    for path, text in zip(files, (answer, "", ""), strict=True):
        path.write_text(text)
    used = [files[0], shown, shown] if shown else files
    code = ForkedProcess(ready, words, used, variables, cwd).wait()
    return subprocess.CompletedProcess(words, code, *(path.read_text() for path in files[1:]))


def ended(result, code, *messages):
    """Assert the exit code, no traceback, and each text of *messages*; return stdout and stderr."""
    output = result.stdout + result.stderr
    assert result.returncode == code, output
    assert "Traceback" not in output
    for text in messages:
        assert text in output, output
    return output
