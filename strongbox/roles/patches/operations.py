"""Installs the distribution's updates, and reboots."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import gevent
from pyinfra import host, logger, state
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.operation import operation

from strongbox.roles.common import session
from strongbox.roles.common.operations import (
    Commands,
    Unanswered,
    changing,
    known,
    once,
    run_hidden,
    showing_changes,
    system,
)
from strongbox.roles.common.readings import Question, ask
from strongbox.roles.common.rounds import Rounds
from strongbox.roles.common.text import few
from strongbox.roles.patches.facts import Updates, UpdatesState

_BOOTS_S, _AGAIN_S = 1800.0, 3.0  # a large machine checks its memory first


@dataclass(frozen=True)
class PatchedHost:
    """
    :param unit: of its service.
    :param reboot: whatever kernel runs.
    :param gate: raises when the cluster cannot spare the service now.
    :param check: raises when it never could, while the run is planned.
    :param opens: proves that the host's volumes can be opened again.
    """

    unit: str
    java: str
    reboot: bool
    gate: Callable[[], None]
    check: Callable[[], None]
    opens: Callable[[], Commands]

    def updates(self, whole: bool = True) -> Updates:
        """As the host tells them now.

        :param whole: also which packages there are, which takes a while.
        """
        manager = system().manager.name if whole else ""
        asked = Question(UpdatesState, {"java": self.java, "unit": self.unit, "manager": manager})
        return known(ask(asked, host.name), "the pending updates")


def _planned(node: PatchedHost) -> Updates:
    return once(f"updates of {host.name}", node.updates)


def _reboots(node: PatchedHost, found: Updates) -> bool:
    news = any(map(system().manager.kernels.match, found.packages))
    return bool(node.reboot or found.kernel or news)


def patch(node: PatchedHost) -> None:
    """Called by every host, before any is changed: refuses what never can be done."""
    found = _planned(node)
    if _reboots(node, found) or found.java or found.stale:
        node.check()


@operation()
def patched(node: PatchedHost) -> Commands:
    """
    Installs all updates of one host, and reboots it where another kernel is to run.

    Its service is stopped for a reboot, and when its Java or libraries change. Afterwards volumes
    are closed and the service may be down.

    + node: what is known of the host
    """
    found = _planned(node)
    if showing_changes() and found.problem:
        host.log(f"the list of pending updates may be incomplete: {found.problem}", logger.warning)
    reboots = _reboots(node, found)
    if not (found.packages or reboots or found.stale):
        host.noop("it is up to date")
        return
    if found.packages:
        changing(f"update {few(found.packages)}")
    if reboots:
        changing(f"reboot{f' into {found.kernel}' if found.kernel else ''}")
    elif found.java or found.stale:
        changing(f"restart {node.unit}: its Java or libraries changed")
    if not state.is_executing:
        yield StringCommand("true")  # that something changes is all that planning needs to know
        return
    manager = system().manager
    stop, is_java = StringCommand(f"systemctl stop {node.unit}.service"), False
    if found.packages:
        # While the service runs, as this may take long, or fail.
        yield StringCommand(manager.fetch_updates())
        # There may be others than there were when the run began.
        now = node.updates()
        reboots = reboots or _reboots(node, now)
        if is_java := found.java or now.java:
            if reboots:  # a service that could not come back is not stopped
                yield from node.opens()
            node.gate()  # last, as a key service may take long to answer
            yield stop
        yield StringCommand(manager.update())
    now = node.updates(whole=False)
    if reboots or now.kernel:
        yield from node.opens()
        if not is_java:
            node.gate()
        yield stop
        yield FunctionCommand(_reboot, (), {})
    elif now.stale:
        node.gate()
        yield stop


@operation()
def patched_in_batch(
    node: PatchedHost, rounds: Rounds, step: int, resume: Callable[[], Commands]
) -> Commands:
    """
    Does the same as `patched`, together with the other hosts of the batch.

    Each host resumes its service within this step. A failure on one host ends the run after the
    step, and must not leave the others down.

    + step: of the rounds
    + resume: opens the volumes, starts the service and waits until it is ready
    """
    if host.name not in rounds.batch(step):
        host.noop("other hosts are patched in this step")
        return
    # --retry repeats the operation, and must not reboot a broker that is recovering its logs.
    finished = once("patched hosts", set[str])
    if host.name not in finished:
        yield from patched._inner(replace(node, gate=partial(rounds.gate, step)))
    if state.is_executing:
        finished.add(host.name)
        yield from resume()


def _reboot(state: Any, host: Any) -> bool:
    """For FunctionCommand: pyinfra passes hosts to functions whose arguments have these names, and
    takes False for a failure."""
    before, ends = _boot(host), time.monotonic() + _BOOTS_S
    if not before:
        host.log("the host does not respond, so it was not rebooted: run again", logger.error)
        return False
    _run(host, "systemctl reboot")
    while time.monotonic() < ends:
        gevent.sleep(_AGAIN_S)
        host.connector.disconnect()
        host.connected = False
        host.connect(show_errors=False)
        if host.connected and _boot(host) not in ("", before):
            try:
                session.resume(host)
            except PyinfraError as error:
                host.log(str(error), logger.error)
                return False
            return True
    host.log(
        f"the host has not come back from its reboot within {_BOOTS_S / 60:.0f} minutes: check its "
        "console, and run again once SSH works",
        logger.error,
    )
    return False


def _boot(host: Any) -> str:
    """A text that is another one after each boot; empty when it cannot be read."""
    return _run(host, "cat /proc/sys/kernel/random/boot_id")


def _run(host: Any, command: str) -> str:
    with suppress(Unanswered):
        return run_hidden(host, command).strip()
    return ""
