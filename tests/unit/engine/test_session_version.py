"""Hosts store the strongbox version that last changed them, and an older version reports it."""

import logging
import subprocess
from types import SimpleNamespace

import pytest

from strongbox import version
from strongbox.engine import run_session

OURS, LATER = "2026.3.1.5+gaaaaaaaa", "2026.10.1.5+gbbbbbbbb"


@pytest.fixture(autouse=True)
def _ours(monkeypatch):
    monkeypatch.setattr(version, "get_running_version", lambda: OURS)


def test_lock_process_stores_the_version_and_returns_it_to_the_next_run(tmp_path):
    command = run_session.HOLD_LOCK_COMMAND.replace("sudo -n ", "").replace(
        run_session.LOCK, str(tmp_path / "lock")
    )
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
        self.connector = SimpleNamespace(strongbox_version=last, strongbox_lock=lock)


@pytest.mark.parametrize(
    ("lasts", "names"),
    [
        (["", LATER, OURS, LATER], "kafka1 kafka3"),
        (["2026.10.1.4+gcccccccc", LATER], "kafka1"),
        (["", OURS, "2026.3.1.5+gffffffff", "2026.2.28.235959+gbbbbbbbb", "3000 \x1b[2J"], ""),
        ([], ""),
    ],
)
def test_run_with_an_older_version_warns_once_and_names_the_hosts(lasts, names, caplog):
    with caplog.at_level(logging.WARNING, "pyinfra"):
        run_session._warn_if_downgraded([Host(f"kafka{i}", last) for i, last in enumerate(lasts)])
    messages = [record.getMessage() for record in caplog.records]
    assert len(messages) == bool(names)
    for line in messages:
        assert f"strongbox {OURS}, older than {LATER}, which last changed {names}:" in line


def test_version_is_recorded_once_and_only_on_changed_hosts():
    sent = []

    def done(name, last, changed):
        lock = SimpleNamespace(sendall=lambda data: sent.append((name, data)))
        ended = SimpleNamespace(is_complete=lambda: changed is not None, did_change=lambda: changed)
        return Host(name, last, lock), {"op": SimpleNamespace(operation_meta=ended)}

    hosts = [("changed", LATER, True), ("idle", LATER, False), ("failed", "", None),
             ("known", OURS, True)]  # fmt: skip
    state = SimpleNamespace(ops=dict(done(*item) for item in hosts))
    for _ in range(2):
        run_session._VersionRecorder.operation_end(state, "op")
    assert sent == [("changed", f"{OURS}\n".encode())]
