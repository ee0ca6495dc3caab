"""Sharing a run's lock, which real processes hold over SSH."""

import os
import re
import shlex
import subprocess
from functools import partial
from itertools import count
from pathlib import Path
from time import monotonic
from types import SimpleNamespace

import gevent
import pytest
from pyinfra.connectors.util import CommandOutput

from strongbox.engine import long_run, run_options, run_session
from strongbox.engine.current_host import is_host_lock_lost
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.long_run import Progress, admit_urgent_runs, may_urgent_run_be_active
from strongbox.engine.run_options import SessionError
from strongbox.engine.run_state import RunOptions, get_connection_state, get_run_state
from strongbox.roles.tls.host.run_lock import is_locked
from strongbox.services.start_failure import StartCommand
from strongbox.services.systemd_commands import start_unit_commands
from strongbox.wiring.prechecks.deployed_commit import _Recorder
from tests.support.execution import speed
from tests.support.hosts.ssh_host import SshHost

until = partial(speed.until, every_s=0.01)


@pytest.fixture
def runs(tmp_path, monkeypatch):
    """Begins runs, which each have their own connection to the same host."""
    lock, servers, numbers = str(tmp_path / "lock"), [], count()
    for name in ("_HOLD_LOCK", "TURN_LOCK"):
        text = getattr(run_session, name).replace(run_session.LOCK, lock)
        monkeypatch.setattr(run_session, name, text)
    monkeypatch.setattr(long_run, "_RETRY_S", 0.01)
    monkeypatch.setattr(long_run, "_LOOK_INTERVAL_S", 0.001)

    def connect():
        servers.append(SshHost(tmp_path / f"host{next(numbers)}"))
        return servers[-1].host

    def begin(name, **needs):
        host, deploys = connect(), (DeployNeeds(name=name, **needs),)
        run = get_run_state(host.state)
        run.options = RunOptions(deploys=deploys, is_essential=name == "unlock")
        host.connector.connect = lambda: vars(host.connector).update(
            client=connect().connector.client
        )
        monkeypatch.setattr(run_options, "get_run_state", lambda: run)
        run_session._acquire_host_lock(host)
        return host

    def is_free():
        """As earlier releases test it."""
        return subprocess.call(["flock", "--nonblock", lock, "true"]) == 0

    yield SimpleNamespace(begin=begin, is_free=is_free, is_changing=lambda: is_locked(lock))
    for server in servers:
        server.close()


@pytest.fixture
def quick_refusals(runs, monkeypatch):
    """A run that finds another one at work is refused without the usual second of waiting."""
    script = run_session._HOLD_LOCK.replace("flock -w 1 8 ||", "flock -w 0.1 8 ||")
    monkeypatch.setattr(run_session, "_HOLD_LOCK", script)


def _disconnect(host):
    host.connector.client.close()


@pytest.mark.parametrize("name", ["unlock", "access"])
@pytest.mark.usefixtures("quick_refusals")
def test_one_urgent_run_at_a_time_is_admitted_and_waited_for(runs, name, monkeypatch):
    move = runs.begin("move_partitions")
    with pytest.raises(SessionError, match=r"holds the lock .*move-partitions"):
        runs.begin(name)
    with admit_urgent_runs(move):
        until(lambda: not runs.is_changing(), "the shared lock")
        assert not runs.is_free() and not may_urgent_run_be_active(move)
        with pytest.raises(SessionError, match=r"move-partitions .* can be interrupted"):
            runs.begin("site")
        urgent = runs.begin(name)
        assert runs.is_changing() and may_urgent_run_be_active(move)
        with pytest.raises(SessionError, match=rf"holds the lock .*\({name} since"):
            runs.begin("unlock")
        pause = SimpleNamespace(sleep=lambda _: _disconnect(urgent))
        monkeypatch.setattr(long_run, "gevent", pause)
    assert get_connection_state(urgent).lock.channel.closed
    with pytest.raises(SessionError, match=r"holds the lock .*move-partitions"):
        runs.begin(name)


def test_urgent_run_stays_protected_when_the_long_run_is_killed(runs):
    run_session.share_host_lock(move := runs.begin("move_partitions"))
    until(lambda: not runs.is_changing(), "the shared lock")
    runs.begin("unlock")
    _disconnect(move)
    until(
        lambda: not Path(f"/proc/{get_connection_state(move).lock_holder_pid}").exists(), "its end"
    )
    assert not runs.is_free()


def test_request_that_spans_heartbeats_arrives_whole(runs, monkeypatch, tmp_path):
    script = run_session._HOLD_LOCK.replace(f"-t {run_session._BEAT_S}", "-t 0.01")
    monkeypatch.setattr(run_session, "_HOLD_LOCK", script.replace("/etc/strongbox", str(tmp_path)))
    command = get_connection_state(runs.begin("move_partitions")).lock
    command.send(b"res")
    assert [command.read_line() for _ in range(3)] == [b""] * 3
    command.send(b"ume\n")
    assert next(filter(None, iter(command.read_line, None))) == b"resumed"
    assert not (tmp_path / "version").exists()


@pytest.mark.usefixtures("runs")
def test_heartbeats_end_with_a_killed_holder():
    command = shlex.split(run_session._HOLD_LOCK.replace(f"-t {run_session._BEAT_S}", "-t 0.01"))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        os.write(holder.stdin.fileno(), b"somebody\n")
        assert holder.stdout.readline().startswith(b"held ")
        assert holder.stdout.readline() == b"\n"
        holder.kill()
        holder.wait()
        assert b"" in (holder.stdout.readline() for _ in range(1000))


def test_run_with_further_steps_admits_nobody(runs):
    move = runs.begin("move_partitions", has_own_steps=True)
    with admit_urgent_runs(move), pytest.raises(SessionError, match="holds the lock"):
        runs.begin("unlock")


@pytest.mark.parametrize("between", [[], ["unlock", "access"], ["site", "unlock"]], ids=str)
def test_run_reconnects_unless_one_that_is_not_urgent_came_between(runs, between):
    run_session.share_host_lock(move := runs.begin("move_partitions"))
    _disconnect(move)
    for name in between:
        until(runs.is_free, "the end of the lock")
        _disconnect(runs.begin(name))
    if "site" in between:
        with pytest.raises(SessionError, match=r"was disconnected \(site since .*run again"):
            long_run.reconnect_if_lost(move)
        return
    long_run.reconnect_if_lost(move)
    until(lambda: not runs.is_changing(), "the shared lock")
    assert not runs.is_free()


def test_commit_is_recorded_before_an_urgent_run_can_record_a_newer_one(runs):
    move, written = runs.begin("move_partitions"), []
    recorder = _Recorder(
        SimpleNamespace(format_record=str, has_edits=False), [move.name], is_forced=True
    )
    recorder._write = written.append
    move.state.add_callback_handler(recorder)
    move.state.activate_host(move)
    with admit_urgent_runs(move):
        assert written == [move]
    recorder.operation_end(move.state, "")
    assert written == [move]


def test_commit_is_not_recorded_on_a_host_whose_lock_is_lost(runs):
    site, written = runs.begin("site"), []
    recorder = _Recorder(
        SimpleNamespace(format_record=str, has_edits=False), [site.name], is_forced=True
    )
    recorder._write = written.append
    site.state.activate_host(site)
    get_connection_state(site).lock.close()
    recorder.operation_end(site.state, "")
    assert written == []


def _wait_for_kafka(host, meanwhile, monkeypatch):
    """Run the wait for a broker, which is ready once *meanwhile* has returned."""

    def execute(*_):
        with monkeypatch.context() as patched:
            patched.setattr(speed, "time", SimpleNamespace(monotonic=monotonic, sleep=gevent.sleep))
            meanwhile()
        return True, CommandOutput([])

    monkeypatch.setattr(StartCommand, "execute", execute)
    _, wait = start_unit_commands("kafka", "start", "true", 60, "")
    host.executing_op_hash = "start"
    is_ready, output = wait.execute(host.state, host, {})
    return is_ready, output.stderr


@pytest.mark.parametrize("name", ["site", "unlock"])
def test_wait_for_a_broker_admits_an_unlock_and_then_stops_the_run(runs, name, monkeypatch):
    waiting = runs.begin(name)

    def unlock():
        until(lambda: not runs.is_changing(), "the shared lock")
        with pytest.raises(SessionError, match=rf"holds the lock .*\({name} since"):
            runs.begin("site")
        _disconnect(runs.begin("unlock"))
        until(lambda: not runs.is_changing(), "the end of the unlock")

    is_ready, error = _wait_for_kafka(waiting, unlock, monkeypatch)
    assert not is_ready and is_host_lock_lost(waiting)
    assert re.match(r"kafka is ready, but another run .*\(unlock since .*command again", error)


@pytest.mark.usefixtures("quick_refusals")
def test_run_continues_with_its_locks_if_nobody_came_during_its_waits(runs, monkeypatch):
    site = runs.begin("site")
    for _ in range(2):
        share = partial(until, lambda: not runs.is_changing(), "the shared lock")
        assert _wait_for_kafka(site, share, monkeypatch) == (True, "")
        with pytest.raises(SessionError, match=r"holds the lock .*\(site since"):
            runs.begin("unlock")


def test_run_stops_after_a_wait_in_which_it_has_lost_a_lock(runs, monkeypatch):
    site = runs.begin("site")

    def lose_lock():
        until(lambda: not runs.is_changing(), "the shared lock")
        _disconnect(site)

    is_ready, error = _wait_for_kafka(site, lose_lock, monkeypatch)
    assert not is_ready and f"this run has lost its lock on {site.name}" in error


def test_wait_admits_nobody_while_another_host_of_the_run_works(runs, monkeypatch):
    site, looks = runs.begin("site"), count()

    class Busy:
        name = "kafka2"

        @property
        def executing_op_hash(self):
            return next(looks) + 1

    def try_unlock():
        until(lambda: next(looks) > 3 * long_run._IDLE_LOOKS, "several periods")
        with pytest.raises(SessionError, match="holds the lock"):
            runs.begin("unlock")

    site.inventory.hosts["kafka2"] = Busy()
    assert _wait_for_kafka(site, try_unlock, monkeypatch) == (True, "")


def test_urgent_run_that_waits_does_not_displace_the_long_run(runs, monkeypatch):
    move = runs.begin("move_partitions")
    with admit_urgent_runs(move):
        until(lambda: not runs.is_changing(), "the shared lock")
        share = partial(until, lambda: not runs.is_changing(), "the shared lock")
        unlock = runs.begin("unlock")
        assert _wait_for_kafka(unlock, share, monkeypatch) == (True, "")
        _disconnect(unlock)
    assert runs.is_changing()


def test_progress_has_the_remaining_time_and_few_lines_a_day():
    assert Progress(0, 0.5).report(3600, 0.6, "copied") == "60% copied, about 4.0 h left"
    progress, times = Progress(0), range(0, 86_400, 10)
    lines = [progress.report(now, 0, "copied") for now in times if progress.is_report_due(now)]
    assert {*lines} == {"0% copied"} and 96 < len(lines) < 120
