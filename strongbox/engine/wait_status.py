"""Records what a run is waiting for on each host. `strongbox.runtime.wait_reporter` prints it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, override

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.context import ctx_host


@dataclass(eq=False)
class ActiveWait:
    """A wait in progress on a host.

    :param condition: completes the words "waiting for".
    :param began: on the monotonic clock.
    """

    host: str
    condition: str
    began: float = field(default_factory=time.monotonic)


#: The waits in progress, oldest first.
WAITS: list[ActiveWait] = []


@contextmanager
def track_wait_status(condition: str, name: str = "") -> Iterator[ActiveWait]:
    """Record a wait while the block runs.

    :param name: of the host that is waited for; by default the current one.
    """
    is_in_run = ctx_host.isset()  # type: ignore[no-untyped-call]
    wait = ActiveWait(name or (host.name if is_in_run else ""), condition)
    WAITS.append(wait)
    try:
        yield wait
    finally:
        WAITS.remove(wait)


class WaitCommand(StringCommand):
    """A shell command that polls on the host until *condition* holds."""

    def __init__(self, script: str, *, condition: str) -> None:
        super().__init__(script)
        self.condition = condition

    @override
    def execute(self, state: Any, host: Any, connector_arguments: Any) -> Any:
        with track_wait_status(self.condition, host.name):
            return super().execute(state, host, connector_arguments)
