"""Ctrl-C exits with 130 and SIGTERM with 143, wherever they arrive."""

import os
import select
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.fake.conftest import PROJECT, ended, forked_run
from tests.support.execution.speed import until

pytestmark = pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])


def sending(number, to="os.getpid()"):
    return f"import os, time\nos.kill({to}, {number:d})\ntime.sleep(60)\n"


def interrupt_at(prompt, number, folder, *words):
    with subprocess.Popen(
        [sys.executable, *words], cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as process:  # fmt: skip
        output = b""
        while prompt not in output:
            output += (more := process.stdout.read1())
            assert more, output
        # Python handles no signal between printing a prompt and starting to read.
        until(lambda: ") S " in Path(f"/proc/{process.pid}/stat").read_text(), "the prompt")
        process.send_signal(number)
        process.stdout.read()  # stdin stays open, as its end would answer the prompt
    return process.returncode


def test_run_is_interrupted_while_config_py_imports_strongbox(number, tmp_path):
    (tmp_path / "config.py").write_text("import strongbox\ninput('importing')")
    words = ("-m", "pyinfra", "@fake/a", "exec", "--", "true")
    assert interrupt_at(b"importing", number, tmp_path, *words) == 128 + number


def test_project_with_entry_points_is_interrupted_at_pyinfras_prompt(number, tmp_path):
    (tmp_path / "own.py").write_text(
        "import strongbox.entry_points\nfrom pyinfra.operations import server\nserver.shell('true')"
    )
    words = ("-m", "pyinfra", "@fake/a", "own.py")
    assert interrupt_at(b"Press enter", number, tmp_path, *words) == 128 + number


def test_command_is_interrupted_at_a_prompt(number, tmp_path):
    code = "import click; from strongbox.cli import main\n"
    code += "main.command('ask')(lambda: click.confirm('Accept?')); main()"
    assert interrupt_at(b"[y/N]: ", number, tmp_path, "-c", code, "ask") == 128 + number


@pytest.mark.parametrize("command", ["ports", "ca init", "status", "prove", "run site"])
def test_command_is_interrupted_while_it_works(number, command, ready, tmp_path):
    (tmp_path / "hosts.py").write_text(sending(number))
    words = ["strongbox", *command.split(), "-i", tmp_path / "hosts.py"]
    ended(forked_run(ready, tmp_path, words), 128 + number)


def test_interrupted_drift_ends_its_dry_run(number, inventory, ready, tmp_path):
    os.mkfifo(tmp_path / "alive")
    alive = os.open(tmp_path / "alive", os.O_RDONLY | os.O_NONBLOCK)
    deploy = tmp_path / "own.py"
    deploy.write_text(
        "from pyinfra import host\nif host.name == '@fake/zk1':\n"
        f"    held = open('{tmp_path}/alive', 'w'); exec({sending(number, 'os.getppid()')!r})"
    )
    words = ["strongbox", "drift", inventory.write(tmp_path), deploy]
    ended(forked_run(ready, tmp_path, words, cwd=PROJECT), 128 + number)
    assert select.select([alive], [], [], 0)[0]  # it has no writer left
    os.close(alive)


def test_interrupted_project_still_removes_its_temporary_files(number, tmp_path):
    (tmp_path / "config.py").write_text(
        "import strongbox, tempfile\n"
        "keys = tempfile.TemporaryDirectory(prefix='keys', dir='.')\ninput('decrypted')"
    )
    words = ("-m", "pyinfra", "@fake/a", "exec", "--", "true")
    assert interrupt_at(b"decrypted", number, tmp_path, *words) == 128 + number
    assert not [*tmp_path.glob("keys*")]
