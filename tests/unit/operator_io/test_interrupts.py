"""A closed terminal ends a command only after its cleanup, and not at all under nohup."""

import subprocess
import sys

import pytest

_PROGRAM = """
import os, signal
from strongbox.operator_io import interrupts

def hang_up():
    os.kill(os.getpid(), signal.SIGHUP)

def clean_up():
    hang_up()  # from the shell, after the terminal's own
    print("cleaned")

signal.signal(signal.SIGHUP, signal.{before})
"""
_DEPLOY = "interrupts.exit_on_interrupt(clean_up); hang_up(); clean_up()"
_COMMAND = "with interrupts.unwind_on_interrupt():\n try: hang_up()\n finally: clean_up()"


@pytest.mark.parametrize("body", [_DEPLOY, _COMMAND], ids=["deploy", "command"])
@pytest.mark.parametrize(("before", "code"), [("SIG_DFL", 129), ("SIG_IGN", 0)])
def test_hangup_runs_the_cleanup_unless_it_is_ignored(body, before, code):
    program = _PROGRAM.format(before=before) + body
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert (done.returncode, done.stdout) == (code, b"cleaned\n"), done.stderr
