"""A run says which host it is waiting for, and why."""

import os
import pty
import re
import threading
from functools import partial

import pytest

from tests.fake.conftest import ended, forked_run
from tests.support.recorded.output import _read

# kafka2's command blocks until the file that $SEEN names reports that the run waits for it.
STUCK = """
import os
import time
from pathlib import Path
import gevent
from pyinfra import host, state
from pyinfra.api.operation import operation
from pyinfra.facts.server import Command
from strongbox.services.lifecycle import poll_until_no_problem
from strongbox.services.systemd_commands import wait_for_keystore_reload_command
from strongbox.services.systemd_commands import start_unit_commands
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.runtime import wait_reporter

wait_reporter.FIRST_S, wait_reporter.WORK_S = 0, 3600

def is_silent():
    return b"kafka2: waiting" not in Path(os.environ["SEEN"]).read_bytes()

def stuck(command, *arguments, run=host.connector.run_shell_command, **options):
    if "STUCK" in str(command):  # other calls can be slow too, on a busy machine
        wait_reporter.WORK_S = 0.5
    ends = time.monotonic() + 30
    while "STUCK" in str(command) and is_silent() and time.monotonic() < ends:
        gevent.sleep(0.1)
    wait_reporter.WORK_S = 3600
    return run(command, *arguments, **options)

@operation()
def step():
    yield from {commands}

connect_and_lock_hosts()
if host.name == "@fake/kafka2":
    host.connector.run_shell_command = stuck
    {planning}
    step(name="Slow")
"""


def deploy(folder, commands="()", planning=""):
    (folder / "deploy.py").write_text(STUCK.format(commands=commands, planning=planning))
    return str(folder / "deploy.py")


@pytest.mark.parametrize(
    ("code", "progress", "condition"),
    [
        (
            {"commands": "[wait_for_keystore_reload_command('kafka', 'STUCK', 60)]"},
            "off",
            "kafka to load the new certificates",
        ),
        (
            {"commands": "[*start_unit_commands('STUCK', 'start', 'true', 60, '')][1:]"},
            "off",
            "STUCK to become ready",
        ),
        (
            {"planning": "poll_until_no_problem(is_silent, 30)"},
            "off",
            "the other nodes to be in sync",
        ),
        ({"commands": "['STUCK']"}, "on", "the step 'Slow' to finish"),
        ({"planning": "host.get_fact(Command, 'STUCK')"}, "on", "the host to answer"),
    ],
)
def test_a_wait_names_the_host_and_the_condition(
    inventory, pyinfra, tmp_path, code, progress, condition
):
    variables = {"SEEN": str(tmp_path / "stderr"), "PYINFRA_PROGRESS": progress}
    output = ended(pyinfra(inventory, deploy(tmp_path, **code), "-y", variables=variables), 0)
    assert len(re.findall(rf"^@fake/kafka2: waiting for {condition} \(", output, re.M)) == 1, output


def test_a_terminal_shows_the_wait_in_its_progress_line(inventory, ready, tmp_path):
    ours, theirs = pty.openpty()
    seen = tmp_path / "seen"
    seen.touch()

    def listen():
        with seen.open("wb", buffering=0) as file:
            for data in iter(partial(_read, ours), b""):
                file.write(data)

    listening = threading.Thread(target=listen, daemon=True)
    listening.start()
    path = deploy(tmp_path, "[wait_for_keystore_reload_command('kafka', 'STUCK', 60)]")
    words = ["pyinfra", str(inventory.write(tmp_path)), path, "-y"]
    variables = {"SEEN": str(seen), "PYINFRA_PROGRESS": "on"}
    forked_run(ready, tmp_path, words, variables, shown=os.ttyname(theirs))
    os.close(theirs)
    listening.join()
    os.close(ours)
    assert b"step 1 of 1: @fake/kafka2: waiting for kafka to load" in seen.read_bytes()


# As a deploy, because importing `waits` patches the whole process for gevent.
STAGGERED = """
from types import SimpleNamespace
from pyinfra import host
from strongbox.engine.wait_status import ActiveWait
from strongbox.runtime import wait_reporter

if host.name == "@fake/kafka1":
    before, reporter = (wait_reporter.WAITS, wait_reporter.time), wait_reporter.WaitTracker()
    wait_reporter.WAITS = [ActiveWait(f"k{second}", "Kafka", began=second) for second in range(6)]
    for second in range(20):
        wait_reporter.time = SimpleNamespace(monotonic=lambda at=second: at)
        for line in wait_reporter.format_waits(reporter.take_waits_to_report(with_work=False)):
            print(line)
    wait_reporter.WAITS, wait_reporter.time = before
"""


def test_hosts_that_start_waiting_in_quick_succession_share_one_progress_line(
    inventory, pyinfra, tmp_path
):
    (tmp_path / "deploy.py").write_text(STAGGERED)
    output = ended(pyinfra(inventory, str(tmp_path / "deploy.py"), "-y"), 0)
    assert re.findall(r"(?m)^(.*): waiting for Kafka", output) == ["k0", "k1..5"]


def test_local_command_does_not_time_out_because_of_an_earlier_pause(inventory, pyinfra, tmp_path):
    (deploy := tmp_path / "pause.py").write_text("""
import subprocess
from gevent.monkey import get_original

process = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
get_original("time", "sleep")(6)
print(process.communicate(b"echoed", timeout=5))
""")
    result = pyinfra(inventory, str(deploy), "--dry", "--limit", "@fake/kafka1")
    assert "b'echoed'" in result.stdout + result.stderr, result.stderr
