"""Processes are ended only when they are the ones that were started."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from lab import processes
from tests.support.execution.speed import HANGS_S


@pytest.fixture
def sleeper():
    process = subprocess.Popen(["sleep", "1000"])
    yield process
    process.kill()
    process.wait(HANGS_S)


def test_a_running_process_is_recognised(tmp_path, sleeper):
    file = tmp_path / "pid"
    assert processes.recorded(file) is None
    processes.record(file, sleeper.pid)
    assert processes.recorded(file) == sleeper.pid


def test_a_recorded_process_is_ended(tmp_path, sleeper):
    processes.record(tmp_path / "pid", sleeper.pid)
    processes.end_recorded(tmp_path / "pid", 10)
    assert sleeper.wait(HANGS_S) == -signal.SIGTERM
    assert processes.recorded(tmp_path / "pid") is None


def test_process_that_ignores_sigterm_is_killed(tmp_path):
    stubborn = subprocess.Popen(
        ["sh", "-c", "trap '' TERM; echo ready; read _"],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
    )  # fmt: skip
    assert stubborn.stdout.readline() == b"ready\n"
    processes.record(tmp_path / "pid", stubborn.pid)
    processes.end_recorded(tmp_path / "pid", 0.1)
    assert stubborn.wait(HANGS_S) == -signal.SIGKILL
    stubborn.communicate()


@pytest.mark.parametrize(
    ("field", "other"),
    [(1, "1"), (2, "00000000-0000-4000-8000-000000000000")],
    ids=["started at another time", "after another boot"],
)
def test_reused_pid_is_not_signalled(tmp_path, sleeper, field, other):
    file = tmp_path / "pid"
    processes.record(file, sleeper.pid)
    words = file.read_text().split()
    words[field] = other
    file.write_text(" ".join(words))
    assert processes.recorded(file) is None
    processes.end_recorded(file, 0)
    assert sleeper.poll() is None


@pytest.mark.parametrize("text", ["", "12", "12 None", "1 2 3 4", "garbage", "x y z"])
def test_malformed_pid_file_means_no_process(tmp_path, text):
    (tmp_path / "pid").write_text(text)
    assert processes.recorded(tmp_path / "pid") is None


def test_process_that_exited_before_it_was_recorded_is_not_running(tmp_path, sleeper):
    sleeper.kill()
    sleeper.wait(HANGS_S)
    processes.record(tmp_path / "pid", sleeper.pid)
    assert processes.recorded(tmp_path / "pid") is None


def test_zombie_process_is_not_running(tmp_path, sleeper):
    file = tmp_path / "pid"
    processes.record(file, sleeper.pid)
    assert not processes.ended(file, 0)
    assert processes.ended(file, 10, signal.SIGTERM)
    assert Path(f"/proc/{sleeper.pid}").exists()
    assert processes.recorded(file) is None


def test_start_time_is_parsed_for_a_process_name_with_brackets_and_spaces(tmp_path):
    script = tmp_path / "a) S 1 (b"
    script.write_text("#!/bin/sh\necho; read _\n")
    script.chmod(0o700)
    with subprocess.Popen([str(script)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as odd:
        odd.stdout.readline()
        assert ") S 1 (" in Path(f"/proc/{odd.pid}/stat").read_text()
        mine, its = processes.start_time(os.getpid()), processes.start_time(odd.pid)
        assert its >= mine
        odd.communicate(b"\n")


def test_there_is_no_start_time_without_a_process(sleeper):
    sleeper.kill()
    sleeper.wait(HANGS_S)
    assert processes.start_time(sleeper.pid) is None


def test_ordinary_child_process_is_not_taken_for_a_namespaces_init(sleeper):
    assert processes.first_of_namespace(os.getpid()) is None
