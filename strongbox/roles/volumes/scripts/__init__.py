"""The start guard's script, and how the volumes role calls its functions on hosts."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from strongbox.engine.call_codec import INCOMPLETE
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import CallCommand, HostCall, host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.host.block_device import DiskBusyError, DiskChangedError, WrongKeyError
from strongbox.roles.volumes.host.volume_setup import zero_sampled_blocks

_DAY_S = 24 * 3600
#: The time limit of a step that formats, opens or mounts. mkfs may discard a whole disk first, and
#: a mount may replay a journal.
VOLUME_STEP_LIMIT_S = _DAY_S
#: Enough for 70 TiB at 10 MiB/s. The next run resumes a re-encryption that was ended.
REENCRYPTION_LIMIT_S = 90 * _DAY_S
_READ_ATTEMPTS = 3
#: The values of `ScriptError.status`, besides 1.
WRONG_KEY, CHANGED, BUSY = 2, 3, 4
_STATUSES = {
    WrongKeyError.__name__: WRONG_KEY,
    DiskChangedError.__name__: CHANGED,
    DiskBusyError.__name__: BUSY,
}


def read_start_guard_script() -> bytes:
    """Return the shell script that keeps a service from starting without its encrypted volumes. It
    is installed on the host.
    """
    return Path(__file__).with_name("guard.sh").read_bytes()


def build_volume_step_command(call: HostCall[None], target: str) -> CallCommand:
    """Return the command for a call of `host.volume_setup` that changes a device or file."""
    return CallCommand(call.within(VOLUME_STEP_LIMIT_S).labelled(target))


def build_zero_new_disk_command(device: str, serial: str) -> CallCommand:
    """Return the command that makes a disk that is known to be new pass as empty."""
    return build_volume_step_command(host_call(zero_sampled_blocks, device, serial), device)


class Runner(Protocol):
    """Makes calls on a volume's host, as `HostCall.run_on` does."""

    def __call__[T](self, call: HostCall[T], /) -> T: ...


class ScriptError(OperatorError):
    """A call that reads or changes a volume's keys has failed.

    :param status: `WRONG_KEY`, `CHANGED` or `BUSY` for those kinds of refusal, otherwise 1.
    :param kind: the class name of the exception on the host; empty if no reply arrived.
    """

    def __init__(self, message: str, status: int, kind: str = "") -> None:
        super().__init__(message)
        self.status, self.kind = status, kind


def run_key_call[T](runner: Runner, call: HostCall[T]) -> T:
    """Make a call whose first argument is a device, and raise `ScriptError` if it fails."""
    try:
        return runner(call.labelled(call.arguments[0]))
    except HostCallError as error:
        message = str(error)
        if not error.kind:
            message += f"; {call.function.__name__} may not have finished: run again"
        raise ScriptError(message, _STATUSES.get(error.kind, 1), error.kind) from None


def run_key_query[T](runner: Runner, call: HostCall[T]) -> T:
    """Make a call that changes nothing like `run_key_call`, and repeat it if its reply is cut."""
    for _ in range(_READ_ATTEMPTS - 1):
        try:
            return run_key_call(runner, call)
        except ScriptError as error:
            if error.kind or INCOMPLETE not in str(error):
                raise
    return run_key_call(runner, call)
