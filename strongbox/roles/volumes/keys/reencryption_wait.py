"""Follows cryptsetup while it re-encrypts a volume. It outlives the connection that started it."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import gevent

from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_lock_lost
from strongbox.engine.host_calls import host_call
from strongbox.engine.long_run import Progress, admit_urgent_runs, reconnect_if_lost
from strongbox.engine.run_options import SessionError
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.host.luks_keyslots import ReencryptionState, read_reencryption_state
from strongbox.roles.volumes.scripts import ScriptError

_POLL_S = 30.0


def wait_for_earlier_reencryption(host: Any, volume: LuksVolume) -> None:
    """Follow the cryptsetup of an interrupted run, if it still runs."""
    if _read_state(host, volume).is_running:
        host.log(f"{volume.name}: an earlier run's re-encryption is still running")
        follow_reencryption(host, volume, lambda: None)


def follow_reencryption(host: Any, volume: LuksVolume, rewrite: Callable[[], None]) -> None:
    """Call *rewrite*, and report the progress until cryptsetup has ended.

    :raises OperatorError: if the data is not all re-encrypted then.
    """

    def try_rewrite() -> ScriptError | None:
        try:
            rewrite()
        except ScriptError as error:
            return error
        return None

    progress = Progress(time.monotonic(), _read_state(host, volume).done)
    try:
        with admit_urgent_runs(host):
            call = gevent.spawn(try_rewrite)
            while True:
                call.join(_POLL_S)
                has_returned, status = call.ready(), _read_state(host, volume)
                if has_returned and not status.is_running:
                    break
                if progress.is_report_due(now := time.monotonic()):
                    host.log(f"{volume.name}: {progress.report(now, status.done, 're-encrypted')}")
                if has_returned:
                    gevent.sleep(_POLL_S)
            if (failure := call.get()) and failure.kind:  # otherwise, only the reply is missing
                raise failure
            if status.is_unfinished:
                raise OperatorError(
                    f"the re-encryption has stopped at {status.done:.0%}: run again to resume it; "
                    "if the host has rebooted, run `strongbox run unlock` first"
                )
    except SessionError as error:
        raise OperatorError(str(error)) from None


def _read_state(host: Any, volume: LuksVolume) -> ReencryptionState:
    while True:
        try:
            return host_call(read_reencryption_state, volume.device).run_on(host)
        except HostCallError as error:
            gevent.sleep(1)  # until paramiko has closed the channels of a lost connection
            was_lost = is_host_lock_lost(host)
            reconnect_if_lost(host)
            if not was_lost or is_host_lock_lost(host):
                raise OperatorError(f"{error}: run again, which resumes") from None
