"""The pyinfra operations that reassign partitions and remove drained brokers."""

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

from strongbox.engine import bundler
from strongbox.engine.operations import (
    Commands,
    Unanswered,
    changing,
    lock_lost,
    run_hidden,
    showing_changes,
)
from strongbox.protocol.kafka_api import FrameError
from strongbox.roles.moves import admin_client, executor, move_assessment
from strongbox.roles.moves.admin_client import Relay
from strongbox.roles.moves.connectivity import reach
from strongbox.roles.moves.move_assessment import Wanted

_RELAY = Path(__file__).parent / "host/relay.py"
_LIMIT_S = 300


def relay(name: str, question: str) -> Relay:
    """Return a relay that sends Kafka requests through the named host."""
    command = bundler.command(_RELAY, _LIMIT_S, question)

    def run(frames: str) -> str:
        try:
            return run_hidden(inventory.get_host(name), command, frames)
        except Unanswered as error:
            raise FrameError(
                f"{name} could not query the brokers: {error}. Check that host and the SSH "
                "connection to it, then run again"
            ) from None

    query = json.loads(question)
    return Relay(run, query["servers"], old=not query["keystore"])


def _carry_out(state: Any, host: Any, lines: Callable[[], Iterator[str]]) -> bool:
    """Run a generator and log each line that it yields; return False on an error or a lost lock.

    For FunctionCommand: pyinfra passes ``state`` and ``host`` by these names, and takes False as a
    failure.
    """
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
    """Reassign partitions, so that the brokers' load is even and decommissioned ones are empty."""
    try:
        assessment = executor.patiently(
            partial(move_assessment.outlook, ask, wanted), executor.DIES_S
        )
    except FrameError as error:
        raise OperationError(
            f"the brokers could not report the partition assignment: {error}"
        ) from None
    if refused := move_assessment.problems(assessment):
        raise OperationError("\n    ".join([*refused, "Nothing was changed."]))
    if not (assessment.is_due or assessment.left.brokers or assessment.left.topics):
        host.noop("no partition needs to be reassigned")
        return
    if showing_changes():
        for line in move_assessment.told(assessment):
            logger.info(f"{host.print_prefix}{line}")
    changing("move partitions")
    yield FunctionCommand(_carry_out, (partial(executor.move, ask, assessment),), {})


@operation()
def reached(ask: Relay, wanted: Wanted) -> Commands:
    """Test that every broker can replicate from every other one."""
    changing("replicate an empty test partition from each broker to all others")
    yield FunctionCommand(_carry_out, (partial(reach, ask, wanted),), {})


@operation()
def cancelled(ask: Relay) -> Commands:
    """Cancel all partition reassignments in progress."""
    changing("cancel the reassignments in progress")
    yield FunctionCommand(_carry_out, (partial(executor.cancel, ask),), {})


@operation()
def stopped(unit: str) -> Commands:
    """Stop and disable the systemd service of a decommissioned host."""
    is_off_command = (
        f"found=$(systemctl show -p ActiveState -p UnitFileState {unit}) && "
        "case $found in *=active*|*=activating*|*=reloading*|*=enabled*) exit 1; esac"
    )
    if host.run_shell_command(StringCommand(is_off_command), print_output=False, print_input=False)[
        0
    ]:
        host.noop("the service is stopped")
        return
    changing("stop and disable the service")
    yield StringCommand(f"systemctl disable --quiet --now {unit}.service")


@operation()
def forgotten(ask: Relay, wanted: Wanted) -> Commands:
    """Remove the drained and stopped brokers from the cluster."""
    if wanted.registers:
        with suppress(FrameError):  # Kafka 3.9 cannot list registered brokers
            if admin_client.registered(ask).isdisjoint(wanted.off):
                host.noop("the brokers are already unregistered")
                return
    changing(f"remove {wanted.called(wanted.off)} from the cluster")
    yield FunctionCommand(_carry_out, (partial(executor.forget, ask, wanted),), {})
