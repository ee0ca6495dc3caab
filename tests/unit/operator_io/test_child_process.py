"""Commands end, whatever their children leave behind and whatever their parent passes on."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.ssh.config import ResolvedSshConfig
from strongbox.operator_io import child_process, secret_source
from strongbox.operator_io.git import run_git
from strongbox.operator_io.secret_source import SecretError, run_secret_command
from strongbox.system.package_managers import run_package_tool
from strongbox.workflows import drift
from strongbox.workflows.new.ssh_target import SshTarget
from strongbox.workflows.verify.library_scan import LibraryScanner
from tests.support.execution.daemon import Daemon
from tests.support.execution.speed import HANGS_S

_CALLERS = {
    "secret": ("tool", lambda: run_secret_command(("tool",), "passphrase").decode()),
    "git": ("git", lambda: run_git(Path.cwd(), "status").decode()),
    "ssh -G": ("ssh", lambda: ResolvedSshConfig("none", "localhost")["user"]),
    "survey": ("ssh", lambda: SshTarget("localhost")._run_ssh([], "")),
    "scanner": ("tool", lambda: LibraryScanner(["sh", "-c", "tool >&2; exit 9"]).scan([]).error),
    "host": ("tool", lambda: run_shell("tool", "unread" * 100_000).stdout),
    "packages": ("tool", lambda: run_package_tool("tool")),
}


@pytest.mark.parametrize(("program", "call"), _CALLERS.values(), ids=_CALLERS)
def test_daemon_with_a_commands_pipes_is_neither_awaited_nor_killed(
    tmp_path, monkeypatch, program, call
):
    monkeypatch.setattr(child_process, "_LATE_OUTPUT_S", 0)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with Daemon(tmp_path) as daemon:
        (tmp_path / program).write_text(f"#!/bin/sh\n{daemon.start}; echo user canary\n")
        (tmp_path / program).chmod(0o700)
        assert "canary" in call()
        assert daemon.is_running()


def test_drift_does_not_wait_for_a_daemon_of_its_dry_run(tmp_path, monkeypatch):
    monkeypatch.setattr(drift, "_run_pyinfra_and_exit", lambda it: os.execvp("sh", it))
    with Daemon(tmp_path) as daemon:
        words = ["sh", "-c", f"{daemon.start}; echo plan; exit 3"]
        assert drift._run_pyinfra(words) == (3, "plan\n", "")
        assert daemon.is_running()


def test_secret_from_a_filter_that_outlives_the_command_is_complete(monkeypatch):
    monkeypatch.setattr(child_process, "_LATE_OUTPUT_S", HANGS_S)
    script = "printf can; (while kill -0 $$ 2>&-; do sleep 0.01; done; printf ary) &"
    assert run_secret_command(("sh", "-c", script), "passphrase") == b"canary"


def test_input_and_output_may_be_larger_than_a_pipe():
    result = run_shell("tee /dev/stderr", text := "0123456789" * 300_000)
    assert (result.status, result.stdout == text, result.stderr == text) == (0, True, True)


@pytest.mark.parametrize("script", ["exec sleep 600", "exec sleep 600 >&-"])
def test_command_that_does_not_exit_times_out(monkeypatch, script):
    monkeypatch.setattr(secret_source, "_COMMAND_TIMEOUT", 0.1)
    with pytest.raises(SecretError, match="took longer"):
        run_secret_command(("sh", "-c", script), "passphrase")


_PARENT = """
import os, signal, sys
{}
os.execv(sys.executable, [sys.executable, *sys.argv[1:]])
"""
_STATES = {
    "nohup": "signal.signal(1, signal.SIG_IGN); os.dup2(os.open(os.devnull, os.O_WRONLY), 0)",
    "daemon": "signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals()); os.close(0); "
    "signal.signal(signal.SIGCHLD, signal.SIG_IGN); os.environ.pop('HOME', '')",
}
_BODY = """
import os, signal, sys, time
from strongbox.operator_io import child_process
from strongbox.operator_io.secret_source import run_secret_command
from strongbox.operator_io.unattended_command import run_unattended

child_process._LATE_OUTPUT_S = 0
os.kill(os.getpid(), signal.SIGHUP)
for script in ("exit 3", "kill -HUP $$", "kill -PIPE $$"):
    print(run_unattended(["sh", "-c", script], dict(), 30, stderr=sys.stderr))
print(run_secret_command(("sh", "-ec", "cat; kill -HUP $$; {}; echo secret"), "").decode())
print(repr(sys.stdin.read()))
os.kill(os.getpid(), signal.SIGTERM)
time.sleep(30)
"""
_COMMAND = """
from strongbox.cli.command_group import CliGroup
CliGroup(callback=lambda: exec(open("config.py").read(), {}), invoke_without_command=True)()
"""
_PROGRAMS = {"command": ["-c", _COMMAND], "deploy": ["-m", "pyinfra", "@local", "debug-inventory"]}


@pytest.mark.parametrize("state", _STATES.values(), ids=_STATES)
@pytest.mark.parametrize("words", _PROGRAMS.values(), ids=_PROGRAMS)
def test_only_the_protection_from_hangups_is_inherited(tmp_path, words, state):
    with Daemon(tmp_path) as daemon:
        (tmp_path / "config.py").write_text(_BODY.format(f"exec 2>&-; {daemon.start}"))
        done = subprocess.run(
            [sys.executable, "-c", _PARENT.format(state), *words], cwd=tmp_path,
            capture_output=True, text=True, check=False, timeout=HANGS_S,
        )  # fmt: skip
        assert done.stdout.split() == ["3", "-1", "-13", "secret", "''"], done.stderr
        assert done.returncode == 143 and daemon.is_running()
