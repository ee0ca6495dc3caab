"""Reports which hosts a run is waiting for, and why."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from functools import partial, wraps
from typing import Any

from pyinfra.api.host import Host
from pyinfra.api.state import BaseStateCallback
from pyinfra_cli import prints

from strongbox.engine import pyinfra_patches
from strongbox.engine.wait_status import WAITS, ActiveWait
from strongbox.runtime import run_output_lines

#: A wait is reported after this long, and again at this interval.
FIRST_S, AGAIN_S = 5.0, 60.0
#: Work without a named condition is reported later, as many steps take a few seconds.
WORK_S = 15.0


class WaitTracker(BaseStateCallback):
    """Tracks what each host is waiting for: a condition that a role has named, or a pyinfra
    operation or host call that is still running.
    """

    def __init__(self) -> None:
        self.steps: dict[str, ActiveWait] = {}
        #: Hosts that have not finished the current step, including those that wait for the pool.
        self.left: set[str] = set()
        self.calls: list[ActiveWait] = []
        self.reported: dict[ActiveWait, float] = {}

    def instrument_pyinfra_host_calls(self) -> None:
        """Record the time that hosts take to connect, and to answer outside of steps."""
        for method, condition in (
            ("connect", "the SSH connection"),
            ("run_shell_command", "the host to answer"),
        ):
            wrapper = partial(self._wrap_to_record_wait, condition=condition)
            pyinfra_patches.wrap_host_method(method, wrapper)

    def _wrap_to_record_wait(
        self, method: Callable[..., Any], condition: str
    ) -> Callable[..., Any]:
        @wraps(method)
        def call(host: Host, *arguments: Any, **options: Any) -> Any:
            self.calls.append(wait := ActiveWait(host.name, condition))
            try:
                return method(host, *arguments, **options)
            finally:
                self.calls.remove(wait)

        return call

    def operation_start(self, state: Any, operation: str) -> None:  # type: ignore[override]
        self.left = {host.name for host in state.active_hosts if operation in state.ops[host]}

    def operation_host_start(self, state: Any, host: Any, operation: str) -> None:  # type: ignore[override]
        if operation in state.ops[host]:
            name = prints.pretty_op_name(state.op_meta[operation])
            self.steps[host.name] = ActiveWait(host.name, f"the step '{name}' to finish")

    def operation_host_success(self, _state: Any, host: Any, *_: Any) -> None:  # type: ignore[override]
        self.steps.pop(host.name, None)
        self.left.discard(host.name)

    operation_host_error = operation_host_success  # type: ignore[assignment]

    def list_current_waits(self, with_work: bool = True) -> list[ActiveWait]:
        """Return what each host has been waiting for long enough to tell the operator. A named
        condition takes precedence over a running operation.

        :param with_work: also include hosts that are merely busy with an operation or call.
        """
        now = time.monotonic()
        work = [*self.calls, *self.steps.values()] if with_work else []
        by_host = {wait.host: wait for wait in work if now - wait.began >= WORK_S}
        for wait in WAITS:
            by_host.pop(wait.host, None)
        by_host |= {wait.host: wait for wait in WAITS if now - wait.began >= FIRST_S}
        return [*by_host.values()]

    def take_waits_to_report(self, with_work: bool) -> list[ActiveWait]:
        """Return what hosts are waiting for, unless the operator was told recently, and mark it as
        reported.

        Hosts that begin the same wait one after another are reported together, not on a line each.
        """
        now = time.monotonic()
        recent = {wait.condition for wait, at in self.reported.items() if now - at < FIRST_S}
        unreported = [
            wait
            for wait in self.list_current_waits(with_work)
            if now - self.reported.get(wait, -AGAIN_S) >= AGAIN_S and wait.condition not in recent
        ]
        self.reported |= dict.fromkeys(unreported, now)
        return unreported


def format_waits(waits: Iterable[ActiveWait]) -> list[str]:
    """Return one line for each condition in `waits`, with the waiting hosts and the longest
    duration.
    """
    by_condition: dict[str, list[ActiveWait]] = {}
    for wait in waits:
        by_condition.setdefault(wait.condition, []).append(wait)
    return [
        run_output_lines.format_waiting_message(
            [wait.host for wait in group],
            condition,
            time.monotonic() - min(it.began for it in group),
        )
        for condition, group in by_condition.items()
    ]
