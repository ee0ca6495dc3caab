"""Lets urgent runs work while a run waits for copied data or for a service to become ready."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import gevent
from gevent.event import Event
from gevent.lock import RLock
from paramiko import SSHException
from pyinfra import logger
from pyinfra.api.exceptions import ConnectError

from strongbox.engine import run_session
from strongbox.engine.current_host import is_host_lock_lost
from strongbox.engine.run_options import SessionError
from strongbox.engine.run_state import get_connection_state, get_run_state
from strongbox.engine.ssh_frame import FrameError
from strongbox.engine.wait_status import track_wait_status
from strongbox.operator_io.text import format_rough_duration

_RETRY_S = 5.0
_UNREACHABLE_S = 3600
_CONNECTION_ERRORS = (ConnectError, SSHException, EOFError, OSError, FrameError)
_FIRST_REPORT_S, _LONGEST_SILENCE_S = 30.0, 900.0
# Hosts that have only waited for this many looks in a row share the run's locks.
_IDLE_LOOKS, _LOOK_INTERVAL_S = 60, 1.0


@contextmanager
def admit_urgent_runs(host: Any) -> Iterator[None]:
    """Share the run's locks with urgent runs during the block, then wait until none is active.

    Any host may reboot meanwhile, and certificates, revocations, topics and ACLs may change. So a
    run with further deploys or steps, which were planned before that, shares nothing.

    :param host: the one that the block works on. Others may be down at the end.
    :raises SessionError: if the run cannot continue.
    """
    if not _may_share_locks(host):
        yield
        return
    _share_locks(host)
    yield
    for item in _list_locked_hosts(host):
        _reclaim_lock(item, is_needed=item is host)


class OutdatedPlanError(SessionError):
    """Another run may have changed the hosts while this one waited."""


@dataclass
class _IdleHosts:
    """The hosts of a run that are within `admit_urgent_runs_when_idle`.

    :param interruption: why the run cannot continue, if so.
    """

    names: set[str] = field(default_factory=set)
    is_shared: bool = False
    interruption: str = ""
    mutex: RLock = field(default_factory=RLock)


@contextmanager
def admit_urgent_runs_when_idle(host: Any) -> Iterator[None]:
    """Share the run's locks with urgent runs once all its hosts have only waited for a minute.

    The block must change nothing. The run has further steps, which were planned before. So it
    continues only if no other run has come, and otherwise ends as an interrupted run does.

    :raises OutdatedPlanError: after the block, if the run cannot continue.
    """
    if not _may_share_locks(host):
        yield
        return
    idle = get_run_state(host.state).get_part(_IdleHosts)
    idle.names.add(host.name)
    has_ended = Event()
    watcher = gevent.spawn(_share_locks_when_idle, host, idle, has_ended)
    try:
        yield
    finally:
        idle.names.discard(host.name)
        has_ended.set()
        watcher.join()
    with idle.mutex:
        if idle.is_shared:
            idle.interruption, idle.is_shared = _resume_locks(host), False
    if idle.interruption:
        raise OutdatedPlanError(
            f"{idle.interruption} during this wait, so the rest of the plan may be outdated: run "
            "the same command again, which resumes"
        )


def _share_locks_when_idle(host: Any, idle: _IdleHosts, has_ended: Event) -> None:
    looks = 0
    while not has_ended.wait(_LOOK_INTERVAL_S):
        with idle.mutex:
            in_step = {item.name for item in host.inventory if item.executing_op_hash}
            is_idle = in_step <= idle.names and not (idle.is_shared or idle.interruption)
            looks = looks + 1 if is_idle else 0
            if looks >= _IDLE_LOOKS:
                idle.is_shared = True
                _share_locks(host)


def _resume_locks(host: Any) -> str:
    """Take all the run's locks back, or else give up all and return the reason.

    Without its lock, each host stops at the next barrier, even if pyinfra retries the step.
    """
    locked = _list_locked_hosts(host)
    interruption = next(filter(None, map(run_session.resume_host_lock, locked)), "")
    if interruption:
        for item in locked:
            get_connection_state(item).require_lock().close()
    return interruption


def _may_share_locks(host: Any) -> bool:
    """Return whether the host is locked by a run that consists of one of strongbox's deploys."""
    if get_connection_state(host).lock is None:
        return False
    deploys = get_run_state(host.state).deploys
    return len(deploys) == 1 and all(it.name and not it.has_own_steps for it in deploys)


def _share_locks(host: Any) -> None:
    for handler in host.state.callback_handlers:
        if hasattr(handler, "before_sharing_locks"):
            handler.before_sharing_locks(host.state)
    for item in _list_locked_hosts(host):
        run_session.share_host_lock(item)


def reconnect_if_lost(host: Any) -> None:
    """Within `admit_urgent_runs`, restore a lost connection to its host, and the lost locks.

    :raises SessionError: if the run cannot continue.
    """
    if not (_is_shared(host) and is_host_lock_lost(host)):
        return
    for item in (host, *_list_locked_hosts(host)):
        if is_host_lock_lost(item):
            _reclaim_lock(item, is_needed=item is host)
            run_session.share_host_lock(item)


def may_urgent_run_be_active(host: Any) -> bool:
    if not _is_shared(host):
        return False
    with suppress(*_CONNECTION_ERRORS):
        command = f"flock --nonblock --shared {run_session.TURN_LOCK} true"
        return not host.run_shell_command(command, _sudo=True)[0]
    return True


def _is_shared(host: Any) -> bool:
    return get_connection_state(host).is_lock_shared


def _list_locked_hosts(host: Any) -> list[Any]:
    """Return the hosts that this host's run has locked, in the order in which all runs do so."""
    locked = [item for item in host.inventory if get_connection_state(item).lock]
    return sorted(locked, key=lambda item: item.name)


def _reclaim_lock(host: Any, is_needed: bool) -> None:
    """Wait until no other run works on the host, and exclude them all again.

    :param is_needed: otherwise an unreachable host stays unlocked, which stops the next barrier.
    """
    reached, is_lost = time.monotonic(), is_host_lock_lost(host)
    with track_wait_status("its lock", host.name) as wait:
        while True:
            try:
                if is_lost:
                    host.connector.disconnect()
                    host.connector.connect()
                    run_session.tune_ssh_connection(host)
                run_session.reclaim_host_lock(host)
                return
            except run_session.LockHeldError:
                reached, is_lost = time.monotonic(), False
                wait.condition = "another run to end"
            except _CONNECTION_ERRORS as error:
                if is_lost and not is_needed:
                    host.log(f"no longer reachable: {error}", logger.warning)
                    return
                if time.monotonic() - reached >= _UNREACHABLE_S:
                    raise SessionError(
                        f"{host.name} has been unreachable for {_UNREACHABLE_S // 60} minutes "
                        f"({error}): once it is back, run the same command, which resumes"
                    ) from None
                is_lost, wait.condition = True, "the SSH connection, which was lost"
            gevent.sleep(_RETRY_S)


@dataclass
class Progress:
    """Estimates when work will end, and spaces out the reports as it goes on.

    :param began: on the monotonic clock, as each *now*.
    :param initial: the fraction that was done by then.
    """

    began: float
    initial: float = 0.0
    _next_report_s: float = field(default=_FIRST_REPORT_S, init=False)

    def is_report_due(self, now: float) -> bool:
        return now - self.began >= self._next_report_s

    def report(self, now: float, done: float, verb: str) -> str:
        """Return a line such as ``25% copied, about 3.0 h left``, and schedule the next."""
        elapsed = now - self.began
        self._next_report_s = elapsed + min(max(elapsed / 4, _FIRST_REPORT_S), _LONGEST_SILENCE_S)
        line = f"{max(done, 0):.0%} {verb}"
        if not self.initial < done < 1:
            return line
        left = elapsed * (1 - done) / (done - self.initial)
        return f"{line}, about {format_rough_duration(left)} left"
