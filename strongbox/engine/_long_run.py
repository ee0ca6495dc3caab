"""Lets urgent runs work while a run waits for data to be copied, and keeps that run connected."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import gevent
from paramiko import SSHException
from pyinfra import logger
from pyinfra.api.exceptions import ConnectError

from strongbox.engine import run_session
from strongbox.engine.operations import is_host_lock_lost
from strongbox.engine.run_options import SessionError
from strongbox.engine.ssh_frame import FrameError
from strongbox.engine.wait_status import track_wait_status
from strongbox.operator_io.text import format_rough_duration

_RETRY_S = 5.0
_UNREACHABLE_S = 3600
_CONNECTION_ERRORS = (ConnectError, SSHException, EOFError, OSError, FrameError)
_FIRST_REPORT_S, _LONGEST_SILENCE_S = 30.0, 900.0


@contextmanager
def admit_urgent_runs(host: Any) -> Iterator[None]:
    """Share the run's locks with urgent runs during the block, then wait until none is active.

    Any host may reboot meanwhile, and certificates, revocations, topics and ACLs may change. So a
    run with further deploys or steps, which were planned before that, shares nothing.

    :param host: the one that the block works on. Others may be down at the end.
    :raises SessionError: if the run cannot continue.
    """
    deploys = getattr(getattr(host.state, "strongbox_options", None), "deploys", ())
    locked = _list_locked_hosts(host)
    is_single_deploy = len(deploys) == 1 and all(it.name and not it.has_own_steps for it in deploys)
    if host not in locked or not is_single_deploy:
        yield
        return
    for handler in host.state.callback_handlers:
        if hasattr(handler, "before_sharing_locks"):
            handler.before_sharing_locks(host.state)
    for item in locked:
        run_session.share_host_lock(item)
    yield
    for item in locked:
        _reclaim_lock(item, is_needed=item is host)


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
    return getattr(getattr(host, "connector", None), "strongbox_is_shared", False)


def _list_locked_hosts(host: Any) -> list[Any]:
    """Return the hosts that this host's run has locked, in the order in which all runs do so."""
    locked = [item for item in host.inventory if hasattr(item.connector, "strongbox_lock")]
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
