"""Hosts store the strongbox version that last changed them, and an older version reports it."""

import logging
import subprocess
from contextlib import closing
from types import SimpleNamespace

import pytest
from paramiko import SSHException

from strongbox import version
from strongbox.engine import run_options, run_session
from strongbox.engine.current_host import is_host_lock_lost
from strongbox.engine.run_state import RunOptions, get_connection_state, get_run_state
from tests.support.hosts.ssh_host import SshHost

OURS, LATER = "2026.3.1.5+gaaaaaaaa", "2026.10.1.5+gbbbbbbbb"


@pytest.fixture(autouse=True)
def _ours(monkeypatch):
    monkeypatch.setattr(version, "get_running_version", lambda: OURS)


def test_lock_process_stores_the_version_and_returns_it_to_the_next_run(tmp_path):
    command = run_session._HOLD_LOCK.replace(run_session.LOCK, str(tmp_path / "lock"))
    command = command.replace("/etc/strongbox", str(tmp_path / "etc"))

    def run(*lines):
        output = "".join(f"{line}\n" for line in ("somebody", *lines))
        done = subprocess.run(["sh", "-c", command], input=output, capture_output=True, text=True)
        return done.stdout.splitlines()[0].split()[3:]

    assert run() == []
    assert run(OURS) == []
    assert (tmp_path / "etc/version").stat().st_mode & 0o777 == 0o644
    assert run() == run() == [OURS]


class Host:
    def __init__(self, name, last="", lock=None):
        self.name = name
        self.connector_data = {}
        connection = get_connection_state(self)
        connection.last_version, connection.lock = last, lock


@pytest.mark.parametrize(
    ("lasts", "names"),
    [
        (["", LATER, OURS, LATER], "kafka1 kafka3"),
        (["2026.10.1.4+gcccccccc", LATER], "kafka1"),
        (["", OURS, "2026.3.1.5+gffffffff", "2026.2.28.235959+gbbbbbbbb", "3000 \x1b[2J"], ""),
        ([], ""),
    ],
)
def test_older_version_warns_once_and_names_the_hosts(lasts, names, caplog, monkeypatch):
    monkeypatch.setattr(run_session, "once_per_run", lambda _, call: call())
    with caplog.at_level(logging.WARNING, "pyinfra"):
        run_session.report_downgrade([Host(f"kafka{i}", last) for i, last in enumerate(lasts)])
    messages = [record.getMessage() for record in caplog.records]
    assert len(messages) == bool(names)
    for line in messages:
        assert f"strongbox {OURS}, older than {LATER}, which last changed {names}:" in line


def end_operation(changes):
    """:param changes: whether the operation changed each host; None if it failed there."""

    def describe(changed):
        ended = SimpleNamespace(is_complete=lambda: changed is not None, did_change=lambda: changed)
        return {"op": SimpleNamespace(operation_meta=ended)}

    state = SimpleNamespace(ops={host: describe(it) for host, it in changes.items()})
    run_session._VersionRecorder.operation_end(state, "op")


def test_version_is_recorded_once_and_only_on_changed_hosts():
    sent = []

    def locked(name, last):
        lock = SimpleNamespace(send=lambda it: sent.append((name, it)), read_line=lambda: None)
        return Host(name, last, lock)

    changes = {
        locked("changed", ""): True, locked("idle", ""): False, locked("newer", LATER): True,
        locked("failed", ""): None, locked("known", OURS): True,
    }  # fmt: skip
    for _ in range(2):
        end_operation(changes)
    assert sent == [("changed", f"{OURS}\n".encode())]


@pytest.fixture
def stray_output():
    return "true"


@pytest.fixture
def slow_host(tmp_path, monkeypatch, stray_output):
    """A locked host that takes a while to store the version."""
    script = run_session._HOLD_LOCK.replace(run_session.LOCK, str(tmp_path / "lock"))
    script = script.replace("/etc/strongbox", str(tmp_path))
    script = script.replace("(umask", f"({stray_output}; sleep 0.2; umask")
    monkeypatch.setattr(run_session, "_HOLD_LOCK", script)
    with closing(SshHost(tmp_path / "host")) as server:
        run = get_run_state(server.host.state)
        run.options = RunOptions()
        monkeypatch.setattr(run_options, "get_run_state", lambda: run)
        run_session._acquire_host_lock(server.host)
        yield server.host


@pytest.mark.parametrize("stray_output", ["true", "echo a line of a login script"])
def test_version_is_stored_before_the_run_can_disconnect(slow_host, tmp_path, caplog):
    end_operation({slow_host: True})
    assert (tmp_path / "version").read_text() == f"{OURS}\n"
    assert "did not confirm" not in caplog.text


def test_version_that_cannot_be_written_is_a_warning(slow_host, tmp_path, caplog):
    (tmp_path / "version").mkdir()
    end_operation({slow_host: True})
    assert "host: it did not confirm writing /etc/strongbox/version" in caplog.text
    assert not is_host_lock_lost(slow_host)


def test_ssh_error_while_recording_does_not_claim_that_nothing_was_changed(caplog):
    def send(_data):
        raise SSHException("Key-exchange timed out waiting for key negotiation")

    end_operation({Host("kafka1", lock=SimpleNamespace(send=send)): True})
    assert "kafka1: it did not confirm" in caplog.text


@pytest.mark.parametrize("can_write", [True, False])
def test_late_reply_to_the_version_is_not_taken_for_another_run(
    slow_host, tmp_path, monkeypatch, can_write
):
    if not can_write:
        (tmp_path / "version").mkdir()
    monkeypatch.setattr(run_session, "_RECORD_WAIT_S", 0)
    end_operation({slow_host: True})
    run_session.share_host_lock(slow_host)
    assert run_session.resume_host_lock(slow_host) == ""


def test_lost_lock_is_left_for_the_next_barrier_to_report(slow_host):
    slow_host.connector.client.close()
    end_operation({slow_host: True})
    assert is_host_lock_lost(slow_host)
