"""What a deploy needs to coordinate its hosts: a barrier, and a value computed once."""

from __future__ import annotations

from collections.abc import Callable

from gevent.lock import RLock
from pyinfra import host, state
from pyinfra.api.command import (
    FunctionCommand,
)
from pyinfra.api.operation import operation

from strongbox.engine.commands import Commands
from strongbox.engine.current_host import fail_operation, is_host_lock_lost
from strongbox.engine.run_state import get_run_state


@operation()
def barrier(label: str) -> Commands:
    """Hold every host here until all have arrived, and stop them all if one has failed.

    pyinfra otherwise interleaves the operations of different groups.

    + label: the state that has been reached, for the message
    """
    failed = sorted(item.name for item in state.failed_hosts)
    why = ""
    if is_host_lock_lost(host):
        why = (
            f"this run's lock on {host.name} is gone, so another run may be active: make sure that "
            "none is, then run again"
        )
    elif failed:
        why = f"{', '.join(failed)} failed"
    if state.is_executing and why:
        yield FunctionCommand(fail_operation, (f"stopped before {label!r}: {why}",), {})
    else:
        host.noop(f"all hosts have reached {label!r}")


def once_per_run[T](key: str, compute: Callable[[], T]) -> T:
    """Compute a value once per run, and return the same value to every host.

    Deploy code runs in one greenlet for each host; the first to arrive computes, and the others
    wait.
    """
    run = get_run_state()
    with run.computing.setdefault(key, RLock()):
        if key not in run.computed:
            run.computed[key] = compute()
    value: T = run.computed[key]
    return value
