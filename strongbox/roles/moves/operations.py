"""Moves partitions, and takes an empty broker out of the cluster."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from pyinfra import host, inventory, logger
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.roles.common import programs
from strongbox.roles.common.frames import FrameError
from strongbox.roles.common.operations import (
    Commands,
    Unanswered,
    changing,
    lock_lost,
    run_hidden,
    showing_changes,
)
from strongbox.roles.moves import brokers, outlook, work
from strongbox.roles.moves.brokers import Relay
from strongbox.roles.moves.outlook import Wanted
from strongbox.roles.moves.reach import reach

_RELAY = Path(programs.__file__).with_name("relay.py")
_LIMIT_S = 300


def relay(name: str, question: str) -> Relay:
    """Asks brokers through the host of that name."""
    command = programs.command(_RELAY, _LIMIT_S, question)

    def run(frames: str) -> str:
        try:
            return run_hidden(inventory.get_host(name), command, frames)
        except Unanswered as error:
            raise FrameError(
                f"{name} could not query the brokers: {error}. Check that host and the SSH "
                "connection to it, then run again"
            ) from None

    asked = json.loads(question)
    return Relay(run, asked["servers"], old=not asked["keystore"])


def _carry_out(state: Any, host: Any, lines: Callable[[], Iterator[str]]) -> bool:
    """For FunctionCommand: pyinfra passes the first two to functions whose arguments have these
    names, and takes False for a failure."""
    try:
        for line in lines():
            host.log(line)
            if lock_lost(host):
                raise FrameError(
                    "this run's lock is gone, so another run may be active: make sure that none "
                    "is, then run again"
                )
    except FrameError as error:
        host.log(str(error), logger.error)
        return False
    return True


@operation()
def moved(ask: Relay, wanted: Wanted) -> Commands:
    """Has brokers carry the same, and those that leave nothing."""
    try:
        found = work.patiently(partial(outlook.outlook, ask, wanted), work.DIES_S)
    except FrameError as error:
        raise OperationError(
            f"the brokers could not report the partition assignment: {error}"
        ) from None
    if refused := outlook.problems(found):
        raise OperationError("\n    ".join([*refused, "Nothing was changed."]))
    if not (found.is_due or found.left.brokers or found.left.topics):
        host.noop("no partition needs to be reassigned")
        return
    if showing_changes():
        for line in outlook.told(found):
            logger.info(f"{host.print_prefix}{line}")
    changing("move partitions")
    yield FunctionCommand(_carry_out, (partial(work.move, ask, found),), {})


@operation()
def reached(ask: Relay, wanted: Wanted) -> Commands:
    """Tries whether each broker reaches each."""
    changing("replicate an empty test partition from each broker to all others")
    yield FunctionCommand(_carry_out, (partial(reach, ask, wanted),), {})


@operation()
def cancelled(ask: Relay) -> Commands:
    """Ends all moves that are under way."""
    changing("cancel the reassignments in progress")
    yield FunctionCommand(_carry_out, (partial(work.cancel, ask),), {})


@operation()
def stopped(unit: str) -> Commands:
    """Stops the service of a host that leaves, for good."""
    off = (
        f"found=$(systemctl show -p ActiveState -p UnitFileState {unit}) && "
        "case $found in *=active*|*=activating*|*=reloading*|*=enabled*) exit 1; esac"
    )
    if host.run_shell_command(StringCommand(off), print_output=False, print_input=False)[0]:
        host.noop("the service is stopped")
        return
    changing("stop and disable the service")
    yield StringCommand(f"systemctl disable --quiet --now {unit}.service")


@operation()
def forgotten(ask: Relay, wanted: Wanted) -> Commands:
    """Has the controllers forget brokers that have left."""
    if wanted.registers:
        with suppress(FrameError):  # Kafka 3.9 cannot tell
            if brokers.registered(ask).isdisjoint(wanted.off):
                host.noop("the brokers are already unregistered")
                return
    changing(f"remove {wanted.called(wanted.off)} from the cluster")
    yield FunctionCommand(_carry_out, (partial(work.forget, ask, wanted),), {})
